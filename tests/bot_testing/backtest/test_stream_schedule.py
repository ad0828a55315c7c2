"""Thinned streams show each move that matters, and their times tell nothing about later prices."""

import random
from itertools import accumulate
from types import SimpleNamespace

import pytest
from tests.bot_testing.backtest.played_by_hand import backtest, walk, write_candles

from matchengine.bot_testing.backtest.stream_schedule import StreamSchedule, thinned
from matchengine.gateways.web.market.markets import PERPETUAL

MINUTE_MS = range(0, 60_000, 1000)
QUIET = [15, 30, 45, 60]
EVERY_SECOND = [*range(1, 61)]


def flow(symbol, changes):
    """The price is 100,000 until it changes at these seconds."""
    prices = [*accumulate((changes.get(second, 0) for second in range(1, 120)), initial=100_000)]
    return SimpleNamespace(symbol=symbol, prices_at=lambda times_ms: [prices[each // 1000] for each in times_ms])


def wakes(flows, *streams, candle_s=60, until_s=60, is_quick=False):
    schedule = StreamSchedule(flows, candle_s * 1000, is_quick=is_quick)
    seconds = []
    now_ms = 0
    while (now_ms := schedule.next_event_ms(streams, now_ms + 1)) <= until_s * 1000:
        seconds.append(now_ms / 1000)
    return seconds


@pytest.mark.parametrize(
    ("changes", "updates"),
    [
        ({3: -29, 5: 58}, []),
        ({3: -31, 5: 62}, [3, 5]),
        ({3: -20, 5: -20, 7: -20, 9: -20}, [5, 9]),
        ({3: -500, 5: 90, 7: 20, 9: -90}, [3, 7]),
    ],
    ids=["small moves", "new extremes", "a slow fall", "inside the range"],
)
def test_a_candle_stream_has_updates_at_moves_extremes_and_after_a_silence(changes, updates):
    assert wakes([flow("BTCUSDT", changes)], "btcusdt@kline_1h") == updates + QUIET


@pytest.mark.parametrize(
    ("stream", "usual", "quick"),
    [
        ("btcusdt@kline_1m", [3, *QUIET], [3, *QUIET]),
        ("btcusdt@bookTicker", EVERY_SECOND, [3, *QUIET]),
        ("ethusdt@markPrice", EVERY_SECOND, [7, *QUIET]),
        ("!miniTicker@arr", EVERY_SECOND, [3, 7, *QUIET]),
        ("btcusdt@kline_1s", EVERY_SECOND, EVERY_SECOND),
        ("withoutfiles@kline_1m", EVERY_SECOND, EVERY_SECOND),
        ("alice@userData", [60], [60]),
    ],
)
def test_quick_thins_each_stream_by_its_own_markets(stream, usual, quick):
    flows = [flow("BTCUSDT", {3: 500}), flow(f"ETHUSDT{PERPETUAL}", {7: 500})]
    assert wakes(flows, stream) == usual
    assert wakes(flows, stream, is_quick=True) == quick


def test_each_minute_has_its_own_extremes():
    flows = [flow("BTCUSDT", {3: -500, 5: 500, 63: -40})]
    assert wakes(flows, "btcusdt@kline_1m", until_s=75) == [3, 5, *QUIET, 63, 75]


def test_with_long_candles_only_the_end_of_a_minute_comes_between_two_moves():
    daily = {"candle_s": 86_400, "until_s": 1440, "is_quick": True}
    assert wakes([flow("BTCUSDT", {})], "btcusdt@ticker", **daily) == [1440]
    assert wakes([flow("BTCUSDT", {})], "btcusdt@kline_1m", **daily) == [*range(60, 1441, 60)]


def test_later_prices_do_not_change_earlier_updates():
    chance = random.Random(1)
    prices = [*accumulate((chance.randint(-30, 30) for _ in MINUTE_MS[1:]), initial=100_000)]
    whole = [*thinned(MINUTE_MS, prices)]
    for count in range(1, 60):
        assert [*thinned(MINUTE_MS[:count], prices[:count])] == [each for each in whole if each < MINUTE_MS[count]]


@pytest.mark.ci
def test_the_market_trades_the_planned_prices_also_in_a_thin_candle_and_a_gap(tmp_path):
    rows = walk(7)
    rows[3] = (*rows[3][:4], 0.002)
    rows[4] = None
    with backtest(write_candles(tmp_path / "BTCUSDT-1m.csv", rows)) as hand:
        (followed,) = hand.venue.candle_flows()
        start_ms = hand.market.start_ms
        for planned in followed.prices_at(range(start_ms, start_ms + 240_000, 7000)):
            assert round(float(hand.read("ticker/price", symbol="BTCUSDT")["price"]) * 100) == planned
            hand.wait(seconds=7)
