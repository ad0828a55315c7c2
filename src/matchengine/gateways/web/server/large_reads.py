"""Keeps one client's large reads from holding up the orders of others.

Rules of this file.  The gateway has one thread, and an order waits at each of its steps for all work that is ready
then.  So only a few large reads of a client run at a time.  The others wait, and count as requests in flight.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from matchengine.gateways.web.server.limits import RequestLimiter
from matchengine.gateways.web.server.paging import in_time


@asynccontextmanager
async def in_turn(limiter: RequestLimiter, client: str) -> AsyncIterator[None]:
    """Wait until the client may run another large read, which the block is."""
    places = limiter.large_reads(client)
    async with in_time():
        await places.acquire()
    try:
        # A read from a cache never waits, so any number of them would run in one round of the event loop.
        await asyncio.sleep(0)
        yield
    finally:
        places.release()
