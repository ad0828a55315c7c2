"""The advances of a test venue: how far one has come, and how it ends early.

Rules of this file.  An advance is never cancelled halfway through a turn of a flow.  If its caller gives up, it gets an
earlier goal, and ends like any other advance.
"""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Final

from matchengine.up.flows.clock import VenueClock
from matchengine.util import interruptible, real_time
from matchengine.util.times import from_ns, minute

#: The real time before the first line of progress, and between two of them.
PROGRESS_S: Final = 5.0


class Advances:
    """Runs one advance of ``clock`` at a time.  ``before`` and ``after`` are a part of each."""

    def __init__(
        self, clock: VenueClock, before: Callable[[], Awaitable[None]], after: Callable[[], Awaitable[None]]
    ) -> None:
        self._clock = clock
        self._before = before
        self._after = after
        self._lock = asyncio.Lock()
        #: The beginning and the goal of the advance that is in progress.
        self._span_ns: tuple[int, int] | None = None

    async def run(self, time_ns: int) -> None:
        """Advance to a time.  If this is cancelled, it still waits until the advance has ended at an earlier one."""
        given_up = asyncio.Event()
        async with self._lock:
            self._span_ns = self._clock.now_ns(), time_ns
            advancing = asyncio.create_task(self._advance(time_ns, given_up.is_set))
            try:
                await asyncio.shield(advancing)
            finally:
                given_up.set()
                await advancing

    async def run_whole(self, time_ns: int) -> None:
        """The same for a caller that is never cancelled, and shows its own progress."""
        async with self._lock:
            await self._advance(time_ns, lambda: False)

    async def _advance(self, time_ns: int, is_given_up: Callable[[], bool]) -> None:
        try:
            await self._before()
            await self._clock.advance_to(time_ns, is_given_up)
            await self._after()
        finally:
            self._span_ns = None

    async def until_ended(self) -> None:
        """Return when the advances that began before this call have ended."""
        async with self._lock:
            pass

    async def progress(self) -> str:
        """How far the present advance has come, in words; empty without one."""
        if self._span_ns is None:
            return ""
        begin_ns, goal_ns = self._span_ns
        now_ns = self._clock.now_ns()
        percent = 100 * (now_ns - begin_ns) // (goal_ns - begin_ns) if now_ns < goal_ns else 100
        return f"advancing to {minute(from_ns(goal_ns))}: {percent}%, at {minute(from_ns(now_ns))}"


def wait_with_progress[T](future: Future[T], progress: Callable[[], str], show: Callable[[str], None]) -> T:
    """The result of a control in another thread.  During a long wait, ``show`` gets the lines of ``progress``."""
    due_s = real_time.monotonic() + PROGRESS_S
    while not future.done():
        with suppress(TimeoutError):
            future.exception(interruptible.STEP_S)
        if real_time.monotonic() >= due_s:
            if line := progress():
                show(line)
            due_s = real_time.monotonic() + PROGRESS_S
    return future.result()
