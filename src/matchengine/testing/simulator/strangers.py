"""A leader of another cluster, in which the address of one of this cluster's empty nodes once belonged to a member."""

from collections.abc import Callable
from typing import Final

from matchengine.replication.raft.messages import AppendEntries, Response
from matchengine.replication.raft.recall import PeerReport
from matchengine.replication.raft.types import UNKNOWN_DEBT, Configuration, Position, Server, SnapshotMeta
from matchengine.testing.simulator.invariants import OWN_CLUSTER
from matchengine.testing.simulator.links import Links
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.testing.simulator.timeline import MS

#: Its cluster is older than any simulated one, so its log is the best that a node hears of.
_LAST: Final = Position(1_000_000, 1_000_000)
#: Begins the ids of its other members.
_FORMER: Final = "former-"
_CALLS: Final = 12
_MAX_PAUSE_US: Final = 800 * MS
CALLED: Final = "empty nodes called by another cluster"
REFUSED: Final = "calls of another cluster refused"


class Stranger:
    """Calls ``process`` a few times, if it begins while that has an unknown debt; it is also each of these calls.

    Simulated clusters have no identity, which protects a real node once it has joined.
    """

    def __init__(self, links: Links, process: SimulatedProcess) -> None:
        self._links = links
        self._context = links.context
        self._process = process
        self._chance = links.context.stream("stranger", process.id, links.context.timeline.now)
        self.sender = f"stranger-of-{process.id}"
        self.sender_address = f"{self.sender}:1"

    def begin(self) -> None:
        """Plan the first call."""
        self._context.timeline.after(self._chance.skewed(1, 50 * MS), self._process.enter, self._find)

    def _find(self) -> None:
        if self._process.core.debt != UNKNOWN_DEBT:
            return
        self._context.count(CALLED)
        # Some cannot be called back.
        if self._chance.happens(0.8):
            former = [Server(_FORMER + host.id, host.address) for host in self._links.hosts.values()]
            others = self._chance.sample([each for each in former if each.address != self._process.host.address], 1)
            lost = Server(_FORMER + self._process.id, self._process.host.address)
            members = Configuration((Server(self.sender, self.sender_address), lost, *others))
            self._links.reports_of_strangers[self.sender_address] = PeerReport(_LAST.term, _LAST, members)
        self._call(_CALLS)

    def _call(self, calls_left: int) -> None:
        process = self._process
        process.recalling.called_by(Server(self.sender, self.sender_address))
        process.replica.receive(self, AppendEntries(_LAST.term))
        if process.core.term >= _LAST.term:
            self._context.fail(OWN_CLUSTER, f"{process.id} has taken the term of another cluster")
        if any(voter.startswith(_FORMER) for voter in process.recalling.awaited):
            self._context.fail(OWN_CLUSTER, f"{process.id} waits for the voters of another cluster")
        if calls_left > 1:
            pause_us = self._chance.skewed(MS, _MAX_PAUSE_US)
            self._context.timeline.after(pause_us, process.enter, self._call, calls_left - 1)

    def answer(self, response: Response) -> None:
        """See :class:`matchengine.replication.replica.contracts.InboundCall`."""
        self._context.fail(OWN_CLUSTER, f"{self._process.id} answers another cluster with {response!r}")

    def fail(self, error: str) -> None:
        """See :class:`matchengine.replication.replica.contracts.InboundCall`."""
        self._context.count(REFUSED)
        self._context.note(self._process.id, f"-> {self.sender} fails: {error}")

    def receive_snapshot(self, meta: SnapshotMeta, done: Callable[[str], None]) -> None:
        """Never called, because only heartbeats are sent."""
        raise NotImplementedError
