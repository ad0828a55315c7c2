"""Writes to the disk on a separate thread, in order and with one sync for all queued writes."""

import asyncio
import threading
from collections.abc import Callable, Sequence
from queue import SimpleQueue
from typing import Protocol

from matchengine.replication.raft.ready import Write

type _Job = tuple[Write, Callable[[Exception | None], None]]


class Performer(Protocol):
    """What the thread needs of a storage."""

    def perform(self, writes: Sequence[Write]) -> None:
        """See :meth:`matchengine.replication.storage.storage.Storage.perform`."""
        ...


class DiskThread:
    """Performs writes on ``storage`` outside the event loop, until the first error."""

    def __init__(self, storage: Performer, loop: asyncio.AbstractEventLoop) -> None:
        self._storage = storage
        self._loop = loop
        self._jobs: SimpleQueue[_Job | None] = SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="matchengine-disk", daemon=True)
        self._thread.start()

    def submit(self, write: Write, done: Callable[[Exception | None], None]) -> None:
        """See :class:`matchengine.replication.replica.contracts.Disk`."""
        self._jobs.put((write, done))

    async def close(self, timeout_s: float = 10.0) -> bool:
        """Wait for the queued writes; returns False if they take longer than ``timeout_s``."""
        self._jobs.put(None)
        await self._loop.run_in_executor(None, self._thread.join, timeout_s)
        return not self._thread.is_alive()

    def _run(self) -> None:
        running = True
        while running:
            jobs, running = self._take()
            if not jobs:
                continue
            error = self._perform([write for write, _ in jobs])
            self._report(jobs, error)
            running = running and error is None

    def _take(self) -> tuple[list[_Job], bool]:
        """All queued jobs, at least one, and whether to continue after them."""
        jobs: list[_Job] = []
        job = self._jobs.get()
        while job is not None:
            jobs.append(job)
            if self._jobs.empty():
                return jobs, True
            job = self._jobs.get()
        return jobs, False

    def _perform(self, writes: list[Write]) -> Exception | None:
        try:
            self._storage.perform(writes)
        except Exception as error:  # noqa: BLE001 - every failure is final; the replica stops the node
            return error
        return None

    def _report(self, jobs: list[_Job], error: Exception | None) -> None:
        def report() -> None:
            for _, done in jobs:
                done(error)

        try:
            self._loop.call_soon_threadsafe(report)
        except RuntimeError:
            return  # the loop is closed, so no callback can run
