"""Waits until some node reports a certain status, such as that there is a new leader.

Rules of this file.  Each node is polled separately, so a hung node does not delay the responses of the others.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1.cluster_pb2 import StatusResponse

#: The longest pause between two polls of a node, while a client waits for a leader.
MAX_PAUSE_S: Final = 0.5


async def first_status(
    addresses: Callable[[], Sequence[str]],
    channels: Channels,
    is_wanted: Callable[[StatusResponse], bool],
    timeout_s: float,
) -> tuple[str, StatusResponse]:
    """The first of ``addresses()`` whose status ``is_wanted``, and that status.  Each call may take ``timeout_s``."""

    async def poll(address: str) -> tuple[str, StatusResponse] | None:
        status = await channels.try_status(address, timeout_s)
        if status is not None and is_wanted(status):
            return address, status
        await asyncio.sleep(MAX_PAUSE_S)
        return None

    polls: dict[str, asyncio.Task[tuple[str, StatusResponse] | None]] = {}
    try:
        while True:
            for address in addresses():
                if address not in polls:
                    polls[address] = asyncio.create_task(poll(address))
            if polls:
                await wait_until_done(polls.values(), timeout_s=MAX_PAUSE_S, return_when=asyncio.FIRST_COMPLETED)
            else:
                await asyncio.sleep(MAX_PAUSE_S)
            for address in [address for address, task in polls.items() if task.done()]:
                if found := polls.pop(address).result():
                    return found
    finally:
        for task in polls.values():
            task.cancel()
