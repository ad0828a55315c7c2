"""The longest write and the longest read while three nodes with the default settings take long snapshots."""

import asyncio
import time
from collections.abc import Awaitable, Callable

from benchmarks.cluster import BACKENDS, NEEDS_GO, Plan, Rows, can_run
from benchmarks.pages import Figures
from benchmarks.shop_node import Shop
from benchmarks.stores import three_nodes
from matchengine import MachineClient
from matchengine.replication.client.nodes.channel_pool import Channels

_FILLING_COMMANDS = 100
_TIMEOUT_S = 120
_POLL_S = 1.0


async def longest_waits(plan: Plan) -> Rows:
    """One caller writes and one reads, until every node has a snapshot of all records."""
    records = 5 * plan.store_keys
    for name, backend in BACKENDS.items():
        yield f"{records:,} records: {name}", await _measure(records, backend.value) if can_run(backend) else NEEDS_GO


async def _measure(records: int, engine: str) -> Figures:
    async with (
        three_nodes("shop_node", engine) as (addresses, _),
        MachineClient(Shop, addresses, timeout_s=_TIMEOUT_S) as client,
    ):
        for _ in range(_FILLING_COMMANDS):
            index = await client.apply(records // _FILLING_COMMANDS)
        async with asyncio.TaskGroup() as tasks:
            saved = tasks.create_task(_wait_for_snapshots(addresses, index))
            write = tasks.create_task(_longest_ms(lambda: client.apply(0), saved))
            read = tasks.create_task(_longest_ms(lambda: client.query(Shop.size), saved))
    return {"longest write, ms": write.result(), "longest read, ms": read.result()}


async def _wait_for_snapshots(addresses: list[str], index: int) -> None:
    channels = Channels()
    try:
        for address in addresses:
            while (await channels.status(address, _TIMEOUT_S)).snapshot_index < index:  # noqa: ASYNC110 - a poll
                await asyncio.sleep(_POLL_S)
    finally:
        await channels.close()


async def _longest_ms(call: Callable[[], Awaitable[object]], until: asyncio.Task[None]) -> float:
    longest_s = 0.0
    while not until.done():
        began_s = time.monotonic()
        await call()
        longest_s = max(longest_s, time.monotonic() - began_s)
    return 1000 * longest_s
