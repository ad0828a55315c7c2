"""Throughput in batches: of three nodes, of three nodes with subscribers, and of the matching engine alone."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Iterator
from itertools import cycle, islice
from subprocess import PIPE, Popen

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
from matchengine.cluster.local import ClusterEngine
from matchengine.venue.client.exchange import ExchangeClient


async def cluster(plan: Plan) -> Rows:
    """Each row on new nodes."""
    yield "one account", await _one_account(plan)
    yield "a venue", await _venue(plan)
    yield "one account, with TLS", await _one_account(plan, tls=True)
    figures = await _one_account(plan, backend=ClusterEngine.HASHICORP) if has_go_programs() else {}
    yield "one account, HashiCorp backend", figures


async def _one_account(plan: Plan, **options) -> Figures:
    async with running_cluster(**options) as (_, client):
        rate, _ = await _full_load(plan, client, plan.flow.of_one_account)
    return {"messages/s": rate}


async def _venue(plan: Plan) -> Figures:
    async with running_cluster() as (nodes, client):
        await client.set_rules(SYMBOL, positions=True, maker_fee=MAKER_FEE, taker_fee=TAKER_FEE)
        await set_up(nodes, _set_limits, range(1, ACCOUNTS + 1))
        rate, _ = await _full_load(plan, client, plan.flow.of_a_venue)
    return {"messages/s": rate}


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
    """The throughput beside benchmarks/subscriber.py, and the share of each feed that it has received."""
    batches = plan.flow.of_one_account
    async with running_cluster() as (nodes, client):
        command = (sys.executable, "-m", "benchmarks.subscriber", *nodes.addresses)
        # uvloop's own subprocesses fork, which gRPC's threads do not allow.
        with await asyncio.to_thread(Popen, command, cwd=ROOT, stdin=PIPE, stdout=PIPE) as subscriber:
            await asyncio.to_thread(subscriber.stdout.readline)
            rate, sent = await _full_load(plan, client, batches)
            await asyncio.sleep(plan.warm_up_s)
            printed, _ = subscriber.communicate()
    received, published = json.loads(printed), engine_after(islice(cycle(batches), sent))
    yield (
        "one account",
        {
            "messages/s": rate,
            "% of trades received": 100 * received["trades"] / 3 / published.totals()[2],
            "% of reports received": 100 * received["reports"] / 3 / published.account_sequence(1),
        },
    )


async def engine(plan: Plan) -> Rows:
    """One pass of the flow, in CPU time of this thread."""
    flows = {"one account": ([], plan.flow.of_one_account), "a venue": (venue_settings(), plan.flow.of_a_venue)}
    for name, (settings, batches) in flows.items():
        matching = engine_after(settings)
        began = time.thread_time()
        for batch in batches:
            matching.execute(batch, 0)
        yield name, {"messages/s": len(batches) * BATCH / (time.thread_time() - began)}
