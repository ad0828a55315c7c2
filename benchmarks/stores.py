"""Writes and linearizable reads of Python callers at our store, etcd and PySyncObj, and our store with many keys."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from subprocess import Popen, check_output

import aetcd

from benchmarks.cluster import NEEDS_GO, Plan, Rows, can_run, compared, compared_rows, program, quiet_directory
from benchmarks.etcd import NEEDS_ETCD, etcd_leader, has_etcd
from benchmarks.flow import ROOT
from benchmarks.loops import closed_loop
from benchmarks.pages import MEDIAN, Figures, Result
from benchmarks.releases import Release
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import free_addresses
from matchengine.store import StoreClient

#: The settings of PySyncObj.  With its defaults, each call waits up to 100 ms for the next batch.
SYNCOBJ = {
    "no batches": {"appendEntriesUseBatch": False},
    "batches": {"appendEntriesPeriod": 0.0005, "autoTickPeriod": 0.0005},
}
_LOADS = {"1 caller": 1, "64 callers": 64}
_KEYS = [f"key-{number}" for number in range(500)]
_VALUE = "v" * 48


async def writes_and_reads(plan: Plan) -> Rows:
    """One cluster runs at a time."""
    stores = {
        "matchengine": partial(_ours, ClusterEngine.MATCHENGINE),
        "etcd": _etcd,
        "matchengine, HashiCorp backend": partial(_ours, ClusterEngine.HASHICORP),
    }
    stores |= {f"PySyncObj, {each}": partial(_syncobj, each) for each in SYNCOBJ}
    results = {name: await stores[name](plan.brief) for name in plan.in_turn(stores)}
    for load in _LOADS:
        for name in stores:
            yield f"{load}: {name}", results[name][load]


async def many_keys(plan: Plan) -> Rows:
    """Each release runs the same program, in a new process for each number of keys."""

    async def rows_of(release: Release) -> dict[str, Figures]:
        rows = {}
        for count in (plan.store_keys // 10, plan.store_keys):
            with quiet_directory() as directory:
                script = ROOT / "benchmarks" / "large_store.py"
                command = release.python(str(script), str(count), str(directory), *free_addresses(1))
                costs_ms = json.loads(await asyncio.to_thread(check_output, command))
            rows |= {f"{count:,} keys: {work}": {"CPU time, ms": cost_ms} for work, cost_ms in costs_ms.items()}
        return rows

    for row in (await compared_rows(plan, rows_of)).items():
        yield row


async def snapshots(plan: Plan) -> Rows:
    """One snapshot of the store and of other machines, each in a new process."""
    size = 2 * plan.store_keys
    states = [
        ("strings", size, "strings in a dict"),
        ("store", size, "keys of the store"),
        ("orders", size // 4, "orders of nested dataclasses"),
        ("shared_orders", size // 4, "of those, also in a queue"),
        ("floats", size, "dataclasses of two floats"),
        ("floats_and_an_int", size, "of those, with one int"),
        ("floats_and_an_int", size // 10, "of those, with one int"),
    ]

    async def cost_of(state: str, count: int, release: Release) -> Figures:
        command = release.python(str(ROOT / "benchmarks" / "snapshot_pass.py"), state, str(count))
        return json.loads(await asyncio.to_thread(check_output, command))

    for state, count, title in states:
        yield f"{count:,} {title}", await compared(plan, partial(cost_of, state, count))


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
    figures = {load: {} for load in _LOADS}
    for unit, call in (("writes", write), ("reads", read)):
        for load, callers in _LOADS.items():
            measured = await closed_loop(plan, [call] * callers, unit)
            figures[load] |= {f"{unit}/s": measured[f"{unit}/s"], f"{unit}, {MEDIAN}": measured[MEDIAN]}
    return figures


async def _ours(backend: ClusterEngine, plan: Plan) -> dict[str, Result]:
    if not can_run(backend):
        return dict.fromkeys(_LOADS, NEEDS_GO)
    async with three_nodes("store_node", backend) as (addresses, _), StoreClient(addresses, timeout_s=30) as client:

        async def get(key: str) -> str:
            return (await client.get(key)).value

        return await measure(plan, client.put, get)


async def _syncobj(setting: str, plan: Plan) -> dict[str, Figures]:
    async with three_nodes("syncobj_node", setting, str(plan.seconds)) as (_, leader):
        return json.loads(await asyncio.to_thread(leader.stdout.readline))


async def _etcd(plan: Plan) -> dict[str, Result]:
    if not has_etcd():
        return dict.fromkeys(_LOADS, NEEDS_ETCD)
    async with etcd_leader() as address, aetcd.Client(*address.split(":")) as client:

        async def get(key: str) -> str:
            return (await client.get(key.encode())).value.decode()

        return await measure(plan, lambda key, value: client.put(key.encode(), value.encode()), get)


@asynccontextmanager
async def three_nodes(module: str, *arguments: str) -> AsyncIterator[tuple[list[str], Popen]]:
    """The addresses of three new processes of a module, and the first process."""
    addresses = free_addresses(3)
    async with AsyncExitStack() as stack:
        start = partial(program, module, str(stack.enter_context(quiet_directory())), ",".join(addresses))
        nodes = [await stack.enter_async_context(start(str(number), *arguments)) for number in range(3)]
        yield addresses, nodes[0]
