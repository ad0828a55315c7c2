"""The opening of a client, which all calls that need it wait for together.

Rules of this file.  One attempt runs at a time, in a task of its own, so a caller that gives up harms no other.  The
callers continue in the order of their calls.  A failure is not remembered: the next caller begins another attempt.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from matchengine.errors import StoppedError
from matchengine.util.work_in_flight import wait_until_done


class Opening:
    """Runs ``attempt`` when a caller needs it, until it has succeeded once."""

    def __init__(self, attempt: Callable[[], Coroutine[Any, Any, object]]) -> None:
        self.has_succeeded = False
        self._attempt = attempt
        self._task: asyncio.Task[object] | None = None
        self._is_abandoned = False
        #: The callers in the order of their calls, including those that have been woken and have not run yet.
        self._waiters: dict[asyncio.Future[None], None] = {}

    @property
    def has_waiters(self) -> bool:
        """Whether a caller is inside :meth:`wait`."""
        return bool(self._waiters)

    async def wait(self) -> None:
        """Return when an attempt has succeeded, or raise the error of the one that fails."""
        if self.has_succeeded and not self._waiters:
            return
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiters[waiter] = None
        try:
            if self.has_succeeded:
                await asyncio.sleep(0)  # those ahead have been woken, and have not run yet
                return
            if self._task is None:
                self._begin()
            await waiter
        finally:
            del self._waiters[waiter]

    async def abandon(self) -> None:
        """Cancel the attempt that runs, and wait for its end.  Callers that still wait get a new attempt."""
        if self._task is not None:
            self._is_abandoned = True
            self._task.cancel()
            await wait_until_done([self._task])

    def _begin(self) -> None:
        self._is_abandoned = False
        self._task = asyncio.create_task(self._attempt())
        self._task.add_done_callback(self._end)

    def _end(self, task: asyncio.Task[object]) -> None:
        self._task = None
        waiters = [waiter for waiter in self._waiters if not waiter.done()]
        if task.cancelled() and self._is_abandoned:
            if waiters:
                self._begin()
            return
        error = StoppedError("the client was closed") if task.cancelled() else task.exception()
        self.has_succeeded = error is None
        for waiter in waiters:
            if error is None:
                waiter.set_result(None)
            else:
                waiter.set_exception(error)
