"""Lets orders come first: limits the time that a node spends on those who read from it."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from matchengine.errors import MatchEngineError
from matchengine.replication.contracts.backend import EngineStatus
from matchengine.util.shielding import shield

#: The part of a busy node's time that readers may take.
SHARE: Final = 0.1
#: The same at a non-voter, for which no order waits.  Feeds and queries together leave a fifth for the log.
NONVOTERS_SHARE: Final = 0.4
#: The same for the latest reports of accounts: those who trade have to hear of their fills before they go on.
TRADERS_SHARE: Final = 0.5
#: This many seconds of work need no pause.
AT_ONCE_S: Final = 0.01
#: Readers leave this part of the time to other work, if there is that much of it.  Then a node counts as busy.
BUSY: Final = 0.2
#: What it takes to send a message, and each of its bytes, with the work of gRPC and of the system.
_SEND_S: Final = 0.0001
_BYTE_S: Final = 2e-9
#: How often a node looks whether it has a vote.
_POLL_S: Final = 1.0


class WorkShare:
    """Counts the processor time of readers, and lets them pause so that they take ``part`` of a busy node's time.

    Those who wait fall behind, and read more at a time.
    """

    def __init__(self, part: float = SHARE) -> None:
        self.part = part
        #: The readers' work since the last pause.
        self._worked_s = 0.0
        #: How long the event loop had run when that pause began, and when it ended.
        self._ran_s = time.thread_time()
        self._resumed_at = time.monotonic()
        #: One reader after the other, so that each gets its turn.
        self._turns = asyncio.Lock()
        #: Threads share the interpreter with the event loop, so many would leave it little.
        self._thread = asyncio.Lock()

    @contextmanager
    def working(self) -> Iterator[None]:
        """Count the time of this block, which must not wait for anything."""
        began = time.thread_time()
        try:
            yield
        finally:
            self._worked_s += time.thread_time() - began

    async def on_thread[T](self, work: Callable[[], T]) -> T:
        """The result of ``work()``, which may wait for the disk; it runs when there is time for it."""
        worked_s = 0.0

        def timed() -> T:
            nonlocal worked_s
            began = time.thread_time()
            try:
                return work()
            finally:
                worked_s = time.thread_time() - began

        async with self._thread:
            await self.wait()
            try:
                # Callers that give up must not leave threads running, or work that is not counted.
                return await shield(asyncio.to_thread(timed))
            finally:
                self._worked_s += worked_s
                self._ran_s -= worked_s  # it is no part of what the event loop has run

    def count_message(self, size_bytes: int) -> None:
        """Count the sending of a message, which for packed records costs more than finding them."""
        self._worked_s += _SEND_S + size_bytes * _BYTE_S

    async def wait(self) -> None:
        """Wait until there is time for more."""
        if self._worked_s > AT_ONCE_S:
            async with self._turns:
                if self._worked_s > AT_ONCE_S:
                    await self._pause()

    async def _pause(self) -> None:
        worked_s, ran_s = self._worked_s, time.thread_time()
        others_s = ran_s - self._ran_s - worked_s
        # What others do in this pause makes the next one longer or shorter, so those of an idle node vanish.
        round_s = min(worked_s / self.part, worked_s + others_s / BUSY)
        await asyncio.sleep(max(self._resumed_at + round_s - time.monotonic(), 0))
        self._worked_s -= worked_s
        self._ran_s, self._resumed_at = ran_s, time.monotonic()


async def follow_suffrage(status: Callable[[], Awaitable[EngineStatus]], *shares: WorkShare) -> None:
    """Give readers the larger part while the node is a member without a vote; runs until cancelled."""
    while True:
        await asyncio.sleep(_POLL_S)
        with suppress(MatchEngineError):  # the node starts or stops
            own = await status()
            is_nonvoter = own.configuration.get(own.id) is not None and not own.configuration.is_voter(own.id)
            for share in shares:
                share.part = NONVOTERS_SHARE if is_nonvoter else SHARE
