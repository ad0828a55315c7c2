"""Candles: intervals of any length, also without trades."""

import random
from datetime import UTC, datetime

import pytest

from matchengine.gateways.web.candles import INTERVALS, Candles, candle_of, interval_start, next_start
from matchengine.v1.exchange_pb2 import SIDE_BUY, SIDE_SELL
from matchengine.venue.typed_records import TradeRow


def ms(*date):
    return int(datetime(*date, tzinfo=UTC).timestamp()) * 1000


def candles_of(*trades):
    """Trades are (time, price, quantity)."""
    candles = Candles()
    for number, (time_ms, price, quantity) in enumerate(trades, 1):
        candles.add(
            time_ms, candle_of([TradeRow(number, price, quantity, SIDE_BUY if number % 2 else SIDE_SELL, 0, 0)])
        )
    return candles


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


def test_a_candle_adds_up_its_trades():
    minute = ms(2026, 2, 18, 10, 7)
    candles = candles_of((minute, "10.0", "2"), (minute + 5, "9.5", "4"), (minute + 59_999, "11", "1"))
    (candle,) = candles.latest("1m", minute + 60_000 - 1, 5)
    assert (candle.open, candle.high, candle.low, candle.close) == ("10.0", "11", "9.5", "11")
    assert (candle.volume, candle.quote, candle.taker_volume, candle.trades) == (7, 69, 3, 3)
    assert (candle.first_id, candle.last_id) == (1, 3)


def test_intervals_without_trades_have_the_price_before_them():
    start = ms(2026, 2, 18)
    candles = candles_of((start, "10", "1"), (start + 180_000, "12", "1"))
    found = candles.latest("1m", start + 240_000, 500)
    assert [(candle.close, candle.trades) for candle in found] == [
        ("10", 1),
        ("10", 0),
        ("10", 0),
        ("12", 1),
        ("12", 0),
    ]
    assert [candle.start_ms for candle in candles.range("1m", start + 1, start + 200_000, 2)] == [
        start + 60_000,
        start + 120_000,
    ]
    assert candles.range("1m", 0, start + 240_000, 1)[0].start_ms == start
    assert Candles().latest("1m", start, 5) == []


@pytest.mark.parametrize("interval", INTERVALS)
def test_there_are_no_candles_of_the_future(interval):
    start = ms(2026, 2, 18)
    assert candles_of((start, "10", "1")).range(interval, 2**63 - 1, start, 5) == []


@pytest.mark.parametrize("interval", INTERVALS)
def test_longer_candles_have_the_trades_of_their_interval(interval):
    chance, now = random.Random(7), ms(2026, 2, 18)
    trades = []
    for _ in range(300):
        now += chance.randrange(1, 9_000 if interval == "1s" else 400_000)
        trades.append((now, str(chance.randrange(90, 110)), str(chance.randrange(1, 9))))
    for candle in candles_of(*trades).latest(interval, now, 50):
        end = next_start(interval, candle.start_ms)
        inside = [(price, int(quantity)) for time_ms, price, quantity in trades if candle.start_ms <= time_ms < end]
        assert candle.trades == len(inside)
        assert candle.volume == sum(quantity for _, quantity in inside)
        if inside:
            prices = [price for price, _ in inside]
            assert (candle.open, candle.close) == (prices[0], prices[-1])
            assert (candle.high, candle.low) == (max(prices, key=int), min(prices, key=int))


def test_a_candle_of_several_trades_is_exact():
    large = "922337203685477580.7"
    trades = [("10.0", "1.5", SIDE_BUY), ("9.5", "2.0", SIDE_SELL), (large, large, SIDE_BUY), ("11.0", "1.0", 0)]
    candle = candle_of([TradeRow(number, *trade, 0, 0) for number, trade in enumerate(trades, 5)])
    assert (candle.open, candle.high, candle.low, candle.close) == ("10.0", large, "9.5", "11.0")
    assert (candle.first_id, candle.last_id, candle.trades) == (5, 8, 4)
    assert (str(candle.volume), str(candle.taker_volume)) == ("922337203685477585.2", "922337203685477582.2")
    hundredths = [int(str(quote).replace(".", "")) - (2**63 - 1) ** 2 for quote in (candle.quote, candle.taker_quote)]
    assert hundredths == [4500, 1500]
