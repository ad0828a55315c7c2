"""A process that follows a cluster: subscriber.py feeds|drop-copy|audience N|crowd N ADDRESS ...

Once all streams have begun, it answers each line of standard input with what it has received, and the monotonic time of
the last arrival, as JSON.  Reports stay packed: no Python program can decode as many as the flows have.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections import Counter
from contextlib import AsyncExitStack

from benchmarks.flow import SYMBOL
from matchengine.cli.loop import run
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.host.run_node import allow_files, calm_the_collector
from matchengine.venue.client.exchange import ExchangeReader


def _book(reader: ExchangeReader):
    return reader.follow(SYMBOL), lambda _: {"books": 1}


def _trades(reader: ExchangeReader):
    def counts(batch) -> dict[str, int]:
        delay_ns = batch.count * time.time_ns() - sum(trade.exchange_time for trade in batch.trades)
        return {"trades": batch.count, "delay_ns": delay_ns}

    return reader.trade_batches(SYMBOL, after=None), counts


def _reports(batch) -> dict[str, int]:
    return {"reports": batch.count}


async def _all_reports(reader: ExchangeReader):
    return reader.drop_copy(after=(await reader.instruments()).index), _reports


async def _feeds(connect, *addresses: str) -> list:
    """The book, the trades and the reports at each node."""
    readers = [await connect(address) for address in addresses]
    return [feed for each in readers for feed in (_book(each), _trades(each), (each.report_batches(), _reports))]


async def _drop_copy(connect, *addresses: str) -> list:
    return [await _all_reports(await connect(addresses))]


async def _audience(connect, number: str, *addresses: str) -> list:
    """Readers of the book and the trades, wherever they choose; one for each address has a drop copy as well."""
    readers = [await connect(addresses, account=account) for account in range(1, int(number) + 1)]
    for reader in readers:
        await reader.instruments()
    await asyncio.sleep(ATTEMPT_S)  # they probe the non-voters
    copies = [await _all_reports(reader) for reader in readers[: len(addresses)]]
    return [*map(_book, readers), *map(_trades, readers), *copies]


async def _crowd(connect, number: str, address: str) -> list:
    return [_trades(await connect(address)) for _ in range(int(number))]


#: Each returns its streams, with the function that says what an element adds to the counts.
_KINDS = {"feeds": _feeds, "drop-copy": _drop_copy, "audience": _audience, "crowd": _crowd}


async def main(what: str, arguments: list[str]) -> None:
    received = Counter(trades=0, reports=0, at=0)

    async def count(feed, counts) -> None:
        async for update in feed:
            if any((more := counts(update)).values()):
                received.update(more, responses=1)
                received["at"] = time.monotonic()

    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:

        async def connect(addresses, **options) -> ExchangeReader:
            return await stack.enter_async_context(ExchangeReader(addresses, timeout_s=60, **options))

        tasks = []
        for feed, counts in await _KINDS[what](connect, *arguments):
            updates = aiter(feed)
            await anext(updates)
            tasks.append(group.create_task(count(updates, counts)))
        calm_the_collector()
        # Not in a thread, which would keep the process alive after a stream has failed.
        lines = asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
        while await lines.readline():
            print(json.dumps(received), flush=True)
        for task in tasks:
            task.cancel()


if __name__ == "__main__":
    allow_files()
    run(main(sys.argv[1], sys.argv[2:]))
