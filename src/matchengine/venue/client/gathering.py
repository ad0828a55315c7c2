"""Gathers the commands of concurrent callers into common batches, and gives each caller its own reports.

Rules of this file.  What waits at the end of a turn of the event loop becomes one batch, as long as fewer than
MAX_IN_FLIGHT batches have no answer.  A full batch does not wait for that.  Callers are served in the order of their
calls.  The commands of one call stay together, so no others are executed between them.  Reports come in the order of
commands: the first report of a later caller completes all earlier ones.  There is no task and no timer for each caller,
which would cost more than an order.  A batch has the earliest deadline of its callers, so callers without one get a
batch of their own.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeAlias

from matchengine.errors import DeadlineError, MatchEngineError
from matchengine.exchange.client_ids import MAX_TEXT_ID, pack_text
from matchengine.exchange.codec import COMMAND_BYTES
from matchengine.exchange.layout import MAX_BATCH_BYTES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE
from matchengine.venue.client.complete_reports import add_log_position

TakeSlice: TypeAlias = Callable[[pb.SubmitResponse], None]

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


class _Caller:
    """A caller that waits for the reports of its ``commands``, which it numbers from ``first``.

    They must be executed by ``window_end_ns`` of the monotonic clock, unless that is 0.
    """

    __slots__ = ("commands", "deadline_s", "first", "future", "reports", "room", "timeout_s", "window_end_ns")

    def __init__(
        self,
        commands: Sequence[pb.Command],
        first: int,
        timeout_s: float,
        window_end_ns: int,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self.commands = commands
        self.first = first
        self.future: asyncio.Future[list[pb.Report]] = loop.create_future()
        self.timeout_s = timeout_s
        self.window_end_ns = window_end_ns
        self.deadline_s = loop.time() + timeout_s
        self.reports: list[pb.Report] = []
        #: How much of a batch it needs, in commands.
        self.room = len(commands) + sum(
            [
                command.HasField("session") + command.HasField("conditions") + bool(command.trader)
                for command in commands
            ]
        )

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


class _Batch:
    """The commands of ``callers``, of which there is at least one; those that have their reports are removed."""

    def __init__(self, callers: deque[_Caller], *, is_full: bool) -> None:
        self.callers = callers
        self._is_full = is_full
        self.commands = [command for caller in callers for command in caller.commands]
        self.deadline_ns = min(caller.window_end_ns for caller in callers)
        #: The position of the first caller's first command.
        self._start = 0
        #: Whether nothing was executed, because a gateway has packed it by an earlier listing.
        self.is_outdated = False

    def take(self, response: pb.SubmitResponse) -> None:
        """Take the next slice of the answer, and complete every caller that has all of its reports."""
        if response.outdated:
            self.is_outdated = True
            return
        if response.status == SESSION_STATUS_LATE:
            while self.callers:
                self.callers.popleft().fail(too_late())
            return
        if self._is_full:
            add_log_position(response)
        callers, start, reports = self.callers, self._start, response.reports
        caller = callers[0]
        end = start + len(caller.commands)
        is_shared = bool(reports) and reports[-1].command >= end
        for report in reports:
            position = report.command
            while position >= end and len(callers) > 1:
                callers.popleft().complete()
                caller = callers[0]
                start, end = end, end + len(caller.commands)
            own = report
            if is_shared:
                # A report keeps its whole response in memory: a copy spares a caller who keeps one those of the others.
                own = pb.Report()
                own.CopyFrom(report)
            own.command = caller.first + position - start
            caller.reports.append(own)
        self._start = start
        if response.more:
            caller.go_on(asyncio.get_running_loop().time())
            return
        while callers:
            callers.popleft().complete()


def _may_join(caller: _Caller, first: _Caller, room: int) -> bool:
    """Whether a caller fits into the batch of ``first``, in which so much room is left."""
    return caller.room <= room and bool(caller.window_end_ns) == bool(first.window_end_ns)


class Gathering:
    """Sends the commands of concurrent callers with ``submit``; ``is_full`` if that asks for full reports."""

    def __init__(
        self, submit: Callable[[Sequence[pb.Command], int, TakeSlice], Awaitable[object]], *, is_full: bool
    ) -> None:
        self._submit = submit
        self._is_full = is_full
        self._waiting: deque[_Caller] = deque()
        #: How much of a batch those need.
        self._needed = 0
        self._in_flight: dict[_Batch, asyncio.Task[None]] = {}
        self._is_sending_soon = False
        #: One for all callers.  It exists only while there are any.
        self._timer: asyncio.TimerHandle | None = None

    def add(
        self, commands: Sequence[pb.Command], first: int, timeout_s: float, window_end_ns: int
    ) -> asyncio.Future[list[pb.Report]]:
        """Queue 1 to MAX_GATHERED valid commands; the future gets their reports, numbered by command from ``first``.

        It gets TimeoutError when no report has come for ``timeout_s``, DeadlineError if the commands have missed their
        window, and otherwise the error that ended the session.  Cancel it to give up: commands that have not been sent
        yet are dropped.
        """
        loop = asyncio.get_running_loop()
        caller = _Caller(commands, first, timeout_s, window_end_ns, loop)
        self._waiting.append(caller)
        self._needed += caller.room
        self._send_soon()
        if self._timer is None:
            self._timer = loop.call_at(caller.deadline_s, self._expire)
        return caller.future

    # --- batches ---------------------------------------------------------------------------

    def _send_soon(self) -> None:
        """Send at the end of this turn of the event loop, after all callers that are about to run."""
        if not self._is_sending_soon and self._may_send():
            self._is_sending_soon = True
            asyncio.get_running_loop().call_soon(self._send)

    def _may_send(self) -> bool:
        return len(self._in_flight) < (MAX_IN_FLIGHT if self._needed < MAX_GATHERED else _MAX_FULL_IN_FLIGHT)

    def _send(self) -> None:
        self._is_sending_soon = False
        while self._may_send() and (callers := self._next_callers()):
            batch = _Batch(callers, is_full=self._is_full)
            self._in_flight[batch] = asyncio.get_running_loop().create_task(self._execute(batch))
        if self._timer is not None and not self._in_flight:
            self._timer.cancel()
            self._timer = None

    def _next_callers(self) -> deque[_Caller]:
        """The callers whose commands fit into one batch, without those that have given up or are late."""
        callers: deque[_Caller] = deque()
        room = MAX_GATHERED
        while self._waiting and (not callers or _may_join(self._waiting[0], callers[0], room)):
            caller = self._waiting.popleft()
            self._needed -= caller.room
            if caller.window_end_ns and caller.window_end_ns < time.monotonic_ns():
                caller.fail(too_late())
            if not caller.future.done():
                callers.append(caller)
                room -= caller.room
        return callers

    async def _execute(self, batch: _Batch) -> None:
        try:
            await self._submit(batch.commands, batch.deadline_ns, batch.take)
        except MatchEngineError as error:
            for caller in batch.callers:
                caller.fail(error)
        if batch.is_outdated:
            self._waiting.extendleft(reversed(batch.callers))
            self._needed += sum(caller.room for caller in batch.callers)
        del self._in_flight[batch]
        self._send_soon()

    # --- time limits -----------------------------------------------------------------------

    def _expire(self) -> None:
        """Fail the callers whose time is up, and look again when the next one's is."""
        loop = asyncio.get_running_loop()
        now_s = loop.time()
        for caller in self._callers():
            if caller.deadline_s <= now_s:
                caller.fail(TimeoutError())
        # Without a leader, callers that give up and try again would otherwise fill the queue.
        self._waiting = deque(caller for caller in self._waiting if not caller.future.done())
        self._needed = sum(caller.room for caller in self._waiting)
        deadline_s = min((caller.deadline_s for caller in self._callers()), default=None)
        self._timer = None if deadline_s is None else loop.call_at(deadline_s, self._expire)

    def _callers(self) -> list[_Caller]:
        """All callers that wait."""
        sent = [caller for batch in self._in_flight for caller in batch.callers]
        return [caller for caller in (*sent, *self._waiting) if not caller.future.done()]
