"""What subscribers cost the leader, with and without non-voters."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from itertools import cycle

from benchmarks import flow
from benchmarks.cluster import Plan, Rows, batch_client, cpu_s, program, running_cluster, submit_all
from benchmarks.flow import BATCH, VENUE
from benchmarks.pages import Figures
from matchengine.cluster.local import STEP_S, LocalCluster
from matchengine.cluster.processes import NodeProcess
from matchengine.v1.cluster_pb2 import StatusResponse

_NONVOTERS = {"no non-voter": 0, "1 non-voter": 1}
#: Each second.  All nodes and their readers have to keep up on two cores.
_BATCHES = 15
_READERS = 30
_ATTEMPTS = 10


async def _status(cluster: LocalCluster, node: NodeProcess) -> StatusResponse:
    return await cluster.admin.status(node.address, timeout_s=STEP_S)


async def _paced(act: Callable[[], Awaitable[object]], rate: int, seconds: float) -> int:
    """Act ``rate`` times a second, or as fast as possible if that is less; returns how often."""
    began, times = time.perf_counter(), max(1, round(rate * seconds))
    for number in range(1, times + 1):
        await act()
        await asyncio.sleep(began + number / rate - time.perf_counter())
    return times


async def _leader_us(plan: Plan, cluster: LocalCluster, act: Callable[[], Awaitable[object]], rate: int) -> float:
    """The CPU time of the leader's processes for each act, from a run without an election."""
    for _ in range(_ATTEMPTS):
        await _paced(act, rate, plan.warm_up_s)
        leader = await cluster.leader()
        pids, term = leader.family(), (await _status(cluster, leader)).term
        began_s = cpu_s(pids)
        times = await _paced(act, rate, plan.seconds)
        took_s = cpu_s(pids) - began_s
        if (await _status(cluster, leader)).term == term:
            return 1e6 * took_s / times
    raise RuntimeError(f"each of {_ATTEMPTS} runs had an election; the machine is too busy")


async def nonvoters(plan: Plan) -> Rows:
    """Each row on new nodes."""
    for row, number in plan.in_turn(_NONVOTERS.items()):
        yield row, await _leader_pays(plan, number)


async def _leader_pays(plan: Plan, number: int) -> Figures:
    batches = cycle(plan.flow.batches[VENUE])
    async with running_cluster(nonvoters=number) as (cluster, _), batch_client(cluster, flow.settings()) as client:

        async def message_us() -> float:
            return await _leader_us(plan, cluster, lambda: submit_all(client, [next(batches)]), _BATCHES) / BATCH

        alone_us = await message_us()
        async with program("subscriber", str(_READERS), *cluster.addresses[:3]) as readers:
            await asyncio.to_thread(readers.stdout.readline)
            return {"without subscribers, µs": alone_us, "with subscribers, µs": await message_us()}
