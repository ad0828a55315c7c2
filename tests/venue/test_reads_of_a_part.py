"""A read of a part costs that part, and gives the same answer with a node that ignores its filter."""

from collections import Counter
from contextlib import asynccontextmanager

import pytest

from matchengine import fundings
from matchengine.exchange import funding
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.gateways.web.desk.marks import DelistedMarkets
from matchengine.replication.host.raft_node import RaftNode
from matchengine.testing import Venue
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from matchengine.venue.client.packed_pages import open_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.server import balances, market_data

pytestmark = pytest.mark.ci


@asynccontextmanager
async def three_markets():
    async with (
        Venue("[assets.USD]\ndecimals = 2") as venue,
        ExchangeClient(venue.address) as client,
        ExchangeReader(venue.address) as reader,
    ):
        await client.deposit(1, "USD", "1000")
        for symbol in "ABC":
            await client.add_asset(symbol, 0)
            await client.add_instrument(symbol, "1", "1", base=symbol, quote="USD", fee_account=9, max_fee=900)
        yield client, reader


@pytest.fixture
def calls(monkeypatch):
    """Counts the calls of the functions that are passed to its ``watch``, by name."""
    counts = Counter()

    def watch(owner, name):
        function = getattr(owner, name)

        def counted(*arguments, **options):
            counts[name] += 1
            return function(*arguments, **options)

        monkeypatch.setattr(owner, name, counted)

    counts.watch = watch
    return counts


def symbols(response):
    return "".join(each.symbol for each in response.instruments)


async def place_orders(client):
    """B has two orders, of which one waits for its stop price."""
    for name, symbol in enumerate("AAAAABAAAC", 1):
        await client.new_order(symbol, BUY, "1", "1", cl_ord_id=name)
    await client.new_order("B", BUY, "1", "9", stop_price="8", cl_ord_id=11)


async def test_the_orders_of_one_market_need_no_other_order_and_no_pause(calls, monkeypatch):
    monkeypatch.setattr(market_data, "REPORTS_AT_ONCE", 3)
    async with three_markets() as (client, reader):
        await place_orders(client)
        calls.watch(RaftNode, "examine")
        calls.watch(market_data, "wire_order")
        assert [each.order_id for each in await reader.open_orders("B")] == [6, 11]
        assert await reader.open_orders("NEVER") == []
        assert await reader.last_report() == (await reader.balances()).sequence
        assert calls == {"wire_order": 2}


@pytest.mark.parametrize("packed", [False, True])
async def test_the_reader_filters_the_orders_if_a_node_does_not(packed, monkeypatch):
    monkeypatch.setattr(market_data, "MAX_ORDERS", 4)

    async def read(symbol):
        return [row async for page in reader.order_pages(packed=packed, symbol=symbol) for row in open_rows(page)]

    async with three_markets() as (client, reader):
        await place_orders(client)
        everything = await read("")
        expected = {symbol: [each for each in everything if each.symbol == symbol] for symbol in "ABCD"}
        assert {symbol: await read(symbol) for symbol in "ABCD"} == expected
        open_orders = MatchingEngine.open_orders
        monkeypatch.setattr(MatchingEngine, "open_orders", lambda *arguments: open_orders(*arguments[:-1]))
        assert {symbol: await read(symbol) for symbol in "ABCD"} == expected


async def test_a_page_of_balances_reads_only_its_accounts(calls, monkeypatch):
    monkeypatch.setattr(balances, "BALANCES_PER_PAGE", 10)
    async with three_markets() as (client, reader):
        await client.fund([fundings.deposit(account, "A", "1") for account in range(139, 99, -1)])
        await client.deposit(120, "B", "5")
        for name in ("all_balances", "balance", "balances"):
            calls.watch(MatchingEngine, name)
        assert [(each.account, each.free) async for each in reader.all_balances("B")] == [(120, "5")]
        assert calls == {"balance": 1}
        assert [each.account async for each in reader.all_balances("A", first_account=105)] == [*range(105, 140)]
        assert [each.account async for each in reader.all_balances()] == sorted([1, 120, *range(100, 140)])
        # Each page looks at the first account of the next one.
        assert calls == {"balance": 1 + 35 + 3, "balances": 41 + 4}


async def test_the_status_of_a_source_unpacks_only_its_withdrawals(calls):
    async with three_markets() as (client, reader):
        await client.fund([fundings.withdraw(1, "USD", "1", source="busy", number=each) for each in range(1, 21)])
        await client.fund([fundings.withdraw(1, "USD", "1", source="quiet", number=each) for each in (1, 2)])
        await client.fund([fundings.void_withdrawal(source="quiet", number=1)])
        calls.watch(funding, "unpack_request")
        status = await reader.funding_status("quiet")
        assert (status.open_withdrawals, [each.number for each in status.withdrawals]) == (1, [2])
        assert calls == {"unpack_request": 1}
        assert (await reader.funding_status()).open_withdrawals == 21


async def test_the_highest_fees_of_an_account_need_no_call_for_each_market(calls):
    async with three_markets() as (client, reader):
        for symbol, fee in zip("ABC", (900, 500, 700), strict=True):
            await client.set_rules(symbol, maker_fee=fee // 10, taker_fee=fee)
        await client.set_fees(1, "A", taker_fee=100)
        await client.delist_instrument("C")
        calls.watch(MatchingEngine, "fee_rates")
        for account, fees in (2, (90, 900)), (1, (90, 500)):
            overview = (await reader.for_account(account).account_status(with_overview=True)).overview
            assert (overview.max_maker_fee, overview.max_taker_fee) == fees
        # That is for the account's own rate.
        assert calls == {"fee_rates": 1}


async def test_redeemed_markets_leave_the_list_of_instruments(monkeypatch):
    async with three_markets() as (client, reader):
        await client.add_instrument("D", "1", "1")
        for symbol in "BD":
            await client.delist_instrument(symbol)
        await client.redeem("A", "0", "USD", 1)
        assert symbols(await reader.instruments()) == "BCD"
        assert symbols(await reader.instruments(listed_only=True)) == "C"
        assert symbols(await reader.instruments(symbol="A")) == "A"
        assert symbols(await reader.instruments(with_redeemed=True)) == "ABCD"
        assert symbols(await reader.instruments(after=2)) == "CD"
        later = await reader.instruments(with_redeemed=True, after=1, with_sequences=True)
        assert symbols(later) == "BCD"
        monkeypatch.setattr(market_data, "requested_instruments", lambda engine, _: engine.instruments)
        again = await reader.instruments(with_redeemed=True, after=1, with_sequences=True)
        assert (again.instruments, again.sequences) == (later.instruments, later.sequences)


async def test_a_ranking_reads_an_ended_market_only_until_all_older_ones_have_ended(calls):
    async def update(markets):
        await markets.update(reader, (await reader.instruments(listed_only=True)).instruments)
        return markets

    async with three_markets() as (client, reader):
        kept = await update(DelistedMarkets("USD"))
        for symbol in "BAC":
            await client.deposit(2, symbol, "1")
            await client.new_order(symbol, SELL, "1", "3", cl_ord_id=symbol, account=2)
            await client.new_order(symbol, BUY, "1", "3", cl_ord_id=symbol)
            await client.redeem(symbol, "0", "USD", 1)
            assert vars(await update(kept)) == vars(await update(DelistedMarkets("USD")))
        assert (sorted(kept.by_number), kept.first_by_quote) == ([1, 2, 3], {"USD": 1})
        await client.add_instrument("D", "1", "1")
        calls.watch(market_data, "wire_instrument")
        await update(kept)
        assert calls == {"wire_instrument": 2}
