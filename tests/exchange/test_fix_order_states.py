"""FIX's order state matrices (4.2, appendix D, D1 to D17), with the messages of this exchange.

The exchange executes one command after another, so nothing is ever pending: where the matrices have a
PENDING state, the order of the commands decides.
"""

import pytest
from exchange_tools import BUY, SELL, batch, cancel, lines, listed, new, replace, reports
from implementations import BUILDS

from matchengine.exchange.types import A_DAY, TimeInForce


@pytest.fixture(params=BUILDS.values(), ids=BUILDS)
def engine(request):
    """Order #1 buys; #100 and up are the sellers that it meets."""
    return listed(request.param())


def own(engine, *commands):
    """Lines about order #1 and its later names, not about those it trades with."""
    return [line for line in lines(engine, *commands) if any(f"#{name} " in line for name in range(4))]


def test_d1_filled_order(engine):
    assert own(engine, new(1, BUY, 10, 50), new(100, SELL, 2, 50), new(101, SELL, 8, 50)) == [
        "NEW NEW #1 leaves=10 cum=0",
        "TRADE PARTIALLY_FILLED #1 leaves=8 cum=2 2@50",
        "TRADE FILLED #1 leaves=0 cum=10 8@50",
    ]


def test_d2_part_filled_day_order_ends_with_the_day(engine):
    day_order = new(1, BUY, 10, 50, tif=TimeInForce.DAY)
    assert own(engine, day_order, new(100, SELL, 2, 50), new(101, SELL, 3, 50))[-1] == (
        "TRADE PARTIALLY_FILLED #1 leaves=5 cum=5 3@50"
    )
    engine.execute(batch(), A_DAY)
    (ended,) = reports(b"".join(engine.take_notices()))
    assert ended.short() == "EXPIRED EXPIRED #1 leaves=0 cum=5"


def test_d3_cancel_of_an_unfilled_order(engine):
    assert own(engine, new(1, BUY, 10, 50), cancel(1))[1:] == ["CANCELED CANCELED #1 leaves=0 cum=0"]


def test_d4_cancel_of_a_part_filled_order_with_fills_before_it(engine):
    assert own(engine, new(1, BUY, 10, 50), new(100, SELL, 2, 50), new(101, SELL, 3, 50), cancel(1))[1:] == [
        "TRADE PARTIALLY_FILLED #1 leaves=8 cum=2 2@50",
        "TRADE PARTIALLY_FILLED #1 leaves=5 cum=5 3@50",
        "CANCELED CANCELED #1 leaves=0 cum=5",
    ]


def test_d5_cancel_after_the_order_was_filled(engine):
    assert own(engine, new(1, BUY, 10, 50), new(100, SELL, 10, 50), cancel(1))[1:] == [
        "TRADE FILLED #1 leaves=0 cum=10 10@50",
        "CANCEL_REJECTED REJECTED #0 leaves=0 cum=0 UNKNOWN_ORDER",
    ]


def test_d6_increase_of_an_unfilled_order(engine):
    assert own(engine, new(1, BUY, 10, 50), replace(1, 11, 50, cl_ord_id=2), new(100, SELL, 11, 50))[1:] == [
        "REPLACED NEW #2 leaves=11 cum=0",
        "TRADE FILLED #2 leaves=0 cum=11 11@50",
    ]


def test_d7_increase_of_a_part_filled_order(engine):
    assert own(engine, new(1, BUY, 10, 50), new(100, SELL, 2, 50), replace(1, 12, 50, cl_ord_id=2))[-1] == (
        "REPLACED PARTIALLY_FILLED #2 leaves=10 cum=2"
    )


def test_d8_increase_after_the_order_was_filled(engine):
    assert own(engine, new(1, BUY, 10, 50), new(100, SELL, 10, 50), replace(1, 12, 50, cl_ord_id=2))[-1] == (
        "CANCEL_REJECTED REJECTED #2 leaves=0 cum=0 UNKNOWN_ORDER"
    )


def test_d9_new_price_after_the_order_was_filled(engine):
    assert own(engine, new(1, BUY, 10, 50), new(100, SELL, 10, 50), replace(1, 10, 51))[-1] == (
        "CANCEL_REJECTED REJECTED #0 leaves=0 cum=0 UNKNOWN_ORDER"
    )


def test_d10_decrease_to_above_what_was_executed(engine):
    assert own(engine, new(1, BUY, 10, 50), new(100, SELL, 5, 50), replace(1, 8, 50), new(101, SELL, 3, 50))[2:] == [
        "REPLACED PARTIALLY_FILLED #1 leaves=3 cum=5",
        "TRADE FILLED #1 leaves=0 cum=8 3@50",
    ]


@pytest.mark.parametrize("quantity", [5, 4, 1])
def test_d11_and_d12_decrease_to_what_was_executed_or_below_leaves_it_filled(engine, quantity):
    run = own(engine, new(1, BUY, 10, 50), new(100, SELL, 5, 50), replace(1, quantity, 50, cl_ord_id=2), cancel(2))
    assert run[2:] == [
        "REPLACED FILLED #2 leaves=0 cum=5",
        "CANCEL_REJECTED REJECTED #0 leaves=0 cum=0 UNKNOWN_ORDER",
    ]


def test_d13_a_change_of_a_change(engine):
    changes = (replace(1, 8, 50, cl_ord_id=2), new(100, SELL, 1, 50), replace(2, 12, 50, cl_ord_id=3))
    assert own(engine, new(1, BUY, 10, 50), *changes, new(101, SELL, 11, 50))[1:] == [
        "REPLACED NEW #2 leaves=8 cum=0",
        "TRADE PARTIALLY_FILLED #2 leaves=7 cum=1 1@50",
        "REPLACED PARTIALLY_FILLED #3 leaves=11 cum=1",
        "TRADE FILLED #3 leaves=0 cum=12 11@50",
    ]


def test_d14_and_d15_a_rejected_change_leaves_the_order_to_the_next_one(engine):
    assert own(engine, new(1, BUY, 10, 50), replace(1, 12, 0, cl_ord_id=2), replace(1, 12, 50, cl_ord_id=3))[1:] == [
        "CANCEL_REJECTED NEW #2 leaves=10 cum=0 PRICE_ZERO",
        "REPLACED NEW #3 leaves=12 cum=0",
    ]


def test_d16_a_change_that_follows_at_once_names_the_one_before(engine):
    together = batch(new(1, BUY, 10, 50), replace(1, 8, 50, cl_ord_id=2), replace(2, 6, 50, cl_ord_id=3))
    assert [report.short() for report in reports(engine.execute(together, 0))][1:] == [
        "REPLACED NEW #2 leaves=8 cum=0",
        "REPLACED NEW #3 leaves=6 cum=0",
    ]


def test_d17_a_change_that_names_the_id_from_before_comes_too_late(engine):
    assert own(engine, new(1, BUY, 10, 50), replace(1, 8, 50, cl_ord_id=2), replace(1, 6, 50, cl_ord_id=3))[1:] == [
        "REPLACED NEW #2 leaves=8 cum=0",
        "CANCEL_REJECTED REJECTED #3 leaves=0 cum=0 UNKNOWN_ORDER",
    ]
