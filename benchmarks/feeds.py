"""What subscribers cost, how much they receive, and how soon they hear of a change."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import statistics
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, NamedTuple

import grpc

from benchmarks.cluster import SYMBOL, cpu_s, percentile, running_cluster
from benchmarks.flow import batches_of_pass, list_pass, load_normal_closed, send_listed_pass
from matchengine.cli.loop import run
from matchengine.cluster.local import LocalCluster
from matchengine.exchange.layout import BATCH_HEADER, INSTRUMENT, KIND_INSTRUMENT, VERSION
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, ExchangeClient, ExchangeReader

#: Pairs of passes, one without and one with subscribers.
PAIRS = 4
SUBSCRIBERS = 1_000
#: Streams that share a connection.
SHARE = 100
CHANGES = 100
PAUSE_S = 0.1
TIMEOUT_S = 60.0


async def main(data: Path) -> None:
    """Print the throughput with subscribers to everything on each node, and the delays of many subscribers."""
    commands = load_normal_closed(data)
    async with running_cluster() as cluster:
        if commands is not None:
            await _throughput(cluster, commands)
    async with running_cluster() as cluster:
        await _delays(cluster)


async def _throughput(cluster: LocalCluster, commands: bytes) -> None:
    """Passes of the recorded flow, alternately alone and followed."""
    ratios, costs, heard = [], [], Counter[str]()
    async with ExchangeClient(cluster.addresses) as client:
        pids = [os.getpid(), *(node.pid for node in cluster.nodes)]
        for number in range(2, 2 * PAIRS + 2, 2):
            await list_pass(client, number)
            alone = await timed_pass(client, commands, number, pids)
            symbol = await list_pass(client, number + 1)
            async with _followed(cluster, symbol, number + 1, heard) as subscribers:
                followed = await timed_pass(client, commands, number + 1, [*pids, subscribers])
            ratios.append(followed.rate / alone.rate)
            costs.append(alone.cpu_us / followed.cpu_us)
            print(f"{alone} alone, {followed} followed on each node", flush=True)
    print(f"median ratio {statistics.median(ratios):.2f}; by CPU time {statistics.median(costs):.2f}")
    _print_delivery(heard, _published(commands), PAIRS * len(cluster.addresses))


def _published(commands: bytes) -> dict[str, int]:
    """What one pass gives each feed, counted by an engine of this process; for a book, its last sequence."""
    engine = MatchingEngine()
    engine.execute(BATCH_HEADER.pack(VERSION, KIND_INSTRUMENT, 0, 1) + INSTRUMENT.pack(0, 0, 1, 0, 1, 1) + b"P", 0)
    for batch in batches_of_pass(commands, 1):
        engine.execute(batch, 0)
    return {"trades": engine.totals()[2], "reports": engine.account_sequence(1), "book": engine.book_sequence(1)}


def _print_delivery(heard: Counter[str], published: dict[str, int], streams: int) -> None:
    """Followers that fall behind cost less than those that receive everything, so the ratio needs these lines."""
    print(f"until the end of their pass, {streams} streams of each feed together:")
    for what in ("trades", "reports"):
        due, gaps = streams * published[what], heard[f"gaps in {what}"]
        print(f"  {what}: {heard[what]:,} of {due:,} delivered ({heard[what] / due:.1%}), {gaps:,} gaps")
    for what in ("books by price", "books by order"):
        reached = heard[what] / (streams * published["book"])
        states, gaps = heard[f"states of {what}"], heard[f"gaps in {what}"]
        print(f"  {what}: {states:,} states up to {reached:.1%} of the sequence, {gaps:,} times read again as a whole")


class Speed(NamedTuple):
    """Messages per second, and the CPU time of one.  Only the former depends on what else runs."""

    rate: float
    cpu_us: float

    def __str__(self) -> str:
        return f"{self.rate:,.0f} messages/s ({self.cpu_us:.2f} us of CPU time each)"


async def timed_pass(client: ExchangeClient, commands: bytes, number: int, pids: list[int]) -> Speed:
    """Send a listed pass; the CPU time is that of the processes ``pids``."""
    began, used_s = time.perf_counter(), cpu_s(pids)
    messages = await send_listed_pass(client, commands, number)
    return Speed(messages / (time.perf_counter() - began), 1e6 * (cpu_s(pids) - used_s) / messages)


@contextlib.asynccontextmanager
async def _followed(cluster: LocalCluster, symbol: str, account: int, heard: Counter[str]) -> AsyncIterator[int]:
    """The id of a process that follows an instrument and an account with every feed of every node.

    What it has received when the block ends is added to ``heard``.
    """
    command = [sys.executable, "-m", "benchmarks.feeds", symbol, str(account), *cluster.addresses]
    subscribers = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE, env=os.environ)
    assert subscribers.stdout is not None
    try:
        # The start of a Python process takes as long as a fifth of a pass, and is not what subscribers cost.
        if not await subscribers.stdout.readline():
            raise SystemExit("the subscribers have ended")
        yield subscribers.pid
        if subscribers.returncode is not None:
            raise SystemExit("the subscribers have ended during the pass")
    finally:
        with contextlib.suppress(ProcessLookupError):
            subscribers.terminate()
        said, _ = await subscribers.communicate()
    heard.update(json.loads(said))


async def _follow_all(symbol: str, account: int, addresses: list[str]) -> None:
    """Follow until the process is ended, as a user's program does; print what has arrived from all nodes, as JSON."""
    heard = Counter[str]()

    async def follow_records(what: str, stream: Any, has_begun: asyncio.Event) -> None:
        async for news in stream:
            has_begun.set()
            # Trades are translated.  No Python program could read each report of this flow, so they are only counted.
            heard[what] += len(news.trades) if what == "trades" else news.count
            heard[f"gaps in {what}"] += news.gap

    async def follow_book(what: str, book: Any, has_begun: asyncio.Event) -> None:
        sequence, readings = 0, 1
        async for _ in book:
            has_begun.set()
            heard[what] += book.sequence - sequence
            heard[f"states of {what}"] += 1
            heard[f"gaps in {what}"] += book.readings - readings
            sequence, readings = book.sequence, book.readings

    async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as following:
        begun = []
        for address in addresses:
            reader = await stack.enter_async_context(ExchangeReader(address, account=account, timeout_s=TIMEOUT_S))
            streams = {
                "books by price": (follow_book, reader.follow(symbol)),
                "books by order": (follow_book, reader.follow_by_order(symbol)),
                "trades": (follow_records, reader.trade_batches(symbol)),
                "reports": (follow_records, reader.report_batches()),
            }
            for what, (follow, stream) in streams.items():
                begun.append(asyncio.Event())
                following.create_task(follow(what, stream, begun[-1]))
        for event in begun:
            await event.wait()
        print("following", flush=True)
        try:
            await asyncio.Event().wait()
        finally:
            print(json.dumps(heard), flush=True)


