"""The CPU time of nodes without traffic, of three with the timing profile ``fast``.

Other processes change the result: with their data in the caches, a wake-up takes several times as long.
"""

from __future__ import annotations

import asyncio
import time

from benchmarks.cluster import cpu_s, running_cluster

#: A cluster is quiescent after three seconds without traffic.
_SETTLE_S = 5.0


async def main(seconds: float) -> None:
    """Print the share of a core that each node takes."""
    async with running_cluster() as cluster:
        leader = next(status.address for status in await cluster.statuses() if status and status.role == "leader")
        await asyncio.sleep(_SETTLE_S)
        began, before = time.perf_counter(), [cpu_s([node.pid]) for node in cluster.nodes]
        await asyncio.sleep(seconds)
        took = time.perf_counter() - began
        for node, used in zip(cluster.nodes, before, strict=True):
            role = "leader" if node.address == leader else "follower"
            print(f"{role}: {100 * (cpu_s([node.pid]) - used) / took:.1f} % of a core")
