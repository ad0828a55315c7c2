"""Callers that each wait for the answer to one order before they send the next."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from benchmarks.cluster import NEEDS_GO, Plan, Rows, compared_rows, has_go_programs, running_cluster
from benchmarks.flow import SYMBOL, single_order
from benchmarks.loops import Caller, closed_loop
from benchmarks.pages import Figures
from benchmarks.releases import Release
from matchengine.cluster.local import ClusterEngine
from matchengine.exchange.codec import unpack_answer
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient


async def order(client: ExchangeClient, number: int, request_id: str | None = None) -> None:
    """Send an order for one lot at 100 with this id, a buy if it is odd, and return when it is accepted."""
    side = BUY if number % 2 else SELL
    report, *_ = await client.new_order(SYMBOL, side, "1", "100", cl_ord_id=number, request_id=request_id)
    if report.exec_type != "0":
        raise RuntimeError(f"order {number} was rejected: {report.reason}")


async def _packed_order(client: ExchangeClient, number: int) -> None:
    answer = await (await client.submit(single_order(client.account, number)))
    if (report := next(unpack_answer(answer.packed))).reason:
        raise RuntimeError(f"order {number} was rejected: {report}")


async def clients(plan: Plan) -> Rows:
    """Through ``ExchangeClient``."""
    for row in (await compared_rows(plan, partial(_at_native_nodes, plan))).items():
        yield row
    result = NEEDS_GO
    if has_go_programs():
        async with running_cluster(ClusterEngine.HASHICORP) as (_, client):
            result = await closed_loop(plan, [partial(order, client)])
    yield "1 client, gRPC, HashiCorp backend", result


async def _at_native_nodes(plan: Plan, release: Release) -> dict[str, Figures]:
    async with running_cluster(order_entry=True, release=release) as (cluster, client):
        rows = {"1 client, gRPC": await closed_loop(plan, [partial(order, client)])}
        for row, number, order_entry in (
            ("1 client, binary order entry", 1, True),
            ("64 clients, gRPC", 64, False),
            ("64 clients, binary order entry", 64, True),
        ):
            async with own_clients(cluster.addresses, number, order_entry=order_entry) as callers:
                rows[row] = await closed_loop(plan, callers)
        rows["256 callers that share 1 client, gRPC"] = await closed_loop(plan, [partial(order, client)] * 256)
        return rows


@asynccontextmanager
async def own_clients(addresses: list[str], number: int, *, order_entry: bool) -> AsyncIterator[list[Caller]]:
    """This many callers, each with a client and an account of its own."""
    async with AsyncExitStack() as stack:
        # One by one: on a busy machine, hundreds that open at once delay each other until every attempt times out.
        connect = partial(ExchangeClient, addresses, order_entry=order_entry)
        own = [await stack.enter_async_context(connect(account=1 + each)) for each in range(number)]
        yield [partial(_packed_order, client) for client in own]
