"""Ends asynchronous work, and frees what its frames refer to without the garbage collector.

An exception refers to the frames that it has passed, and a task keeps its exception.  Often one of those frames refers
to the task again, so only the collector would free them.  That is too late for a gRPC call, which keeps its connection
open for as long as the call exists, even after its channel is closed.

``asyncio.wait`` and ``asyncio.as_completed`` keep the waiting task in their own frames, so every task that is cancelled
in them is such a cycle.  Use :func:`wait_until_done` and :func:`as_completed` instead; ruff checks that.
"""

import asyncio
from collections.abc import Awaitable, Iterable, Iterator
from typing import Any


def drop_frames(error: BaseException) -> None:
    """Remove the traceback of an expected ``error``, and its link to the error during whose handling it was raised."""
    error.__traceback__ = None
    error.__context__ = None


def abandon(task: asyncio.Task[Any]) -> None:
    """Cancel ``task``, and drop the frames of its cancellation once it has ended."""
    if task.cancel() or task.cancelled():
        task.add_done_callback(_drop_cancellation)


def _drop_cancellation(task: asyncio.Task[Any]) -> None:
    try:
        task.exception()
    except asyncio.CancelledError as error:
        drop_frames(error)


async def wait_until_done[F: asyncio.Future[Any]](
    futures: Iterable[F], *, timeout_s: float | None = None, return_when: str = asyncio.ALL_COMPLETED
) -> tuple[set[F], set[F]]:
    """The futures that are done, and the others; see ``asyncio.wait``."""
    return await _without_inner_frames(asyncio.wait(futures, timeout=timeout_s, return_when=return_when))


def as_completed[T](futures: Iterable[asyncio.Future[T]]) -> Iterator[Awaitable[T]]:
    """The results in the order in which they come; see ``asyncio.as_completed``."""
    return map(_without_inner_frames, asyncio.as_completed(futures))


async def _without_inner_frames[T](work: Awaitable[T]) -> T:
    try:
        return await work
    except asyncio.CancelledError as error:
        drop_frames(error)
        raise


class WorkInFlight:
    """The work that callers are doing in their own tasks, which :meth:`stop` ends with CancelledError.

    As with the calls of a gRPC channel that is closed, only the work is cancelled, and not its task.
    """

    def __init__(self) -> None:
        #: The tasks that are inside :meth:`run`, and whether each has been stopped.
        self._tasks: dict[asyncio.Task[Any], bool] = {}

    async def run[T](self, work: Awaitable[T]) -> T:
        """Return the result of ``work``; calls may be nested."""
        task = asyncio.current_task()
        assert task is not None
        if task in self._tasks:
            return await work
        self._tasks[task] = False
        try:
            return await work
        except asyncio.CancelledError as error:
            drop_frames(error)
            raise
        finally:
            if self._tasks.pop(task):
                task.uncancel()

    async def stop(self) -> None:
        """End the present work, and give it a turn to cancel the tasks that it has started.  Later work may run."""
        if tasks := [task for task, is_stopped in self._tasks.items() if not is_stopped]:
            for task in tasks:
                self._tasks[task] = True
                task.cancel()
            await asyncio.sleep(0)
