"""The callers of one client that wait for one lock.  They share a watch, because a node limits the open calls."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing

from matchengine.store.machine import Holder


class Waiters:
    """Follows the ``holders`` of a lock until :meth:`close`, and wakes each waiter when its turn has come."""

    def __init__(self, holders: AsyncGenerator[Holder | None]) -> None:
        self._turns: dict[int, asyncio.Future[None]] = {}
        self._last_token = 0
        self._following = asyncio.create_task(self._follow(holders))

    def __len__(self) -> int:
        return len(self._turns)

    async def wait(self, token: int, renewing: asyncio.Task[None]) -> None:
        """Wait until the lease ``token`` holds the lock or may have ended; raises the error of the watch."""
        if token <= self._last_token:
            return
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._turns[token] = turn
        try:
            await asyncio.wait([turn, renewing, self._following], return_when=asyncio.FIRST_COMPLETED)
        finally:
            del self._turns[token]
        if self._following.done():
            self._following.result()

    def close(self) -> None:
        """End the watch."""
        self._following.cancel()

    async def _follow(self, holders: AsyncGenerator[Holder | None]) -> None:
        async with aclosing(holders):
            async for holder in holders:
                if holder is not None:
                    self._last_token = holder.token
                for token, turn in self._turns.items():
                    # A lock passes on in the order of the tokens, and has no holder only if nobody waits.
                    is_due = holder is None or token <= holder.token
                    if is_due and not turn.done():
                        turn.set_result(None)
