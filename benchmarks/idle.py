"""The CPU time of nodes without traffic, of three with the timing profile ``fast``.

Other processes change the result: with their data in the caches, a wake-up takes several times as long.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import AsyncExitStack
from pathlib import Path

from benchmarks.cluster import cpu_s, running_cluster

#: A cluster is quiescent after three seconds without traffic.
_SETTLE_S = 5.0


def _wake_ups(pid: int) -> int:
    """How often the threads of a process have got a processor."""
    return sum(int(file.read_text().split()[2]) for file in Path(f"/proc/{pid}/task").glob("*/schedstat"))


async def main(seconds: float, older: Path | None) -> None:
    """Print the share of a core that each node takes; also those of an ``older`` checkout, in the same seconds."""
    async with AsyncExitStack() as stack:
        names = {}
        for checkout in [None] if older is None else [None, older]:
            cluster = await stack.enter_async_context(running_cluster(checkout=checkout))
            for node, status in zip(cluster.nodes, await cluster.statuses(), strict=True):
                names[node.pid] = f"{'older ' if checkout else ''}{status.role}"
        await asyncio.sleep(_SETTLE_S)
        began, before = time.perf_counter(), {pid: (cpu_s([pid]), _wake_ups(pid)) for pid in names}
        await asyncio.sleep(seconds)
        took = time.perf_counter() - began
        for pid, (used_s, woken) in before.items():
            share, rate = (cpu_s([pid]) - used_s) / took, (_wake_ups(pid) - woken) / took
            print(f"{names[pid]}: {100 * share:.2f} % of a core, {rate:.0f} wake-ups a second")
