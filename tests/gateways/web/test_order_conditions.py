"""The conditions of requests: no trade comes between them and their commands, and older levels answer alike."""

import gc
import time

import pytest
from bot_day import (
    ACME,
    AMEND,
    BID,
    DAY,
    NAMED,
    OCO,
    REPLACE,
    REPLACEMENT,
    STOP,
    A,
    bot_day,
    code_of,
    open_market,
    sign,
)
from running_gateway import acme_trader, found_at

from matchengine import Levels
from matchengine.gateways.web.server.order_session import OrderSession
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.channel_pool import Channels
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from tiers import nightly


@pytest.mark.parametrize("levels", [Levels(4, 7), *nightly([(Levels(3, 6),), (Levels(5, 8),)])], ids=str)
@pytest.mark.ci
async def test_older_levels_have_the_same_answers(levels, monkeypatch):
    # Below machine level 7, a stop price cannot be changed.
    day = [step for step in DAY if levels.machine >= 7 or step[:2] != ("PUT /order", A | {"stopPrice": 85})]
    async with acme_trader() as trader:
        expected = await bot_day(trader, day)
    found_at(monkeypatch, levels)
    async with acme_trader() as trader:
        assert await bot_day(trader, day) == expected


async def sell_two(node):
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
        ("DELETE order", A | {"cancelRestrictions": "ONLY_NEW"}, sell_two, -2011),
        (REPLACE, REPLACEMENT | {"cancelRestrictions": "ONLY_NEW"}, sell_two, -2022),
        ("POST order", STOP | {"stopPrice": 95}, sell_two, -2010),
        ("POST orderList/oco", OCO | {"belowStopPrice": 95}, sell_two, -2010),
        ("DELETE order", ACME | {"orderId": 3}, reuse_client_id, -2011),
        (AMEND, A | {"newQty": 4}, reduce_to_three, -2038),
    ],
)
@pytest.mark.ci
async def test_what_happens_just_before_a_command_counts(route, values, event, code, monkeypatch):
    """Also for the first command of a gateway."""
    async with acme_trader() as trader:
        await open_market(trader.node)
        async with ExchangeClient(trader.node, account=7) as own:
            await own.new_order("ACME", BUY, "5", "90", cl_ord_id="a")
        send = OrderSession.send

        async def send_after_event(session, call, key, commands):
            if commands:
                await event(trader.node)
            return await send(session, call, key, commands)

        monkeypatch.setattr(OrderSession, "send", send_after_event)
        assert code_of(await sign(trader, route, **values)()) == code
        assert [order["clientOrderId"] for order in await sign(trader, "GET openOrders")()] == ["a"]


@pytest.mark.ci
async def test_a_request_takes_effect_once_across_the_rise_of_the_level(monkeypatch):
    found_at(monkeypatch, Levels(4, 7))
    async with acme_trader() as trader:
        await open_market(trader.node)
        requests = [
            # A test venue takes orders with a cancellation's own timestamp as the sign of a frozen clock.
            sign(trader, "DELETE order", **A, timestamp=time.time_ns() // 10**6 - 1),
            sign(trader, REPLACE, **REPLACEMENT),
            sign(trader, "POST order", **BID | NAMED),
            sign(trader, AMEND, **A, newQty=4),
            sign(trader, REPLACE, **REPLACEMENT | {"price": 91}),
            sign(trader, "POST orderList/oco", **OCO, listClientOrderId="list"),
        ]
        first = [await request() for request in requests]
        orders = await sign(trader, "GET allOrders", **ACME)()
        await Admin(channels := Channels()).upgrade(trader.node)
        await channels.close()
        # The gateway learns the new level from the answer to the first one.
        assert await requests[0]() == first[0]
        again = [await request() for request in requests]
        assert again[2:] == first[2:]
        # A rejection after a read has left no reason in the cluster, and the gateway invents none.
        assert [each["msg"] for each in again[:2]] == ["Order rejected: REFUSED_BEFORE."] * 2
        assert await sign(trader, "GET allOrders", **ACME)() == orders


@pytest.mark.parametrize(("levels", "code"), [(Levels(4, 7), -1020), (Levels(5, 8), None)], ids=str)
async def test_do_nothing_for_an_account_with_a_rate_needs_conditions(levels, code, monkeypatch):
    found_at(monkeypatch, levels)
    async with acme_trader() as trader, ExchangeClient(trader.node) as operator:
        await operator.set_limits(7, max_rate=100)
        await sign(trader, "POST order", **BID | NAMED)()
        assert code_of(await sign(trader, REPLACE, **REPLACEMENT, orderRateLimitExceededMode="DO_NOTHING")()) == code


@pytest.mark.ci
async def test_a_replacement_that_cannot_be_queued_leaves_no_step_unawaited(recwarn):
    async with acme_trader() as trader:
        assert code_of(await sign(trader, REPLACE, **REPLACEMENT | {"cancelOrigClientOrderId": "a" * 3000})()) == -1130
    gc.collect()
    assert not [each for each in recwarn if "never awaited" in str(each.message)]


async def test_an_order_that_was_rejected_for_its_symbol_does_not_exist():
    async with acme_trader() as trader:
        assert code_of(await sign(trader, "POST order", **BID | NAMED | {"symbol": "NONE"})()) == -1121
        assert code_of(await sign(trader, "GET order", **A)()) == -2013


@pytest.mark.parametrize("levels", [Levels(5, 8), pytest.param(Levels(4, 7), marks=pytest.mark.nightly)], ids=str)
async def test_a_list_with_a_wrong_term_enters_no_order(levels, monkeypatch):
    found_at(monkeypatch, levels)
    async with acme_trader() as trader:
        for changes, code, detail in (
            ({"quantity": 4, "aboveIcebergQty": "1.5"}, -1111, "display quantity 1.5"),
            ({"aboveTimeInForce": "GTD", "aboveGoodTillDate": 1}, -1115, "expire"),
            ({"aboveClientOrderId": "no such id"}, -1100, "no such id"),
            ({"belowClientOrderId": "no such id", "listClientOrderId": "list"}, -1100, "no such id"),
        ):
            answer = await sign(trader, "POST orderList/oco", **OCO | changes)()
            assert (code_of(answer), detail in answer["detail"]) == (code, True), answer
            assert await sign(trader, "GET allOrders", **ACME)() == [], changes


async def test_the_cancellation_of_all_orders_shows_no_orders_of_other_accounts(monkeypatch):
    """Below level 7, the exchange's answer has the trade of two pegs that the cancellation has moved."""
    found_at(monkeypatch, Levels(4, 6))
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
            await sign(trader, "POST order", **BID | terms)()
        trader.own_key = trader.key(7)
        assert [row["orderId"] for row in await sign(trader, "DELETE openOrders", **ACME)()] == [3]
        assert len(await trader.ask("trades")) == 1
