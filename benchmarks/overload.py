"""What one shared client still achieves when its callers offer more than three nodes can execute."""

import asyncio
import json
import os
from contextlib import suppress
from functools import partial
from subprocess import check_output

import psutil

from benchmarks.callers import machine_nodes
from benchmarks.cluster import Plan, Rows, batch_client, compared, running_cluster
from benchmarks.flow import ROOT, SYMBOL, limit_order, listings, parts_of
from benchmarks.pages import Figures
from benchmarks.releases import Release
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.exchange.codec import Side, pack_batch

_PROGRAM = str(ROOT / "benchmarks" / "overload_pass.py")
#: The callers buy for account 1.
_SELLER = 2


async def bursts(plan: Plan) -> Rows:
    """Each release runs its own nodes and its own client.  Each row has new nodes, because a backlog may outlast it."""
    for client, measure in (("`MachineClient`", _at_a_machine), ("`ExchangeClient`", _at_an_exchange)):
        yield client, await compared(plan, partial(measure, plan, has_ids=False))
        yield f"{client} with request ids", await compared(plan, partial(measure, plan, has_ids=True))


async def _at_a_machine(plan: Plan, release: Release, *, has_ids: bool) -> Figures:
    with machine_nodes(ClusterEngine.MATCHENGINE, release) as addresses:
        return await _figures(plan, release, "machine", addresses, has_ids=has_ids)


async def _at_an_exchange(plan: Plan, release: Release, *, has_ids: bool) -> Figures:
    prices = range(1, plan.scanned_prices + 1)
    asks = (limit_order(Side.SELL, account=_SELLER, cl_ord_id=price, price=price, quantity=1) for price in prices)
    book = [pack_batch(b"".join(part)) for part in parts_of(ask.pack() for ask in asks)]
    async with running_cluster(release=release) as (cluster, _), batch_client(cluster, [*listings([1]), *book]):
        _confine_to_one_core(cluster)
        arguments = ("exchange", ",".join(cluster.addresses), SYMBOL, str(plan.scanned_prices))
        return await _figures(plan, release, *arguments, has_ids=has_ids)


def _confine_to_one_core(cluster: LocalCluster) -> None:
    """Three busy nodes on two cores would crowd out the client, and the leader's share would depend on its luck."""
    core = max(os.sched_getaffinity(0))
    for node in cluster.nodes:
        for thread in psutil.Process(node.pid).threads():
            with suppress(ProcessLookupError):
                os.sched_setaffinity(thread.id, {core})


async def _figures(plan: Plan, release: Release, *arguments: str, has_ids: bool) -> Figures:
    command = release.python(_PROGRAM, str(plan.burst_s), "ids" if has_ids else "plain", *arguments)
    return json.loads(await asyncio.to_thread(check_output, command))
