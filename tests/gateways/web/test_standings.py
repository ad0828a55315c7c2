"""Standings outlast delistings, and need no journal."""

import asyncio
from decimal import Decimal

import pytest

from matchengine import BUY, SELL, ExchangeReader
from matchengine.gateways.web.desk.profit import Contest
from matchengine.testing import Venue


@pytest.fixture
def venue():
    with Venue('extends = "binance"') as venue:
        yield venue


@pytest.fixture
def rank(venue, tmp_path):
    async def read():
        async with ExchangeReader(venue.address) as reader:
            return await Contest(reader, [1, 2], "", "USD", tmp_path / "keys").ranking()

    return lambda: asyncio.run(read())


def trade(venue, symbol, quantity, price):
    for name, side in ("bob", SELL), ("alice", BUY):
        venue.client(name).new_order(symbol, side, quantity, price, cl_ord_id=1)


def test_delistings_change_neither_the_asset_nor_a_mark_nor_a_conversion(venue, rank, monkeypatch):
    monkeypatch.setattr(ExchangeReader, "past_movements", None)
    monkeypatch.setattr(ExchangeReader, "past_trades", None)
    operator = venue.client("alice")
    symbols = [each.symbol for each in venue.reader("alice").instruments().instruments]
    for symbol in symbols:
        operator.set_rules(symbol, positions=True)
    for asset in "BTC", "ETH":
        operator.deposit(2, asset, "1")
    trade(venue, "BTCUSDT", "0.1", "60000")
    trade(venue, "BTCUSDT", "0.001", "61000")
    trade(venue, "ETHBTC", "1", "0.05")
    before = rank()
    # Alice has lost 1 on her second trade, and paid 0.1 % of 0.101 BTC and of 1 ETH.
    assert (before.rows[1].account, Decimal(before.rows[1].profit)) == (1, Decimal("-10.06"))
    for symbol in symbols:
        assert not operator.delist_instrument(symbol).reason
        after = rank()
        assert (after.asset, after.rows, after.left_out) == ("USDT", before.rows, [])


def test_each_market_with_a_symbol_counts_at_its_own_price(venue, rank):
    operator = venue.client("alice")
    for prices in ("10", "12"), ("500", "530"):
        operator.add_instrument("X-USDT", "1", "1")
        operator.set_rules("X-USDT", positions=True)
        for price in prices:
            trade(venue, "X-USDT", "1", price)
        operator.delist_instrument("X-USDT")
    ranking = rank()
    assert [(row.account, Decimal(row.profit)) for row in ranking.rows] == [(2, 32), (1, -32)]
    assert not [each for each in ranking.left_out if "X-USDT" in each]
