"""What readers cost: a leader with and without non-voters, and a node with very many of them."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count, cycle

from benchmarks import flow
from benchmarks.cluster import (
    BACKENDS,
    NEEDS_GO,
    Plan,
    Rows,
    batch_client,
    can_run,
    running_cluster,
    submit_all,
    subscriber,
)
from benchmarks.flow import BATCH, SYMBOL, VENUE
from benchmarks.pages import Figures
from benchmarks.single_orders import order
from matchengine.cluster.local import STEP_S, ClusterEngine, LocalCluster
from matchengine.cluster.processes import NodeProcess, process_stat
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.venue.client.exchange import ExchangeReader

_NONVOTERS = {"no non-voter": 0, "1 non-voter": 1, "3 non-voters": 3}
#: Each second.  Six nodes and their readers have to keep up on two cores.
_BATCHES, _CALLS, _TRADES = 15, 100, 5
_READERS = 30
_ATTEMPTS = 10
#: The fields of /proc/PID/stat with the time in user and in kernel mode.
_CPU_FIELDS = (11, 12)


def _cpu_s(pids: list[int]) -> float:
    return sum(process_stat(pid, field) for pid in pids for field in _CPU_FIELDS) / os.sysconf("SC_CLK_TCK")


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
        began_s = _cpu_s(pids)
        times = await _paced(act, rate, plan.seconds)
        took_s = _cpu_s(pids) - began_s
        if (await _status(cluster, leader)).term == term:
            return 1e6 * took_s / times
    raise RuntimeError(f"each of {_ATTEMPTS} runs had an election; the machine is too busy")


async def nonvoters(plan: Plan) -> Rows:
    """Each row on new nodes."""
    for name, backend in BACKENDS.items():
        for words, number in _NONVOTERS.items():
            yield f"{words}, {name}", await _leader_pays(plan, backend, number) if can_run(backend) else NEEDS_GO


async def _leader_pays(plan: Plan, backend: ClusterEngine, number: int) -> Figures:
    batches, ids = cycle(plan.flow.batches[VENUE]), count(1)
    async with running_cluster(backend, nonvoters=number) as (cluster, trader):
        voters = cluster.addresses[:3]
        order_us = await _leader_us(plan.brief, cluster, lambda: order(trader, next(ids)), _CALLS)
        async with ExchangeReader(voters) as reader:
            query_us = await _leader_us(plan.brief, cluster, lambda: reader.depth(SYMBOL), _CALLS)
        await trader.cancel_all()  # an instrument gets its assets only while it has no orders
        async with batch_client(cluster, flow.settings(VENUE)) as client:
            batch_us = partial(_leader_us, plan, cluster, lambda: submit_all(client, [next(batches)]), _BATCHES)
            alone_us = await batch_us()
            async with subscriber("audience", str(_READERS), *voters):
                followed_us = await batch_us()
    return {
        "a message, µs": alone_us / BATCH,
        "with readers, µs": followed_us / BATCH,
        "a single order, µs": order_us,
        "a query, µs": query_us,
    }


async def crowd(plan: Plan) -> Rows:
    """Subscribers of trades at one non-voter, each with a connection of its own."""
    for number in plan.crowds:
        yield f"{number:,} subscribers", await _crowd_of(plan, number)


async def _crowd_of(plan: Plan, number: int) -> Figures:
    async with running_cluster(nonvoters=1) as (cluster, client):
        node, ids = cluster.nodes[-1], count(1)

        async def trade() -> None:
            await asyncio.gather(order(client, next(ids)), order(client, next(ids)))

        idle_bytes = (await _status(cluster, node)).resident_bytes
        async with subscriber("crowd", str(number), node.address) as received:
            began, began_s = time.perf_counter(), _cpu_s([node.pid])
            trades = await _paced(trade, _TRADES, 2 * plan.seconds)
            while (counts := await received())["trades"] < number * trades:  # noqa: ASYNC110 - of another process
                await asyncio.sleep(1 / _TRADES)
            cpu_s, took_s = _cpu_s([node.pid]) - began_s, time.perf_counter() - began
            more_bytes = (await _status(cluster, node)).resident_bytes - idle_bytes
    return {
        "delay, ms": counts["delay_ns"] / counts["trades"] / 1e6,
        "responses/s": counts["responses"] / took_s,
        "% of a core": 100 * cpu_s / took_s,
        "KiB for each": max(more_bytes, 0) / number / 1024,
    }
