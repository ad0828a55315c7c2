"""Keeps one client's large reads from holding up the orders of others.

Rules of this file.  The gateway has one thread, and an order waits at each of its steps for all work that is ready
then.  So only a few large reads of a client run at a time.  The others wait, and count as requests in flight.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any, Final

from matchengine.gateways.web.call import Call
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.operations import ApiOperation
from matchengine.gateways.web.paging import in_time

#: A read is large from this weight on, which books and lists have.
_LARGE_WEIGHT: Final = 5


def taking_turns(operation: ApiOperation) -> ApiOperation:
    """The same operation, which waits for its client's turn if it is a large read."""
    is_large_read = operation.method == "GET" and operation.weight >= _LARGE_WEIGHT
    return operation._replace(handle=partial(_in_turn, operation)) if is_large_read else operation


async def _in_turn(operation: ApiOperation, gateway: WebGateway, call: Call) -> Any:
    places = gateway.limiter.large_reads(call.client)
    async with in_time():
        await places.acquire()
    try:
        # A read from a cache never waits, so any number of them would run in one round of the event loop.
        await asyncio.sleep(0)
        return await operation.handle(gateway, call)
    finally:
        places.release()
