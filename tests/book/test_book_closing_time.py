"""An order book stops trading at its closing time."""

import pickle
from datetime import UTC, datetime, timedelta

import pytest

from matchengine import OrderBook

CLOSE = datetime(2030, 3, 1, 18, tzinfo=UTC)


@pytest.mark.parametrize("daily", [{}, {"closed_at": 7, "continuous_at": 9}])
def test_the_orders_end_at_that_time_however_far_the_clock_jumps(daily):
    book = OrderBook(reports=True)
    book.advance_to(CLOSE - timedelta(days=400))
    book.set_rules(closes_at=CLOSE, **daily)
    book.limit("buy", 5, "10.00")
    book.take_reports()
    book = pickle.loads(pickle.dumps(book))
    book.advance_to(CLOSE + timedelta(days=400))
    assert [(each.reason, each.time) for each in book.take_reports()] == [("CLOSING_TIME", CLOSE.timestamp() * 10**9)]
    assert book.phase == "halted"
    assert book.limit("sell", 5, "10.00").reason == "PAST_CLOSING_TIME"


def test_a_phase_needs_a_later_closing_time():
    book = OrderBook(closes_at=10)
    book.advance_to(10)
    for rules in {}, {"closes_at": 9}:
        with pytest.raises(ValueError, match="phase: none can begin after closes_at"):
            book.set_rules(phase="continuous", max_quantity=1, **rules)
    book.set_rules(phase="continuous", closes_at=20)
    assert not book.limit("buy", 5, "10.00").reason
