"""The conditions of requests: no trade comes between the check of a condition and its command.

The trader has account 7.  Its order has the client id "a", and bids for 5 ACME at 90.
"""

import asyncio
import gc
import time

import pytest
from running_gateway import acme_trader

from matchengine.gateways.web.server.order_session import OrderSession
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from signed_requests import rest_request

ACME = {"symbol": "ACME"}
BID = ACME | {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 5, "price": 90}
BID_A = BID | {"newClientOrderId": "a"}
ORDER_A = ACME | {"origClientOrderId": "a"}
REPLACE_A = BID_A | {"cancelReplaceMode": "STOP_ON_FAILURE", "cancelOrigClientOrderId": "a"}
#: It follows the two orders of open_market.
ID_OF_A = 3
SELL_STOP = ACME | {"side": "SELL", "type": "STOP_LOSS", "quantity": 1}
OCO = ACME | {
    "side": "SELL",
    "quantity": 1,
    "aboveType": "LIMIT_MAKER",
    "abovePrice": 110,
    "aboveClientOrderId": "profit",
    "belowType": "STOP_LOSS",
    "belowStopPrice": "80.00",
    "belowClientOrderId": "loss",
}
AMEND = "PUT order/amend/keepPriority"
CANCEL_REPLACE = "POST order/cancelReplace"

# Binance's error codes.
ILLEGAL_CHARACTERS = -1100
BAD_PRECISION = -1111
INVALID_TIME_IN_FORCE = -1115
BAD_SYMBOL = -1121
INVALID_PARAMETER = -1130
NEW_ORDER_REJECTED = -2010
CANCEL_REJECTED = -2011
NO_SUCH_ORDER = -2013
CANCEL_REPLACE_FAILED = -2022
AMENDMENT_REJECTED = -2038


def prepare(trader, route, **values):
    """Sign a request, and return a function that sends the same bytes at each call."""
    request = rest_request(*route.split(), trader.own_key, recvWindow=60_000, **values)
    return lambda: asyncio.to_thread(trader.request, request)


async def send(trader, route, **values):
    return await prepare(trader, route, **values)()


def code_of(response):
    """The error code, or None for a success."""
    return response.get("code")


async def open_market(node):
    """Account 8 offers 5 ACME at 100, which is also the last price."""
    async with ExchangeClient(node, account=8) as other:
        await other.new_order("ACME", SELL, "6", "100", cl_ord_id=1)
        await other.new_order("ACME", BUY, "1", "100", cl_ord_id=2)


async def sell_two(node):
    """Fill a part of "a", which moves the last price to 90."""
    async with ExchangeClient(node, account=8) as other:
        await other.new_order("ACME", SELL, "2", "90", cl_ord_id=3)


async def reuse_client_id(node):
    async with ExchangeClient(node, account=7) as own:
        await own.cancel("a")
        await own.new_order("ACME", BUY, "5", "90", cl_ord_id="a")


async def reduce_to_three(node):
    async with ExchangeClient(node, account=7) as own:
        await own.reduce("ACME", "a", "2")


@pytest.mark.parametrize(
    ("route", "values", "event", "code"),
    [
        ("DELETE order", ORDER_A | {"cancelRestrictions": "ONLY_NEW"}, sell_two, CANCEL_REJECTED),
        (CANCEL_REPLACE, REPLACE_A | {"cancelRestrictions": "ONLY_NEW"}, sell_two, CANCEL_REPLACE_FAILED),
        ("POST order", SELL_STOP | {"stopPrice": 95}, sell_two, NEW_ORDER_REJECTED),
        ("POST orderList/oco", OCO | {"belowStopPrice": 95}, sell_two, NEW_ORDER_REJECTED),
        ("DELETE order", ACME | {"orderId": ID_OF_A}, reuse_client_id, CANCEL_REJECTED),
        (AMEND, ORDER_A | {"newQty": 4}, reduce_to_three, AMENDMENT_REJECTED),
    ],
)
@pytest.mark.ci
async def test_what_happens_just_before_a_command_counts(route, values, event, code, monkeypatch):
    """The ``event`` breaks the condition after the gateway has read the request, which is its first command."""
    async with acme_trader() as trader:
        await open_market(trader.node)
        async with ExchangeClient(trader.node, account=7) as own:
            await own.new_order("ACME", BUY, "5", "90", cl_ord_id="a")
        send_now = OrderSession.send

        async def send_after_event(session, call, key, commands):
            if commands:
                await event(trader.node)
            return await send_now(session, call, key, commands)

        monkeypatch.setattr(OrderSession, "send", send_after_event)
        assert code_of(await send(trader, route, **values)) == code
        assert [order["clientOrderId"] for order in await send(trader, "GET openOrders")] == ["a"]


