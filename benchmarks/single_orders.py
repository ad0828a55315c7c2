"""Callers that each wait for the answer to one order before they send the next."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from itertools import count

from benchmarks.cluster import NEEDS_GO, Plan, Rows, has_go_programs, running_cluster
from benchmarks.flow import SYMBOL, single_order
from benchmarks.pages import Figures
from matchengine.cluster.local import ClusterEngine
from matchengine.exchange.codec import unpack_answer
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient

#: Sends an order for one lot at 100 with this id, a buy if it is odd, and returns when it is accepted.
Caller = Callable[[int], Awaitable[None]]
#: How many connections the rows of binary order entry have, and those of etcd.
CLIENTS = (1, 64, 256)
_ids = count(1)


def counted(clients: int) -> str:
    return "1 client" if clients == 1 else f"{clients} clients"


async def closed_loop(plan: Plan, callers: list[Caller], unit: str = "orders") -> Figures:
    """The rate and the latency of the calls that are answered after the warm-up."""
    begin = time.perf_counter() + plan.warm_up_s
    took_ms: list[float] = []

    async def call(send: Caller) -> None:
        now = time.perf_counter()
        # A busy machine may start the callers only when their time is over.
        while now < begin + plan.seconds or not took_ms:
            sent = now
            await send(next(_ids))
            if (now := time.perf_counter()) >= begin:
                took_ms.append(1000 * (now - sent))

    await asyncio.gather(*map(call, callers))
    rate = len(took_ms) / (time.perf_counter() - begin)
    took_ms.sort()
    median_ms, p99_ms = took_ms[len(took_ms) // 2], took_ms[len(took_ms) * 99 // 100]
    return {f"{unit}/s": rate, "ms, median": median_ms, "ms, p99": p99_ms}


async def order(client: ExchangeClient, number: int) -> None:
    """See :data:`Caller`."""
    report, *_ = await client.new_order(SYMBOL, BUY if number % 2 else SELL, "1", "100", cl_ord_id=number)
    if report.exec_type != "0":
        raise RuntimeError(f"order {number} was rejected: {report.reason}")


async def _packed_order(client: ExchangeClient, number: int) -> None:
    answer = await (await client.submit(single_order(client.account, number)))
    if (report := next(unpack_answer(answer.packed))).reason:
        raise RuntimeError(f"order {number} was rejected: {report}")


async def clients(plan: Plan) -> Rows:
    """Through ``ExchangeClient``."""
    async with running_cluster(order_entry=True) as (cluster, client):
        yield "1 caller", await closed_loop(plan, [partial(order, client)])
        yield "256 callers that share a client", await closed_loop(plan, [partial(order, client)] * 256)
        yield "64 clients, gRPC", await own_clients(plan, cluster.addresses, 64, order_entry=False)
        for number in CLIENTS:
            yield (
                f"{counted(number)}, binary order entry",
                await own_clients(plan, cluster.addresses, number, order_entry=True),
            )
    yield "1 caller, with TLS", await _alone(plan, tls=True)
    yield (
        "1 caller, HashiCorp backend",
        await _alone(plan, backend=ClusterEngine.HASHICORP) if has_go_programs() else NEEDS_GO,
    )


async def _alone(plan: Plan, **options) -> Figures:
    async with running_cluster(**options) as (_, client):
        return await closed_loop(plan, [partial(order, client)])


async def own_clients(plan: Plan, addresses: list[str], number: int, *, order_entry: bool) -> Figures:
    """So many callers, each with a client and an account of its own."""
    async with AsyncExitStack() as stack:
        # One by one: on a busy machine, hundreds that open at once delay each other until every attempt times out.
        connect = partial(ExchangeClient, addresses, order_entry=order_entry)
        own = [await stack.enter_async_context(connect(account=1 + each)) for each in range(number)]
        return await closed_loop(plan, [partial(_packed_order, client) for client in own])
