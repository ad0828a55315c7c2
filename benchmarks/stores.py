"""Writes and linearizable reads of Python callers at three key-value stores: ours, etcd and PySyncObj."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from subprocess import Popen

import aetcd

from benchmarks.cluster import Plan, Rows, program
from benchmarks.etcd import NEEDS_ETCD, etcd_leader, has_etcd
from benchmarks.pages import Figures, Result
from benchmarks.single_orders import closed_loop
from matchengine.cluster.directories import work_directory
from matchengine.cluster.processes import free_addresses
from matchengine.store import StoreClient

#: The settings of PySyncObj.  With its defaults, each call waits up to 100 ms for the next batch.
SYNCOBJ = {
    "no batches": {"appendEntriesUseBatch": False},
    "batches": {"appendEntriesPeriod": 0.0005, "autoTickPeriod": 0.0005},
}
_LOADS = {
    "writes, 1 caller": ("writes", 1),
    "writes, 64 callers": ("writes", 64),
    "reads, 1 caller": ("reads", 1),
    "reads, 64 callers": ("reads", 64),
}
_KEYS = [f"key-{number}" for number in range(500)]
_VALUE = "v" * 48


async def writes_and_reads(plan: Plan) -> Rows:
    """One cluster runs at a time."""
    stores: dict[str, dict[str, Result]] = {"matchengine": await _ours(plan)}
    stores["etcd"] = await _etcd(plan) if has_etcd() else dict.fromkeys(_LOADS, NEEDS_ETCD)
    for setting in SYNCOBJ:
        async with _nodes("syncobj_node", setting, str(plan.seconds)) as (_, leader):
            stores[f"PySyncObj, {setting}"] = json.loads(await asyncio.to_thread(leader.stdout.readline))
    for load in _LOADS:
        for store, results in stores.items():
            yield f"{load}: {store}", results[load]


async def measure(
    plan: Plan, put: Callable[[str, str], Awaitable[object]], get: Callable[[str], Awaitable[str]]
) -> dict[str, Figures]:
    """The figures of each load, for a store with these two calls."""

    async def write(number: int) -> None:
        await put(_KEYS[number % len(_KEYS)], _VALUE)

    async def read(number: int) -> None:
        if (value := await get(_KEYS[number % len(_KEYS)])) != _VALUE:
            raise RuntimeError(f"a read has returned {value!r}")

    await asyncio.gather(*map(write, range(len(_KEYS))))
    calls = {"writes": write, "reads": read}
    return {load: await closed_loop(plan, [calls[kind]] * callers, "calls") for load, (kind, callers) in _LOADS.items()}


async def _ours(plan: Plan) -> dict[str, Figures]:
    async with _nodes("store_node") as (addresses, _), StoreClient(addresses, timeout_s=30) as client:

        async def get(key: str) -> str:
            return (await client.get(key)).value

        return await measure(plan, client.put, get)


async def _etcd(plan: Plan) -> dict[str, Figures]:
    async with etcd_leader() as address, aetcd.Client(*address.split(":")) as client:

        async def get(key: str) -> str:
            return (await client.get(key.encode())).value.decode()

        return await measure(plan, lambda key, value: client.put(key.encode(), value.encode()), get)


@asynccontextmanager
async def _nodes(module: str, *arguments: str) -> AsyncIterator[tuple[list[str], Popen]]:
    """The addresses of three new processes of a module, and the first process."""
    addresses = free_addresses(3)
    async with AsyncExitStack() as stack:
        start = partial(program, module, str(stack.enter_context(work_directory(None))), ",".join(addresses))
        nodes = [await stack.enter_async_context(start(str(number), *arguments)) for number in range(3)]
        yield addresses, nodes[0]
