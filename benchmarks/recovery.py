"""How soon a cluster works again: after the kill of its leader, and after a restart with a large book."""

from __future__ import annotations

import time

from benchmarks import flow
from benchmarks.cluster import NEEDS_GO, Plan, Rows, batch_client, has_go_programs, running_cluster, submit_all
from benchmarks.engines import bytes_of_an_order
from benchmarks.single_orders import order
from matchengine.cluster.local import ClusterEngine


async def failover(plan: Plan) -> Rows:
    """From SIGKILL to the next acknowledged order; each kill is a sample."""
    for name, backend in (
        ("native backend", ClusterEngine.MATCHENGINE),
        ("HashiCorp backend", ClusterEngine.HASHICORP),
    ):
        if backend is ClusterEngine.HASHICORP and not has_go_programs():
            yield name, NEEDS_GO
            continue
        async with running_cluster(backend) as (cluster, client):
            for kill in range(plan.kills):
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
                yield name, {"ms": 1000 * (time.perf_counter() - began)}


async def large_book(plan: Plan) -> Rows:
    """The snapshot and the restart are those of a follower."""
    batches = flow.large_book(plan.resting_orders)
    async with running_cluster() as (cluster, _):
        async with batch_client(cluster, flow.listings(flow.BOOK_INSTRUMENTS)) as client:
            await submit_all(client, batches)
        leader = await cluster.leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        await cluster.caught_up(follower)
        began = time.perf_counter()
        await cluster.admin.snapshot(follower.address)
        snapshot_s = time.perf_counter() - began
        memory = max(status.resident_bytes for status in await cluster.statuses() if status)
        follower.kill()
        began = time.perf_counter()
        follower.start()
        await cluster.caught_up(follower)
        figures = {
            "MiB of a node": memory / 2**20,
            "snapshot, s": snapshot_s,
            "restart, s": time.perf_counter() - began,
        }
    figures["bytes of an order"] = await bytes_of_an_order(batches)
    figures["with a text id"] = await bytes_of_an_order(flow.large_book_with_texts(plan.resting_orders))
    yield f"{plan.resting_orders:,} orders in {len(flow.BOOK_INSTRUMENTS):,} instruments", figures
