"""What a venue's delisted markets cost its requests, and what many markets cost a node."""

import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from itertools import count

from benchmarks.bots import Bot, BotVenue
from benchmarks.cluster import Plan, Rows, cpu_s, running_cluster, submit_all
from benchmarks.pages import Figures
from benchmarks.recovery import snapshot_and_restart
from benchmarks.releases import THIS
from matchengine.exchange.codec import BATCH_HEADER_BYTES
from matchengine.exchange.money_codec import AssetNaming, pack_asset
from matchengine.exchange.spot_listing import SpotListing
from matchengine.exchange.types import Listing
from matchengine.replication.client.client import Client
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.server.instrument_rules import pack_instrument

_FEW_MARKETS = 10
#: The number of the bots' quote asset, which is the last asset of a new venue.
_CASH = 2
_FEE_ACCOUNT = 1000
#: The two venues take turns this often for each request, because the speed of a machine drifts.
_TURNS = 4
_REQUESTS = {
    "an order": Bot.trade,
    "`exchangeInfo`": Bot.exchange_info,
    "`account`": Bot.account,
    "the page's polls": Bot.page,
}


async def new_and_old(plan: Plan) -> Rows:
    """A new venue beside an old one, and the size of a venue with many listed markets."""
    async with _venue_with(_FEW_MARKETS, 0) as new, _venue_with(_FEW_MARKETS, plan.delisted_markets) as old:
        async for row in _request_costs(plan, new, old):
            yield row
        sizes = {"new": await _size_of(new), "old": await _size_of(old)}
    async with _venue_with(plan.listed_markets, 0) as large:
        sizes[f"{plan.listed_markets:,} listed"] = await _size_of(large)
    for row in sizes["new"]:
        yield row, {column: figures[row] for column, figures in sizes.items()}


async def _request_costs(plan: Plan, new: BotVenue, old: BotVenue) -> Rows:
    """The CPU time of the node and the gateway for each request."""
    async with new.bots(1) as (new_bot,), old.bots(1) as (old_bot,):
        rivals = plan.in_turn([(new, new_bot), (old, old_bot)])
        numbers = count(1)
        for row, request in _REQUESTS.items():
            spent_s = Counter()
            calls = Counter()
            for venue, bot in rivals * _TURNS:
                await request(bot, next(numbers))  # a warm-up
                pids = [bot.gateway_pid, *(node.pid for node in venue.cluster.nodes)]
                began_s = cpu_s(pids)
                end_s = time.monotonic() + plan.seconds / _TURNS
                while time.monotonic() < end_s:
                    await request(bot, next(numbers))
                    calls[bot] += 1
                spent_s[bot] += cpu_s(pids) - began_s
            new_ms, old_ms = (1000 * spent_s[bot] / calls[bot] for bot in (new_bot, old_bot))
            yield f"{row}, ms", {"new": new_ms, "old": old_ms, "ratio": old_ms / new_ms}


async def _size_of(venue: BotVenue) -> Figures:
    (node,) = venue.cluster.nodes
    return await snapshot_and_restart(venue.cluster, node)


@asynccontextmanager
async def _venue_with(listed: int, delisted: int) -> AsyncIterator[BotVenue]:
    """One node with this many markets, of which the first is the bots'."""
    async with running_cluster(voters=1) as (cluster, operator):
        venue = BotVenue(cluster, operator, THIS)
        await venue.open_market()
        async with Client(cluster.addresses) as client:
            await submit_all(client, _markets(listed - 1, delisted))
        async with ExchangeReader(cluster.addresses) as reader:
            found = (await reader.instruments(listed_only=True)).instruments
        if (len(found), found[-1].instrument) != (listed, listed + delisted):
            raise RuntimeError(f"listings were refused: {len(found)} markets, up to number {found[-1].instrument}")
        yield venue


def _markets(listed: int, delisted: int) -> Iterator[bytes]:
    """Each market trades an asset of its own, as in a prediction market."""
    for number in range(1, delisted + listed + 1):
        symbol = f"M{number}"
        definition = pack_instrument(symbol, "1", "1")[BATCH_HEADER_BYTES:]
        yield pack_asset(symbol, 0)
        yield SpotListing(definition, AssetNaming(0, _CASH + number, _CASH, _FEE_ACCOUNT)).pack()
        if number <= delisted:
            yield pack_instrument(symbol, "1", "1", Listing.DELIST)
