"""Group commit: small commands that arrive while a group is in flight go to the backend together, as the next group.

A round of replication (append, sync and acknowledge) costs about the same for one command as for many.

Rules of this file.  A command waits for only three things: the end of the event loop's turn, the group in flight, and
calls that are already queued at the node.  The wait for the group in flight ends at most ``MAX_WAIT_S`` after that
group was sent.  Commands are proposed in the order in which they arrived.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from matchengine.replication.contracts.backend import Done, Failure, Outcome
from matchengine.replication.contracts.scheduler import MAX_WAIT_S, Scheduler, Timer
from matchengine.replication.ingress.contracts import CallBacklog

#: See :meth:`matchengine.replication.contracts.backend.LocalReplica.propose`.
type ProposeEntry = Callable[[bytes, Done, bytes], None]

#: A command of at least this size costs more than a round of replication, so it does not wait for others.
LARGE_BYTES: Final = 4 * 1024
#: This many entries fill an append request, so a larger group would gain nothing.
_MAX_WAITING: Final = 64
#: A group of this size stops waiting for queued calls, because its round now costs little compared with its calls.
_ENOUGH_CALLS: Final = 32


class GroupCommit:
    """Decides when a group is due, and then calls ``send()``, which must call :meth:`begin` if any commands wait.

    With a ``backlog``, a group whose commands came from several calls keeps waiting while each new call adds a command.
    """

    def __init__(self, send: Callable[[], None], scheduler: Scheduler, backlog: CallBacklog | None = None) -> None:
        self._send = send
        self._scheduler = scheduler
        self._backlog = backlog
        #: The number of proposals without an outcome.  A full group is sent at once, so several may be in flight.
        self.in_flight = 0
        #: Whether the decision to send is deferred until the end of the turn, or until the next call arrives.
        self._is_deferred = False
        self._waiting = 0
        #: How many commands waited when the group last began to wait for a call.
        self._waiting_before_call = 0
        #: The value of ``backlog.arrived`` when the group's first command arrived.
        self._first_call = 0
        self._last_sent_s = 0.0
        #: Ends the wait for the group in flight.
        self._timer: Timer | None = None
        self._is_overdue = False

    def request(self) -> None:
        """Record that one more command is waiting, and arrange for its group to be sent."""
        if not self._waiting and self._backlog is not None:
            self._first_call = self._backlog.arrived
        self._waiting += 1
        if self.in_flight:
            self._limit_wait()
        elif not self._is_deferred:
            # If the first command of a turn were sent at once, it would go alone, and all the others would have to wait
            # for it.
            self._is_deferred = True
            self._scheduler.soon(self._end_turn)

    def _limit_wait(self) -> None:
        if self._timer is None:
            left_s = self._last_sent_s + MAX_WAIT_S - self._scheduler.now_s()
            self._timer = self._scheduler.later(max(left_s, 0), self._stop_waiting)

    def _stop_waiting(self) -> None:
        self._is_overdue = True
        self._send_if_due()

    def _end_turn(self) -> None:
        self._is_deferred = False
        self._send_if_due()

    def _end_wait(self, has_call_come: bool) -> None:
        self._is_deferred = False
        self._send_if_due(may_wait=has_call_come)

    def _send_if_due(self, *, may_wait: bool = True) -> None:
        waits_for_group = self.in_flight and not self._is_overdue
        if waits_for_group or self._is_deferred:
            return
        if not may_wait or self._backlog is None or not self._is_growing(self._backlog):
            self._send()
        else:
            self._is_deferred = True
            self._waiting_before_call = self._waiting
            self._backlog.await_next_call(self._end_wait)

    def _is_growing(self, backlog: CallBacklog) -> bool:
        """Whether the group should wait for another call.

        A lone caller never waits.  Neither do commands that arrive in streams, because gRPC delivers those together.
        """
        has_several_calls = self._waiting > 1 and backlog.arrived != self._first_call
        return has_several_calls and self._waiting_before_call < self._waiting < _ENOUGH_CALLS

    def begin(self, proposals: int) -> None:
        """Record that all waiting commands are being sent, as this many ``proposals``, even if they were not due."""
        self.in_flight += proposals
        self._last_sent_s = self._scheduler.now_s()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._is_overdue = False
        self._waiting = 0
        self._waiting_before_call = 0

    def end(self, done: Done, outcome: Outcome | Failure) -> None:
        """Pass the outcome of a proposal to ``done``, and send the next group if it is due."""
        self.in_flight -= 1
        # Respond first, so that any command that is sent in reaction can still join the next group.
        done(outcome)
        self._send_if_due()


class GroupedProposals:
    """Group commit for commands without a session, each of which is an entry of its own."""

    def __init__(self, propose: ProposeEntry, scheduler: Scheduler, backlog: CallBacklog | None = None) -> None:
        self._propose = propose
        self._group_commit = GroupCommit(self.send_waiting, scheduler, backlog)
        self._waiting: list[tuple[bytes, Done, bytes]] = []

    def propose(self, data: bytes, done: Done, extensions: bytes) -> None:
        """Replicate one command; ``done`` gets the outcome."""
        if len(data) + len(extensions) >= LARGE_BYTES:
            self.send_waiting()
            self._propose(data, done, extensions)
            return
        self._waiting.append((data, done, extensions))
        self._group_commit.request()
        if len(self._waiting) >= _MAX_WAITING:
            self.send_waiting()

    def send_waiting(self) -> None:
        """Propose the waiting commands now, so that the next entry cannot overtake them."""
        if not self._waiting:
            return
        waiting, self._waiting = self._waiting, []
        self._group_commit.begin(len(waiting))
        for data, done, extensions in waiting:
            self._propose(data, partial(self._group_commit.end, done), extensions)
