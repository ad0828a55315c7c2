"""Clients take a Decimal or an int wherever they take a decimal string."""

from contextlib import asynccontextmanager
from decimal import Decimal, localcontext

import numpy as np
import pytest

from matchengine import BUY, SELL, RefusedError
from matchengine.service import exchange_services
from matchengine.venue.client.arguments import decimal_text
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader


@pytest.fixture
def venue(serving, make_node):
    """``async with venue() as (client, reader)``: MEME is traded for USDT, and account 1 has both."""

    @asynccontextmanager
    async def start():
        node = make_node()
        async with (
            serving(node, exchange_services),
            ExchangeClient([node.served_at]) as client,
            ExchangeReader([node.served_at]) as reader,
        ):
            for asset, decimals in ("USDT", 8), ("MEME", 0):
                await client.add_asset(asset, decimals)
                await client.deposit(1, asset, Decimal("1000000.000000000000000000"))
            assert not (await client.add_instrument("MEME", Decimal("1E-8"), 1, base="MEME", quote="USDT")).reason
            yield client, reader

    return start


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("1000", [1000, np.int64(1000), Decimal("1E+3"), Decimal("1000.00"), Decimal("1000." + "0" * 500)]),
        ("0.00000095", [Decimal("9.5E-7"), Decimal("0.000000950")]),
        ("-0.5", [Decimal("-0.50")]),
        ("0", [0, Decimal("-0.00"), Decimal("0E-999999999")]),
        ("123456789012345678901.123456789012345678", [Decimal("123456789012345678901.123456789012345678")]),
        ("1.50", ["1.50"]),
    ],
)
def test_equal_numbers_get_one_exact_text(text, values):
    with localcontext(prec=2):
        assert {decimal_text("price", each) for each in values} == {text}


def test_what_is_no_exact_number_of_a_sane_size_is_refused():
    for value in 1.0, True, np.float64(1), np.True_, None, b"1":
        with pytest.raises(TypeError, match=r"price: .* not a decimal string"):
            decimal_text("price", value)
    absurd = "NaN", "sNaN", "-Infinity", "1E+999999999999", "1E-999999999999", "0." + "1" * 100
    for value in *map(Decimal, absurd), 10**5000:
        with pytest.raises(ValueError, match=r"^price: .{,100}$"):
            decimal_text("price", value)


async def test_orders_and_amendments(venue):
    async with venue() as (client, reader):
        place = client.new_order
        first = await place("MEME", SELL, 1000, Decimal("9.5E-7"), cl_ord_id=1, display_quantity=100, request_id="a")
        assert (first[0].price, first[0].leaves_qty) == ("0.00000095", "1000")
        same = Decimal("1E+3"), Decimal("0.0000009500")
        assert await place("MEME", SELL, *same, cl_ord_id=1, display_quantity="100", request_id="a") == first
        assert (await client.reduce("MEME", 1, Decimal("1E+2")))[0].leaves_qty == "900"
        assert (await client.replace("MEME", 1, 800, 2))[0].price == "2.00000000"
        assert (await client.replace("MEME", 1, price=0))[0].reason == "PRICE_ZERO"
        assert await reader.quote("MEME", BUY, 5) == await reader.quote("MEME", BUY, "5")
        assert (await client.market_order("MEME", BUY, cl_ord_id=2, amount=Decimal(10)))[-1].last_qty == "5"


async def test_rules_and_limits_keep_their_counts_and_zero_removes_no_size(venue):
    async with venue() as (client, reader):
        await client.set_rules("MEME", low_price=Decimal("5E-7"), max_quantity=500, price_digits=9, high_price=None)
        rules = (await reader.instrument_status("MEME")).rules
        assert (rules.low_price, rules.max_quantity, rules.price_digits) == ("0.00000050", "500", 9)
        await client.set_limits(1, "MEME", max_order_quantity=7)
        await client.set_many_limits([{"account": 1, "symbol": "MEME", "max_order_amount": Decimal("1E+1")}])
        with pytest.raises(RefusedError, match="QUANTITY_ZERO"):
            await client.set_limits(1, "MEME", max_order_quantity=0)
        with pytest.raises(TypeError, match=r"band: 0\.5 is float"):
            await client.set_rules("MEME", band=0.5)
        for quantity, price, is_rejected in (8, 1, True), (7, 2, True), (7, 1, False):
            assert bool((await client.new_order("MEME", BUY, quantity, price, cl_ord_id=1))[0].reason) == is_rejected


async def test_futures(venue):
    async with venue() as (client, reader):
        terms = {"asset": "USDT", "fund_account": 9, "min_notional": 5, "brackets": [(Decimal("5E+4"), 20, 4000)]}
        await client.list_contract("PERP", Decimal("0.1"), 1, **terms)
        await client.set_mark("PERP", 100)
        await client.set_funding_rate("PERP", Decimal("1E-7"))
        await client.futures_transfer(10)
        await client.futures_transfer(Decimal("-2.50"))
        assert (await reader.balances()).balances[0].free == "999992.50000000"


async def test_the_refusal_of_an_instrument_says_how_many_decimals_it_needs(venue):
    async with venue() as (client, _):
        listed = await client.add_instrument("FINE", "0.00000001", "0.10", base="MEME", quote="USDT")
        assert "; MEME needs 1 decimal, but has 0; USDT needs 9 decimals, but has 8; " in listed.text
        changed = await client.change_instrument("MEME", "0.0000000001")
        assert changed.text.startswith("USDT needs 10 decimals, but has 8; ")
        await client.add_instrument("PLAIN", "0.000000001", "1")
        with pytest.raises(RefusedError, match="USDT needs 9 decimals, but has 8"):
            await client.set_assets("PLAIN", "MEME", "USDT")
        with pytest.raises(RefusedError, match="USDT needs 9 decimals, but has 8"):
            await client.list_contract("PERP", "0.000001", "0.001", asset="USDT", fund_account=9)
