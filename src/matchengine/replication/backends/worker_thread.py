"""The worker contract on one thread."""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Any

from matchengine.replication.contracts.backend import Failure, Settle


class WorkerThread:
    """A thread for jobs with the machine and one for writing; see :class:`replica.contracts.Worker`."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="matchengine-worker")
        self._writer = ThreadPoolExecutor(1, thread_name_prefix="matchengine-writer")
        self._writing: Future[Any] | None = None

    def run[T](self, work: Callable[[], T], done: Settle[T]) -> None:
        """Run ``work()`` and report on the loop's thread."""
        self._submit(self._executor, work, done)

    def write[T](self, work: Callable[[], T], done: Settle[T]) -> None:
        """The same on the thread for writing."""
        self._writing = self._submit(self._writer, work, done)

    async def wait_written(self, timeout_s: float = 10.0) -> bool:
        """After :meth:`close`: whether the last job for writing ends in this time."""
        writing = self._writing
        if writing is None or writing.cancelled():
            return True
        return not (await asyncio.to_thread(wait, [writing], timeout_s)).not_done

    def _submit[T](self, executor: ThreadPoolExecutor, work: Callable[[], T], done: Settle[T]) -> Future[T]:
        def finished(future: Future[T]) -> None:
            try:
                self._loop.call_soon_threadsafe(_report, future, done)
            except RuntimeError:
                return  # the loop is closed, so no callback can run

        future = executor.submit(work)
        future.add_done_callback(finished)
        return future

    def close(self) -> None:
        """Reject new jobs and drop the queued ones; those that are running may finish."""
        for executor in (self._executor, self._writer):
            executor.shutdown(wait=False, cancel_futures=True)


def _report[T](future: Future[T], done: Settle[T]) -> None:
    if future.cancelled():
        return
    error = future.exception()
    if error is None:
        done(future.result())
    elif isinstance(error, Exception):
        done(Failure(error))
    else:
        raise error
