"""What markets cost when they have ended, and a redemption beside the same payout by fundings."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from itertools import batched, count
from typing import NamedTuple

from benchmarks.cluster import Plan, Rows, cpu_s, running_cluster, submit_all
from benchmarks.engines import fed
from benchmarks.flow import ROOT
from benchmarks.futures import machine_pass
from benchmarks.pages import Figures
from benchmarks.redemption_flow import (
    CURRENCY,
    PAYER,
    SHARE,
    TRADERS,
    ended_markets,
    many_holders,
    opening,
    redemption,
    remembered_fundings,
)
from benchmarks.releases import THIS
from matchengine import BUY, GTC, SELL, fundings
from matchengine.cluster.local import LocalCluster
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.client.client import Client
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.administration import MAX_FUNDINGS
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

_MEMORY_PASS = str(ROOT / "benchmarks" / "memory_pass.py")
#: The first and the last of this many parts of the markets are compared.
_PARTS = 10
_MARKETS_AT_ONCE = 10
_SOURCE = "payouts"


class _Venue(NamedTuple):
    cluster: LocalCluster
    client: ExchangeClient
    reader: ExchangeReader


async def many_markets(plan: Plan) -> Rows:
    """A node's time for the first and the last markets, and what each of them leaves behind."""
    size = plan.redeemed_markets // _PARTS
    markets = range(size * _PARTS)
    async with _venue_with(opening()) as venue, Client(venue.cluster.addresses) as packed:
        first = await _cost(venue, _live_and_end(venue, markets[:size]))
        await submit_all(packed, ended_markets(markets[size:-size]))
        last = await _cost(venue, _live_and_end(venue, markets[-size:]))
    for name, cost in ("first", first), ("last", last):
        yield f"the {name} {size:,} of {len(markets):,} markets", cost
    settings = [*opening(), *remembered_fundings(), *ended_markets(markets[:size])]
    grown = await fed(THIS.python(_MEMORY_PASS, str(len(settings))), [*settings, *ended_markets(markets[size:])])
    yield "a redeemed market", {f"{name}, bytes": grown[name] / len(markets[size:]) for name in grown}


async def _live_and_end(venue: _Venue, numbers: range) -> None:
    for some in batched(numbers, _MARKETS_AT_ONCE, strict=False):
        await asyncio.gather(*(_one_market(venue.client, number) for number in some))


async def _one_market(client: ExchangeClient, number: int) -> None:
    """The same as :func:`ended_markets`, by the calls of a user."""
    symbol = f"Q{number}"
    name = number + 1
    await client.add_asset(symbol, 0)
    await client.add_instrument(symbol, "1", "1", base=symbol, quote=CURRENCY, positions=True)
    await client.deposit(PAYER, symbol, len(TRADERS))
    buys = (_order(symbol, BUY, 1, account, name) for account in TRADERS)
    await client.send([_order(symbol, SELL, len(TRADERS), PAYER, name), *buys])
    outcome = await client.redeem(symbol, "1", CURRENCY, PAYER)
    if outcome.holders != len(TRADERS):
        raise RuntimeError(f"{symbol} has paid {outcome.holders} holders, not {len(TRADERS)}")


def _order(symbol: str, side: pb.Side, quantity: int, account: int, name: int) -> pb.Command:
    terms = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": GTC, "price": "1", "quantity": str(quantity)}
    return pb.Command(account=account, new_order=pb.NewOrder(cl_ord_id=name, symbol=symbol, side=side, **terms))


async def one_payout(plan: Plan) -> Rows:
    """Each way pays the same holders on a new node."""
    preparation = many_holders(plan.holders)
    ways: dict[str, Callable[[_Venue], Awaitable[None]]] = {"`redeem`": _redeem, "fundings": _pay_by_fundings}
    costs = {}
    for name in plan.in_turn(ways):
        async with _venue_with(preparation) as venue:
            costs[name] = await _cost(venue, ways[name](venue))
            if left := [each async for each in venue.reader.all_balances(SHARE)]:
                raise RuntimeError(f"{name}: {len(left)} accounts still have shares")
    ratios = {column: costs["`redeem`"][column] / by_fundings for column, by_fundings in costs["fundings"].items()}
    passed = await machine_pass(preparation, [*_entries_of_redemption(preparation)])
    yield (
        f"{plan.holders:,} holders: `redeem`",
        costs["`redeem`"] | {"longest entry, ms": 1000 * passed["longest_entry_s"]},
    )
    yield f"{plan.holders:,} holders: fundings", costs["fundings"]
    yield "ratio", ratios


async def _redeem(venue: _Venue) -> None:
    await venue.client.redeem(SHARE, "1", CURRENCY, PAYER)


async def _pay_by_fundings(venue: _Venue) -> None:
    """Pay each holder by a transfer, and destroy the shares by a withdrawal, in the largest batches."""
    client = venue.client
    await client.delist_instrument(SHARE, cancel_orders=True)
    holdings = [each async for each in venue.reader.all_balances(SHARE)]
    numbers = count(1)
    for some in batched(holdings, MAX_FUNDINGS, strict=False):
        transfers = [
            fundings.transfer(PAYER, each.account, CURRENCY, each.free, source=_SOURCE, number=next(numbers))
            for each in some
        ]
        withdrawals = [
            fundings.withdraw(each.account, SHARE, each.free, source=_SOURCE, number=next(numbers)) for each in some
        ]
        posts = [fundings.post_withdrawal(_SOURCE, each.number) for each in withdrawals]
        await client.fund([*transfers, *withdrawals, *posts])


def _entries_of_redemption(preparation: list[bytes]) -> Iterator[bytes]:
    """What a leader would log."""
    engine = MatchingEngine()
    decision = redemption(0)
    for batch in *preparation, decision:
        engine.execute(batch, 0)
    yield decision
    while engine.unfinished_redemptions():
        for payout in engine.payouts():
            engine.execute(payout, 0)
            yield payout


async def _cost(venue: _Venue, work: Awaitable[None]) -> Figures:
    pids = [node.pid for node in venue.cluster.nodes]
    node_began_s = cpu_s(pids)
    client_began_s = time.process_time()
    began_s = time.perf_counter()
    await work
    return {
        "time, s": time.perf_counter() - began_s,
        "CPU of the node, s": cpu_s(pids) - node_began_s,
        "CPU of the client, s": time.process_time() - client_began_s,
    }


@asynccontextmanager
async def _venue_with(preparation: list[bytes]) -> AsyncIterator[_Venue]:
    async with running_cluster(voters=1) as (cluster, client), ExchangeReader(cluster.addresses) as reader:
        async with Client(cluster.addresses) as preparer:
            # Every cluster has the first instrument.
            await submit_all(preparer, preparation[1:])
        yield _Venue(cluster, client, reader)
