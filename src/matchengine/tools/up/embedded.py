"""A venue whose one node and gateways are tasks of the running event loop.

Rules of this file.  Nothing of the process changes: no signal, logger or setting of the interpreter.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.cluster.local import STEP_S, ClusterEngine
from matchengine.errors import ClusterError
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.settings import DEFAULT_COMP_ID
from matchengine.gateways.web.gateway import Settings
from matchengine.gateways.web.keys import KeyFile
from matchengine.gateways.web.limits import WebLimits
from matchengine.gateways.web.server import listen, serving
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.settings import FAST
from matchengine.tools.up.declared import DeclaredVenue
from matchengine.tools.up.directory import VenueAddresses, locked, settle_addresses
from matchengine.tools.up.events import OnEvent
from matchengine.tools.up.past import exchange_node
from matchengine.tools.venue_file.model import VenueFile
from matchengine.venue.client.arguments import ranked_accounts

#: The only voter has no leader to wait for before it stands for election, and no majority to lose.
_ALONE: Final = replace(FAST, heartbeat_interval_ms=10, heartbeat_timeout_ms=20, leader_lease_timeout_ms=20)
_ANY_PORT: Final = "127.0.0.1:0"
_POLL_S: Final = 0.005


@asynccontextmanager
async def embed_venue(file: VenueFile, directory: Path, on_event: OnEvent) -> AsyncIterator[EmbeddedVenue]:
    """Run a venue in ``directory`` while the block runs.  Of the table ``[venue]``, only the ranking counts.

    Raises what :func:`running.open_venue` raises, and at the end of the block what has failed meanwhile.
    """
    up = replace(file.up, nodes=1, engine=ClusterEngine.MATCHENGINE, port=0, web=_ANY_PORT, fix=_ANY_PORT)
    file = replace(file, up=replace(up, directory=directory))
    async with locked(directory, on_event), AsyncExitStack() as stack:
        venue = EmbeddedVenue(file, settle_addresses(file, partial(_held_addresses, stack)), on_event)
        await venue.start(stack)
        yield venue
        venue.check_tasks()


class EmbeddedVenue(DeclaredVenue):
    """What :func:`embed_venue` gives."""

    def __init__(self, file: VenueFile, addresses: VenueAddresses, on_event: OnEvent) -> None:
        super().__init__(file, addresses, on_event)
        (self.address,) = addresses.nodes
        # Without a limit of memory, because most of the process's is not the node's.
        config = NodeConfig("node1", self.address, self.directory / "node1", bootstrap=True, timing=_ALONE, memory=0)
        self.node = exchange_node(config)

    async def start(self, stack: AsyncExitStack) -> None:
        """Return when everything answers, and the books are filled.  ``stack`` stops the gateways, then the node."""
        up, node = self.file.up, self.node
        await self._trade_the_past(node.config)
        stack.push_async_callback(node.stop)
        await node.start()
        stack.push_async_callback(self._end_tasks)
        self._tasks.append(asyncio.create_task(node.wait_stopped()))
        await self._until("the node leads", lambda: node.is_leader)
        await node.barrier()
        await self._open_market([self.address])
        ranked = ranked_accounts("ranking", up.ranking) if up.ranking else []
        limits = WebLimits(up.max_client_weight)
        settings = Settings(
            [self.address], KeyFile(up.keys), limits=limits, ranking=ranked, ranking_asset=up.ranking_asset
        )
        await stack.enter_async_context(serving(settings, stack.enter_context(listen(self.web))))
        if self.fix:
            fix = FixGateway(GatewayConfig(self.fix, DEFAULT_COMP_ID, self.file.sessions, self.address))
            self._tasks.append(asyncio.create_task(fix.run()))
            await self._until("the FIX gateway listens", lambda: fix.is_serving)
        await self._until("orders flow", self._has_flow)

    async def _until(self, what: str, has_happened: Callable[[], bool]) -> None:
        try:
            async with asyncio.timeout(STEP_S):
                while not has_happened():
                    self.check_tasks()
                    await asyncio.sleep(_POLL_S)
        except TimeoutError:
            raise ClusterError(f"timed out after {STEP_S:g} s waiting until {what}") from None


def _held_addresses(stack: AsyncExitStack, number: int) -> list[str]:
    """Addresses whose ports the system gives to nobody else until ``stack`` ends.

    The node and the FIX gateway bind their ports themselves.  They can, because these sockets never listen.
    """
    holders = [stack.enter_context(socket.socket()) for _ in range(number)]
    for holder in holders:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
    return [f"127.0.0.1:{holder.getsockname()[1]}" for holder in holders]
