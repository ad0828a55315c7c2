"""Which steps make a node a voter, and how the attempt is given up; the nodes are only what they say of themselves."""

import asyncio

import pytest

from matchengine.errors import MatchEngineError, RefusedError
from matchengine.replication.client.admin import joining
from matchengine.replication.client.admin.joining import Joining
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse

Server = GetConfigurationResponse.Server
FIRST = Server(id="a", address="a:1", suffrage=Server.VOTER)


def leading(commit, term=2):
    return {"state": "Leader", "term": str(term), "commit_index": str(commit), "applied_index": str(commit)}


def following(applied, last_contact="5ms"):
    return {"state": "Follower", "term": "2", "applied_index": str(applied), "last_contact": last_contact}


class Cluster:
    """Stands in for Admin: ``stats`` has the answers of each address in their order, the last one for ever."""

    def __init__(self, *members, **stats):
        self.members = [FIRST, *members]
        self.answers = {"a:1": [leading(9)], **{f"{name}:1": answers for name, answers in stats.items()}}
        self.changes = []
        self.awaited_voters = []

    async def configuration(self, address):
        added = [Server(id=change[2], address=change[3]) for change in self.changes]
        return GetConfigurationResponse(servers=[] if address == "foreign:1" else [*self.members, *added])

    async def stats(self, address):
        answers = self.answers[address]
        answer = answers.pop(0) if len(answers) > 1 else answers[0]
        return answer() if callable(answer) else answer

    async def try_status(self, _address):
        return StatusResponse(awaited_voters=self.awaited_voters)

    async def add_nonvoter(self, leader, server_id, address):
        self.changes.append(("nonvoter", leader, server_id, address))

    async def add_voter(self, leader, server_id, address):
        self.changes.append(("voter", leader, server_id, address))
        return 12

    async def remove_server(self, leader, server_id):
        self.changes.append(("removed", leader, server_id))


async def join(cluster):
    """Make the node at b:1 a voter; returns the lines that were told."""
    told = []
    assert await Joining(cluster, "a:1", "b", "b:1", told.append).join() == 12
    return told


ADDED, PROMOTED, REMOVED = ("nonvoter", "a:1", "b", "b:1"), ("voter", "a:1", "b", "b:1"), ("removed", "a:1", "b")


async def test_a_node_votes_when_it_has_caught_up():
    cluster = Cluster(b=[following(0), following(8), following(9)])
    await join(cluster)
    assert cluster.changes == [ADDED, PROMOTED]
    assert len(cluster.answers["b:1"]) == 1  # it was asked until it had the last entry


async def test_progress_is_reported(monkeypatch):
    monkeypatch.setattr(joining, "_PROGRESS_EVERY_S", 0)
    cluster = Cluster(b=[following(0), following(0), following(8), following(9)])
    assert await join(cluster) == ["b has executed 0 of 9 entries", "b has executed 8 of 9 entries"]


async def test_a_voter_only_gets_its_new_address():
    cluster = Cluster(Server(id="b", address="old:1", suffrage=Server.VOTER))
    await join(cluster)
    assert cluster.changes == [PROMOTED]


async def test_the_new_leader_is_asked_after_an_election():
    cluster = Cluster(Server(id="c", address="c:1"), b=[following(20)], c=[leading(20, term=3)])
    await join(cluster)
    assert cluster.changes == [ADDED, ("voter", "c:1", "b", "b:1")]


async def test_the_leader_of_another_cluster_at_the_address_of_a_member_is_not_asked():
    cluster = Cluster(Server(id="c", address="foreign:1"), b=[following(9)], foreign=[leading(5, term=3)])
    await join(cluster)
    assert cluster.changes == [ADDED, PROMOTED]


async def test_a_leader_that_has_moved_to_another_address_adds_a_node():
    cluster = Cluster(b=[following(9)], old=[{}])
    cluster.members = [Server(id="a", address="old:1", suffrage=Server.VOTER)]
    await join(cluster)
    assert cluster.changes == [ADDED, PROMOTED]


@pytest.mark.parametrize(
    ("answer", "words"),
    [({}, "does not answer at b:1"), (following(0, "never"), "hears nothing from the leader at a:1")],
)
async def test_a_node_that_gets_no_entries_is_removed_again(monkeypatch, answer, words):
    monkeypatch.setattr(joining, "TIMEOUT_S", 0.01)
    cluster = Cluster(b=[answer])
    with pytest.raises(RefusedError, match=words):
        await join(cluster)
    assert cluster.changes == [ADDED, REMOVED]


