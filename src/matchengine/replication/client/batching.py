"""Puts the calls of concurrent callers into batches.  This is a client's queue, with its deadlines and its window.

Rules of this file.  While few batches are in flight, the calls of one turn of the event loop leave together at its end.
Otherwise they wait for a response, but only until ``MAX_WAIT_S`` after the last batch has left.  A full batch does not
wait.  Calls are sent in their order, except that a call which can no longer be answered in time is not sent at all.  No
call has a task or a timer of its own, which would cost more than a small command.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from math import inf
from typing import Any, Final, NamedTuple

from matchengine.errors import MatchEngineError, StoppedError
from matchengine.replication.client.pace import Pace, TooLateError, answer_by_s
from matchengine.replication.contracts.scheduler import MAX_WAIT_S
from matchengine.util.work_in_flight import wait_until_done

#: This many batches leave without waiting for more calls, so the client can read one answer while the cluster executes
#: another.
PROMPT_BATCHES: Final = 2
#: With one batch every ``MAX_WAIT_S``, this fills a round trip of 320 ms.
MAX_IN_FLIGHT: Final = 64
#: The room of this many full batches keeps a nearby node busy.
FULL_BATCHES: Final = 8
#: A unary call is answered whole or not at all, and cannot be taken back from the link.  A slow link carries this much
#: in 6 s.
MAX_UNARY_BYTES: Final = 384 * 1024
#: Looking for expired calls takes at most this share of the client's time, however long the queue is.
_EXPIRY_SHARE: Final = 0.1


class Call[T]:
    """A call that needs ``room`` in a batch.  Its ``future`` gets the result, or TimeoutError after ``timeout_s``."""

    __slots__ = ("deadline_s", "future", "is_sent", "room", "timeout_s", "unary_bytes")

    def __init__(self, timeout_s: float, room: int = 1) -> None:
        loop = asyncio.get_running_loop()
        self.future: asyncio.Future[T] = loop.create_future()
        self.timeout_s = timeout_s
        self.deadline_s = loop.time() + timeout_s
        self.room = room
        #: The call's size if it travels in a unary call, and otherwise 0.
        self.unary_bytes = 0
        #: Set by a sender that has to tell a timeout in the queue from a timeout in flight.
        self.is_sent = False

    def left_s(self, now_s: float) -> float:
        """The time until the deadline.  A subclass may postpone its deadline here."""
        return self.deadline_s - now_s

    def succeed(self, result: T) -> None:
        """Return ``result`` to the caller, unless it has given up."""
        if not self.future.done():
            self.future.set_result(result)

    def fail(self, error: Exception) -> None:
        """Raise ``error`` in the caller, unless it has given up."""
        if not self.future.done():
            self.future.set_exception(error)


def earliest_answer_s(calls: Sequence[Call[Any]]) -> float:
    """When the leader has to answer calls that travel together."""
    deadline_s = min([call.deadline_s for call in calls])
    return answer_by_s(deadline_s, calls[0].timeout_s)


def fail_all(calls: Iterable[Call[Any]], error: Exception) -> None:
    """Raise ``error`` in each of the callers that has not given up."""
    for call in calls:
        call.fail(error)


class Window:
    """How much may be in flight.  This base class knows nothing of the node, and limits only the room of batches."""

    #: The calls that may wait at the node, and those plus the calls that only travel.
    backlog_calls: float = inf
    max_calls: float = inf
    #: The most room in flight, in full batches.  It does not apply while fewer than ``min_calls`` are in flight.
    max_full_batches: float = FULL_BATCHES
    min_calls = 0
    #: No node holds unary calls back, as it does a stream.  So they have a limit that only their own costs can raise.
    max_unary_calls: float = inf
    #: The node's time for one call.
    call_s = 0.0


class _Batch[C: Call[Any]](NamedTuple):
    calls: list[C]
    #: At most the room of a full batch.
    room: float
    unary_bytes: int


class Batcher[C: Call[Any]]:
    """Gives ``send`` the waiting calls in batches of at most ``max_room``, as far as the ``window`` allows.

    ``send`` returns the calls that have to be sent again, which keep their place ahead of all that wait.  Batches that
    queued inside ``send`` would each take a round trip, although their calls could have shared one.  So
    ``max_in_flight`` must not exceed what ``send`` passes on at once, and no batch leaves while ``is_blocked`` is true
    for the calls of the newest one.  For ``route`` see :class:`Pace`.
    """

    def __init__(
        self,
        send: Callable[[list[C]], Awaitable[Sequence[C]]],
        *,
        max_room: float,
        max_in_flight: int = MAX_IN_FLIGHT,
        prompt_batches: int = PROMPT_BATCHES,
        is_blocked: Callable[[list[C]], bool] = lambda _calls: False,
        window: Window | None = None,
        route: Callable[[], object] = lambda: None,
    ) -> None:
        self._send_batch = send
        self._max_room = max_room
        self._max_in_flight = min(max_in_flight, MAX_IN_FLIGHT)
        self._prompt_batches = prompt_batches
        self._is_blocked = is_blocked
        self._window = window or Window()
        self._pace = Pace(route)
        self._waiting: deque[C] = deque()
        self._waiting_room = 0
        self._in_flight: dict[asyncio.Task[None], _Batch[C]] = {}
        self._calls_in_flight = 0
        self._room_in_flight = 0.0
        self._unary_bytes_in_flight = 0
        #: The number of batches whose tasks have not begun to run.
        self._starting = 0
        self._is_sending_soon = False
        #: When the next batch has waited long enough.  The timer for that time is kept until the batch leaves.
        self._due_s = -inf
        self._wait_timer: asyncio.TimerHandle | None = None
        self._has_waited = False
        #: One timer for the deadlines of all calls.  It exists only while there are any.
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = inf

    @property
    def has_waiting(self) -> bool:
        """Whether there are calls that ``send`` has not got yet."""
        return bool(self._waiting or self._starting)

    def add(self, call: C) -> None:
        """Queue a call; one that needs more than ``max_room`` is sent alone.

        Cancel its future to give up: a call that has not been sent yet is dropped.
        """
        # If a full batch has to wait already, a further call changes nothing: a response or the timer sends it.
        is_held_up = self._waiting_room >= self._max_room and bool(self._in_flight)
        self._waiting.append(call)
        self._waiting_room += call.room
        if not (self._is_sending_soon or is_held_up):
            self._send_soon()
        if call.deadline_s < self._timer_s:
            self._set_timer(call.deadline_s)

    async def stop(self, error: MatchEngineError) -> None:
        """Fail all calls, and return when nothing is being sent any more."""
        fail_all(self._unanswered(), error)
        self._set_timer(inf)
        self._end_wait()
        if tasks := [*self._in_flight]:
            for task in tasks:
                task.cancel()
            await wait_until_done(tasks)

    # --- when a batch leaves ---------------------------------------------------------------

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
        is_due = in_flight < self._prompt_batches or self._has_waited or self._waiting_room >= self._max_room
        if not is_due or in_flight >= self._max_in_flight:
            return False
        newest = next(reversed(self._in_flight.values()))
        if self._is_blocked(newest.calls):
            return False
        window = self._window
        calls = self._calls_in_flight + min(len(self._waiting), self._max_room, window.backlog_calls)
        room = self._room_in_flight + min(self._waiting_room, self._max_room)
        full_batches = room / self._max_room if self._calls_in_flight >= window.min_calls else 0
        if calls > window.max_calls or full_batches > window.max_full_batches:
            return False
        # The rest of the window is for calls that travel.  If they left at once, they would queue at the node together.
        is_beyond_backlog = calls > window.backlog_calls or full_batches > FULL_BATCHES
        return self._has_waited or not is_beyond_backlog

    def _begin_wait(self) -> None:
        if self._wait_timer is None and len(self._in_flight) < self._max_in_flight:
            self._wait_timer = asyncio.get_running_loop().call_at(self._due_s, self._send_after_wait)

    def _send_after_wait(self) -> None:
        self._has_waited = True
        self._send()

    def _end_wait(self) -> None:
        if self._wait_timer is not None:
            self._wait_timer.cancel()
            self._wait_timer = None
            self._has_waited = False

    # --- batches ---------------------------------------------------------------------------

    def _send(self) -> None:
        self._is_sending_soon = False
        now_s = asyncio.get_running_loop().time()
        while self._waiting and self._may_send() and (batch := self._next_batch(now_s)).calls:
            self._begin_batch(batch, now_s)
        if self._waiting:
            self._begin_wait()
        if not self._in_flight:
            self._starting = 0  # a task may have been cancelled before it began
            self._set_timer(inf)
            self._pace.forget()

    def _next_batch(self, now_s: float) -> _Batch[C]:
        """Take the next calls from the queue, without those that were given up or would be answered too late."""
        waiting = self._waiting
        timeout_s = waiting[0].timeout_s
        needed_s = self._pace.needed_s(timeout_s, waiting[-1].left_s(now_s))
        max_room = self._max_room
        max_bytes = MAX_UNARY_BYTES - self._unary_bytes_in_flight
        min_bytes = int(MAX_UNARY_BYTES / self._window.max_unary_calls)
        max_calls = self._window.backlog_calls
        calls: list[C] = []
        room = 0
        unary_bytes = 0
        while waiting and len(calls) < max_calls:
            call = waiting[0]
            is_full = calls and room + call.room > max_room
            call_bytes = call.unary_bytes and max(call.unary_bytes, min_bytes)
            is_link_full = call_bytes and unary_bytes + call_bytes > max_bytes
            if is_full or (is_link_full and (calls or self._unary_bytes_in_flight)):
                break
            waiting.popleft()
            self._waiting_room -= call.room
            if needed_s and call.left_s(now_s) < needed_s:
                call.fail(TooLateError())
            if not call.future.done():
                calls.append(call)
                room += call.room
                unary_bytes += call_bytes
        return _Batch(calls, min(room, self._max_room), unary_bytes)

    def _begin_batch(self, batch: _Batch[C], now_s: float) -> None:
        self._starting += 1
        self._calls_in_flight += len(batch.calls)
        self._room_in_flight += batch.room
        self._unary_bytes_in_flight += batch.unary_bytes
        self._pace.began(batch, now_s)
        # While the node works on this batch, another one would only wait there.
        self._due_s = now_s + max(MAX_WAIT_S, len(batch.calls) * self._window.call_s)
        self._end_wait()
        task = asyncio.get_running_loop().create_task(self._execute(batch.calls))
        self._in_flight[task] = batch
        task.add_done_callback(self._end_batch)

    async def _execute(self, calls: list[C]) -> None:
        self._starting -= 1
        try:
            again = await self._send_batch(calls)
        except Exception as error:  # noqa: BLE001 - the callers raise it
            fail_all(calls, error)
        else:
            self._waiting.extendleft(reversed(again))
            self._waiting_room += sum(call.room for call in again)

    def _end_batch(self, task: asyncio.Task[None]) -> None:
        """Free the batch's place.  The task cannot do that itself: an eager one may end before it has the place."""
        batch = self._in_flight.pop(task)
        self._calls_in_flight -= len(batch.calls)
        self._room_in_flight -= batch.room
        self._unary_bytes_in_flight -= batch.unary_bytes
        self._pace.ended(batch, asyncio.get_running_loop().time())
        if task.cancelled():  # gRPC cancels the calls of a channel that is closed
            fail_all(batch.calls, StoppedError("the client was closed"))
        self._send()

    # --- deadlines -------------------------------------------------------------------------

    def _set_timer(self, due_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None if due_s == inf else asyncio.get_running_loop().call_at(due_s, self._expire)
        self._timer_s = due_s

    def _expire(self) -> None:
        """Fail the calls whose time is up, and look again when the next one's is."""
        clock = asyncio.get_running_loop().time
        now_s = clock()
        next_s = inf
        for call in self._unanswered():
            if (left_s := call.left_s(now_s)) <= 0:
                call.fail(TimeoutError())
            else:
                next_s = min(next_s, left_s)
        # Without a leader, callers that give up and try again would otherwise fill the queue.
        self._waiting = deque(call for call in self._waiting if not call.future.done())
        self._waiting_room = sum(call.room for call in self._waiting)
        self._set_timer(now_s + max(next_s, (clock() - now_s) / _EXPIRY_SHARE))

    def _unanswered(self) -> list[C]:
        sent = [call for batch in self._in_flight.values() for call in batch.calls]
        return [call for call in (*sent, *self._waiting) if not call.future.done()]
