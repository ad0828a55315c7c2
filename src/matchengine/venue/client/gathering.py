"""Gathers the commands of concurrent callers into common batches, and gives each caller its own reports.

Rules of this file.  What waits at the end of a turn of the event loop is sent together, as long as only few batches
have no response.  A full batch does not wait for that.  Callers are served in the order of their calls.  The commands
of one call stay together, so no others are executed between them.  Reports come in the order of commands: the first
report of a later caller completes all earlier ones.  There is no task and no timer for each caller, which would cost
more than an order.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from math import inf
from typing import Any, Final, Generic, TypeVar

from matchengine.errors import MatchEngineError
from matchengine.exchange.client_ids import MAX_TEXT_ID, pack_text
from matchengine.exchange.codec import COMMAND_BYTES
from matchengine.exchange.layout import MAX_BATCH_BYTES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.windows import Window
from matchengine.venue.typed_records import ReportRow

#: Some commands take two records and a text.  The numbers of a gateway's session take less, and so do a trader and
#: conditions.
_MAX_COMMAND_BYTES: Final = 2 * COMMAND_BYTES + len(pack_text(0, MAX_TEXT_ID * "x"))
#: Commands of one batch, together with one session.
MAX_GATHERED: Final = MAX_BATCH_BYTES // _MAX_COMMAND_BYTES - 1
#: The client can read one answer while the cluster executes another batch.
MAX_IN_FLIGHT: Final = 2
#: The maximum while enough commands are waiting to fill another batch.
_MAX_FULL_IN_FLIGHT: Final = 8

R = TypeVar("R", pb.Report, ReportRow)


class Caller(Generic[R]):
    """A caller that waits for the reports of its ``commands``, which it numbers from ``first``.

    They must be executed within the ``window``.  Its ``future`` gets TimeoutError when no report has come for
    ``timeout_s``.
    """

    __slots__ = ("commands", "deadline_s", "first", "future", "is_sent", "reports", "room", "timeout_s", "window")

    def __init__(self, commands: Sequence[pb.Command], window: Window | None, timeout_s: float, first: int = 0) -> None:
        loop = asyncio.get_running_loop()
        self.commands = commands
        self.first = first
        self.future: asyncio.Future[list[R]] = loop.create_future()
        self.timeout_s = timeout_s
        self.window = window
        self.deadline_s = loop.time() + timeout_s
        self.reports: list[R] = []
        #: Set by a sender that tells a timeout in the queue from a timeout in flight.
        self.is_sent = False
        #: How much of a batch it needs, in commands.
        self.room = len(commands)
        for command in commands:
            self.room += command.HasField("session") + command.HasField("conditions") + bool(command.trader)
            self.room += command.HasField("futures")

    def is_late(self) -> bool:
        """Whether its window has ended."""
        return self.window is not None and self.window.has_ended()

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


class Recipients(Generic[R]):
    """The callers whose commands were executed in one batch; those that have their reports are removed."""

    def __init__(self, callers: Iterable[Caller[R]]) -> None:
        self.callers: deque[Caller[R]] = deque(callers)
        #: The position of the first caller's first command.
        self._start = 0

    def are_for_one(self, reports: Sequence[R]) -> bool:
        """Whether the next reports all go to the same caller."""
        return not reports or reports[-1].command < self._start + len(self.callers[0].commands)

    def deliver(self, reports: Sequence[R], *, has_more: bool) -> None:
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


def copies(reports: Sequence[pb.Report]) -> list[pb.Report]:
    """A report keeps its whole response in memory, so a caller that keeps one would keep the reports of others."""
    copied = [pb.Report() for _ in reports]
    for copy, report in zip(copied, reports, strict=True):
        copy.CopyFrom(report)
    return copied


C = TypeVar("C", bound=Caller[Any])


class Gathering(Generic[C]):
    """Gives ``send`` the callers that wait, as far as they fit into ``max_room``.

    ``send`` returns those that have to be sent again, which keep their place before all that wait.
    """

    def __init__(
        self,
        send: Callable[[list[C]], Awaitable[Sequence[C]]],
        max_in_flight: int = MAX_IN_FLIGHT,
        max_room: float = MAX_GATHERED,
    ) -> None:
        self._send_together = send
        self._max_in_flight = max_in_flight
        self._max_room = max_room
        self._waiting: deque[C] = deque()
        #: How much of a batch those need.
        self._needed = 0
        self._in_flight: dict[asyncio.Task[Any] | None, list[C]] = {}
        self._is_sending_soon = False
        #: One for all callers.  It exists only while there are any.
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = inf

    def add(self, caller: C) -> None:
        """Queue a caller with up to MAX_GATHERED valid commands.

        Cancel its future to give up: commands that have not been sent yet are dropped.
        """
        self._waiting.append(caller)
        self._needed += caller.room
        if not self._is_sending_soon:
            self._send_soon()
        if caller.deadline_s < self._timer_s:
            self._set_timer(caller.deadline_s)

    async def stop(self, error: MatchEngineError) -> None:
        """Fail all callers, and return when nothing is being sent any more."""
        for caller in self._callers():
            caller.fail(error)
        self._set_timer(inf)
        if tasks := [*filter(None, self._in_flight)]:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        self._in_flight.clear()

    # --- batches ---------------------------------------------------------------------------

    def _send_soon(self) -> None:
        """Send at the end of this turn of the event loop, after all callers that are about to run."""
        if self._may_send():
            self._is_sending_soon = True
            asyncio.get_running_loop().call_soon(self._send)

    def _may_send(self) -> bool:
        is_full = self._needed >= self._max_room
        return len(self._in_flight) < (_MAX_FULL_IN_FLIGHT if is_full else self._max_in_flight)

    def _send(self) -> None:
        self._is_sending_soon = False
        while self._waiting and self._may_send() and (callers := self._next_callers()):
            self._in_flight[asyncio.get_running_loop().create_task(self._execute(callers))] = callers
        if not self._in_flight:
            self._set_timer(inf)

    def _next_callers(self) -> list[C]:
        """The callers that are sent together, without those that have given up."""
        callers: list[C] = []
        room = self._max_room
        while self._waiting and (self._waiting[0].room <= room or not callers):
            caller = self._waiting.popleft()
            self._needed -= caller.room
            if not caller.future.done():
                callers.append(caller)
                room -= caller.room
        return callers

    async def _execute(self, callers: list[C]) -> None:
        try:
            again = await self._send_together(callers)
        except Exception as error:  # noqa: BLE001 - the callers raise it
            for caller in callers:
                caller.fail(error)
        else:
            self._waiting.extendleft(reversed(again))
            self._needed += sum(caller.room for caller in again)
        del self._in_flight[asyncio.current_task()]
        if not self._is_sending_soon:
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

    def _callers(self) -> list[C]:
        """All callers that wait."""
        sent = [caller for callers in self._in_flight.values() for caller in callers]
        return [caller for caller in (*sent, *self._waiting) if not caller.future.done()]
