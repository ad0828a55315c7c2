"""Latency and failover of members that are far from each other."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from statistics import median

from benchmarks.cluster import BACKENDS, NEEDS_GO, Plan, Rows, can_run, program
from benchmarks.flow import SYMBOL
from benchmarks.pages import Figures
from benchmarks.recovery import failovers_ms
from benchmarks.single_orders import closed_loop, order, own_clients
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.cluster.processes import ChildProcess, NodeProcess, free_addresses, node_command
from matchengine.venue.client.exchange import ExchangeClient

_ROUND_TRIPS_MS = (1, 10, 40)
_CLIENTS = 16


async def round_trips(plan: Plan) -> Rows:
    """Each row on new nodes."""
    for name, backend in BACKENDS.items():
        for ms in _ROUND_TRIPS_MS:
            yield f"{ms} ms, {name}", await _apart(plan.brief, backend, ms) if can_run(backend) else NEEDS_GO


class _DistantNode(ChildProcess):
    """A node whose ``address`` is at benchmarks/relay.py; ``near`` reaches it without a delay."""

    def __init__(self, node: NodeProcess, directory: Path) -> None:
        self.address, (self.near,) = node.address, free_addresses(1)
        is_founder = node.id == "node1"
        command = node_command(node.id, node.address, directory / node.id, bootstrap=is_founder, engine=node.engine)
        super().__init__(node.id, [*command, "--listen", self.near], node.log)


async def _apart(plan: Plan, backend: ClusterEngine, round_trip_ms: int) -> Figures:
    async with AsyncExitStack() as stack:
        directory = stack.enter_context(work_directory(None))
        cluster = LocalCluster(3, directory, backend)
        cluster.nodes = [_DistantNode(node, directory) for node in cluster.nodes]
        routes = (f"{node.address}={node.near}" for node in cluster.nodes)
        relay = await stack.enter_async_context(program("relay", str(round_trip_ms), *routes))
        await asyncio.to_thread(relay.stdout.readline)
        stack.push_async_callback(cluster.stop)
        await cluster.start()
        near = [(await cluster.leader()).near]
        async with ExchangeClient(near) as client:
            await client.add_instrument(SYMBOL, "1", "1")
            alone = await closed_loop(plan, [partial(order, client)])
        many = await own_clients(plan, near, _CLIENTS, order_entry=False)
        async with ExchangeClient(cluster.addresses, account=_CLIENTS + 1) as client:
            failovers = await failovers_ms(cluster, client, plan.kills + 1)
    return {
        "1 client, ms": alone["ms, median"],
        f"{_CLIENTS} clients, ms": many["ms, median"],
        "failover, ms": median(failovers),
        "the longest, ms": max(failovers),
    }
