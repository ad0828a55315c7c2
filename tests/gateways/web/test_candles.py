"""Candles: their intervals, and the sums of their trades."""

from datetime import UTC, datetime

import pytest

from matchengine.gateways.web.candles import CandleSeries, candle_of, flat, interval_start, next_start, start_of_latest
from matchengine.v1.exchange_pb2 import SIDE_BUY, SIDE_SELL
from matchengine.venue.typed_records import TradeRow


def ms(*date):
    return int(datetime(*date, tzinfo=UTC).timestamp()) * 1000


@pytest.mark.parametrize(
    ("interval", "start", "end"),
    [
        ("1m", ms(2026, 2, 18, 10, 7), ms(2026, 2, 18, 10, 8)),
        ("4h", ms(2026, 2, 18, 8), ms(2026, 2, 18, 12)),
        ("1d", ms(2026, 2, 18), ms(2026, 2, 19)),
        ("1w", ms(2026, 2, 16), ms(2026, 2, 23)),
        ("1M", ms(2026, 2, 1), ms(2026, 3, 1)),
    ],
)
def test_intervals_begin_as_at_binance(interval, start, end):
    assert interval_start(interval, ms(2026, 2, 18, 10, 7, 30)) == start
    assert next_start(interval, start) == end


@pytest.mark.parametrize(
    ("interval", "count", "start"),
    [("1h", 3, ms(2026, 2, 18, 8)), ("1M", 3, ms(2025, 12, 1)), ("1M", 1000, 0), ("1w", 5000, 0)],
)
def test_the_latest_intervals_end_with_the_present_one(interval, count, start):
    assert start_of_latest(interval, ms(2026, 2, 18, 10, 7), count) == start


def test_a_candle_of_several_trades_is_exact():
    large = "922337203685477580.7"
    trades = [("10.0", "1.5", SIDE_BUY), ("9.5", "2.0", SIDE_SELL), (large, large, SIDE_BUY), ("11.0", "1.0", 0)]
    candle = candle_of([TradeRow(number, *trade, 0, 0) for number, trade in enumerate(trades, 5)])
    assert (candle.open, candle.high, candle.low, candle.close) == ("10.0", large, "9.5", "11.0")
    assert (candle.first_id, candle.last_id, candle.trades) == (5, 8, 4)
    assert (str(candle.volume), str(candle.taker_volume)) == ("922337203685477585.2", "922337203685477582.2")
    hundredths = [int(str(quote).replace(".", "")) - (2**63 - 1) ** 2 for quote in (candle.quote, candle.taker_quote)]
    assert hundredths == [4500, 1500]


def test_a_first_trade_from_a_clock_that_was_ahead_hides_no_later_candles():
    series, now = CandleSeries("1d", ms(2027, 1, 1), "", 0), ms(2027, 1, 2)
    series.extend([flat(ms(2027, 1, 5), "9"), flat(now, "7")])
    assert series.first(10, now) == [flat(now, "7")]
