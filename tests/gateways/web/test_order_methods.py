"""Answers about orders when the journal does not tell them, and the pages of lists."""

import asyncio
from math import inf
from types import SimpleNamespace

import pytest

from matchengine.errors import NoLeaderError
from matchengine.gateways.web import order_list_methods
from matchengine.gateways.web.account_methods import own_trades
from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.order_answers import execution_report, queried
from matchengine.gateways.web.order_methods import amend, cancel, cancel_all, cancel_and_place, place
from matchengine.gateways.web.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.reader import ExchangeReader

OPEN = {"account": 7, "symbol": "ACME", "order_id": 3, "text_id": "a", "side": pb.SIDE_BUY, "price": "5.00"}
ORDER = {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "10", "price": "5.00"}


class Gateway:
    """Executes commands, and notes their kinds.  It is its own reader, whose journal does not answer."""

    settings, account, pages = SimpleNamespace(quote="USD"), 7, staticmethod(ExchangeReader.pages)

    def __init__(self, *answer):
        self.steps, self.deadlines, self.orders, self._answer = [], [], self, answer
        self.leader, self.asked_first = "b:1", []
        self.reader_of = lambda _call, first="": self.asked_first.append(first) or self

    async def market(self, symbol):
        return SimpleNamespace(symbol=symbol)

    async def instrument_status(self, symbol):
        return pb.InstrumentStatusResponse(instrument=pb.Instrument(symbol=symbol, tick_size="0.01", lot_size="1"))

    async def send(self, batch, deadline_s):
        self.deadlines.append(deadline_s)
        self.steps += [command.WhichOneof("command") for command in batch.commands]
        return pb.SubmitResponse(reports=self._answer, exchange_time=8_000_000)

    async def order(self, **_name):
        return pb.OrderResponse(found=True, leaves_qty="6", cum_qty="4", ord_status="1", **OPEN)

    async def past_reports(self, **_query):
        self.steps.append("journal")
        raise NoLeaderError("no node answers")


def report(kind, leaves, cum, **more):
    status = {"4": "4", "5": "1", "F": "1", "0": "0", "D": "0"}[kind]
    return pb.Report(exec_type=kind, ord_status=status, leaves_qty=leaves, cum_qty=cum, **{**OPEN, **more})


async def use(method, gateway, deadline_s=inf, **values):
    return await method(gateway, Call(Parameters({"symbol": "ACME", **values}), 7, deadline_s))


@pytest.mark.parametrize(("method", "values"), [(cancel, {"orderId": "3"}), (cancel_all, {})])
async def test_a_cancellation_is_told_without_the_journal_and_nothing_is_guessed(method, values):
    answer = await use(method, Gateway(report("4", "0", "4")), **values)
    found = answer[0] if method is cancel_all else answer
    names = ("status", "executedQty", "origQty", "cummulativeQuoteQty", "transactTime")
    assert [found[name] for name in names] == ["CANCELED", "4", "-1", "-1", 8]


async def test_an_amendment_does_not_wait_for_a_journal_that_hangs():
    gateway = Gateway(report("5", "4", "4"))
    gateway.past_reports = lambda **_query: asyncio.Event().wait()
    assert (await use(amend, gateway, 0, orderId="3", newQty="8"))["amendedOrder"]["qty"] == "8"


async def test_a_new_order_needs_the_journal_only_for_a_commission_that_its_answer_lacks():
    resting = Gateway(report("0", "10", "0"))
    assert ((await use(place, resting, **ORDER))["fills"], resting.steps) == ([], ["new_order"])
    own, others = (report("F", "6", "4", last_px="4.50", last_qty="4", trade_id=1, order_id=each) for each in (3, 2))
    found = await use(place, Gateway(report("0", "10", "0"), own, others), **ORDER)
    assert (found["origQty"], found["cummulativeQuoteQty"], "fills" in found) == ("10", "18.00", False)
    own.fee, own.liquidity = "0.02", pb.LIQUIDITY_TAKER
    told = Gateway(report("0", "10", "0"), own, others)
    assert ((await use(place, told, **ORDER))["fills"][0]["commission"], told.steps) == ("0.02", ["new_order"])


async def test_the_leader_is_asked_for_what_a_command_has_just_done():
    gateway = Gateway(report("4", "0", "4"))
    await use(cancel_all, gateway)
    assert set(gateway.asked_first) == {"b:1"}


async def test_a_replacement_has_one_time_limit_for_both_commands_and_no_read_between_them():
    gateway = Gateway(report("4", "0", "4"))
    await use(cancel_and_place, gateway, 5.0, **ORDER, cancelReplaceMode="STOP_ON_FAILURE", cancelOrderId="3")
    assert (gateway.steps, gateway.deadlines) == (["cancel", "new_order", "journal"], [5.0, 5.0])


async def test_half_a_pair_that_has_traded_is_not_told_as_rejected():
    gateway = Gateway(report("4", "0", "4"))

    async def order(order_id=0, **_name):
        return await Gateway.order(gateway) if order_id else pb.OrderResponse()

    async def send(batch, deadline_s):
        if len(batch.commands) == 1:
            return await Gateway.send(gateway, batch, deadline_s)
        return pb.SubmitResponse(reports=[report("0", "10", "0"), pb.Report(exec_type="8", reason="TOO_MANY_ORDERS")])

    gateway.order, gateway.send = order, send
    parts = {"belowType": "LIMIT_MAKER", "belowPrice": "5", "aboveType": "STOP_LOSS", "aboveStopPrice": "6"}
    with pytest.raises(ApiError, match=r"TOO_MANY_ORDERS\. Order 3 has traded"):
        await use(order_list_methods.place, gateway, side="BUY", quantity="10", **parts)


@pytest.mark.parametrize(("limit", "count"), [("5", 5), ("50", 9)])
async def test_a_list_is_short_only_at_its_end_although_nodes_end_pages_early(limit, count):
    fills = [report("F", "0", "1", last_px="1", last_qty="1", trade_id=number) for number in range(1, 10)]

    async def past_reports(*, limit, after, **_query):
        end = (first := int(after or 0)) + min(limit, 2)
        return ReportPage(reports=fills[first:end], next=b"%d" % end, more=end < len(fills))

    gateway = Gateway()
    gateway.past_reports = past_reports
    assert [row["id"] for row in await use(own_trades, gateway, fromId="0", limit=limit)] == list(range(1, count + 1))


@pytest.mark.parametrize(
    ("kind", "reason", "status", "execution"),
    [
        ("4", "", "CANCELED", "CANCELED"),
        ("4", "IOC_REMAINDER", "EXPIRED", "EXPIRED"),
        ("4", "SELF_TRADE_PREVENTED", "EXPIRED_IN_MATCH", "TRADE_PREVENTION"),
        ("D", "SELF_TRADE_PREVENTED", "NEW", "TRADE_PREVENTION"),
    ],
)
async def test_orders_that_the_exchange_ends_are_expired(kind, reason, status, execution):
    order = report(kind, "2", "0", reason=reason)
    assert (queried(order)["status"], execution_report(order, None, "USD", 0)["x"]) == (status, execution)
