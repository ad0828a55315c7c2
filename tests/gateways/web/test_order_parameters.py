"""Each parameter that Binance specifies for orders and accounts has its effect, or is refused."""

import asyncio

import pytest
from running_gateway import trade
from test_web_money import funded

from matchengine.venue.client.exchange import SELL

ACME = {"symbol": "ACME"}
BID = ACME | {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 5, "price": 90}
OPEN = ACME | {"origClientOrderId": "open"}
SALE = ACME | {"side": "SELL", "quantity": 1}
OCO = SALE | {"aboveType": "LIMIT_MAKER", "abovePrice": 110, "belowType": "STOP_LOSS", "belowStopPrice": 90}
REPLACEMENT = BID | {"cancelReplaceMode": "STOP_ON_FAILURE", "cancelOrigClientOrderId": "open"}
TERMS = (
    "symbol side type timeInForce quantity quoteOrderQty price newClientOrderId strategyId strategyType stopPrice "
    "trailingDelta icebergQty newOrderRespType selfTradePreventionMode pegPriceType pegOffsetValue pegOffsetType"
)
OF_LISTS = "symbol listClientOrderId side quantity newOrderRespType selfTradePreventionMode"
OF_LEGS = (
    "Type ClientOrderId IcebergQty Price StopPrice TrailingDelta TimeInForce StrategyId StrategyType PegPriceType "
    "PegOffsetType PegOffsetValue"
)
RANGE = "startTime endTime limit"
#: A request that succeeds, and the parameters of the specification.  A cancellation may have any name.
ROUTES = {
    "GET order": (OPEN, "symbol orderId origClientOrderId"),
    "GET openOrders": ({}, "symbol"),
    "GET allOrders": (ACME, f"symbol orderId {RANGE}"),
    "GET order/amendments": (ACME | {"orderId": 2}, "symbol orderId fromExecutionId limit"),
    "GET myTrades": (ACME, f"symbol orderId fromId {RANGE}"),
    "GET account": ({}, "omitZeroBalances"),
    "GET account/commission": (ACME, "symbol"),
    "GET myFilters": (ACME, "symbol"),
    "POST order/test": (BID, f"{TERMS} computeCommissionRates"),
    "POST order": (BID, TERMS),
    "POST orderList/oco": (
        OCO | {"listClientOrderId": "list"},
        " ".join([OF_LISTS, *(place + name for place in ("above", "below") for name in OF_LEGS.split())]),
    ),
    "POST order/oco": (
        SALE | {"price": 110, "stopPrice": 90},
        (
            f"{OF_LISTS} limitClientOrderId price limitStrategyId limitStrategyType limitIcebergQty trailingDelta "
            "stopClientOrderId stopPrice stopStrategyId stopStrategyType stopLimitPrice stopIcebergQty "
            "stopLimitTimeInForce"
        ),
    ),
    "GET orderList": ({"origClientOrderId": "list"}, "orderListId origClientOrderId"),
    "GET openOrderList": ({}, ""),
    "GET allOrderList": ({}, f"fromId {RANGE}"),
    "DELETE orderList": (ACME | {"listClientOrderId": "list"}, "symbol orderListId listClientOrderId"),
    "PUT order/amend/keepPriority": (OPEN | {"newQty": 4}, "symbol orderId origClientOrderId newClientOrderId newQty"),
    "POST order/cancelReplace": (
        REPLACEMENT | {"newClientOrderId": "open"},
        (
            f"{TERMS} cancelReplaceMode cancelOrigClientOrderId cancelOrderId cancelRestrictions "
            "orderRateLimitExceededMode"
        ),
    ),
    "DELETE order": (OPEN, "symbol orderId origClientOrderId cancelRestrictions"),
    "DELETE openOrders": (ACME, "symbol"),
}


async def ask(trader, route, **values):
    method, path = route.split()
    return await asyncio.to_thread(trader.signed, method, f"/api/v3/{path}", trader.own_key, **values)


def code_of(answer):
    return answer.get("code") if isinstance(answer, dict) else None


@pytest.mark.ci
async def test_no_route_takes_nonsense_for_a_parameter_or_one_that_it_does_not_know():
    async with funded() as (trader, _, _):
        await ask(trader, "POST order", **BID, newClientOrderId="open")
        for route, (values, names) in ROUTES.items():
            before = await ask(trader, "GET allOrders", **ACME)
            for name in names.split():
                assert (code_of(await ask(trader, route, **values | {name: "no sense"})) or 0) < -1010, (
                    route,
                    name,
                )
            assert code_of(await ask(trader, route, **values, unheardOf=1)) == -1104, route
            assert await ask(trader, "GET allOrders", **ACME) == before, route
            assert code_of(await ask(trader, route, **values)) is None, route


@pytest.mark.ci
async def test_parameters_have_their_effects():
    async with funded() as (trader, other, address):
        await trade(address, 100)
        await try_out(trader, other)
        await restrict(trader, other)
        await rename(trader)
        await refuse_stops(trader)
        await change(trader, other)
        await tell_rates(trader)


