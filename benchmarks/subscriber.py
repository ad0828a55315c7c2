"""Subscribers of a cluster: python -m benchmarks.subscriber NUMBER ADDRESS...

This many readers follow a book and its trades at the nodes of their choice, and one per address also follows a drop
copy.  The process prints a line once all streams have begun, and runs until its standard input ends.
"""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

from benchmarks.flow import SYMBOL
from matchengine.cli.loop import run, stop_at_eof
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.venue.client.exchange import ExchangeReader


async def _drain(updates: AsyncIterator[object]) -> None:
    async for _ in updates:
        pass


async def main(number: int, addresses: list[str]) -> None:
    stop_at_eof()
    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        readers = [ExchangeReader(addresses, timeout_s=60, account=1 + each) for each in range(number)]
        for reader in readers:
            await stack.enter_async_context(reader)
            index = (await reader.instruments()).index
        await asyncio.sleep(ATTEMPT_S)  # they probe the non-voters
        feeds = [reader.drop_copy(after=index) for reader in readers[: len(addresses)]]
        feeds += [feed for each in readers for feed in (each.follow(SYMBOL), each.trade_batches(SYMBOL, after=None))]
        for updates in map(aiter, feeds):
            await anext(updates)
            group.create_task(_drain(updates))
        print(flush=True)


if __name__ == "__main__":
    run(main(int(sys.argv[1]), sys.argv[2:]))
