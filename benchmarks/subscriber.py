"""A process that follows a cluster: subscriber.py feeds|drop-copy ADDRESS ...

With ``feeds`` it subscribes to the book, the trades and the reports at each node.  Once all streams have begun, it
answers each line of standard input with what it has received, and the monotonic time of the last arrival, as JSON.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from contextlib import AsyncExitStack

from benchmarks.flow import SYMBOL
from matchengine.cli.loop import run
from matchengine.venue.client.exchange import ExchangeReader


async def main(what: str, addresses: list[str]) -> None:
    received = {"books": 0, "trades": 0, "reports": 0, "at": 0.0}

    async def count(name, feed, size) -> None:
        async for update in feed:
            if more := size(update):
                received[name] += more
                received["at"] = time.monotonic()

    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        # Reports stay packed: no Python program can decode as many as this flow has.
        feeds, tasks = [], []
        if what == "feeds":
            for address in addresses:
                reader = await stack.enter_async_context(ExchangeReader(address))
                feeds += [
                    ("books", reader.follow(SYMBOL), lambda _: 1),
                    ("trades", reader.trade_batches(SYMBOL), lambda batch: len(batch.trades)),
                    ("reports", reader.report_batches(), lambda batch: batch.count),
                ]
        else:
            reader = await stack.enter_async_context(ExchangeReader(addresses))
            now = max(status.index for status in (await reader.journal_status()).values())
            feeds += [("reports", reader.drop_copy(after=now), lambda entries: entries.count)]
        for name, feed, size in feeds:
            updates = aiter(feed)
            await anext(updates)
            tasks.append(group.create_task(count(name, updates, size)))
        while await asyncio.to_thread(sys.stdin.readline):
            print(json.dumps(received), flush=True)
        for task in tasks:
            task.cancel()


if __name__ == "__main__":
    run(main(sys.argv[1], sys.argv[2:]))
