"""Divides long work, so that the node can do other things in between."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager


class EventLoopTurns:
    """For work of some milliseconds that many may ask for at once: the event loop does one piece of it in each turn."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()

    @asynccontextmanager
    async def next(self) -> AsyncIterator[None]:
        """Wait until it is this caller's turn."""
        async with self._lock:
            yield
            await asyncio.sleep(0)
