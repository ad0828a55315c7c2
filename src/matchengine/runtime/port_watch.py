"""Protects a node from what clients can do to its gRPC port before any limit of a call applies."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import partial
from typing import Final

from matchengine.config import NodeConfig
from matchengine.engine import EngineStatus
from matchengine.runtime.accepted_connections import AcceptedConnections
from matchengine.runtime.connection_limit import ConnectionLimit
from matchengine.runtime.flood_watch import FloodWatch
from matchengine.runtime.held_hosts import HeldHosts
from matchengine.runtime.memory_watch import MemoryWatch
from matchengine.security.open_calls import OpenCalls

logger = logging.getLogger(__name__)

#: The pause of a watch that has failed, in seconds.
_RETRY_S: Final = 5.0


async def watch_port(
    port: int, config: NodeConfig, calls: OpenCalls, status: Callable[[], Awaitable[EngineStatus]]
) -> None:
    """Run all watches over the connections at ``port``, which is bound, until this is cancelled."""

    async def peers() -> list[str]:
        return [server.address for server in (await status()).configuration.servers if server.id != config.id]

    with AcceptedConnections(port) as accepted, closing(HeldHosts(accepted)) as held:
        floods = FloodWatch(accepted, held)
        watches: list[Callable[[], Awaitable[None]]] = [
            ConnectionLimit(accepted, held, config.connections).keep,
            floods.keep,
            partial(floods.end_reported, calls.next_flood),
            partial(held.spare, peers),
        ]
        if config.memory:
            watches.append(MemoryWatch(accepted, calls.by_connection, config.memory * 2**20).keep)
        async with asyncio.TaskGroup() as running:
            for watch in watches:
                running.create_task(_keep_running(watch))


async def _keep_running(watch: Callable[[], Awaitable[None]]) -> None:
    """A watch may fail when the system is short of something, which is when the node needs all of them."""
    while True:
        try:
            await watch()
        except Exception:
            logger.exception("a watch over the connections has failed, and begins again")
        await asyncio.sleep(_RETRY_S)
