"""Balances, fees and the orders that come with them, as clients of Binance see them."""

import asyncio
import json
from contextlib import asynccontextmanager

import pytest
from running_gateway import LIMIT, acme_trader, list_funded_market, trade

from matchengine.venue.client.exchange import SELL, ExchangeClient

ETH = {"symbol": "COIN", "side": "BUY"}


@asynccontextmanager
async def funded():
    async with acme_trader() as trader, ExchangeClient(trader.node, account=8) as other:
        await list_funded_market(other)
        yield trader, other, trader.node


async def owned(trader, **values):
    found = await asyncio.to_thread(trader.signed, "GET", "/api/v3/account", trader.own_key, **values)
    return {row["asset"]: (row["free"], row["locked"]) for row in found["balances"]}


async def hear(socket, count):
    """The next events, in short."""
    events = [json.loads(await socket.recv())["event"] for _ in range(count)]
    shown = {"executionReport": "xXqnN", "balanceUpdate": "ad"}
    return [
        " ".join(str(event[name]) for name in shown[event["e"]])
        if event["e"] in shown
        else {row["a"]: (row["f"], row["l"]) for row in event["B"]}
        for event in events
    ]


async def test_a_frozen_account_is_told_that_it_cannot_trade():
    async with funded() as (trader, other, _):
        await trader.ask("order", "POST", **ETH, **LIMIT, quantity=1, price=90)
        await other.freeze(trader.own_key.account)
        refused = await trader.ask("order", "POST", **ETH, **LIMIT, quantity=1, price=90)
        assert (refused["code"], refused["msg"]) == (-2010, "This action is disabled on this account.")
        assert "is frozen" in refused["detail"]
        assert [each["status"] for each in await trader.ask("allOrders", symbol="COIN")] == ["CANCELED"]
        assert (await asyncio.to_thread(trader.signed, "GET", "/api/v3/account", trader.own_key))["canTrade"] is False


@pytest.mark.ci
async def test_a_holder_hears_of_a_redemption_as_of_a_deposit():
    async with funded() as (trader, other, _):
        await trader.ask("order", "POST", **ETH, **LIMIT, quantity=3, price=100)
        await other.deposit(50, "EUR", "2000")
        async with trader.events() as socket:
            await other.redeem("ETH", "150", "EUR", 50)
            events = await hear(socket, 6)
        assert [each for each in events if isinstance(each, str)] == [
            "CANCELED CANCELED 3.00000000 0.00000000 None",
            "ETH -1.99800000",
            "EUR 299.70000000",
        ]
        assert await owned(trader) == {"EUR": ("1099.70000000", "0.00000000")}
        assert (await trader.ask("myTrades", symbol="COIN"))[0]["commissionAsset"] == "ETH"
        assert (await trader.ask("order", "POST", **ETH, **LIMIT, quantity=1, price=100))["code"] < 0


