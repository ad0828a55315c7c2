"""Answers to the messages of a client, beside the reports of its account."""

from __future__ import annotations

import asyncio

import pytest

from matchengine.fix import order_terms
from matchengine.fix.codec import Message
from matchengine.fix.execution import MessageExecutor
from matchengine.fix.reports import OrderReports
from matchengine.v1 import exchange_pb2 as pb


class Exchange:
    """Has order 9 of account 1 with client id 7.  ``feed`` has the reports that the client has not been told."""

    account = 1

    def __init__(self):
        self.reports = OrderReports()
        self.executor = MessageExecutor(self.submit, self, self.reports, self.until_told)
        self.answers = []
        self.states = []
        self.feed = []
        self.told = []

    async def submit(self, _commands):
        return self.answers

    async def order(self, **_):
        """The last state stays."""
        return self.states.pop(0) if len(self.states) > 1 else self.states[0]

    async def until_told(self):
        while self.feed:
            self.tell(self.feed.pop(0))

    def tell(self, report):
        packed = self.reports.packed(report, len(self.told) + 1)
        self.told.append(dict(field.split("=") for field in packed.split("\x01") if field))

    def ask_status(self):
        (answer,) = asyncio.run(self.executor.look_and_execute(request("H", "7")))
        fields = dict(answer.body)
        return fields[14], fields[6]


@pytest.fixture
def exchange():
    return Exchange()


def request(kind, name, order="7"):
    return Message("FIX.4.4", kind, {11: name, 41: order, 55: "ACME", 54: "1", 34: "5"})


def report(kind, status, leaves, traded, **values):
    values = {"order_id": 9, "text_id": "7", "cl_ord_id": 7, "exchange_time": 10**18, **values}
    return pb.Report(exec_type=kind, ord_status=status, leaves_qty=leaves, cum_qty=traded, **values)


def trade(price, quantity, leaves, traded, **values):
    status = "1" if leaves != "0" else "2"
    return report("F", status, leaves, traded, last_px=price, last_qty=quantity, **values)


def state(status, leaves, traded):
    return pb.OrderResponse(order_id=9, found=leaves != "0", ord_status=status, leaves_qty=leaves, cum_qty=traded)


def test_of_two_cancel_requests_the_first_is_executed(exchange):
    exchange.feed = [report("4", "4", "0", "0", orig_cl_ord_id=7)]
    exchange.answers = [pb.Report(exec_type="4"), pb.Report(exec_type="9", reason="UNKNOWN_ORDER", command=1)]
    exchange.states = [state("4", "0", "0")]
    (reject,) = asyncio.run(exchange.executor.execute([request("F", "c1"), request("F", "c2")]))
    assert [each["11"] for each in exchange.told] == ["c1"]
    assert dict(reject.body)[11] == "c2"
    assert not exchange.reports.cancels


def test_a_cancellation_names_the_request_that_has_caused_it(exchange):
    """The order 7 is cancelled by a mass cancellation, then another one is, and then there is a third one."""
    exchange.answers = [pb.Report(exec_type="9", reason="UNKNOWN_ORDER")]
    exchange.feed = [report("4", "4", "0", "0")]
    exchange.states = [state("4", "0", "0")]
    asyncio.run(exchange.executor.execute([request("F", "c1")]))
    exchange.answers = []
    for name in ("c2", "c3"):
        asyncio.run(exchange.executor.execute([request("F", name)]))
    for _ in range(2):
        exchange.tell(report("4", "4", "0", "0", orig_cl_ord_id=7))
    assert [(each["11"], each.get("41")) for each in exchange.told] == [("7", None), ("c2", "7"), ("c3", "7")]
    assert not exchange.reports.cancels


def test_requests_to_cancel_the_same_order_are_executed_one_by_one(exchange):
    """The first one may come before the order."""
    together = exchange.executor.take_together
    waiting = [request("F", "c1"), request("D", "7"), request("F", "c2", "8"), request("F", "c3")]
    assert together(waiting) == waiting[:3]
    assert together(waiting[3:]) == waiting[3:]
    assert together([request("H", "7"), *waiting]) == []


def test_an_order_and_its_replacements_are_executed_together_if_their_terms_agree(exchange):
    waiting = [request("D", "7"), request("G", "8"), request("G", "9", "8"), request("G", "10", "9")]
    waiting[2].values[59], waiting[3].values[59] = "0", "1"
    assert exchange.executor.take_together(waiting) == waiting[:3]


