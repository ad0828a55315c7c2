"""A gateway before three new nodes, of this version or of an earlier release, and the cost of a load on it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import TypeVar

from benchmarks.cluster import Plan, UnsupportedError, running_cluster
from benchmarks.pages import Figures
from benchmarks.releases import THIS, Release
from benchmarks.single_orders import Caller, closed_loop
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import ChildProcess, free_addresses, process_stat
from matchengine.venue.client.exchange import ExchangeClient

#: The fields of :func:`process_stat` with the CPU time in user mode and in the system, in ticks.
_CPU_FIELDS = (11, 12)

P = TypeVar("P", bound=asyncio.Protocol)


@dataclass
class Gateway:
    """``client`` is connected to its ``nodes``."""

    process: ChildProcess
    address: str
    nodes: list[ChildProcess]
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
        raise UnsupportedError(f"the gateway has ended: {self.process.last_words()}")

    async def measure(self, plan: Plan, callers: list[Caller], unit: str) -> Figures:
        """:func:`closed_loop`, with the CPU time that each call costs the gateway and all nodes together."""
        calls = 0

        def counting(caller: Caller) -> Caller:
            def call(number: int) -> Awaitable[None]:
                nonlocal calls
                calls += 1
                return caller(number)

            return call

        groups = {
            "gateway, ms of CPU": [self.process.pid],
            "nodes, ms of CPU": [pid for node in self.nodes for pid in node.family()],
        }
        before = {column: _cpu_ms(pids) for column, pids in groups.items()}
        figures = await closed_loop(plan, [*map(counting, callers)], unit)
        return figures | {column: (_cpu_ms(pids) - before[column]) / calls for column, pids in groups.items()}


def _cpu_ms(pids: list[int]) -> float:
    return 1000 * sum(process_stat(pid, each) for pid in pids for each in _CPU_FIELDS) / os.sysconf("SC_CLK_TCK")


@asynccontextmanager
async def running_gateway(
    *arguments: str, release: Release = THIS, backend: ClusterEngine = ClusterEngine.MATCHENGINE
) -> AsyncIterator[Gateway]:
    """The command with these arguments; everything is gone afterwards."""
    (address,) = free_addresses(1)
    async with running_cluster(backend, release=release) as (cluster, client):
        options = ("--listen", address, "--addresses", ",".join(cluster.addresses))
        command = release.python("-m", "matchengine.cli.main", *arguments, *options)
        process = ChildProcess("gateway", command, cluster.nodes[0].log.with_name("gateway.log"))
        gateway = Gateway(process, address, cluster.nodes, client)
        process.start()
        try:
            yield gateway
        finally:
            process.kill()
            for transport in gateway.transports:
                transport.close()
