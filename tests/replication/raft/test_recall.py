"""Whose reports a server with an empty disk needs, and what it concludes from them."""

from itertools import combinations

import msgspec
import pytest

from matchengine.replication.raft.messages import Recalled
from matchengine.replication.raft.recall import CANNOT_TELL, PeerReport, Recall
from matchengine.replication.raft.types import NO_DEBT, Configuration, Position, Server, Suffrage


def members(voters, nonvoters=""):
    suffrages = dict.fromkeys(voters, Suffrage.VOTER) | dict.fromkeys(nonvoters, Suffrage.NONVOTER)
    return Configuration(tuple(Server(name, f"{name}:1", suffrage) for name, suffrage in suffrages.items()))


def report(index, voters="abw", *, term=2, nonvoters="", has_debt=False):
    last = Position(min(index, 2), index)
    return PeerReport(term, last, members(voters, nonvoters), has_debt)


EMPTY = PeerReport(0, Position(0, 0), Configuration(), has_debt=True)


def recall_of(**reports):
    """The server is called w."""
    recall = Recall("w")
    for peer, each in reports.items():
        recall.called_by(Server(peer, f"{peer}:1"))
        recall.heard(peer, each)
    return recall


def test_a_lagging_follower_alone_is_not_enough():
    recall = recall_of(b=report(5))
    assert (recall.conclusion(), recall.awaited, set(recall.servers)) == (None, ("a",), {"a", "b"})
    recall.heard("a", report(25))
    recall.heard("b", report(5, term=7))
    assert recall.conclusion() == Recalled(Position(2, 25), 7)


