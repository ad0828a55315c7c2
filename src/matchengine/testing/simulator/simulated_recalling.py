"""Drives the real :class:`Recall` of a simulated process, as ``replication/host/recalling.py`` does with asyncio."""

from collections.abc import Callable
from functools import partial
from typing import Final

from matchengine.replication.contracts.scheduler import Timer
from matchengine.replication.raft.recall import PeerReport, Recall
from matchengine.replication.raft.types import NO_DEBT, UNKNOWN_DEBT, Server
from matchengine.replication.replica.replica import Replica

#: The time between two questions to the same member.
_PAUSE_S: Final = 0.25


class SimulatedRecalling:
    """Asks the other members for as long as ``replica`` has a debt.

    ``ask(server, done)`` calls a peer, and ``later(delay_s, action)`` sets a timer of the process.
    """

    def __init__(
        self,
        replica: Replica,
        ask: Callable[[Server, Callable[[PeerReport | None], None]], None],
        later: Callable[[float, Callable[[], None]], Timer],
    ) -> None:
        self._replica = replica
        self._core = replica.core
        self._ask = ask
        self._later = later
        self._recall = Recall(replica.core.id)
        #: Everyone who was asked, and whether that question is still in flight.
        self._is_in_flight: dict[Server, bool] = {}
        self._pause: Timer | None = None

    def begin(self) -> None:
        """The process has started."""
        if self._core.debt == UNKNOWN_DEBT:
            self._recall.founded(self._core.membership.latest)
            self._conclude()  # a sole founder has nobody to ask
        self._ask_all()

    def called_by(self, sender: str, address: str) -> None:
        """A peer has sent a Raft request; old versions of HashiCorp Raft announce no id."""
        if address and self._core.debt != NO_DEBT:
            self._recall.called_by(Server(sender or address, address))
            self._ask_all()

    def _ask_all(self) -> None:
        if self._pause is not None:
            self._pause.cancel()
        if self._core.debt == NO_DEBT or not self._recall.servers:
            return
        self._pause = self._later(_PAUSE_S, self._ask_all)
        # A known debt is in the way only without a leader, whose entries would pay it.
        if self._core.debt != UNKNOWN_DEBT and self._replica.soft_state.leader_id:
            return
        for server in self._recall.servers.values():
            if not self._is_in_flight.get(server):
                self._is_in_flight[server] = True
                self._ask(server, partial(self._answered, server))

    def _answered(self, server: Server, report: PeerReport | None) -> None:
        self._is_in_flight[server] = False
        if report is None:
            self._recall.missed(server.id)
        else:
            self._recall.heard(server.id, report)
        self._conclude()
        names_new_voters = any(each not in self._is_in_flight for each in self._recall.servers.values())
        if names_new_voters:
            self._ask_all()

    def _conclude(self) -> None:
        found = self._recall.conclusion()
        if found is not None and found.debt < self._core.debt:
            self._replica.step(found)
