"""A leader that picks its successor prefers a near voter that is up to date.  A tick is 10 ms."""

import math

import pytest
from solo import Bench

from matchengine.replication.raft.disk_comparison import DiskComparison
from matchengine.replication.raft.messages import AppendEntries, AppendEntriesResponse, TimeoutNow
from matchengine.replication.raft.nearness import Contender, choose_successor
from matchengine.replication.raft.proposals import (
    ChangeKind,
    ChangeMembership,
    Command,
    RefusalReason,
    TransferLeadership,
)
from matchengine.replication.raft.settings import FAST
from matchengine.replication.raft.types import Role

FAR, NEAR = "n2", "n3"


@pytest.fixture(autouse=True)
def real_ticks(monkeypatch):
    monkeypatch.setattr("solo.TIMING", FAST)


@pytest.mark.parametrize(
    ("contenders", "successor"),
    [
        ([], None),
        ([("far", True, 0.2, 9), ("near", True, 0.001, 1)], "near"),
        ([("far", True, 0.2, 1), ("near", False, 0.001, 9)], "far"),
        ([("farthest", True, 0.3, 9), ("far", True, 0.2, 1), ("near", False, 0.001, 1)], "far"),
        ([("same zone", True, 0.001, 1), ("next zone", True, 0.004, 2)], "next zone"),
        ([("unknown", True, math.inf, 9), ("far", True, 0.2, 1)], "far"),
        ([("unknown", True, math.inf, 1), ("ahead", True, math.inf, 2)], "ahead"),
        ([("near", False, 0.001, 1), ("ahead", False, 0.2, 2)], "ahead"),
    ],
)
def test_the_rule(contenders, successor):
    assert choose_successor([Contender(*each) for each in contenders]) == successor


class Regions(Bench):
    """A leader whose near voter is listed last.  ``delays`` has the round trip in ticks of each voter that answers."""

    def __init__(self, **limits):
        super().__init__(**limits)
        self.delays = {FAR: 4, NEAR: 0}
        self.travelling = []
        self.lead()
        self.run(100)  # until the instant answers of the election are forgotten

    def run(self, ticks=200):
        """Let time pass until a successor is named, and return it."""
        for _ in range(ticks):
            now = self.raft.core.now
            for peer, delay in self.delays.items():
                self.travelling += [(now + delay, peer, request) for request in self.take(AppendEntries, peer)]
            arrived = [each for each in self.travelling if each[0] <= now]
            self.travelling = [each for each in self.travelling if each[0] > now]
            for _, peer, request in arrived:
                self.answer(peer, request, AppendEntriesResponse(request.term, 0, True))
            if named := [send.to.id for send in self.sent if isinstance(send.request, TimeoutNow)]:
                return named
            self.tick()
        return []

    def let_near_fall_behind(self, entries):
        del self.delays[NEAR]
        for _ in range(entries):
            self.propose(Command(b"x"))
        self.run(6)
        matches = {peer.id: peer.match for peer in self.status.peers}
        assert matches[FAR] > matches[NEAR]


def transfer(bench, _monkeypatch):
    bench.propose(TransferLeadership())


def removal(bench, _monkeypatch):
    bench.propose(ChangeMembership(ChangeKind.REMOVE_SERVER, "n1"))


def demotion(bench, _monkeypatch):
    bench.propose(ChangeMembership(ChangeKind.DEMOTE_VOTER, "n1"))


def stalled_disk(bench, _monkeypatch):
    bench.auto_write = False
    bench.propose(Command(b"x"))


def slow_disk(_bench, monkeypatch):
    monkeypatch.setattr(DiskComparison, "is_own_disk_slow", True, raising=False)


@pytest.mark.parametrize("occasion", [transfer, removal, demotion, stalled_disk, slow_disk])
@pytest.mark.parametrize("is_behind", [False, True])
def test_the_near_voter_takes_over_even_if_it_lacks_a_few_entries(occasion, is_behind, monkeypatch):
    bench = Regions()
    if is_behind:
        bench.let_near_fall_behind(3)
    occasion(bench, monkeypatch)
    assert not bench.run(1) or not is_behind
    bench.delays[NEAR] = 0
    assert bench.run() == [NEAR]


def test_a_late_heartbeat_does_not_make_a_voter_distant():
    bench = Regions()
    bench.delays[NEAR] = 7
    bench.run(15)
    bench.propose(TransferLeadership())
    assert bench.run() == [NEAR]


@pytest.mark.parametrize("fault", ["silence", "failed call", "lag", "lost log"])
def test_the_distant_voter_takes_over_if_the_near_one_cannot(fault):
    bench = Regions(max_append_entries=1, max_inflight_requests=4)
    bench.delays[FAR] = 2
    bench.let_near_fall_behind(8 if fault == "lag" else 1)
    if fault == "silence":
        bench.run(10)
    elif fault == "failed call":
        bench.fail(NEAR, bench.appends(NEAR)[-1])
    elif fault == "lost log":
        request = bench.appends(NEAR)[-1]
        bench.answer(NEAR, request, AppendEntriesResponse(request.term, 0, False))
    bench.propose(TransferLeadership())
    assert bench.run() == [FAR]


def test_a_leader_with_a_slow_disk_takes_the_next_voter_if_the_near_one_dies_while_it_catches_up(monkeypatch):
    bench = Regions()
    bench.let_near_fall_behind(1)
    slow_disk(bench, monkeypatch)
    assert not bench.run(1)
    assert bench.propose(Command(b"x")).reason is RefusalReason.NOT_LEADER
    assert bench.run(bench.raft.core.pace.election_timeout) == [FAR]
    assert bench.status.role is Role.FOLLOWER
