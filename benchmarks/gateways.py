"""A gateway in front of a cluster."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from benchmarks.releases import Release
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import PROGRAM, ChildProcess, free_addresses


@dataclass
class Gateway:
    """Its process, and the connections that were made to it."""

    process: ChildProcess
    address: str
    transports: list[asyncio.Transport] = field(default_factory=list)

    async def connect[P: asyncio.Protocol](self, protocol: Callable[[], P]) -> P:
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


@contextmanager
def running_gateway(cluster: LocalCluster, release: Release, *arguments: str) -> Iterator[Gateway]:
    """The command of this release with these arguments; it ends with the block."""
    (address,) = free_addresses(1)
    _, *program = PROGRAM
    command = release.python(*program, *arguments, "--listen", address, "--addresses", ",".join(cluster.addresses))
    process = ChildProcess("gateway", command, cluster.nodes[0].log.with_name("gateway.log"))
    gateway = Gateway(process, address)
    process.start()
    try:
        yield gateway
    finally:
        process.kill()
        for transport in gateway.transports:
            transport.close()
