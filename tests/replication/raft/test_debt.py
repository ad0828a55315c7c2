"""A server that starts with an empty disk keeps the promises that it may have made before."""

import pytest
from solo import FIRST, MEMBERS, Bench, log

from cluster import TIMING
from matchengine.replication.raft.configuration import encode_configuration
from matchengine.replication.raft.debt import in_doubt
from matchengine.replication.raft.messages import (
    AppendEntries,
    InstallSnapshot,
    Recalled,
    RequestPreVote,
    RequestVote,
    SnapshotReceived,
    TimeoutNow,
)
from matchengine.replication.raft.types import (
    NO_DEBT,
    SPENT_VOTE,
    UNKNOWN_DEBT,
    Configuration,
    Entry,
    EntryType,
    HardState,
    Position,
    Restored,
    Role,
    Server,
    SnapshotMeta,
)

FOUNDER = Restored(HardState(1), None, (FIRST,))
#: Far more than any election timeout.
LONG = 20 * TIMING.election_timeout_ms // TIMING.tick_ms
DEBT = Position(2, 4)


def owing(debt=DEBT, term=3):
    bench = Bench(restored=in_doubt(Restored()))
    recall(bench, debt, term)
    return bench


def recall(bench, debt, term):
    bench.raft.step(Recalled(debt, term))
    bench.pump()


def stored(bench):
    return [write.hard_state for write in bench.writes if write.hard_state][-1]


@pytest.mark.parametrize(
    ("restored", "is_doubted"),
    [
        (Restored(), True),
        (FOUNDER, True),
        (Restored(HardState(2)), False),
        (Restored(HardState(1, SPENT_VOTE), None, (FIRST,)), False),
        (Restored(HardState(1), SnapshotMeta(5, 1, MEMBERS, 1)), False),
    ],
)
def test_only_a_server_that_has_never_taken_part_is_in_doubt(restored, is_doubted):
    assert (in_doubt(restored).hard_state.debt == UNKNOWN_DEBT) is is_doubted


@pytest.mark.parametrize(
    "request_", [AppendEntries(2), RequestVote(2, 9, 1), RequestPreVote(2, 9, 1), TimeoutNow()], ids=repr
)
def test_in_doubt_it_answers_nothing_writes_nothing_and_does_not_stand(request_):
    bench = Bench(restored=in_doubt(FOUNDER))
    assert bench.receive(request_) is None
    bench.tick(LONG)
    assert bench.responses[1].error == "n1 has no data, and waits for the other voters to answer it"
    assert (bench.writes, bench.sent, bench.status.term) == ([], [], 1)


def test_a_call_is_handled_as_soon_as_the_debt_is_on_disk_and_not_before():
    bench = Bench(restored=in_doubt(Restored()))
    bench.auto_write = False
    bench.receive(InstallSnapshot(3, SnapshotMeta(2, 2, MEMBERS, 1)))
    recall(bench, DEBT, 3)
    bench.receive(AppendEntries(3))
    assert stored(bench) == HardState(3, SPENT_VOTE, DEBT)
    assert not any(ready.receive or ready.responses for ready in bench.ready)
    bench.written()
    assert bench.ready[-1].receive.token == 1
    assert bench.responses[2].response.success


def test_it_gives_no_second_vote_in_a_term_and_follows_no_deposed_leader():
    bench = owing()
    assert not bench.ask(RequestVote(3, 9, 2)).granted
    assert not bench.ask(AppendEntries(2, 0, 0, log(2))).success
    assert bench.ask(RequestVote(4, 9, 2)).granted


@pytest.mark.parametrize("ballot", [RequestVote, RequestPreVote])
@pytest.mark.parametrize(("term", "index", "granted"), [(2, 3, False), (1, 9, False), (2, 4, True), (3, 2, True)])
def test_it_votes_only_for_a_log_that_reaches_its_debt(ballot, term, index, granted):
    assert owing().ask(ballot(4, index, term)).granted is granted


@pytest.mark.parametrize("restarts", [False, True])
def test_a_founder_does_not_elect_itself_while_its_log_still_lists_it_alone(restarts):
    alone = Entry(1, 1, EntryType.CONFIGURATION, encode_configuration(Configuration((Server("n1", "n1:1"),))))
    bench = owing()
    assert bench.ask(AppendEntries(3, 0, 0, (alone,))).success
    if restarts:
        bench = Bench(restored=in_doubt(Restored(stored(bench), None, (alone,))))
        bench.ask(AppendEntries(3))
    bench.ask(TimeoutNow())
    bench.tick(LONG)
    assert (bench.status.role, bench.status.term) == (Role.FOLLOWER, 3)


def test_the_debt_ends_when_the_disk_has_the_entries():
    bench = owing()
    bench.auto_write = False
    bench.receive(AppendEntries(3, 0, 0, log(2, 2, 2)))
    bench.tick()
    assert stored(bench).debt == DEBT
    bench.written()
    bench.tick()
    assert stored(bench) == HardState(3, SPENT_VOTE, NO_DEBT)
    bench.written()
    bench.tick(LONG)
    assert bench.take(RequestPreVote)


def test_a_snapshot_pays_the_debt_too():
    bench = owing()
    bench.receive(InstallSnapshot(3, SnapshotMeta(9, 2, MEMBERS, 1)))
    bench.raft.step(SnapshotReceived(1))
    bench.tick(2)
    assert stored(bench).debt == NO_DEBT


def test_a_later_report_lowers_the_debt_but_never_raises_it():
    bench = owing()
    recall(bench, Position(2, 9), 7)
    assert stored(bench) == HardState(3, SPENT_VOTE, DEBT)
    recall(bench, Position(2, 3), 7)
    assert stored(bench) == HardState(3, SPENT_VOTE, Position(2, 3))


def test_a_founder_owes_nothing_and_stores_a_record_that_older_versions_read():
    bench = Bench(restored=in_doubt(FOUNDER))
    recall(bench, Position(1, 1), 1)
    assert [write.hard_state for write in bench.writes] == [HardState(1, SPENT_VOTE, NO_DEBT)]
    bench.lead()
