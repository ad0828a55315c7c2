"""A leader gives way if its own disk alone is slow.  A tick is 10 units of time, and an election timeout 200."""

from collections.abc import Callable

import pytest

from cluster import TICK, Cluster, SimServer
from matchengine.replication.raft.messages import Written
from matchengine.replication.raft.proposals import Command, TransferLeadership
from matchengine.replication.raft.ready import Write

#: Each step widens the leader's timeouts enough for the next one.
GRADUALLY = (120, 250, 500, 800)


class Disk:
    """Replaces the disk of ``server``: like a node's, it has one sync for all writes that wait."""

    def __init__(self, server: SimServer) -> None:
        self.sync: Callable[[], int] = lambda: 2
        self._server = server
        self._waiting: list[Write] = []
        self._is_busy = False
        server._write = self._submit

    def takes(self, duration: int) -> None:
        self.sync = lambda: duration

    def _submit(self, write: Write) -> None:
        self._waiting.append(write)
        self._begin()

    def _begin(self) -> None:
        if self._waiting and not self._is_busy:
            writes, self._waiting = self._waiting, []
            self._is_busy = True
            self._server.later(self.sync(), lambda: self._finish(writes))

    def _finish(self, writes: list[Write]) -> None:
        for write in writes:
            self._server.disk.perform(write)
            self._server.step(Written(write.number))
        self._is_busy = False
        self._begin()


class Trial:
    """A cluster with a leader; ``disks`` begins with that leader's."""

    def __init__(self, size: int = 3) -> None:
        self.cluster = Cluster(size, max_partial_requests=1)
        self.first = self.cluster.elect()
        self.cluster.run(20 * TICK)
        self.others = [server for server in self.cluster.servers.values() if server is not self.first]
        self.disks = [Disk(server) for server in (self.first, *self.others)]
        self._first_term = self.first.raft.core.term

    def load(self, duration: int, every: int = 100) -> None:
        for _ in range(duration // every):
            if (leader := self.cluster.leader()) is not None:
                leader.propose(Command(b"x"))
            self.cluster.run(every)

    def degrade(self, *disks: Disk) -> None:
        for duration in GRADUALLY:
            for disk in disks:
                disk.takes(duration)
            self.load(2000)

    @property
    def elections(self) -> int:
        assert self.cluster.leader() is not None
        return max(server.raft.core.term for server in self.cluster.servers.values()) - self._first_term


@pytest.fixture(autouse=True)
def patient_calls(monkeypatch):
    """A call outlasts the slowest write here."""
    monkeypatch.setattr("cluster.DEADLINE", 5000)


def test_a_leader_whose_disk_degrades_gradually_gives_way_once() -> None:
    trial = Trial()
    trial.degrade(trial.disks[0])
    assert trial.cluster.leader() in trial.others
    assert trial.elections == 1


def test_a_slow_server_that_is_handed_the_lead_gives_it_up_again() -> None:
    trial = Trial()
    trial.degrade(trial.disks[0])
    trial.disks[0].takes(300)
    trial.cluster.run(2000)
    trial.cluster.leader().propose(TransferLeadership(trial.first.id))
    trial.cluster.run_until(lambda: trial.cluster.leader() is trial.first)
    trial.load(3000)
    assert trial.cluster.leader() in trial.others


@pytest.mark.ci
def test_the_slow_server_does_not_succeed_a_leader_that_dies() -> None:
    trial = Trial(5)
    trial.degrade(trial.disks[0])
    trial.cluster.leader().crash()
    assert trial.cluster.elect() in trial.others


@pytest.mark.parametrize(("size", "slow"), [(3, 2), (3, 3), pytest.param(5, 3, marks=pytest.mark.ci)])
def test_a_leader_stays_without_a_majority_of_quick_disks(size: int, slow: int) -> None:
    trial = Trial(size)
    trial.degrade(*trial.disks[:slow])
    assert trial.elections == 0


@pytest.mark.ci
def test_a_second_slow_disk_of_five_does_not_keep_the_leader() -> None:
    trial = Trial(5)
    trial.degrade(*trial.disks[:2])
    assert trial.cluster.leader() in trial.others[1:]


def test_a_leader_stays_if_a_voter_that_would_be_needed_is_down() -> None:
    trial = Trial()
    trial.others[0].crash()
    trial.degrade(trial.disks[0])
    assert trial.elections == 0


@pytest.mark.parametrize("every", [100, 2000])
@pytest.mark.parametrize("duration", [300, 1500])
def test_disks_that_all_become_slow_at_once_cause_no_election(duration: int, every: int) -> None:
    """The followers finish each write a little before the leader."""
    trial = Trial()
    for disk in trial.disks:
        disk.takes(duration)
    trial.disks[0].takes(duration + 50)
    trial.load(8000, every)
    assert trial.elections == 0


def test_single_slow_writes_cause_no_election() -> None:
    trial = Trial()
    durations = iter([150, *[300, 300, 20] * 100])
    trial.disks[0].sync = lambda: next(durations)
    trial.load(5000)
    assert trial.elections == 0


def test_a_disk_that_is_quicker_than_an_election_keeps_the_lead() -> None:
    trial = Trial()
    trial.disks[0].takes(180)
    trial.load(3000)
    assert trial.elections == 0
