"""Commands about orders while the feed of their account is interrupted."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.gateways.web import shared_feed
from matchengine.gateways.web.account_feed import AccountFeed
from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.order_methods import (
    amend,
    cancel,
    cancel_all,
    cancel_and_place,
    open_orders,
    place_pair,
    status,
)
from matchengine.gateways.web.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb

OPEN = {"account": 7, "symbol": "ACME", "order_id": 3, "text_id": "a", "side": pb.SIDE_BUY, "price": "5.00"}


class Reader:
    """Answers reads.  The node that sends the reports hangs."""

    account = 7

    async def order(self, **_name):
        return pb.OrderResponse(found=True, leaves_qty="6", cum_qty="4", ord_status="1", **OPEN)

    async def open_orders(self):
        return [await self.order()]

    async def last_report(self):
        return 9


class Gateway:
    """Executes commands, and notes their kinds.  After a command the feed has ``reports``, if there are any."""

    settings = SimpleNamespace(quote="USD")

    def __init__(self, answer, reports=()):
        self.sent, self.deadlines, self.orders = [], [], self
        self._answer, self._reports = answer, reports
        self.feed = AccountFeed(Reader())
        self.feed_of = lambda _call: self.feed

    async def market(self, symbol):
        return SimpleNamespace(symbol=symbol)

    async def send(self, batch, deadline_s):
        self.deadlines.append(deadline_s)
        self.sent += [command.WhichOneof("command") for command in batch.commands]
        for report in self._reports:
            self.feed.journal.add(report)
            self.feed.advance(9)
        return pb.SubmitResponse(reports=self._answer, exchange_time=8_000_000)


def report(kind, leaves, cum, **more):
    status = {"4": "4", "5": "1", "F": "1", "0": "0"}[kind]
    return pb.Report(exec_type=kind, ord_status=status, leaves_qty=leaves, cum_qty=cum, **{**OPEN, **more})


def use(method, gateway, **values):
    values = {"symbol": "ACME", **values}
    return asyncio.run(method(gateway, Call(Parameters(values), 7, 5.0)))


@pytest.mark.parametrize(
    ("method", "kind", "values"),
    [
        (cancel, "cancel", {"orderId": "3"}),
        (cancel_all, "cancel_all", {}),
        (amend, "replace", {"orderId": "3", "newQty": "8"}),
    ],
)
def test_a_command_does_not_wait_for_the_feed(monkeypatch, method, kind, values):
    monkeypatch.setattr(shared_feed, "_TIMEOUT_S", 0)
    gateway = Gateway([report("5", "4", "4") if method is amend else report("4", "0", "4")])
    answer = use(method, gateway, **values)
    found = answer["amendedOrder"] if method is amend else answer[0] if method is cancel_all else answer
    assert (gateway.sent, found["executedQty"]) == ([kind], "4")


def test_an_open_order_is_told_although_the_feed_is_interrupted(monkeypatch):
    monkeypatch.setattr(shared_feed, "_TIMEOUT_S", 0)
    (listed,) = use(open_orders, Gateway([]))
    found = use(status, Gateway([]), origClientOrderId="a")
    assert (found["status"], found["executedQty"], found["origQty"]) == ("PARTIALLY_FILLED", "4", "10")
    assert listed == found


def test_the_quantity_of_an_order_that_has_ended_is_not_guessed(monkeypatch):
    monkeypatch.setattr(shared_feed, "_TIMEOUT_S", 0)

    async def order(_reader, **_name):
        return pb.OrderResponse(leaves_qty="0", cum_qty="4", ord_status="4", **OPEN)

    monkeypatch.setattr(Reader, "order", order)
    with pytest.raises(ApiError, match="Timeout"):
        use(status, Gateway([]), orderId="3")


def test_a_cancelled_order_has_the_sum_of_all_its_trades():
    trades = [report("F", "6", "4", last_px="5", last_qty="4"), report("F", "5", "5", last_px="4", last_qty="1")]
    found = use(cancel, Gateway([report("4", "0", "5")], [report("0", "10", "0"), *trades]), orderId="3")
    assert (found["status"], found["origQty"], found["cummulativeQuoteQty"]) == ("CANCELED", "10", "24")


def test_an_order_that_came_just_before_the_end_of_all_is_told():
    came = {"order_id": 4, "text_id": "b"}
    gateway = Gateway([report("4", "0", "0", **came)], [report("0", "2", "0", **came)])
    (found,) = use(cancel_all, gateway)
    assert (found["origClientOrderId"], found["origQty"], found["cummulativeQuoteQty"]) == ("b", "2", "0")


def test_a_replacement_has_one_time_limit_for_both_commands():
    order = {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "5", "price": "4.00"}
    gateway = Gateway([report("4", "0", "4")])
    use(cancel_and_place, gateway, **order, cancelReplaceMode="STOP_ON_FAILURE", cancelOrderId="3")
    assert (gateway.sent, gateway.deadlines) == (["cancel", "new_order"], [5.0, 5.0])


def test_half_a_pair_that_has_traded_is_not_told_as_rejected(monkeypatch):
    monkeypatch.setattr(shared_feed, "_TIMEOUT_S", 0)
    gateway = Gateway([report("4", "0", "4")])

    async def order(order_id=0, **_name):
        return await Reader().order() if order_id else pb.OrderResponse()

    async def send(batch, deadline_s):
        if len(batch.commands) == 1:
            return await Gateway.send(gateway, batch, deadline_s)
        return pb.SubmitResponse(reports=[report("0", "10", "0"), pb.Report(exec_type="8", reason="TOO_MANY_ORDERS")])

    gateway.feed.reader.order, gateway.send = order, send
    parts = {"belowType": "LIMIT_MAKER", "belowPrice": "5", "aboveType": "STOP_LOSS", "aboveStopPrice": "6"}
    with pytest.raises(ApiError, match=r"TOO_MANY_ORDERS\. Order 3 has traded"):
        use(place_pair, gateway, side="BUY", quantity="10", **parts)
