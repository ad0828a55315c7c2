"""A gateway in front of three new nodes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import TypeVar

from benchmarks.cluster import running_cluster
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import PROGRAM, ChildProcess, free_addresses
from matchengine.venue.client.exchange import ExchangeClient

P = TypeVar("P", bound=asyncio.Protocol)


@dataclass
class Gateway:
    """``client`` is connected to the gateway's nodes."""

    process: ChildProcess
    address: str
    client: ExchangeClient
    transports: list[asyncio.Transport] = field(default_factory=list)

    async def connect(self, protocol: Callable[[], P]) -> P:
        """A new connection, as soon as the gateway listens."""
        while self.process.running:
            try:
                transport, made = await asyncio.get_running_loop().create_connection(protocol, *self.address.split(":"))
            except ConnectionRefusedError:
                await asyncio.sleep(0.05)
            else:
                self.transports.append(transport)
                return made
        raise RuntimeError(f"the gateway has ended: {self.process.last_words()}")


@asynccontextmanager
async def running_gateway(*arguments: str, backend: ClusterEngine) -> AsyncIterator[Gateway]:
    """The command with these arguments; everything is gone afterwards."""
    (address,) = free_addresses(1)
    async with running_cluster(backend) as (cluster, client):
        options = ("--listen", address, "--addresses", ",".join(cluster.addresses))
        command = [*PROGRAM, *arguments, *options]
        process = ChildProcess("gateway", command, cluster.nodes[0].log.with_name("gateway.log"))
        gateway = Gateway(process, address, client)
        process.start()
        try:
            yield gateway
        finally:
            process.kill()
            for transport in gateway.transports:
                transport.close()
