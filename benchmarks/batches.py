"""Throughput in batches: of three nodes, of three nodes with subscribers, and of the matching engine alone."""

from __future__ import annotations

import asyncio
import json
import os
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from itertools import cycle, islice
from subprocess import PIPE, Popen
from unittest.mock import patch

from benchmarks.cluster import ROOT, Plan, Rows, has_go_programs, running_cluster, set_up, submit_all
from benchmarks.flow import (
    ACCOUNTS,
    BATCH,
    MAKER_FEE,
    MAX_SIZE,
    SYMBOL,
    TAKER_FEE,
    engine_after,
    venue_settings,
)
from benchmarks.pages import Figures
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES
from matchengine.venue.client.exchange import ExchangeClient

_ONE_ACCOUNT, _VENUE = "one account", "a venue"


async def cluster(plan: Plan) -> Rows:
    """Each figure on new nodes."""
    for name in (_ONE_ACCOUNT, _VENUE):
        rate = await _throughput(plan, name)
        with patch.dict(os.environ, MATCHENGINE_NODE_JOURNAL="off"):
            without = await _throughput(plan, name)
        yield name, {"messages/s": rate, "with `--journal off`": without, "% of that": 100 * rate / without}
    yield "one account, with TLS", {"messages/s": await _throughput(plan, _ONE_ACCOUNT, tls=True)}
    figures = {}
    if has_go_programs():
        figures = {"messages/s": await _throughput(plan, _ONE_ACCOUNT, backend=ClusterEngine.HASHICORP)}
    yield "one account, HashiCorp backend", figures


def _flow(plan: Plan, name: str) -> tuple[list[bytes], list[bytes]]:
    """The settings for an engine alone, and the batches."""
    return (venue_settings(), plan.flow.of_a_venue) if name == _VENUE else ([], plan.flow.of_one_account)


@asynccontextmanager
async def _prepared(name: str, **options) -> AsyncIterator[tuple[LocalCluster, ExchangeClient]]:
    async with running_cluster(**options) as (nodes, client):
        if name == _VENUE:
            await client.set_rules(SYMBOL, positions=True, maker_fee=MAKER_FEE, taker_fee=TAKER_FEE)
            await set_up(nodes, _set_limits, range(1, ACCOUNTS + 1))
        yield nodes, client


async def _throughput(plan: Plan, name: str, **options) -> float:
    _, batches = _flow(plan, name)
    async with _prepared(name, **options) as (_, client):
        rate, _ = await _full_load(plan, client, batches)
    return rate


async def _set_limits(client: ExchangeClient, account: int) -> None:
    size = str(MAX_SIZE)
    await client.set_limits(account, SYMBOL, max_order_quantity=size, max_order_amount=size, max_position=size)


async def _full_load(plan: Plan, client: ExchangeClient, batches: list[bytes]) -> tuple[float, int]:
    """Messages a second, and the number of batches with those of the warm-up."""
    endless, sent = cycle(batches), 0

    def lasting(seconds: float) -> Iterator[bytes]:
        nonlocal sent
        end = time.perf_counter() + seconds
        while time.perf_counter() < end:
            sent += 1
            yield next(endless)

    await submit_all(client, lasting(plan.warm_up_s))
    began, warm_up = time.perf_counter(), sent
    await submit_all(client, lasting(plan.seconds))
    return (sent - warm_up) * BATCH / (time.perf_counter() - began), sent


async def subscribers(plan: Plan) -> Rows:
    """The throughput beside benchmarks/subscriber.py, how much of each feed it receives, and how late."""
    rate, sent, at_end, in_all, behind_s = await _followed(plan, _ONE_ACCOUNT, "feeds")
    published = engine_after(sent)
    reports = 3 * published.account_sequence(1)
    yield (
        _ONE_ACCOUNT,
        {
            "messages/s": rate,
            "% of trades": 100 * in_all["trades"] / 3 / published.totals()[2],
            "% of reports": 100 * in_all["reports"] / reports,
            "% of reports when the load ends": 100 * at_end["reports"] / reports,
            "s until the rest": behind_s,
        },
    )


async def drop_copy(plan: Plan) -> Rows:
    """The same for one stream of the reports of all accounts."""
    for name in (_ONE_ACCOUNT, _VENUE):
        rate, sent, at_end, in_all, behind_s = await _followed(plan, name, "drop-copy")
        matching = engine_after(_flow(plan, name)[0])
        reports = sum((len(matching.execute(batch, 0)) - ANSWER_HEADER_BYTES) // REPORT_BYTES for batch in sent)
        yield (
            name,
            {
                "messages/s": rate,
                "% of reports": 100 * in_all["reports"] / reports,
                "% when the load ends": 100 * at_end["reports"] / reports,
                "s until the rest": behind_s,
            },
        )


async def _followed(plan: Plan, name: str, what: str) -> tuple[float, list[bytes], Figures, Figures, float]:
    """The throughput, the batches, a subscriber's counts behind the load and in the end, and the seconds between."""
    _, batches = _flow(plan, name)
    async with _prepared(name) as (nodes, client):
        command = (sys.executable, "-m", "benchmarks.subscriber", what, *nodes.addresses)
        # uvloop's own subprocesses fork, which gRPC's threads do not allow.
        with await asyncio.to_thread(Popen, command, cwd=ROOT, stdin=PIPE, stdout=PIPE, bufsize=0) as subscriber:

            async def received() -> Figures:
                subscriber.stdin.write(b"\n")
                return json.loads(await asyncio.to_thread(subscriber.stdout.readline))

            await received()
            rate, sent = await _full_load(plan, client, batches)
            ended = time.monotonic()
            at_end = latest = await received()
            while time.monotonic() < max(ended, latest["at"]) + plan.seconds / 2:
                await asyncio.sleep(plan.warm_up_s)
                latest = await received()
    return rate, [*islice(cycle(batches), sent)], at_end, latest, max(latest["at"] - ended, 0)


async def engine(plan: Plan) -> Rows:
    """One pass of the flow, in CPU time of this thread."""
    for name in (_ONE_ACCOUNT, _VENUE):
        settings, batches = _flow(plan, name)
        matching = engine_after(settings)
        began = time.thread_time()
        for batch in batches:
            matching.execute(batch, 0)
        yield name, {"messages/s": len(batches) * BATCH / (time.thread_time() - began)}
