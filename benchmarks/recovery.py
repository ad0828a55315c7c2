"""How soon a cluster works again: after the kill of its leader, and after a restart with a large book."""

import time

from benchmarks import flow
from benchmarks.cluster import BACKENDS, NEEDS_GO, Plan, Rows, batch_client, can_run, running_cluster, submit_all
from benchmarks.pages import Figures
from benchmarks.single_orders import order
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import NodeProcess
from matchengine.venue.client.exchange import ExchangeClient


async def failover(plan: Plan) -> Rows:
    """Each kill is a sample."""
    for name, backend in plan.in_turn(BACKENDS.items()):
        if not can_run(backend):
            yield name, NEEDS_GO
            continue
        async with running_cluster(backend) as (cluster, client):
            for ms in await _failovers_ms(cluster, client, plan.kills):
                yield name, {"ms": ms}


async def _failovers_ms(cluster: LocalCluster, client: ExchangeClient, kills: int) -> list[float]:
    """The times from SIGKILL of the leader to the next acknowledged order."""
    took_ms = []
    for kill in range(kills):
        for node in cluster.nodes:
            if not node.running:
                node.start()
        for node in cluster.nodes:
            await cluster.caught_up(node)
        await order(client, 2 * kill + 1)
        leader = await cluster.leader()
        began = time.perf_counter()
        leader.kill()
        await order(client, 2 * kill + 2)
        took_ms.append(1000 * (time.perf_counter() - began))
    return took_ms


async def large_book(plan: Plan) -> Rows:
    """The snapshot and the restart are those of a follower."""
    batches = flow.large_book(plan.resting_orders)
    async with running_cluster() as (cluster, _):
        async with batch_client(cluster, flow.listings(flow.BOOK_INSTRUMENTS)) as client:
            await submit_all(client, batches)
        leader = await cluster.leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        figures = await snapshot_and_restart(cluster, follower)
    yield f"{plan.resting_orders:,} orders in {len(flow.BOOK_INSTRUMENTS):,} instruments", figures


async def snapshot_and_restart(cluster: LocalCluster, node: NodeProcess) -> Figures:
    """The memory of the largest node, and how long ``node`` takes for a snapshot and to start from it."""
    await cluster.caught_up(node)
    began = time.perf_counter()
    await cluster.admin.snapshot(node.address)
    snapshot_s = time.perf_counter() - began
    memory = max(status.resident_bytes for status in await cluster.statuses() if status)
    node.kill()
    snapshots = node.log.parent / node.id / "snapshots"
    snapshot_bytes = max(file.stat().st_size for file in snapshots.iterdir())
    began = time.perf_counter()
    node.start()
    await cluster.caught_up(node)
    return {
        "MiB of a node": memory / 2**20,
        "snapshot, MiB": snapshot_bytes / 2**20,
        "snapshot, s": snapshot_s,
        "restart, s": time.perf_counter() - began,
    }