def test_the_terms_of_only_so_many_orders_are_kept(exchange, monkeypatch):
    monkeypatch.setattr(order_terms, "_MOST_KNOWN", 1)
    waiting = [request("D", "6"), request("D", "7"), request("G", "8")]
    assert exchange.executor.take_together(waiting) == waiting[:2]


def test_the_status_after_a_cancel_request_names_the_order(exchange):
    """Another gateway has executed the request, so the report of the cancellation does not name that."""
    exchange.tell(report("4", "4", "0", "0", orig_cl_ord_id=7))
    exchange.executor.heard.add(("4", "7"))
    exchange.states = [state("4", "0", "0")]
    cancel = request("F", "c1")
    cancel.is_known = True
    (answer,) = asyncio.run(exchange.executor.look_and_execute(cancel))
    assert [dict(answer.body)[tag] for tag in (150, 11, 41)] == ["I", "c1", "7"]


def test_a_status_waits_for_the_prices_of_its_trades(exchange):
    exchange.tell(trade("100", "1", "3", "1"))
    exchange.feed = [trade("200", "1", "2", "2")]
    exchange.states = [state("1", "2", "2")]
    assert exchange.ask_status() == ("2", "150")


def test_a_status_is_read_again_if_the_client_has_heard_of_later_trades(exchange):
    exchange.tell(trade("100", "1", "3", "1"))
    exchange.feed = [trade("200", "1", "2", "2"), trade("300", "1", "1", "3")]
    exchange.states = [state("1", "2", "2"), state("1", "1", "3")]
    assert exchange.ask_status() == ("3", "200")


@pytest.mark.parametrize("trades", [["4"], ["1", "3"]])
def test_the_status_of_a_filled_order_has_its_average_price(exchange, trades):
    traded = 0
    for quantity in trades:
        traded += int(quantity)
        exchange.tell(trade("100", quantity, str(4 - traded), str(traded)))
    exchange.states = [state("2", "0", "4")]
    assert exchange.ask_status() == ("4", "100")


def test_only_the_last_orders_are_remembered_when_they_have_ended(exchange):
    for order in range(1, 5_001):
        exchange.tell(trade("100", "1", "0", "1", order_id=order))
    known = [order for order in range(1, 5_001) if exchange.reports.traded(order)]
    assert known[0] > 3_000
    assert known == [*range(known[0], 5_001)]
    assert len(known) >= 1_000


def test_an_average_price_is_unknown_without_the_first_trades(exchange):
    exchange.tell(trade("100", "1", "2", "2"))
    exchange.states = [state("1", "2", "2")]
    assert exchange.ask_status() == ("2", "0")


def test_the_highest_price_has_an_average(exchange):
    exchange.tell(trade(str(2**63 - 1), "1", "3", "1"))
    exchange.tell(trade(str(2**63 - 2), "1", "2", "2"))
    assert [each["6"] for each in exchange.told] == ["9223372036854775807", "9223372036854775806.5"]


@pytest.mark.parametrize("flags", [{}, {97: "Y"}])
def test_a_replacement_cannot_change_a_stop_price(exchange, flags):
    """A repetition asks first for an order with the new client id, which nobody knows."""
    replacement = request("G", "8")
    replacement.values |= {38: "1", 99: "11", 52: "20270101-00:00:00", 60: "20270101-00:00:00", **flags}
    waiting = pb.OrderResponse(found=True, side=pb.SIDE_BUY, stop_price="10")
    exchange.states = [*[pb.OrderResponse(known_since=1)] * len(flags), waiting]
    (answer,) = asyncio.run(exchange.executor.look_and_execute(replacement))
    assert answer.kind == "9"
    assert dict(answer.body)[58].startswith("StopPx(99) 11 is not the order's 10, and a replacement cannot change it")


@pytest.mark.parametrize(("status", "leaves", "code"), [("0", "5", 1), ("2", "0", 0), ("8", "0", 1)])
def test_it_is_too_late_to_change_an_order_that_has_ended(exchange, status, leaves, code):
    """An open order is not found under the symbol of another instrument."""
    exchange.answers = [pb.Report(exec_type="9", reason="UNKNOWN_ORDER")]
    exchange.states = [state(status, leaves, "0")]
    replacement = request("G", "8")
    replacement.values[38] = "1"
    (reject,) = asyncio.run(exchange.executor.execute([replacement]))
    assert (dict(reject.body)[39], dict(reject.body)[102]) == (status, code)
