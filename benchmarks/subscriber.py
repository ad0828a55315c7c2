"""A process that subscribes to the book, the trades and the reports at each node: subscriber.py ADDRESS ...

It prints a line when all feeds have begun.  When standard input ends, it prints what it has received, as JSON.
"""

from __future__ import annotations

import asyncio
import json
import sys
from contextlib import AsyncExitStack

from benchmarks.flow import SYMBOL
from matchengine.cli.loop import run
from matchengine.venue.client.exchange import ExchangeReader


async def main(addresses: list[str]) -> None:
    received = {"books": 0, "trades": 0, "reports": 0}

    async def count(name, feed, size) -> None:
        async for update in feed:
            received[name] += size(update)

    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        tasks = []
        for address in addresses:
            reader = await stack.enter_async_context(ExchangeReader(address))
            feeds = (
                ("books", reader.follow(SYMBOL), lambda _: 1),
                ("trades", reader.trade_batches(SYMBOL), lambda batch: len(batch.trades)),
                # Reports stay packed: no Python program can decode as many as this flow has.
                ("reports", reader.report_batches(), lambda batch: batch.count),
            )
            for name, feed, size in feeds:
                updates = aiter(feed)
                await anext(updates)
                tasks.append(group.create_task(count(name, updates, size)))
        print("subscribed", flush=True)
        await asyncio.to_thread(sys.stdin.read)
        print(json.dumps(received), flush=True)
        for task in tasks:
            task.cancel()


if __name__ == "__main__":
    run(main(sys.argv[1:]))
