"""Gathers the calls of concurrent callers into common batches.

Rules of this file.  What waits at the end of a turn of the event loop is sent together, as long as only few batches
have no response.  A full batch does not wait for that.  Callers are served in the order of their calls.  There is no
task and no timer for each caller, which would cost more than a small command.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import Any, Final, Generic, TypeVar

from matchengine.errors import MatchEngineError, StoppedError

#: The client can read one answer while the cluster executes another batch.
MAX_IN_FLIGHT: Final = 2
#: The maximum while enough calls are waiting to fill another batch.
_MAX_FULL_IN_FLIGHT: Final = 8

T = TypeVar("T")


class Call(Generic[T]):
    """A call that needs ``room`` in a batch.  Its ``future`` gets the result, or TimeoutError after ``timeout_s``."""

    __slots__ = ("deadline_s", "future", "room")

    def __init__(self, timeout_s: float, room: int = 1) -> None:
        loop = asyncio.get_running_loop()
        self.future: asyncio.Future[T] = loop.create_future()
        self.deadline_s = loop.time() + timeout_s
        self.room = room

    def succeed(self, result: T) -> None:
        """Return ``result`` to the caller, unless it has given up."""
        if not self.future.done():
            self.future.set_result(result)

    def fail(self, error: Exception) -> None:
        """Raise ``error`` in the caller, unless it has given up."""
        if not self.future.done():
            self.future.set_exception(error)


C = TypeVar("C", bound=Call[Any])


class Gathering(Generic[C]):
    """Gives ``send`` the callers that wait, as far as they fit into ``max_room``.

    ``send`` returns those that have to be sent again, which keep their place before all that wait.
    """

    def __init__(
        self,
        send: Callable[[list[C]], Awaitable[Sequence[C]]],
        max_in_flight: int = MAX_IN_FLIGHT,
        *,
        max_room: float,
    ) -> None:
        self._send_together = send
        self._max_in_flight = max_in_flight
        self._max_room = max_room
        self._waiting: deque[C] = deque()
        #: How much of a batch those need.
        self._needed = 0
        self._in_flight: dict[asyncio.Task[None], list[C]] = {}
        #: How many of those tasks have not begun to run.
        self._starting = 0
        self._is_sending_soon = False
        #: One for all callers.  It exists only while there are any.
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = inf

    @property
    def has_waiting(self) -> bool:
        """Whether there are callers that ``send`` has not got yet."""
        return bool(self._waiting or self._starting)

    def add(self, caller: C) -> None:
        """Queue a caller; one that needs more than ``max_room`` is sent alone.

        Cancel its future to give up: a call that has not been sent yet is dropped.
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
        if tasks := [*self._in_flight]:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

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
            self._starting += 1
            task = asyncio.get_running_loop().create_task(self._execute(callers))
            self._in_flight[task] = callers
            task.add_done_callback(self._end_batch)
        if not self._in_flight:
            self._starting = 0  # a task may have been cancelled before it began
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
        self._starting -= 1
        try:
            again = await self._send_together(callers)
        except Exception as error:  # noqa: BLE001 - the callers raise it
            for caller in callers:
                caller.fail(error)
        else:
            self._waiting.extendleft(reversed(again))
            self._needed += sum(caller.room for caller in again)

    def _end_batch(self, task: asyncio.Task[None]) -> None:
        """Free the batch's place.  The task cannot do that itself: an eager one may end before it has the place."""
        callers = self._in_flight.pop(task)
        if task.cancelled():  # gRPC cancels the calls of a channel that is closed
            for caller in callers:
                caller.fail(StoppedError("the client was closed"))
        self._send()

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
