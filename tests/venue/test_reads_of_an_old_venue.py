"""A request's cost follows its response, and not the markets that were delisted before it."""

from contextlib import asynccontextmanager

import aiohttp
import pytest

from matchengine import fundings
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.testing import Venue
from matchengine.venue.client.actions import latest_actions
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.server import account_overview, balances, stream_definitions


class Unwalkable(list):
    def __iter__(self):
        raise AssertionError("a request has walked the whole table")


@asynccontextmanager
async def old_venue():
    """Account 1 has bought in OLD, which is delisted, and in LIVE.  Nobody has traded in DEAD."""
    async with (
        Venue("[assets.USD]\ndecimals = 2") as venue,
        ExchangeClient(venue.address) as client,
        ExchangeReader(venue.address) as reader,
    ):
        for symbol in ("OLD", "DEAD", "LIVE"):
            await client.add_asset(symbol, 0)
            await client.add_instrument(symbol, "1", "1", base=symbol, quote="USD", fee_account=9)
            await client.set_rules(symbol, positions=True)
        for symbol in ("OLD", "LIVE"):
            await client.fund([fundings.deposit(1, "USD", "10"), fundings.deposit(2, symbol, "1")])
            await client.new_order(symbol, SELL, "1", "1", cl_ord_id=symbol, account=2)
            await client.new_order(symbol, BUY, "1", "1", cl_ord_id=symbol)
        for symbol in ("OLD", "DEAD"):
            await client.delist_instrument(symbol)
        yield venue, reader


def symbols(rows):
    return [each.symbol for each in rows]


@pytest.mark.ci
async def test_reads_walk_neither_all_instruments_nor_all_assets(monkeypatch):
    async with old_venue() as (venue, reader):
        index = await reader.current_index()
        actions = await latest_actions(reader, 0, index)
        rows = [row async for entries in reader.drop_copy(until=index) for row in entries.rows()]
        monkeypatch.setattr(account_overview, "_MAX_SHOWN_ASSETS", 0)
        monkeypatch.setattr(stream_definitions, "_MAX_IN_ADVANCE", 0)
        for table in ("instruments", "assets"):
            read = getattr(MatchingEngine, table).fget
            monkeypatch.setattr(MatchingEngine, table, property(lambda engine, read=read: Unwalkable(read(engine))))
        listed = MatchingEngine.listed_assets
        monkeypatch.setattr(MatchingEngine, "listed_assets", lambda engine: Unwalkable(listed(engine)))

        account = await reader.account_status(with_overview=True, omit_settled=True)
        assert (symbols(account.positions), symbols(account.overview.assets)) == (["LIVE"], ["USD", "LIVE"])
        assert [each.asset for each in account.overview.balances] == ["USD", "OLD", "LIVE"]
        account = await reader.account_status(with_overview=True, omit_assets=True)
        assert (symbols(account.positions), symbols(account.overview.assets)) == (["OLD", "LIVE"], [])
        assert symbols((await reader.past_orders(symbol="OLD")).reports) == ["OLD"]
        assert symbols((await reader.past_movements(asset="OLD")).movements) == ["OLD"]
        assert (await reader.funding_status("bank", omit_totals=True)).next_numbers == {"bank": 1}
        assert await latest_actions(reader, 0, index) == actions
        assert [row async for entries in reader.drop_copy(until=index) for row in entries.rows()] == rows
        assert [entries.assets async for entries in reader.drop_copy(after=index - 1, until=index)] == [{}]
        for path, status in {
            "/markets": 200,
            "/api/v3/exchangeInfo?symbol=LIVE": 200,
            "/api/v3/exchangeInfo?symbol=OLD": 400,
            "/api/v3/klines?interval=1m&symbol=OLD": 200,
            "/api/v3/klines?interval=1m&symbol=NEVER": 400,
        }.items():
            async with aiohttp.request("GET", venue.url + path) as response:
                assert response.status == status, path


@pytest.mark.ci
async def test_an_account_with_more_assets_than_fit_a_page_is_listed_whole(monkeypatch):
    monkeypatch.setattr(balances, "BALANCES_PER_PAGE", 2)
    async with old_venue() as (_, reader):
        found = [(each.account, each.asset) async for each in reader.all_balances()]
    assert found == [(1, "USD"), (1, "OLD"), (1, "LIVE"), (2, "USD")]
