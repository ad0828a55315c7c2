"""Gathers the commands of concurrent callers into common batches, and gives each caller its own reports.

Rules of this file.  What waits at the end of a turn of the event loop becomes one batch, as long as only few
batches have no answer.  A full batch does not wait for that.  Callers are served in the order of their
calls.  The commands of one call stay together, so no others are executed between them.  Reports come in the order of
commands: the first report of a later caller completes all earlier ones.  There is no task and no timer for each caller,
which would cost more than an order.  Callers with and without a key never share a batch.  Without a table of requests,
a batch has the earliest deadline of its callers, so callers without a key and a deadline get a batch of their own.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import Final

from matchengine.errors import DeadlineError, MatchEngineError
from matchengine.exchange.client_ids import MAX_TEXT_ID, pack_text
from matchengine.exchange.codec import COMMAND_BYTES
from matchengine.exchange.layout import MAX_BATCH_BYTES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE
from matchengine.venue.client.complete_reports import add_log_position
from matchengine.venue.typed_records import AnyReport

#: Some commands take two records and a text.  The numbers of a gateway's session take less, and so do a trader and
#: conditions.
_MAX_COMMAND_BYTES: Final = 2 * COMMAND_BYTES + len(pack_text(0, MAX_TEXT_ID * "x"))
#: Commands of one batch, together with one session.
MAX_GATHERED: Final = MAX_BATCH_BYTES // _MAX_COMMAND_BYTES - 1
#: The client can read one answer while the cluster executes another batch.
MAX_IN_FLIGHT: Final = 2
#: The maximum while enough commands are waiting to fill another batch.
_MAX_FULL_IN_FLIGHT: Final = 8


def too_late() -> DeadlineError:
    """The error for a call whose window has ended."""
    return DeadlineError("the request did not reach the log within its window; it was not executed, and never will be")


class Caller:
    """A caller that waits for the reports of its ``commands``, which it numbers from ``first``.

    They must be executed by ``window_end_ns`` of the monotonic clock, unless that is 0, and once for the ``key``.  Its
    ``future`` gets TimeoutError when no report has come for ``timeout_s``.
    """

    __slots__ = ("commands", "deadline_s", "first", "future", "key", "reports", "room", "timeout_s", "window_end_ns")

    def __init__(
        self,
        commands: Sequence[pb.Command],
        first: int,
        timeout_s: float,
        window_end_ns: int,
        key: pb.IdempotencyKey | None = None,
    ) -> None:
        loop = asyncio.get_running_loop()
        self.commands = commands
        self.first = first
        self.future: asyncio.Future[list[AnyReport]] = loop.create_future()
        self.timeout_s = timeout_s
        self.window_end_ns = window_end_ns
        self.key = key
        self.deadline_s = loop.time() + timeout_s
        self.reports: list[AnyReport] = []
        #: How much of a batch it needs, in commands.
        self.room = len(commands)
        for command in commands:
            self.room += command.HasField("session") + command.HasField("conditions") + bool(command.trader)

    def may_join(self, other: Caller) -> bool:
        """Whether the two can share a batch."""
        if self.key is None and other.key is None:
            return bool(self.window_end_ns) == bool(other.window_end_ns)
        return self.key is not None and other.key is not None

    def is_late(self) -> bool:
        """Whether it need not be sent.  With a key it must be, because it may repeat a request that was executed."""
        return self.key is None and 0 < self.window_end_ns < time.monotonic_ns()

    def go_on(self, now_s: float) -> None:
        """Start the time limit again, because more reports are on their way."""
        self.deadline_s = now_s + self.timeout_s
        if self.future.done():
            self.reports.clear()

    def complete(self) -> None:
        """Pass the reports on, unless the caller has given up."""
        if not self.future.done():
            self.future.set_result(self.reports)

    def fail(self, error: Exception) -> None:
        """Raise ``error`` in the caller, unless it has given up."""
        if not self.future.done():
            self.future.set_exception(error)


class GatheredBatch:
    """The commands of ``callers``, of which there is at least one; those that have their reports are removed."""

    def __init__(self, callers: deque[Caller]) -> None:
        self.callers = callers
        self.commands = [command for caller in callers for command in caller.commands]
        self.earliest_deadline_ns = min(caller.window_end_ns for caller in callers)
        #: The position of the first caller's first command.
        self._start = 0
        #: Whether nothing was executed, because a gateway has packed it by an earlier listing.
        self.is_outdated = False

    def take(self, response: pb.SubmitResponse, *, is_full: bool) -> None:
        """Take the next slice of an answer with typed reports; ``is_full`` if full ones were asked for."""
        if response.outdated:
            self.is_outdated = True
        elif response.status == SESSION_STATUS_LATE:
            while self.callers:
                self.callers.popleft().fail(too_late())
        else:
            if is_full:
                add_log_position(response)
            self.deliver(self._unshared(response.reports), has_more=response.more)

    def _unshared(self, reports: Sequence[pb.Report]) -> Sequence[pb.Report]:
        """A report keeps its whole response in memory: a copy spares a caller who keeps one those of the others."""
        if not reports or reports[-1].command < self._start + len(self.callers[0].commands):
            return reports
        copies = [pb.Report() for _ in reports]
        for copy, report in zip(copies, reports, strict=True):
            copy.CopyFrom(report)
        return copies

    def deliver(self, reports: Sequence[AnyReport], *, has_more: bool) -> None:
        """Pass the next reports on, and complete every caller that has all of its own."""
        callers = self.callers
        start = self._start
        for report in reports:
            position = report.command
            while position >= start + len(callers[0].commands) and len(callers) > 1:
                start += len(callers[0].commands)
                callers.popleft().complete()
            report.command = callers[0].first + position - start
            callers[0].reports.append(report)
        self._start = start
        if has_more:
            callers[0].go_on(asyncio.get_running_loop().time())
            return
        while callers:
            callers.popleft().complete()


class Gathering:
    """Sends the commands of concurrent callers with ``send``; each caller takes ``extra_room`` beside its commands."""

    def __init__(
        self, send: Callable[[GatheredBatch], Awaitable[None]], max_in_flight: int = MAX_IN_FLIGHT, extra_room: int = 0
    ) -> None:
        self._max_in_flight = max_in_flight
        self._send_batch = send
        self._extra_room = extra_room
        self._waiting: deque[Caller] = deque()
        #: How much of a batch those need.
        self._needed = 0
        self._in_flight: dict[GatheredBatch, asyncio.Task[None]] = {}
        #: The callers of outdated batches.  Later batches in flight are outdated too, so nothing is sent until those
        #: have returned, and then all go again in their order.
        self._outdated: list[Caller] = []
        self._is_sending_soon = False
        #: One for all callers.  It exists only while there are any.
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = inf

    def add(self, caller: Caller) -> asyncio.Future[list[AnyReport]]:
        """Queue a caller with up to MAX_GATHERED valid commands, and return its future.

        That gets DeadlineError if the commands have missed their window, or the error that ended the session.  Cancel
        it to give up: commands that have not been sent yet are dropped.
        """
        caller.room += self._extra_room
        self._waiting.append(caller)
        self._needed += caller.room
        self._send_soon()
        if caller.deadline_s < self._timer_s:
            self._set_timer(caller.deadline_s)
        return caller.future

    # --- batches ---------------------------------------------------------------------------

    def _send_soon(self) -> None:
        """Send at the end of this turn of the event loop, after all callers that are about to run."""
        if not self._is_sending_soon and self._may_send():
            self._is_sending_soon = True
            asyncio.get_running_loop().call_soon(self._send)

    def _may_send(self) -> bool:
        max_in_flight = self._max_in_flight if self._needed < MAX_GATHERED else _MAX_FULL_IN_FLIGHT
        return len(self._in_flight) < max_in_flight and not self._outdated

    def _send(self) -> None:
        self._is_sending_soon = False
        while self._may_send() and (callers := self._next_callers()):
            batch = GatheredBatch(callers)
            self._in_flight[batch] = asyncio.get_running_loop().create_task(self._execute(batch))
        if not self._in_flight:
            self._set_timer(inf)

    def _next_callers(self) -> deque[Caller]:
        """The callers whose commands fit into one batch, without those that have given up or are late."""
        callers: deque[Caller] = deque()
        room = MAX_GATHERED
        while self._waiting:
            caller = self._waiting[0]
            if callers and not (caller.room <= room and caller.may_join(callers[0])):
                break
            self._waiting.popleft()
            self._needed -= caller.room
            if caller.is_late():
                caller.fail(too_late())
            if not caller.future.done():
                callers.append(caller)
                room -= caller.room
        return callers

    async def _execute(self, batch: GatheredBatch) -> None:
        try:
            await self._send_batch(batch)
        except MatchEngineError as error:
            for caller in batch.callers:
                caller.fail(error)
        del self._in_flight[batch]
        if batch.is_outdated:
            self._outdated += batch.callers
        if self._outdated and not self._in_flight:
            self._waiting.extendleft(reversed(self._outdated))
            self._needed += sum(caller.room for caller in self._outdated)
            self._outdated.clear()
        self._send_soon()

    # --- time limits -----------------------------------------------------------------------

    def _set_timer(self, due_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None if due_s == inf else asyncio.get_running_loop().call_at(due_s, self._expire)
        self._timer_s = due_s

    def _expire(self) -> None:
        """Fail the callers whose time is up, and look again when the next one's is."""
        now_s = asyncio.get_running_loop().time()
        for caller in self._callers():
            if caller.deadline_s <= now_s:
                caller.fail(TimeoutError())
        # Without a leader, callers that give up and try again would otherwise fill the queue.
        self._waiting = deque(caller for caller in self._waiting if not caller.future.done())
        self._needed = sum(caller.room for caller in self._waiting)
        self._set_timer(min((caller.deadline_s for caller in self._callers()), default=inf))

    def _callers(self) -> list[Caller]:
        """All callers that wait."""
        sent = [caller for batch in self._in_flight for caller in batch.callers]
        return [caller for caller in (*sent, *self._outdated, *self._waiting) if not caller.future.done()]