async def try_out(trader, other):
    """A test has the answer of the real order."""
    await other.set_rules("ACME", low_price="10", max_quantity="50", min_amount="20", price_steps="0:0.01 50:0.5")
    for terms, code in (
        ({"quantity": "abc"}, -1100),
        ({"quantity": "1.5"}, -1111),
        ({"quantity": 51}, -1013),
        ({"quantity": 1, "price": 19}, -1013),
        ({"price": -1}, -1100),
        ({"price": 9}, -1013),
        ({"price": "80.25"}, -1013),
        ({"icebergQty": 1, "timeInForce": "IOC"}, -1014),
        ({"newClientOrderId": "x" * 37}, -1100),
        ({"symbol": "NONE"}, -1121),
        ({"strategyId": 1}, -1020),
        ({"type": "STOP_LOSS_LIMIT", "stopPrice": 100}, -2010),
    ):
        tried, real = [await ask(trader, route, **BID | terms) for route in ("POST order/test", "POST order")]
        assert (tried["code"], tried["msg"]) == (code, real["msg"]), terms
    for terms in (BID, ACME | {"side": "SELL", "type": "MARKET", "quoteOrderQty": 900}):
        assert await ask(trader, "POST order/test", **terms) == {}
    assert await ask(trader, "GET openOrders") == []


async def restrict(trader, other):
    order_id = (await ask(trader, "POST order", **BID, newClientOrderId="open"))["orderId"]
    spared = {"code": -2011, "msg": "Order was not canceled due to cancel restrictions."}
    only_new, only_partly = ({"cancelRestrictions": each} for each in ("ONLY_NEW", "ONLY_PARTIALLY_FILLED"))
    assert (await ask(trader, "DELETE order", **OPEN, **only_partly)).items() >= spared.items()
    await other.new_order("ACME", SELL, "2", "90", cl_ord_id=5)
    assert (await ask(trader, "DELETE order", **OPEN, **only_new)).items() >= spared.items()
    failed = await ask(trader, "POST order/cancelReplace", **REPLACEMENT, **only_new)
    assert failed["data"]["cancelResponse"].items() >= spared.items()
    assert code_of(await ask(trader, "POST order/cancelReplace", **REPLACEMENT | {"price": 9})) == -1013
    assert code_of(await ask(trader, "DELETE order", **ACME, orderId=order_id, origClientOrderId="other")) == -2039
    done = await ask(trader, "DELETE order", **OPEN, **only_partly, orderId=order_id, newClientOrderId="why")
    assert [done[name] for name in ("status", "origClientOrderId", "clientOrderId")] == ["CANCELED", "open", "why"]


async def rename(trader):
    order_id = (await ask(trader, "POST order", **BID, newClientOrderId="open"))["orderId"]
    await ask(trader, "POST order", **BID, newClientOrderId="taken")
    for terms in ({"newQty": 5}, {"newQty": 6}, {"newQty": 4, "newClientOrderId": "taken"}):
        assert code_of(await ask(trader, "PUT order/amend/keepPriority", **OPEN, **terms)) == -2038
    amended = await ask(trader, "PUT order/amend/keepPriority", **OPEN, newQty=3, newClientOrderId="new")
    assert [amended["amendedOrder"][name] for name in ("origClientOrderId", "clientOrderId")] == ["open", "new"]
    assert (await ask(trader, "GET order", **ACME, origClientOrderId="new"))["origQty"] == "3.00000000"
    assert code_of(await ask(trader, "GET order", **OPEN)) == -2013
    (row,) = await ask(trader, "GET order/amendments", **ACME, orderId=order_id)
    assert (row["origQty"], row["newQty"], row["executionId"]) == ("5.00000000", "3.00000000", amended["executionId"])
    later = {"orderId": order_id, "fromExecutionId": row["executionId"] + 1}
    assert await ask(trader, "GET order/amendments", **ACME, **later) == []


async def refuse_stops(trader):
    """The last price is 90."""
    for side, kind, waiting in (
        ("SELL", "STOP_LOSS", 89),
        ("BUY", "STOP_LOSS", 91),
        ("SELL", "TAKE_PROFIT", 91),
        ("BUY", "TAKE_PROFIT", 89),
    ):
        terms = ACME | {"side": side, "type": kind, "quantity": 1, "newOrderRespType": "RESULT"}
        for reached in (90, 180 - waiting):
            refused = await ask(trader, "POST order", **terms, stopPrice=reached)
            assert (refused["code"], refused["msg"]) == (-2010, "Stop price would trigger immediately.")
        assert (await ask(trader, "POST order", **terms, stopPrice=waiting))["workingTime"] == -1


async def change(trader, other):
    """Beyond Binance: an order gets other terms, and keeps the rest."""

    def put(order, **terms):
        return asyncio.to_thread(
            trader.signed, "PUT", "/order", trader.own_key, **ACME, orderId=order["orderId"], **terms
        )

    await other.new_order("ACME", SELL, "1", "95", cl_ord_id=6)
    maker = await ask(trader, "POST order", **BID | {"type": "LIMIT_MAKER"})
    changed = await put(maker, price=92, quantity=7)
    assert [changed[name] for name in ("type", "price", "origQty")] == ["LIMIT_MAKER", "92.00000000", "7.00000000"]
    stop = await ask(trader, "POST order", **SALE, type="STOP_LOSS", stopPrice=80)
    assert (await put(stop, stopPrice=85))["stopPrice"] == "85.00000000"
    refused = [await put(maker, price=95), await put(stop, stopPrice=90), await put(stop)]
    assert [*map(code_of, refused)] == [-2010, -2010, -1102]


async def tell_rates(trader):
    rates = {"maker": "0.00100000", "taker": "0.00200000"}
    tried = await ask(trader, "POST order/test", **BID, computeCommissionRates="true")
    assert tried["standardCommissionForOrder"] == rates
    assert (await ask(trader, "GET account/commission", **ACME))["standardCommission"].items() >= rates.items()
    account = await ask(trader, "GET account")
    assert account["commissionRates"].items() >= rates.items()
    assert (account["makerCommission"], account["takerCommission"]) == (10, 20)