async def _delays(cluster: LocalCluster) -> None:
    """Time from sending an order until each of many subscribers to the book has the change."""
    address, began, delays = cluster.addresses[0], [0.0], []
    heard = [0] * SUBSCRIBERS
    options = [("grpc.use_local_subchannel_pool", 1)]
    channels = [grpc.aio.insecure_channel(address, options) for _ in range(0, SUBSCRIBERS, SHARE)]

    async def follow(number: int) -> None:
        # Undecoded: a thousand subscribers on one machine would otherwise wait for each other.
        stream: Any = channels[number // SHARE].unary_stream(
            "/matchengine.v1.Feeds/Book", pb.BookRequest.SerializeToString
        )
        async for _ in stream(pb.BookRequest(symbol=SYMBOL)):
            heard[number] += 1
            if began[0]:
                delays.append(time.perf_counter() - began[0])

    tasks = [asyncio.create_task(follow(number)) for number in range(SUBSCRIBERS)]
    async with asyncio.timeout(TIMEOUT_S):
        while not all(heard):  # noqa: ASYNC110 - a thousand events would take more of this process's time
            await asyncio.sleep(PAUSE_S)
    async with ExchangeClient(cluster.addresses) as client:
        await client.new_order(SYMBOL, BUY, "1", "1.00", cl_ord_id=1)
        await asyncio.sleep(1.0)
        for number in range(2, CHANGES + 2):
            began[0] = time.perf_counter()
            await client.new_order(SYMBOL, BUY, "1", "1.00", cl_ord_id=number)
            await asyncio.sleep(PAUSE_S)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    median, most = 1000 * statistics.median(delays), 1000 * percentile(delays, 0.99)
    print(
        f"{SUBSCRIBERS:,} subscribers to a book: a change arrives after {median:.0f} ms (median), {most:.0f} ms (99 %)"
    )


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        run(_follow_all(sys.argv[1], int(sys.argv[2]), sys.argv[3:]))
