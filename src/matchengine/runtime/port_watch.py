"""Protects a node from what clients can do to its gRPC port before any limit of a call applies."""

from __future__ import annotations

import asyncio
from contextlib import closing

from matchengine.config import NodeConfig
from matchengine.runtime.accepted_connections import AcceptedConnections
from matchengine.runtime.connection_limit import ConnectionLimit
from matchengine.runtime.flood_watch import FloodWatch
from matchengine.runtime.held_hosts import HeldHosts
from matchengine.runtime.memory_watch import MemoryWatch
from matchengine.security.open_calls import OpenCalls


async def watch_port(port: int, config: NodeConfig, calls: OpenCalls) -> None:
    """Run all watches over the connections at ``port``, which is bound, until this is cancelled."""
    with AcceptedConnections(port) as accepted, closing(HeldHosts(accepted)) as held:
        floods = FloodWatch(accepted, held)
        async with asyncio.TaskGroup() as watches:
            watches.create_task(ConnectionLimit(accepted, held, config.connections).keep())
            watches.create_task(floods.keep())
            watches.create_task(floods.end_reported(calls.next_flood))
            if config.memory:
                watches.create_task(MemoryWatch(accepted, calls.by_connection, config.memory * 2**20).keep())
