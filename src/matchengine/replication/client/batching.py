"""Gathers the calls of concurrent callers into common batches.

Rules of this file.  What waits at the end of a turn of the event loop is sent together, as long as only few batches
have no response.  Otherwise it waits for a response, but only until ``MAX_WAIT_S`` after the last batch has left.  A
full batch does not wait.  Callers are served in the order of their calls.  There is no task and no timer for each
caller, which would cost more than a small command.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from sys import maxsize
from typing import Any, Final, Generic, TypeVar

from matchengine.errors import MatchEngineError, StoppedError
from matchengine.replication.contracts.scheduler import MAX_WAIT_S

#: So many batches leave without waiting for company: the client can read one answer while the cluster executes another.
PROMPT_BATCHES: Final = 2
#: With one batch every ``MAX_WAIT_S``, this fills a round trip of 320 ms.
MAX_IN_FLIGHT: Final = 64
#: All batches in flight together hold no more calls than this many full ones.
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


class Batcher(Generic[C]):
    """Gives ``send`` the callers that wait, as far as they fit into ``max_room``.

    ``send`` returns those that have to be sent again, which keep their place before all that wait.

    Batches that queue inside ``send`` would each take a round trip, while their calls could have shared one.  So
    ``max_in_flight`` must not exceed what ``send`` passes on at once, and no batch follows while it ``is_blocked``.
    All batches in flight together hold at most ``max_calls()``.
    """

    def __init__(
        self,
        send: Callable[[list[C]], Awaitable[Sequence[C]]],
        *,
        max_room: float,
        max_in_flight: int = MAX_IN_FLIGHT,
        prompt_batches: int = PROMPT_BATCHES,
        is_blocked: Callable[[], bool] = lambda: False,
        max_calls: Callable[[], int] = lambda: maxsize,
    ) -> None:
        self._send_together = send
        self._max_in_flight = min(max_in_flight, MAX_IN_FLIGHT)
        self._prompt_batches = prompt_batches
        self._is_blocked = is_blocked
        self._max_calls = max_calls
        self._max_room = max_room
        self._waiting: deque[C] = deque()
        #: How much of a batch those need.
        self._needed = 0
        self._in_flight: dict[asyncio.Task[None], list[C]] = {}
        #: How much room those batches take, each at most that of a full one.
        self._room_in_flight = 0.0
        self._calls_in_flight = 0
        #: How many of those tasks have not begun to run.
        self._starting = 0
        self._is_sending_soon = False
        self._last_sent_s = -inf
        #: Runs out when the callers have waited long enough for company.  It is kept until the next batch leaves.
        self._wait_timer: asyncio.TimerHandle | None = None
        self._has_waited = False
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
        self._end_wait()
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
        else:
            self._begin_wait()

    def _may_send(self) -> bool:
        in_flight = len(self._in_flight)
        if not in_flight:
            return True
        is_due = in_flight < self._prompt_batches or self._has_waited or self._needed >= self._max_room
        if not is_due or in_flight >= self._max_in_flight:
            return False
        if self._calls_in_flight + min(len(self._waiting), self._max_room) > self._max_calls():
            return False
        room = self._room_in_flight + min(self._needed, self._max_room)
        return room <= _MAX_FULL_IN_FLIGHT * self._max_room and not self._is_blocked()

    def _begin_wait(self) -> None:
        if self._wait_timer is None and len(self._in_flight) < self._max_in_flight:
            self._wait_timer = asyncio.get_running_loop().call_at(self._last_sent_s + MAX_WAIT_S, self._send_after_wait)

    def _send_after_wait(self) -> None:
        self._has_waited = True
        self._send()

    def _end_wait(self) -> None:
        if self._wait_timer is not None:
            self._wait_timer.cancel()
            self._wait_timer = None
            self._has_waited = False

    def _room_of(self, callers: list[C]) -> float:
        return min(sum([caller.room for caller in callers]), self._max_room)

    def _send(self) -> None:
        self._is_sending_soon = False
        loop = asyncio.get_running_loop()
        while self._waiting and self._may_send() and (callers := self._next_callers()):
            self._starting += 1
            self._room_in_flight += self._room_of(callers)
            self._calls_in_flight += len(callers)
            self._last_sent_s = loop.time()
            self._end_wait()
            task = loop.create_task(self._execute(callers))
            self._in_flight[task] = callers
            task.add_done_callback(self._end_batch)
        if self._waiting:
            self._begin_wait()
        if not self._in_flight:
            self._starting = 0  # a task may have been cancelled before it began
            self._set_timer(inf)

    def _next_callers(self) -> list[C]:
        """The callers that are sent together, without those that have given up."""
        callers: list[C] = []
        room = self._max_room
        max_calls = self._max_calls()
        while self._waiting and len(callers) < max_calls and (self._waiting[0].room <= room or not callers):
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
        self._room_in_flight -= self._room_of(callers)
        self._calls_in_flight -= len(callers)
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
