"""A trader can explain a futures balance, and an operator sees the trades and positions behind it."""

from collections import Counter
from decimal import Decimal

import pytest
from running_gateway import shorten_journal

from matchengine.testing import Venue
from signed_requests import rest_request

pytestmark = pytest.mark.ci


@pytest.fixture
def venue():
    with Venue('extends = "binance_futures"\n[operators.teacher]') as venue:
        venue.move_price("BTCUSDT", "60000")
        yield venue


def ask(venue, method, path, name="alice", **values):
    status, _, body = rest_request(method, path, venue.keys[name], **values).send(venue.url)
    assert status == 200, body
    return body


def trade(venue, side, quantity):
    ask(venue, "POST", "/fapi/v1/order", symbol="BTCUSDT", type="MARKET", side=side, quantity=quantity)


def parts_of(venue):
    wallet = ask(venue, "GET", "/wallet")
    parts = {name: Decimal(amount) for name, amount in wallet["parts"].items()}
    assert sum(parts.values()) == Decimal(wallet["balance"]) == Decimal(venue.reader("alice").wallet().wallet)
    return parts


def test_the_parts_are_the_sums_of_the_income(venue):
    trade(venue, "BUY", "1")
    assert parts_of(venue)["fees"] == Decimal("-30.00005")
    venue.advance(hours=9)
    venue.move_price("BTCUSDT", "60777.2")
    trade(venue, "SELL", "1")
    income = Counter()
    for row in ask(venue, "GET", "/fapi/v1/income"):
        income[row["incomeType"]] += Decimal(row["income"])
    expected = {"transfers": 10_000, "realizedProfit": 777, "fees": income["COMMISSION"], "funding": -6}
    assert parts_of(venue) == parts_of(venue) == expected | {"liquidations": 0, "notKept": 0}


@pytest.mark.parametrize(("margin_type", "price"), [("", "55000"), ("", "50200"), ("ISOLATED", "57200")])
def test_a_liquidation_costs_what_the_balance_has_lost(venue, margin_type, price):
    if margin_type:
        ask(venue, "POST", "/fapi/v1/marginType", symbol="BTCUSDT", marginType=margin_type)
    trade(venue, "BUY", "3" if price == "55000" else "1")
    before = sum(parts_of(venue).values())
    venue.move_price("BTCUSDT", price, gap=True)
    parts = parts_of(venue)
    (liquidation,) = ask(venue, "GET", "/wallet")["liquidations"]
    assert Decimal(liquidation["cost"]) == -parts["liquidations"] == before - sum(parts.values()) > 0
    assert (parts["realizedProfit"], parts["notKept"], liquidation["fills"][0]["side"]) == (0, 0, "SELL")


def test_what_the_journal_has_dropped_is_named(monkeypatch, request):
    shorten_journal(monkeypatch, 20_000)
    venue = request.getfixturevalue("venue")
    for reads_before in (False, True):
        for side in ("BUY", "SELL") * 30:
            trade(venue, side, "0.01")
        assert parts_of(venue)["notKept"] > 9000
        fees = parts_of(venue)["fees"]
        trade(venue, "BUY", "0.01")
        assert parts_of(venue)["fees"] < fees, reads_before


def test_an_operator_sees_trades_wallets_and_positions(venue):
    trade(venue, "SELL", "0.5")
    alice = venue.keys["alice"].account
    (row,) = ask(venue, "GET", "/operator/trades", "teacher", symbol="BTCUSDT-PERP", account=alice)
    assert (row["sellerName"], row["qty"]) == ("alice", "0.500")
    (account,) = ask(venue, "GET", "/operator/accounts", "teacher", fromAccount=alice, limit=1)["accounts"]
    (position,) = account["futures"]["positions"]
    assert (position["symbol"], position["quantity"]) == ("BTCUSDT-PERP", "-0.500")
    assert Decimal(account["futures"]["balance"]) == sum(parts_of(venue).values())
