"""Throughput in batches: of three nodes, alone and with subscribers."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Iterator
from functools import partial
from itertools import cycle, islice
from unittest.mock import patch

from benchmarks import flow
from benchmarks.cluster import (
    NEEDS_GO,
    Plan,
    Rows,
    batch_client,
    compared,
    has_go_programs,
    running_cluster,
    submit_all,
    subscriber,
)
from benchmarks.flow import BATCH, DEEP, FEE_ACCOUNT, LONE, ONE_ACCOUNT, VENUE, engine_after
from benchmarks.pages import Figures
from benchmarks.releases import THIS, Release
from benchmarks.single_orders import closed_loop
from matchengine.cluster.local import ClusterEngine
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES
from matchengine.replication.client.client import Client


async def cluster(plan: Plan) -> Rows:
    """Each figure on new nodes."""
    yield VENUE, await compared(plan, partial(_throughput, plan, VENUE))
    with patch.dict(os.environ, MATCHENGINE_NODE_JOURNAL="off"):
        without_journal = await _throughput(plan, VENUE)
    yield f"{VENUE}, `--journal off`", without_journal
    yield (
        f"{VENUE}, HashiCorp backend",
        await _throughput(plan, VENUE, backend=ClusterEngine.HASHICORP) if has_go_programs() else NEEDS_GO,
    )
    yield DEEP, await compared(plan, partial(_throughput, plan, DEEP))
    yield LONE, await compared(plan, partial(_one_at_a_time, plan))


async def _throughput(plan: Plan, name: str, release: Release = THIS, **options) -> Figures:
    preparation, batches = plan.load(name)
    async with running_cluster(release=release, **options) as (nodes, _), batch_client(nodes, preparation) as client:
        rate, _ = await _full_load(plan, client, batches)
    return {"messages/s": rate}


async def _one_at_a_time(plan: Plan, release: Release) -> Figures:
    preparation, batches = plan.load(LONE)
    endless = cycle(batches)
    async with running_cluster(release=release) as (nodes, _), batch_client(nodes, preparation) as client:

        async def send(_number: int) -> None:
            await (await client.submit(next(endless)))

        figures = await closed_loop(plan, [send], "messages")
    return {column: figures[column] for column in ("messages/s", "ms, median")}


async def _full_load(plan: Plan, client: Client, batches: list[bytes]) -> tuple[float, int]:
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
    rate, sent, at_end, in_all, behind_s = await _followed(plan, ONE_ACCOUNT, "feeds")
    published = engine_after(flow.settings(ONE_ACCOUNT), sent)
    reports = 3 * published.account_sequence(1)
    yield (
        ONE_ACCOUNT,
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
    for name in (VENUE, ONE_ACCOUNT):
        rate, sent, at_end, in_all, behind_s = await _followed(plan, name, "drop-copy")
        matching = engine_after(flow.settings(name))
        reports = sum((len(matching.execute(batch, 0)) - ANSWER_HEADER_BYTES) // REPORT_BYTES for batch in sent)
        reports += matching.account_sequence(FEE_ACCOUNT)  # no answer has the reports of its income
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
    batches = plan.flow.batches[name]
    async with (
        running_cluster() as (nodes, _),
        batch_client(nodes, flow.settings(name)) as client,
        subscriber(what, *nodes.addresses) as received,
    ):
        rate, sent = await _full_load(plan, client, batches)
        ended = time.monotonic()
        at_end = latest = await received()
        while time.monotonic() < max(ended, latest["at"]) + plan.seconds / 2:
            await asyncio.sleep(plan.warm_up_s)
            latest = await received()
    return rate, [*islice(cycle(batches), sent)], at_end, latest, max(latest["at"] - ended, 0)