@pytest.mark.parametrize("voters", ["aw", "abw", "abcw", "abcdw", "abcdefw"])
def test_it_concludes_exactly_when_each_majority_with_it_has_a_witness(voters):
    others = voters.replace("w", "")
    partners = list(combinations(others, len(voters) // 2))
    for count in range(len(others) + 1):
        for heard in combinations(others, count):
            recall = recall_of(**dict.fromkeys(heard, report(9, voters)))
            is_covered = all(set(heard) & set(each) for each in partners)
            assert (recall.conclusion() is not None) is is_covered, heard


def test_a_new_voter_needs_only_a_majority_of_the_old_ones():
    assert recall_of(a=report(9, "abcw"), b=report(8, "abc")).conclusion() == Recalled(Position(2, 9), 2)


def test_a_non_voter_is_no_witness():
    assert recall_of(b=report(5, nonvoters="n"), n=report(5, nonvoters="n")).conclusion() is None


@pytest.mark.parametrize("forgetful", [EMPTY, report(1, "abcdw"), report(7, "abcdw", has_debt=True)])
def test_a_server_that_may_have_lost_its_disk_too_counts_only_once_all_have_answered(forgetful):
    recall = recall_of(a=report(9, "abcdw"), b=report(9, "abcdw"), c=forgetful)
    assert recall.conclusion() is None
    recall.heard("d", forgetful)
    assert recall.conclusion().debt == (2, 9)


def test_the_voters_are_those_of_the_best_log():
    recall = recall_of(a=report(5, "abw"), b=report(9, "abcdw"))
    assert (recall.conclusion(), recall.awaited) == (None, ("c", "d"))


@pytest.mark.parametrize("founder", ["a", "b", "w"])
def test_the_old_members_in_a_log_that_is_catching_up_settle_nothing(founder):
    recall = recall_of(a=report(3, founder, has_debt=True), b=EMPTY, c=report(9, "abcdw"))
    recall.missed("c")
    assert recall.conclusion() is None


def test_a_voter_without_a_debt_vouches_for_the_members_in_a_longer_log():
    assert recall_of(a=report(9, has_debt=True), b=report(5)).conclusion() == Recalled(Position(2, 9), 2)


@pytest.mark.parametrize(("abandoned", "heard"), [("abnw", "an"), ("aw", "a")], ids=["added", "removed"])
def test_a_change_that_may_be_abandoned_needs_witnesses_among_the_previous_voters_too(abandoned, heard):
    deposed = msgspec.structs.replace(report(5, abandoned), previous=members("abw"))
    recall = recall_of(**dict.fromkeys(heard, deposed))
    assert (recall.conclusion(), recall.awaited) == (None, ("b",))
    recall.heard("b", report(25))
    assert recall.conclusion().debt == (2, 25)


def test_the_change_that_adds_the_server_itself_needs_no_further_witness():
    adding = msgspec.structs.replace(report(9, "abcw"), previous=members("abc"))
    assert recall_of(a=adding, b=adding).conclusion() == Recalled(Position(2, 9), 2)


def test_a_caller_that_cannot_be_called_back_is_named():
    recall = Recall("w")
    recall.called_by(Server("a", "unreachable:1"))
    assert (recall.conclusion(), recall.awaited, recall.is_founding) == (None, ("a",), False)


def test_an_empty_caller_settles_nothing():
    assert recall_of(a=EMPTY).conclusion() is None


def test_founders_need_a_plain_majority():
    recall = Recall("w")
    recall.founded(members("abw"))
    assert (recall.conclusion(), set(recall.servers)) == (None, {"a", "b"})
    recall.heard("a", report(1, term=1, has_debt=True))
    assert recall.conclusion() == Recalled(Position(1, 1), 1)


def test_a_sole_founder_asks_nobody():
    recall = Recall("w")
    recall.founded(members("w"))
    assert recall.conclusion() == Recalled(Position(1, 1), 1)


def test_founders_do_not_found_again_when_the_witness_of_their_history_falls_silent():
    recall = Recall("w")
    recall.founded(members("abw"))
    recall.heard("a", report(9))
    recall.missed("a")
    recall.heard("b", report(1, term=1))
    assert (recall.conclusion(), recall.awaited) == (None, ("a",))


def test_the_last_entries_of_a_dead_leader_do_not_stop_the_other_voters():
    recall = recall_of(a=report(12, "abcw"), b=report(9, "abcw"), c=report(9, "abcw"))
    assert recall.conclusion().debt == (2, 12)
    recall.missed("a")
    assert recall.conclusion().debt == (2, 9)


def test_a_program_that_cannot_be_asked_is_not_waited_for():
    assert recall_of(a=CANNOT_TELL).conclusion() == Recalled(NO_DEBT, 0)
    assert recall_of(a=CANNOT_TELL, b=report(5)).conclusion() == Recalled(Position(2, 5), 2)


def test_a_caller_is_asked_where_it_answers_and_not_at_its_old_address():
    recall = Recall("w")
    recall.called_by(Server("a", "moved:1"))
    recall.heard("a", report(9))
    assert recall.servers["a"].address == "moved:1"


def test_a_better_log_that_does_not_list_the_server_is_of_another_cluster():
    recall = recall_of(x=report(50, "xyz", term=9))
    assert (recall.conclusion(), recall.awaited, recall.has_seen_history) == (None, (), False)
    recall.called_by(Server("a", "a:1"))
    recall.heard("a", report(5, "aw"))
    assert (recall.conclusion(), recall.strangers) == (Recalled(Position(2, 5), 2), {"x:1"})
    assert set(recall.servers) == {"a", "x"}


def test_a_voter_that_does_not_list_the_server_is_believed_once_another_has_listed_that_voter():
    recall = recall_of(c=report(12, "bcd"), b=report(11, "abc"))
    assert recall.strangers == {"b:1", "c:1"}
    recall.heard("a", report(9, "abw"))
    recall.missed("a")
    assert (recall.strangers, recall.awaited) == (set(), ("d",))


def test_a_caller_without_an_id_is_known_by_its_address():
    recall = recall_of(a=report(9))
    recall.called_by(Server("b:1", "b:1"))
    assert recall.strangers == set()
