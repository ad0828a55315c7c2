"""When a server with a debt asks the other members for the reports of :mod:`~raft.recall`, and what it then owes."""

from collections.abc import Callable
from functools import partial
from typing import Final

from matchengine.replication.contracts.backend import STALL_S
from matchengine.replication.contracts.scheduler import Scheduler, Timer
from matchengine.replication.raft.messages import Recalled
from matchengine.replication.raft.recall import PeerReport, Recall
from matchengine.replication.raft.types import NO_DEBT, UNKNOWN_DEBT, Configuration, Position, Server, ServerId

#: Takes a peer's report, or None if the peer has not answered.
type OnReport = Callable[[PeerReport | None], None]

#: The time between two questions to the same member.
_PAUSE_S: Final = 0.25


class RecallLoop:
    """Asks the other members for as long as ``debt()`` is one, and passes each lower debt that it finds to ``owe``.

    ``ask(server, done)`` requests one report, and must call ``done`` exactly once, later, even on failure.
    ``refuse(addresses)`` names the callers whose calls must fail: those that are not known to be of this cluster when
    the debt is first found.  Each is asked again when it calls, because its cluster may be this one after all.
    ``on_stall`` is called at each round of questions once voters have been awaited for ``STALL_S``.
    """

    def __init__(
        self,
        own_id: ServerId,
        scheduler: Scheduler,
        *,
        debt: Callable[[], Position],
        has_leader: Callable[[], bool],
        ask: Callable[[Server, OnReport], None],
        owe: Callable[[Recalled], None],
        refuse: Callable[[frozenset[str]], None],
        on_stall: Callable[[], None] = lambda: None,
    ) -> None:
        self._scheduler = scheduler
        self._debt = debt
        self._has_leader = has_leader
        self._ask = ask
        self._owe = owe
        self._refuse = refuse
        self._on_stall = on_stall
        self._refused = frozenset[str]()
        self._recall = Recall(own_id)
        self._is_running = False
        #: Everyone who was asked, and whether that question is still in flight.
        self._is_in_flight: dict[Server, bool] = {}
        self._pause: Timer | None = None
        self._waits_since_s: float | None = None

    @property
    def awaited(self) -> tuple[ServerId, ...]:
        """The voters that have to answer before this server can help to elect a leader."""
        return self._recall.awaited if self._must_ask else ()

    @property
    def is_founding(self) -> bool:
        """See :class:`Recall`."""
        return self._recall.is_founding

    def begin(self, configuration: Configuration) -> None:
        """Begin to ask.  ``configuration`` is the latest in the server's own log."""
        self._is_running = True
        if self._debt() == UNKNOWN_DEBT:
            self._recall.founded(configuration)
            self._conclude()  # a sole founder has nobody to ask
        self._next_round()

    def stop(self) -> None:
        """Ask no more, and ignore the answers that are in flight."""
        self._is_running = False
        self._end_pause()

    def called_by(self, caller: Server) -> None:
        """Add a peer that has sent a Raft request to the servers to ask."""
        if self._is_running and caller.address in self._refused:
            self._recall.called_by(caller)
            self._ask_once(caller)
        elif self._debt() != NO_DEBT:
            self._recall.called_by(caller)
            self._next_round()

    @property
    def _must_ask(self) -> bool:
        """Whether reports are needed.  A known debt matters only without a leader, whose entries would pay it off."""
        debt = self._debt()
        return debt == UNKNOWN_DEBT or (debt != NO_DEBT and not self._has_leader())

    def _next_round(self) -> None:
        self._end_pause()
        if not self._is_running or self._debt() == NO_DEBT or not self._recall.servers:
            return
        self._pause = self._scheduler.later(_PAUSE_S, self._next_round)
        if self._must_ask:
            self._ask_all()
        self._watch_wait()

    def _end_pause(self) -> None:
        if self._pause is not None:
            self._pause.cancel()

    def _ask_all(self) -> None:
        for server in self._recall.servers.values():
            self._ask_once(server)

    def _ask_once(self, server: Server) -> None:
        if not self._is_in_flight.get(server):
            self._is_in_flight[server] = True
            self._ask(server, partial(self._answered, server))

    def _answered(self, server: Server, report: PeerReport | None) -> None:
        if not self._is_running:
            return
        self._is_in_flight[server] = False
        if report is None:
            self._recall.missed(server.id)
        else:
            self._recall.heard(server.id, report)
        self._conclude()
        names_new_voters = any(each not in self._is_in_flight for each in self._recall.servers.values())
        if names_new_voters:
            self._next_round()

    def _conclude(self) -> None:
        found = self._recall.conclusion()
        strangers = self._recall.strangers
        # Before the debt, which lets the held calls through.
        ends_hold = found is not None and self._debt() == UNKNOWN_DEBT
        refused = strangers if ends_hold else strangers & self._refused
        if refused != self._refused:
            self._refused = refused
            self._refuse(refused)
        if found is not None and found.debt < self._debt():
            self._owe(found)

    def _watch_wait(self) -> None:
        now_s = self._scheduler.now_s()
        if not self.awaited:
            self._waits_since_s = None
        elif self._waits_since_s is None:
            self._waits_since_s = now_s
        elif now_s - self._waits_since_s >= STALL_S:
            self._on_stall()
