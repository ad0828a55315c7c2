"""What clients still achieve when their callers offer more than three nodes can execute.

``python -m benchmarks.overload`` runs one short round, of all rows or of some, and prints each row at once.
"""

import argparse
import asyncio
import json
import os
import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, suppress
from functools import partial
from itertools import product
from subprocess import check_output
from typing import NamedTuple

import psutil

from benchmarks.callers import machine_nodes
from benchmarks.cluster import Plan, Rows, batch_client, compared, running_cluster
from benchmarks.distance import distant_exchange, distant_machine
from benchmarks.flow import ROOT, SYMBOL, generated_flow, limit_order, listings, parts_of
from benchmarks.pages import ROUND_TRIP_S, Figures
from benchmarks.releases import THIS, Release
from matchengine import ExchangeClient
from matchengine.cli.loop import run
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.exchange.codec import Side, pack_batch

_PROGRAM = str(ROOT / "benchmarks" / "overload_pass.py")
#: The callers buy for account 1.
_SELLER = 2
_CLIENTS = (1, 12, 200)
#: Long enough for calls to run out of time.
_SHORT_BURST_S = 8.0


class _Load(NamedTuple):
    clients: int
    has_ids: bool
    is_distant: bool


type _Measure = Callable[[Plan, _Load, Release], Awaitable[Figures]]


async def bursts(plan: Plan) -> Rows:
    """Each release runs its own nodes and its own clients.  Each row has new nodes, as a backlog may outlast it."""
    for name, measure, load in _rows():
        if load.is_distant:
            yield name, await measure(plan, load, THIS)
        else:
            yield name, await compared(plan, partial(measure, plan, load))


def _rows() -> Iterator[tuple[str, _Measure, _Load]]:
    kinds = (("`MachineClient`", _at_a_machine), ("`ExchangeClient`", _at_an_exchange))
    for is_distant, (kind, measure), has_ids, clients in product((False, True), kinds, (False, True), _CLIENTS):
        ids = " with request ids" if has_ids else ""
        distance = f", {ROUND_TRIP_S * 1000:.0f} ms" if is_distant else ""
        yield f"{clients} {kind}{ids}{distance}", measure, _Load(clients, has_ids, is_distant)


async def _at_a_machine(plan: Plan, load: _Load, release: Release) -> Figures:
    if load.is_distant:
        async with distant_machine(ClusterEngine.MATCHENGINE, 3) as (distant, _):
            return await _figures(plan, load, release, "machine", ",".join(distant))
    with machine_nodes(ClusterEngine.MATCHENGINE, release) as addresses:
        return await _figures(plan, load, release, "machine", addresses)


async def _at_an_exchange(plan: Plan, load: _Load, release: Release) -> Figures:
    prices = range(1, plan.scanned_prices + 1)
    asks = (limit_order(Side.SELL, account=_SELLER, cl_ord_id=price, price=price, quantity=1) for price in prices)
    book = [pack_batch(b"".join(part)) for part in parts_of(ask.pack() for ask in asks)]
    async with AsyncExitStack() as stack:
        if load.is_distant:
            cluster = await stack.enter_async_context(distant_exchange(ClusterEngine.MATCHENGINE))
            async with ExchangeClient(cluster.addresses) as operator:
                await operator.add_instrument(SYMBOL, "1", "1")
        else:
            cluster, _ = await stack.enter_async_context(running_cluster(release=release))
        await stack.enter_async_context(batch_client(cluster, [*listings([1]), *book]))
        _confine_to_one_core(cluster)
        arguments = ("exchange", ",".join(cluster.addresses), SYMBOL, str(plan.scanned_prices))
        return await _figures(plan, load, release, *arguments)


def _confine_to_one_core(cluster: LocalCluster) -> None:
    """Three busy nodes on two cores would crowd out the client, and the leader's share would depend on its luck."""
    core = max(os.sched_getaffinity(0))
    for node in cluster.nodes:
        for thread in psutil.Process(node.pid).threads():
            with suppress(ProcessLookupError):
                os.sched_setaffinity(thread.id, {core})


async def _figures(plan: Plan, load: _Load, release: Release, *arguments: str) -> Figures:
    ids = "ids" if load.has_ids else "plain"
    command = release.python(_PROGRAM, str(plan.burst_s), ids, str(load.clients), *arguments)
    return json.loads(await asyncio.to_thread(check_output, command))


async def _short_round() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.overload", description=__doc__)
    parser.add_argument("rows", nargs="?", default="", help="a regular expression for the names of the rows")
    parser.add_argument("--burst-s", type=float, default=_SHORT_BURST_S)
    options = parser.parse_args()
    plan = Plan(generated_flow(0), burst_s=options.burst_s)
    for name, measure, load in _rows():
        if re.search(options.rows, name):
            figures = await measure(plan, load, THIS)
            print(name, *(f"{column}: {figure:.2f}" for column, figure in figures.items()), sep=" | ", flush=True)


if __name__ == "__main__":
    run(_short_round())