@pytest.mark.ci
async def test_a_request_takes_effect_once_and_its_repetition_gets_the_first_response():
    async with acme_trader() as trader:
        await open_market(trader.node)
        requests = [
            # A test venue takes orders with a cancellation's own timestamp as the sign of a frozen clock.
            prepare(trader, "DELETE order", **ORDER_A, timestamp=time.time_ns() // 10**6 - 1),
            prepare(trader, CANCEL_REPLACE, **REPLACE_A),
            prepare(trader, "POST order", **BID_A),
            prepare(trader, AMEND, **ORDER_A, newQty=4),
            prepare(trader, CANCEL_REPLACE, **REPLACE_A | {"price": 91}),
            prepare(trader, "POST orderList/oco", **OCO, listClientOrderId="list"),
        ]
        first = [await request() for request in requests]
        orders = await send(trader, "GET allOrders", **ACME)
        assert [await request() for request in requests] == first
        assert await send(trader, "GET allOrders", **ACME) == orders


async def test_do_nothing_is_accepted_for_an_account_with_a_rate():
    async with acme_trader() as trader, ExchangeClient(trader.node) as operator:
        await operator.set_limits(7, max_rate=100)
        await send(trader, "POST order", **BID_A)
        assert code_of(await send(trader, CANCEL_REPLACE, **REPLACE_A, orderRateLimitExceededMode="DO_NOTHING")) is None


@pytest.mark.ci
async def test_a_replacement_that_cannot_be_queued_leaves_no_step_unawaited(recwarn):
    async with acme_trader() as trader:
        assert (
            code_of(await send(trader, CANCEL_REPLACE, **REPLACE_A | {"cancelOrigClientOrderId": "a" * 3000}))
            == INVALID_PARAMETER
        )
    gc.collect()
    assert not [each for each in recwarn if "never awaited" in str(each.message)]


async def test_an_order_that_was_rejected_for_its_symbol_does_not_exist():
    async with acme_trader() as trader:
        assert code_of(await send(trader, "POST order", **BID_A | {"symbol": "NONE"})) == BAD_SYMBOL
        assert code_of(await send(trader, "GET order", **ORDER_A)) == NO_SUCH_ORDER


async def test_a_list_with_a_wrong_term_enters_no_order():
    async with acme_trader() as trader:
        for changes, code, detail in (
            ({"quantity": 4, "aboveIcebergQty": "1.5"}, BAD_PRECISION, "display quantity 1.5"),
            ({"aboveTimeInForce": "GTD", "aboveGoodTillDate": 1}, INVALID_TIME_IN_FORCE, "expire"),
            ({"aboveClientOrderId": "no such id"}, ILLEGAL_CHARACTERS, "no such id"),
            ({"belowClientOrderId": "no such id", "listClientOrderId": "list"}, ILLEGAL_CHARACTERS, "no such id"),
        ):
            answer = await send(trader, "POST orderList/oco", **OCO | changes)
            assert (code_of(answer), detail in answer["detail"]) == (code, True), answer
            assert await send(trader, "GET allOrders", **ACME) == [], changes


async def test_the_cancellation_of_all_orders_shows_no_orders_of_other_accounts():
    """The cancellation moves two pegs, which then trade."""
    peg = {"pegPriceType": "MIDPOINT_PEG", "pegFloating": "true"}
    async with acme_trader() as trader:
        for account, terms in (
            (8, {"price": 80}),
            (8, {"price": 110, "side": "SELL"}),
            (7, {"price": 100}),
            (9, peg | {"price": 96}),
            (10, peg | {"price": 94, "side": "SELL"}),
        ):
            trader.own_key = trader.key(account)
            await send(trader, "POST order", **BID | terms)
        trader.own_key = trader.key(7)
        assert [row["orderId"] for row in await send(trader, "DELETE openOrders", **ACME)] == [3]
        assert len(await trader.ask("trades")) == 1
