"""Latency against offered load, for each way of sending single orders."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from benchmarks import bots, fix
from benchmarks.cluster import Plan, Rows, running_cluster
from benchmarks.loops import Caller, closed_loop, open_loop
from benchmarks.single_orders import own_clients

_CONNECTIONS = 100
#: The maximum number of orders in flight on a connection that allows more than one.
_IN_FLIGHT = 8
#: The offered loads, in percent of the rate of a closed loop, so that the last one saturates any machine.
_LOADS = (10, 30, 55, 80, 150)


@asynccontextmanager
async def _rest() -> AsyncIterator[list[Caller]]:
    async with bots.running_venue() as venue, venue.bots(_CONNECTIONS) as funded:
        yield [bot.trade for bot in funded]


@asynccontextmanager
async def _fix() -> AsyncIterator[list[Caller]]:
    async with fix.sessions(_CONNECTIONS) as callers:
        yield callers * _IN_FLIGHT


@asynccontextmanager
async def _binary() -> AsyncIterator[list[Caller]]:
    async with (
        running_cluster(order_entry=True) as (cluster, _),
        own_clients(cluster.addresses, _CONNECTIONS, order_entry=True) as callers,
    ):
        yield callers * _IN_FLIGHT


async def curves(plan: Plan) -> Rows:
    """The name of a row is its protocol, a comma, and its load."""
    for protocol, connect in plan.in_turn({"REST": _rest, "FIX": _fix, "binary order entry": _binary}.items()):
        async with connect() as callers:
            capacity = (await closed_loop(plan.brief, callers))["orders/s"]
            await asyncio.sleep(plan.warm_up_s)  # reports of fills may still be on their way
            for percent in _LOADS:
                yield f"{protocol}, {percent} %", await open_loop(plan, callers, capacity * percent / 100)
