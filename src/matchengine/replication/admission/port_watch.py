"""Protects a node from what clients can do to its ports before any limit of a call applies."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import partial
from typing import Final

from matchengine.replication.admission.accepted_connections import AcceptedConnections
from matchengine.replication.admission.connection_limit import ConnectionLimit
from matchengine.replication.admission.flood_watch import FloodWatch
from matchengine.replication.admission.grpc_holders import grpc_holders
from matchengine.replication.admission.held_hosts import HeldHosts
from matchengine.replication.admission.memory_watch import FindHolders, MemoryWatch
from matchengine.replication.admission.open_calls import OpenCalls
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import EngineStatus

logger = logging.getLogger(__name__)

#: The pause of a watch that has failed, in seconds.
_RETRY_S: Final = 5.0


class PortWatch:
    """The watches of the node with this ``config`` and ``status``.  Each method runs until it is cancelled."""

    def __init__(self, config: NodeConfig, status: Callable[[], Awaitable[EngineStatus]]) -> None:
        self._config = config
        self._status = status
        self._memory = MemoryWatch(config.memory * 2**20)

    async def over_memory(self) -> None:
        """Keep the process within its memory, if that has a limit."""
        if self._config.memory:
            await _keep_running(self._memory.keep)

    async def over_grpc(self, port: int, calls: OpenCalls) -> None:
        """Watch the connections at ``port``, which is bound."""
        with AcceptedConnections(port) as accepted, closing(HeldHosts(accepted)) as held:
            floods = FloodWatch(accepted, held)
            await self._run(
                partial(grpc_holders, accepted, calls, has_certificates=bool(self._config.tls)),
                ConnectionLimit(accepted, held, self._config.connections).keep,
                floods.keep,
                partial(floods.end_reported, calls.given_up.next),
                partial(held.spare, self._peers),
            )

    async def over_order_entry(self, port: int, holders: FindHolders, next_flood: Callable[[], Awaitable[str]]) -> None:
        """The same for the ``holders`` of binary order entry; ``next_flood()`` names a host to hold."""
        with AcceptedConnections(port) as accepted, closing(HeldHosts(accepted)) as held:
            await self._run(
                holders,
                ConnectionLimit(accepted, held, self._config.connections, only_holds=True).keep,
                partial(held.hold_reported, next_flood),
                partial(held.spare, self._peers),
            )

    async def _run(self, holders: FindHolders, *watches: Callable[[], Awaitable[None]]) -> None:
        self._memory.ports.append(holders)
        try:
            async with asyncio.TaskGroup() as running:
                for watch in watches:
                    running.create_task(_keep_running(watch))
        finally:
            self._memory.ports.remove(holders)

    async def _peers(self) -> list[str]:
        servers = (await self._status()).configuration.servers
        return [server.address for server in servers if server.id != self._config.id]


async def _keep_running(watch: Callable[[], Awaitable[None]]) -> None:
    """A watch may fail when the system is short of something, which is when the node needs all of them."""
    while True:
        try:
            await watch()
        except Exception:
            logger.exception("a watch over the connections has failed, and begins again")
        await asyncio.sleep(_RETRY_S)
