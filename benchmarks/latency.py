"""Latency under a given load: every batch has a planned time, and its latency counts from then.

The client does not wait for answers, so a slow answer does not hide the delay of the batches behind it (coordinated
omission).  The loads are shares of the highest rate that the same cluster reached just before.
"""

from __future__ import annotations

import asyncio
import math
import time
from functools import partial
from itertools import cycle, islice
from pathlib import Path
from typing import NamedTuple

from benchmarks.cluster import percentile, running_cluster
from benchmarks.latency_picture import draw
from matchengine.cli.loop import run
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, VERSION
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.venue.client.exchange import ExchangeClient

BATCHES = (1, 16, 1000)
SHARES = (0.1, 0.5, 0.8)
_SATURATION_S = 2.0
_WARM_UP_S = 0.5
_CLOSED_WINDOW = 32
#: As large as a client allows: with a full one the client waits, which counts as latency.
_OPEN_WINDOW = 512
_TERMS = OrdType.LIMIT | TimeInForce.GTC << 4


class Load(NamedTuple):
    """One run: latencies in milliseconds of batches of ``size`` orders at ``share`` of the highest rate."""

    size: int
    share: float
    orders_per_second: float
    took_ms: list[float]


def _batches(size: int) -> list[bytes]:
    """Batches to be sent again and again: each buying order rests until the next one, a sale, has traded with it."""
    sides = cycle((Side.BUY, Side.SELL))
    commands = [
        COMMAND.pack(CommandType.NEW, side, _TERMS, 0, 1, 1, 0, side, 0, 10_000, 1)
        for side in islice(sides, math.lcm(size, 2))
    ]
    return [
        BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, size) + b"".join(commands[start : start + size])
        for start in range(0, len(commands), size)
    ]


async def _highest_rate(client: ExchangeClient, batches: list[bytes]) -> float:
    """Batches a second with a constant number of them in flight."""
    room = asyncio.Semaphore(_CLOSED_WINDOW)
    count, began = 0, time.perf_counter()
    for batch in cycle(batches):
        await room.acquire()
        if time.perf_counter() - began > _SATURATION_S and count % len(batches) == 0:
            break
        (await client.submit(batch)).add_done_callback(lambda _: room.release())
        count += 1
    return count / (time.perf_counter() - began)


async def _run(client: ExchangeClient, batches: list[bytes], rate: float, seconds: float) -> list[float]:
    """The latencies of batches that are sent at ``rate``, after a moment to warm up."""
    took_ms: list[float] = []
    count = math.ceil(rate * (seconds + _WARM_UP_S) / len(batches)) * len(batches)
    warm_up = int(rate * _WARM_UP_S)
    began = time.perf_counter()
    last: asyncio.Future[object] | None = None

    def answered(planned: float, _: object) -> None:
        took_ms.append((time.perf_counter() - planned) * 1000)

    for number, batch in enumerate(islice(cycle(batches), count)):
        planned = began + number / rate
        early_s = planned - time.perf_counter()
        if early_s > 0:
            await asyncio.sleep(early_s)
        last = await client.submit(batch)
        last.add_done_callback(partial(answered, planned))
    if last is not None:
        await last
    return took_ms[warm_up:]


def main(seconds: float, picture: Path | None) -> None:
    """Print percentiles and a histogram for each size and load; ``picture`` is an SVG file to write, if any."""
    loads = run(_measure(seconds))
    if picture is not None:
        picture.write_text(draw(loads), encoding="utf-8")


async def _measure(seconds: float) -> list[Load]:
    loads = []
    async with running_cluster() as cluster, ExchangeClient(cluster.addresses, window=_OPEN_WINDOW) as client:
        for size in BATCHES:
            batches = _batches(size)
            highest = await _highest_rate(client, batches)
            print(f"batches of {size}: at most {highest * size:,.0f} orders/s", flush=True)
            for share in SHARES:
                rate = highest * share
                loads.append(Load(size, share, rate * size, await _run(client, batches, rate, seconds)))
                _report(loads[-1])
    return loads


def _report(load: Load) -> None:
    p50, p99, p999 = (percentile(load.took_ms, share) for share in (0.5, 0.99, 0.999))
    print(
        f"  {load.share:.0%}, {load.orders_per_second:,.0f} orders/s: p50 {p50:.2f} ms, p99 {p99:.2f} ms, "
        f"p99.9 {p999:.2f} ms, worst {max(load.took_ms):.1f} ms",
        flush=True,
    )
    for line in histogram(load.took_ms):
        print(f"    {line}", flush=True)


def histogram(took_ms: list[float]) -> list[str]:
    """One line for each power of two in milliseconds, with a bar of at most 40 signs."""
    counts: dict[int, int] = {}
    for took in took_ms:
        power = math.ceil(math.log2(max(took, 0.001)))
        counts[power] = counts.get(power, 0) + 1
    most = max(counts.values())
    return [
        f"up to {2.0**power:9.3f} ms {counts.get(power, 0):8,} {'#' * math.ceil(40 * counts.get(power, 0) / most)}"
        for power in range(min(counts), max(counts) + 1)
    ]