async def test_a_node_that_cannot_call_the_voters_is_told_from_one_that_the_leader_cannot_call(monkeypatch):
    monkeypatch.setattr(joining, "TIMEOUT_S", 0.01)
    cluster = Cluster(b=[following(0, "never")])
    cluster.awaited_voters = ["a"]
    with pytest.raises(RefusedError, match=r"b has no data.* its calls to a at a:1 get no answer"):
        await join(cluster)
    assert cluster.changes == [ADDED, REMOVED]


async def test_a_node_that_is_slower_than_the_clients_is_removed_again(monkeypatch):
    monkeypatch.setattr(joining, "SHORT_ROUND_S", 0)
    cluster = Cluster(b=[following(9)])
    with pytest.raises(RefusedError, match="more slowly than clients add them"):
        await join(cluster)
    assert cluster.changes == [ADDED, REMOVED]


def with_rounds(rounds_s):
    """A cluster whose new node needs these times for its rounds, and the attempt to add that node."""
    now_s = 0.0
    left = iter(rounds_s)

    def end_round():
        nonlocal now_s
        now_s += next(left)
        return following(9)

    cluster = Cluster(b=[end_round])
    attempt = Joining(cluster, "a:1", "b", "b:1")
    attempt._clock = lambda: now_s
    return cluster, attempt.join()


@pytest.mark.parametrize(
    "rounds_s",
    [
        pytest.param([*range(60, 0, -2), 0.5], id="gains slowly"),
        pytest.param([90, 1.5, *[2, 4] * 5], id="keeps pace behind a lossy link"),
    ],
)
async def test_a_node_that_does_not_fall_behind_gets_its_vote(rounds_s):
    cluster, attempt = with_rounds(rounds_s)
    await attempt
    assert cluster.changes == [ADDED, PROMOTED]


async def test_a_node_that_falls_behind_again_is_removed():
    cluster, attempt = with_rounds([90, 20, *range(2, 13)])
    with pytest.raises(RefusedError, match="more slowly than clients add them"):
        await attempt
    assert cluster.changes == [ADDED, REMOVED]


async def test_a_member_without_a_vote_stays_one(monkeypatch):
    monkeypatch.setattr(joining, "TIMEOUT_S", 0.01)
    cluster = Cluster(Server(id="b", address="b:1", suffrage=Server.NONVOTER), b=[following(0, "never")])
    with pytest.raises(RefusedError):
        await join(cluster)
    assert cluster.changes == [ADDED]


async def test_a_cancelled_attempt_removes_the_node():
    def cancel():
        asyncio.current_task().cancel()
        return following(0)

    cluster = Cluster(b=[cancel])
    with pytest.raises(asyncio.CancelledError):
        await join(cluster)
    assert cluster.changes == [ADDED, REMOVED]


@pytest.mark.parametrize("step", ["add_nonvoter", "add_voter"])
async def test_an_attempt_that_is_cancelled_during_a_change_removes_the_node(step):
    cluster = Cluster(b=[following(9)])
    change = getattr(cluster, step)

    async def cancelled(*arguments):
        await change(*arguments)
        raise asyncio.CancelledError

    setattr(cluster, step, cancelled)
    with pytest.raises(asyncio.CancelledError):
        await join(cluster)
    assert cluster.changes == ([ADDED, REMOVED] if step == "add_nonvoter" else [ADDED, PROMOTED, REMOVED])


async def test_a_node_that_is_not_added_is_not_removed():
    cluster = Cluster()

    async def refuse(*_):
        raise RefusedError("b executes feature levels up to 0.0")

    cluster.add_nonvoter = refuse
    with pytest.raises(RefusedError, match="feature levels"):
        await join(cluster)
    assert cluster.changes == []


async def test_the_operator_is_told_what_is_left_to_do(monkeypatch):
    monkeypatch.setattr(joining, "TIMEOUT_S", 0.01)
    cluster, told = Cluster(b=[{}]), []

    async def fail(*_):
        raise MatchEngineError("the leader has stopped, too")

    cluster.remove_server = fail
    with pytest.raises(RefusedError, match="b does not answer"):
        await Joining(cluster, "a:1", "b", "b:1", told.append).join()
    assert told[-1] == "b may still be a member; `matchengine member remove b` removes it"
