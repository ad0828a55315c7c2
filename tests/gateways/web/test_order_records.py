"""Orders and fills that are added up from reports."""

import asyncio
import json

from matchengine.gateways.web import order_records
from matchengine.gateways.web.account_feed import EVENTS, AccountFeed
from matchengine.gateways.web.order_answers import execution_report, queried
from matchengine.gateways.web.order_records import Journal, answered, found_order
from matchengine.v1 import exchange_pb2 as pb


def report(kind, order_id=1, leaves="10", cum="0", **more):
    status = more.pop("status", "0" if cum == "0" else "1")
    fields = {"symbol": "ACME", "price": "5.00", "side": pb.SIDE_BUY, "cl_ord_id": order_id, "exchange_time": 7_000_000}
    return pb.Report(
        exec_type=kind, ord_status=status, order_id=order_id, leaves_qty=leaves, cum_qty=cum, **{**fields, **more}
    )


def fill(leaves, cum, quantity, **more):
    status = "2" if leaves == "0" else "1"
    return report("F", leaves=leaves, cum=cum, last_px="4.50", last_qty=quantity, trade_id=3, status=status, **more)


def journal_of(*reports):
    journal = Journal()
    for each in reports:
        journal.add(each)
    return journal


def test_an_order_has_what_it_has_paid_and_its_whole_quantity():
    journal = journal_of(report("0", index=1), fill("6", "4", "4", index=1), fill("0", "10", "6", index=2))
    found = queried(journal.orders[1])
    assert [found[name] for name in ("origQty", "executedQty", "cummulativeQuoteQty", "status", "type", "time")] == [
        "10", "10", "45.00", "FILLED", "LIMIT", 7,
    ]  # fmt: skip
    assert [(each.is_maker, each.is_buyer, each.quantity) for each in journal.fills] == [
        (False, True, "4"),
        (True, True, "6"),
    ]


def test_a_sum_that_is_not_known_is_below_0():
    journal = journal_of(fill("2", "8", "3"))
    assert queried(journal.orders[1])["cummulativeQuoteQty"] == "-1"
    assert queried(journal_of(fill("2", "8", "8")).orders[1])["cummulativeQuoteQty"] == "36.00"


def test_a_sum_is_not_known_if_a_trade_is_missing():
    start = report("0"), fill("6", "4", "4")
    assert journal_of(*start, fill("1", "9", "2")).orders[1].amount is None
    assert journal_of(*start, report("4", leaves="0", cum="9", status="4")).orders[1].amount is None


def test_orders_that_the_exchange_ends_are_expired():
    ends = {"": "CANCELED", "IOC_REMAINDER": "EXPIRED", "SELF_TRADE_PREVENTED": "EXPIRED_IN_MATCH"}
    for reason, status in ends.items():
        journal = journal_of(report("0"), report("4", leaves="0", status="4", reason=reason))
        assert (journal.orders[1].status, journal.orders[1].quantity) == (status, "10")


def test_an_order_beyond_the_largest_amount_is_expired_only_if_it_was_accepted():
    end = {"leaves": "0", "reason": "AMOUNT_OUT_OF_LIMITS"}
    assert journal_of(report("0"), report("4", status="4", **end)).orders[1].status == "EXPIRED"
    assert journal_of(report("0"), report("8", status="8", **end)).orders[1].status != "EXPIRED"


def test_finished_orders_are_forgotten_one_day(monkeypatch):
    monkeypatch.setattr(order_records, "MOST_KEPT", 2)
    ended = [report("4", order_id=number, leaves="0", status="4") for number in range(1, 6)]
    assert list(journal_of(report("0", order_id=9), *ended).orders) == [9, 4, 5]


def test_an_answer_has_the_reports_of_others_as_well():
    others = fill("0", "4", "4", index=0)
    others.order_id = 2
    order, fills = answered([report("0"), fill("6", "4", "4"), others], 9_000_000)
    assert (order.order_id, order.executed, order.updated_ms, len(fills)) == (1, "4", 9, 1)


def test_an_order_that_was_read_gets_what_only_its_reports_tell():
    journal = journal_of(report("0"), fill("6", "4", "4"))
    read = pb.OrderResponse(
        found=True, order_id=1, text_id="a", symbol="ACME", leaves_qty="6", cum_qty="4", stop_price="3", ord_status="1"
    )
    order = found_order(read, journal.orders[1])
    assert (order.client_id, order.quantity, str(order.amount), order.created_ms) == ("a", "10", "18.00", 7)
    assert order.type == "STOP_LOSS"
    assert found_order(read, None).amount is None


def test_an_order_that_follows_the_book_without_a_limit_is_not_a_market_order():
    read = pb.OrderResponse(found=True, order_id=1, leaves_qty="2", ord_status="0", peg=pb.PEG_MIDPOINT)
    assert queried(found_order(read, None))["type"] == "LIMIT"


def test_an_order_that_is_only_made_smaller_stays_open():
    smaller = report("5", leaves="2", reason="SELF_TRADE_PREVENTED")
    order = journal_of(report("0"), smaller).orders[1]
    assert (order.status, order.quantity) == ("NEW", "2")
    read = pb.OrderResponse(found=True, order_id=1, leaves_qty="2", ord_status="0", reason="SELF_TRADE_PREVENTED")
    assert found_order(read, order).status == "NEW"


class Reader:
    """Has one batch of reports, and then no more."""

    account = 1

    def __init__(self, reports):
        self._batch = pb.ReportsResponse(sequence=len(reports), reports=reports)

    async def report_batches(self, *, after):
        yield self._batch


def test_each_event_has_the_order_as_it_was_then():
    told = []

    async def use():
        feed = AccountFeed(Reader([report("0"), fill("6", "4", "4"), fill("0", "10", "6")]))
        feed.subscribe(EVENTS, lambda events: told.extend(map(json.loads, events.texts)))
        await feed.follow()
        assert feed.sequence == 3

    asyncio.run(use())
    assert [(event["x"], event["X"], event["l"], event["z"], event["Z"], event["t"]) for event in told] == [
        ("NEW", "NEW", "0", "0", "0", -1),
        ("TRADE", "PARTIALLY_FILLED", "4", "4", "18.00", 3),
        ("TRADE", "FILLED", "6", "10", "45.00", 3),
    ]


def test_events_name_what_has_ended_an_order():
    ends = {"": "CANCELED", "IOC_REMAINDER": "EXPIRED", "SELF_TRADE_PREVENTED": "TRADE_PREVENTION"}
    for reason, name in ends.items():
        order = journal_of(report("0"), end := report("4", leaves="0", status="4", reason=reason)).orders[1]
        assert execution_report(end, order, 0)["x"] == name
    order = journal_of(report("0"), smaller := report("D", leaves="2", reason="SELF_TRADE_PREVENTED")).orders[1]
    assert execution_report(smaller, order, 0)["x"] == "TRADE_PREVENTION"
