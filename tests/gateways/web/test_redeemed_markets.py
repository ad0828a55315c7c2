"""A redeemed market leaves the lists, and its profits stay in the ranking and on the page."""

import asyncio
from decimal import Decimal

import pytest

from matchengine import BUY, SELL, ExchangeReader
from matchengine.gateways.web.desk.profit import Contest
from matchengine.testing import Venue

FILE = """
assets = { USD = { decimals = 2 }, EUR = { decimals = 2 }, YES = { decimals = 0 } }
instruments.YES = { base = "YES", quote = "USD", tick = "0.01", lot = "1" }
accounts.alice = { number = 1, funds = { USD = 100, EUR = 100 }, limits = { YES = { max_position = 50 } } }
accounts.bob = { number = 2, funds = { USD = 100, EUR = 100, YES = 10 } }
"""


def trade(venue, symbol, quantity, price):
    for name, side in ("bob", SELL), ("alice", BUY):
        venue.client(name).new_order(symbol, side, quantity, price, cl_ord_id=1)


@pytest.fixture
def venue():
    with Venue(FILE) as venue:
        trade(venue, "YES", "10", "0.61")
        yield venue


@pytest.fixture
def rank(venue, tmp_path):
    async def read():
        async with ExchangeReader(venue.address) as reader:
            ranking = await Contest(reader, [1, 2], "", "BTC", tmp_path / "keys").ranking()
        return ranking.asset, [(row.account, row.profit) for row in ranking.rows], ranking.left_out

    return lambda: asyncio.run(read())


def test_the_profit_counts_at_the_price_of_the_redemption(venue, rank):
    venue.client("alice").redeem("YES", "1", "USD", 2)
    assert rank() == ("USD", [(1, "3.90"), (2, "-3.90")], [])


def test_a_payment_in_another_currency_counts_with_its_trades_or_not_at_all(venue, rank):
    operator = venue.client("alice")
    operator.redeem("YES", "1", "EUR", 2)
    left_out = ["redeemed markets in USD, paid in EUR: no market has a last price of EUR against USD"]
    assert rank() == ("USD", [(1, "0.00"), (2, "0.00")], left_out)
    operator.add_instrument("EURUSD", "1", "1", base="EUR", quote="USD", positions=True)
    trade(venue, "EURUSD", "1", "2")
    operator.delist_instrument("EURUSD")
    assert rank() == ("USD", [(1, "13.90"), (2, "-13.90")], [])


def test_a_redeemed_asset_leaves_the_lists_but_not_the_statements(venue):
    reader = venue.reader("alice")
    bought = reader.exchange_time().exchange_time + 10**9
    venue.advance(minutes=1)
    venue.client("alice").redeem("YES", "1", "USD", 2)
    overview = reader.account_status(with_overview=True).overview
    assert [each.symbol for each in reader.assets()] == [each.symbol for each in overview.assets] == ["USD", "EUR"]
    assert reader.funding_status().totals.keys() == {each.asset for each in overview.balances} == {"USD", "EUR"}

    def shares(**period):
        return [
            (Decimal(each.opening), Decimal(each.closing)) for each in reader.statement(**period) if each.asset == "YES"
        ]

    assert shares() == [(0, 0)]
    assert shares(until=bought) == [(0, 10)]
    assert shares(since=bought, until=bought + 1) == shares(since=bought, until=bought + 1, asset="YES") == [(10, 10)]
    assert shares(since=bought) == [(10, 0)]
    assert shares(since=reader.exchange_time().exchange_time + 1) == []


@pytest.mark.ci
def test_a_venue_starts_again_after_an_asset_of_its_file_was_redeemed(tmp_path):
    file = FILE.replace('lot = "1"', 'lot = "1", flow = { price = "0.50" }')
    with Venue(file, directory=tmp_path) as venue:
        venue.client("alice").redeem("YES", "0", "USD", 2)
    with Venue(file.replace("YES = 10", "YES = 20"), directory=tmp_path) as venue:
        assert [each.symbol for each in venue.reader("alice").assets()] == ["USD", "EUR"]
