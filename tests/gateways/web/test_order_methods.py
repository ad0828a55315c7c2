"""Answers about orders when the journal does not tell them, and the pages of lists."""

import asyncio
from math import inf
from types import SimpleNamespace

import pytest

from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.spot import order_list_methods
from matchengine.gateways.web.spot.account_methods import own_trades
from matchengine.gateways.web.spot.order_answers import execution_report, queried
from matchengine.gateways.web.spot.order_counts import UnfilledOrders
from matchengine.gateways.web.spot.order_methods import amend, cancel, cancel_all, place
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.typed_records import row_of

OPEN = {"account": 7, "symbol": "ACME", "order_id": 3, "text_id": "a", "side": pb.SIDE_BUY, "price": "5.00"}
ORDER = {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "10", "price": "5.00"}


class Gateway:
    """Gives these answers to its commands, and notes their kinds.  It is its own reader, which does not answer."""

    settings, account, level = SimpleNamespace(quote="USD", strict=None), 7, NEWEST_LEVEL
    unfilled = UnfilledOrders(None)
    clock = strict = None
    as_binance = False

    def __init__(self, *answers):
        self.server = self.market_data = self.orders = self
        self.steps = []
        self.withheld = []
        self._answers = iter(answers)
        self.reader_of = lambda _call: self

    async def listed(self, symbol):
        return symbol

    ever_listed = listed

    def note_changes(self, _reports):
        pass

    def note_withheld(self, code, _reason):
        self.withheld.append(code)

    async def send(self, _call, _key, commands):
        self.steps += [command.WhichOneof("command") for command in commands]
        return [*map(row_of, next(self._answers))]

    async def order(self, **_name):
        await asyncio.Event().wait()


def report(kind, leaves, cum, **more):
    status = {"4": "4", "5": "1", "F": "1", "0": "0", "D": "0"}[kind]
    return pb.Report(
        exec_type=kind, ord_status=status, leaves_qty=leaves, cum_qty=cum, exchange_time=8_000_000, **{**OPEN, **more}
    )


async def use(method, gateway, deadline_s=inf, **values):
    return await method(gateway, Call(Parameters({"symbol": "ACME", **values}), 7, deadline_s))


@pytest.mark.parametrize(("method", "values"), [(cancel, {"orderId": "3"}), (cancel_all, {})])
async def test_a_cancellation_is_told_without_the_journal_and_nothing_is_guessed(method, values):
    answer = await use(method, Gateway([report("4", "0", "4")]), **values)
    found = answer[0] if method is cancel_all else answer
    names = ("status", "executedQty", "origQty", "cummulativeQuoteQty", "transactTime")
    assert [found[name] for name in names] == ["CANCELED", "4.00000000", "-1.00000000", "-1.00000000", 8]


@pytest.mark.parametrize(
    ("reports", "code"),
    [
        ([pb.Report(exec_type="9", account=7, reason="ACCOUNT_NOT_GRANTED")], -2015),
        ([pb.Report(exec_type="r", account=7)], -2011),
    ],
)
async def test_a_refused_cancellation_of_all_orders_tells_why(reports, code):
    with pytest.raises(ApiError) as caught:
        await use(cancel_all, Gateway(reports))
    assert caught.value.code == code


async def test_an_amendment_does_not_wait_for_a_list_that_is_not_read_in_time():
    gateway = Gateway([report("5", "4", "4", order_qty="8", ord_type=pb.ORD_TYPE_STOP_LIMIT)])
    assert (await use(amend, gateway, 0, orderId="3", newQty="8"))["amendedOrder"]["qty"] == "8.00000000"
    assert gateway.withheld == [-1001]


async def test_fills_whose_commission_is_not_known_are_left_out():
    own, others = (report("F", "6", "4", last_px="4.50", last_qty="4", trade_id=1, order_id=each) for each in (3, 2))
    found = await use(place, Gateway([report("0", "10", "0"), own, others]), **ORDER)
    assert (found["executedQty"], "fills" in found) == ("4.00000000", False)
    own.fee, own.liquidity = "0.02", pb.LIQUIDITY_TAKER
    found = await use(place, Gateway([report("0", "10", "0"), own, others]), **ORDER)
    assert [fill["commission"] for fill in found["fills"]] == ["0.02000000"]


async def test_half_a_pair_that_has_traded_is_not_told_as_rejected():
    """Below the level of conditions, the first leg outlasts the rejection of the second."""
    rejected = pb.Report(exec_type="8", reason="TOO_MANY_ORDERS")
    gateway = Gateway([report("0", "10", "0"), rejected], [report("4", "0", "4")])
    parts = {"belowType": "LIMIT_MAKER", "belowPrice": "5", "aboveType": "STOP_LOSS", "aboveStopPrice": "6"}
    with pytest.raises(ApiError, match=r"TOO_MANY_ORDERS\. Order 3 has traded"):
        await use(order_list_methods.place, gateway, side="BUY", quantity="10", **parts)
    assert gateway.steps == ["new_order", "new_order", "cancel"]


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
    order = row_of(report(kind, "2", "0", reason=reason))
    assert (queried(order)["status"], execution_report(order, None, "USD")["x"]) == (status, execution)
