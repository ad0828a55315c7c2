"""What a session knows of its orders beyond their reports."""

from __future__ import annotations

from matchengine.gateways.fix.tracked_orders import OrderTracker
from matchengine.v1 import exchange_pb2 as pb


def trade(tracker, price, quantity, leaves, traded, order_id=9):
    state = {"ord_status": "1" if leaves != "0" else "2", "leaves_qty": leaves, "cum_qty": traded}
    report = pb.Report(exec_type="F", order_id=order_id, last_px=price, last_qty=quantity, **state)
    return tracker.update(report, f"n{order_id}")


def test_the_average_price_weighs_the_trades():
    tracker = OrderTracker()
    assert trade(tracker, "100", "1", "3", "1").average == "100"
    assert trade(tracker, "200", "3", "0", "4").average == "175"
    assert (tracker.open, tracker.by_name, tracker.find("n9").quantity) == ({}, {}, "4")


def test_an_average_price_is_unknown_without_the_first_trades():
    assert trade(OrderTracker(), "100", "1", "2", "2").average == "0"


def test_the_highest_price_has_an_average():
    tracker = OrderTracker()
    trade(tracker, str(2**63 - 1), "1", "3", "1")
    assert trade(tracker, str(2**63 - 2), "1", "2", "2").average == "9223372036854775806.5"


def test_only_the_last_orders_are_remembered_when_they_have_ended():
    tracker = OrderTracker()
    for order_id in range(1, 5_001):
        trade(tracker, "100", "1", "0", "1", order_id)
    for order_id in range(5_001, 10_001):
        tracker.update(pb.Report(order_id=order_id, ord_status="4", leaves_qty="0", cum_qty="0"), f"n{order_id}")
    known = [order_id for order_id in range(1, 10_001) if tracker.find(order_id)]
    assert {*range(4_001, 5_001), *range(9_001, 10_001)} <= set(known)
    assert len(known) <= 4_000
