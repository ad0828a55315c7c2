"""A bot reads the same history whether the distant past was traded or is served from the files."""

from decimal import Decimal
from functools import reduce
from pathlib import Path

import pytest
from tests.bot_testing.backtest.played_by_hand import FIRST_MS, backtest, walk, write_candles

from matchengine.gateways.web.market.recorded_sums import CandleSums
from matchengine.up.flows import served_past

HOUR_MS = 3_600_000
PAST_HOURS = 35
TRADED_HOURS = 6
GAP = (20, 21)
TICKER_FIELDS = ("openPrice", "highPrice", "lowPrice", "lastPrice", "volume")


@pytest.fixture(autouse=True)
def short_traded_past(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(served_past, "TRADED_CANDLES", TRADED_HOURS)


def hours_with_sums():
    rows = [
        (*row, FIRST_MS + (at + 1) * HOUR_MS - 1, 30_000_000 + at, 900 + at, 200 + at, 12_000_000 + at, 0)
        for at, row in enumerate(walk(52))
    ]
    return write_candles("BTCUSDT.csv", [None if at in GAP else row for at, row in enumerate(rows)], minutes=60)


def history_of(hand, paths):
    """Of an open candle only the prices and the volume, because its other sums are made up."""
    now_ms = hand.read("time")["serverTime"]
    # After an hour, the last 17 hours begin in the gap.
    periods = [{}, {"limit": 17}, {"startTime": 0, "limit": 3}, {"startTime": FIRST_MS + GAP[0] * HOUR_MS, "limit": 3}]
    seen = {}
    for path in paths:
        for interval in "1h", "12h", "1M":
            for period in periods:
                rows = hand.read(path, symbol="BTCUSDT", interval=interval, **period)
                seen[path, interval, str(period)] = [row if row[6] < now_ms else row[:6] for row in rows]
    ticker = hand.read("ticker/24hr", symbol="BTCUSDT")
    return seen | {name: ticker[name] for name in TICKER_FIELDS}


def readings(**options):
    """The hour of the first trade, and the history at the start and later."""
    is_futures = options.get("is_futures", False)
    seen = {}
    with backtest(hours_with_sums(), past_s=PAST_HOURS * 3600, **options) as hand:
        (first,) = hand.read("aggTrades", symbol="BTCUSDT", fromId=1, limit=1)
        for hours in 0, 1:
            hand.wait(hours=hours)
            found = history_of(hand, ["klines", "markPriceKlines"] if is_futures else ["klines"])
            seen |= {(hours, key): value for key, value in found.items()}
        if is_futures:
            seen["fundings"] = hand.read("fundingRate", symbol="BTCUSDT")
            del seen["fundings"][0]["markPrice"]  # it precedes the first candle
    return (first["T"] - FIRST_MS) // HOUR_MS, seen


def contract_files():
    rates = "".join(f"{FIRST_MS + at * 8 * HOUR_MS},0.000{at + 1}\n" for at in range(7))
    Path("BTCUSDT-funding.csv").write_text(f"calc_time,last_funding_rate\n{rates}")
    marks = write_candles("BTCUSDT-marks.csv", walk(26, seed=2), minutes=120)
    return {"is_futures": True, "marks": [marks], "funding": [Path("BTCUSDT-funding.csv")]}


@pytest.mark.ci
@pytest.mark.parametrize("options", [dict, lambda: {"is_futures": True}, contract_files], ids=["spot", "bare", "files"])
def test_the_served_past_equals_the_traded_one(monkeypatch, options):
    first_hour, served = readings(**options())
    assert first_hour == PAST_HOURS - TRADED_HOURS
    monkeypatch.setattr(served_past, "TRADED_CANDLES", PAST_HOURS)
    first_hour, traded = readings(**options())
    assert first_hour == 0
    for key, expected in traded.items():
        assert served[key] == expected, key


@pytest.mark.ci
@pytest.mark.parametrize("volume", [0, 500])
def test_files_without_sums_give_an_average_price_within_each_candle(volume):
    with backtest(write_candles("BTCUSDT.csv", walk(20, volume=volume)), past_s=900) as hand:
        rows = hand.read("klines", symbol="BTCUSDT", interval="1m", startTime=0, limit=9)
    assert [row[0] for row in rows] == [*range(FIRST_MS, FIRST_MS + 9 * 60_000, 60_000)]
    for _, _, high, low, _, traded, _, notional, *_ in rows:
        assert Decimal(low) <= Decimal(notional) / Decimal(traded) <= Decimal(high)


def test_packed_sums_add_up_column_by_column():
    sums = [CandleSums(2**64 - 1, 2**90, at, 255, 0) for at in range(5)]
    assert CandleSums.total(each.pack() for each in sums) == reduce(CandleSums.plus, sums)