@pytest.mark.ci
async def test_answers_and_events_follow_the_money():
    async with funded() as (trader, other, _), trader.events() as socket:
        (listed,) = (await trader.ask("exchangeInfo", symbol="COIN"))["symbols"]
        names = ("baseAsset", "quoteAsset", "baseAssetPrecision", "quoteAssetPrecision")
        assert [listed[name] for name in names] == ["ETH", "EUR", 8, 4]

        refused = await trader.ask("order", "POST", **ETH, **LIMIT, quantity=11, price=100)
        assert (refused["code"], refused["detail"]) == (
            -2010,
            "needs 1100.0000 EUR, and 1000.0000 EUR is available",
        )

        placed = await trader.ask("order", "POST", **ETH, **LIMIT, quantity=3, price=100)
        fee = {"commission": "0.00200000", "commissionAsset": "ETH"}
        assert placed["fills"] == [{"price": "100.00000000", "qty": "2.00000000", **fee, "tradeId": 1}]
        assert (await trader.ask("myTrades", symbol="COIN"))[0].items() >= fee.items()
        bought = {"EUR": ("700.00000000", "100.00000000"), "ETH": ("1.99800000", "0.00000000")}
        assert await owned(trader) == bought
        assert await hear(socket, 4) == [
            "NEW NEW 3.00000000 0.00000000 None",
            {"EUR": ("700.00000000", "300.00000000")},
            "TRADE PARTIALLY_FILLED 3.00000000 0.00200000 ETH",
            bought,
        ]

        await other.bust(1)
        await other.withdraw(7, "EUR", "900", source="bank", number=1)
        assert await owned(trader, omitZeroBalances="true") == {"EUR": ("0.00000000", "1000.00000000")}
        await other.post_withdrawal("bank", 1)
        await other.deposit(7, "EUR", "5")
        assert await hear(socket, 6) == [
            {"EUR": ("900.00000000", "100.00000000"), "ETH": ("0.00000000", "0.00000000")},
            {"EUR": ("0.00000000", "1000.00000000")},
            "EUR -900.00000000",
            {"EUR": ("0.00000000", "100.00000000")},
            "EUR 5.00000000",
            {"EUR": ("5.00000000", "100.00000000")},
        ]
        order = await trader.ask("order", symbol="COIN", orderId=placed["orderId"])
        assert (order["status"], order["executedQty"]) == ("PARTIALLY_FILLED", "2.00000000")
        assert [row["isBusted"] for row in await trader.ask("myTrades", symbol="COIN")] == [True]


async def test_a_position_is_a_balance_only_under_a_name_that_no_asset_has():
    async with funded() as (trader, other, address):
        await other.set_rules("COIN", positions=True)
        await trader.ask("order", "POST", **ETH, type="MARKET", quantity=1)
        await trade(address, 11)
        assert {asset: free for asset, (free, _) in (await owned(trader)).items()} == {
            "ACME": "-10.00000000", "USD": "109.89000000", "ETH": "0.99900000", "EUR": "900.00000000",
        }  # fmt: skip
        await other.add_asset("USD", 2)
        assert (await owned(trader))["USD"] == ("0.00000000", "0.00000000")


async def test_a_market_order_ends_with_its_amount_or_with_the_funds():
    async with funded() as (trader, other, _), trader.events() as socket:
        await other.new_order("COIN", SELL, "5", "500", cl_ord_id=2)
        names = ("status", "origQty", "executedQty", "cummulativeQuoteQty", "origQuoteOrderQty")
        spent = await trader.ask("order", "POST", **ETH, type="MARKET", quoteOrderQty="204")
        assert [spent[name] for name in names] == ["FILLED", "2.00000000", "2.00000000", "200.00000000", "204.00000000"]
        assert (await hear(socket, 4))[::2] == [
            "NEW NEW 2.00000000 0.00000000 None",
            "TRADE FILLED 2.00000000 0.00200000 ETH",
        ]
        await other.new_order("COIN", SELL, "1", "100", cl_ord_id=3)
        cut = await trader.ask("order", "POST", **ETH, type="MARKET", quantity=5)
        assert [cut[name] for name in names] == ["EXPIRED", "5.00000000", "2.40000000", "800.00000000", "0.00000000"]


@pytest.mark.ci
async def test_a_take_profit_order_keeps_its_type_and_its_price():
    async with funded() as (trader, _, address):
        await trade(address, 100)
        sale = {"side": "SELL", "quantity": 1, "newOrderRespType": "RESULT"}
        for terms in (
            {"type": "TAKE_PROFIT", "stopPrice": "110.00000000"},
            {"type": "TAKE_PROFIT_LIMIT", "stopPrice": "110.00000000", "price": "109.00000000", "timeInForce": "GTC"},
            {"type": "TAKE_PROFIT", "stopPrice": "120.00000000", "trailingDelta": 100},
        ):
            placed = await trader.ask("order", "POST", **sale, **terms)
            found = await trader.ask("order", orderId=placed["orderId"])
            assert placed.items() >= terms.items() <= found.items()
        await trade(address, 90)
        assert [order["isWorking"] for order in await trader.ask("openOrders")] == [False] * 3
