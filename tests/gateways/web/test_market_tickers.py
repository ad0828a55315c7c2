"""Rolling tickers, average prices and the streams of all markets: their values and their cost."""

import asyncio
import json
from decimal import Decimal

import pytest
from fake_markets import Markets, followed, prices
from kept_trades import START_MS
from running_gateway import acme_trader, trade
from websockets.asyncio.client import connect

from matchengine.gateways.web.market import all_markets_feed
from matchengine.gateways.web.market.ticker_feed import TickerFeed

MINUTE, HOUR = 60_000, 3_600_000


@pytest.fixture
def markets():
    """M0 has traded at 10, 20, 30 and 40: two days, five hours, an hour and a minute before half past 8."""
    markets = Markets(3)
    markets.now_ms += 30 * MINUTE
    for age_ms, price in ((48 * HOUR, "10"), (5 * HOUR, "20"), (HOUR, "30"), (MINUTE, "40")):
        markets.of["M0"].trade(markets.now_ms - age_ms, price)
    markets.now_ms += 59_999
    return markets


@pytest.mark.parametrize(
    ("size", "minutes", "first"), [("1m", 1, 40), ("59m", 59, 40), ("1h", 60, 30), ("7d", 10_080, 10)]
)
async def test_a_rolling_window_begins_at_the_minute_before_its_length(markets, size, minutes, first):
    row = await markets.ask("ticker", symbol="M0", windowSize=size)
    assert (row["openTime"], row["closeTime"]) == (START_MS + (30 - minutes) * MINUTE, markets.now_ms)
    assert [Decimal(row[name]) for name in ("openPrice", "lastPrice", "priceChange")] == [first, 40, 40 - first]


async def test_tickers_of_windows_have_the_fields_of_their_type(markets):
    whole, (short,) = (
        await markets.ask("ticker", symbol="M0"),
        await markets.ask("ticker", symbols='["M0"]', type="MINI"),
    )
    assert whole.keys() - short.keys() == {"priceChange", "priceChangePercent", "weightedAvgPrice"}
    assert (len(short), short["count"]) == (12, 3)


@pytest.mark.parametrize(
    ("zone", "minutes", "count"), [("0", -480, 3), ("-7:15", -45, 2), (" 14", -1320, 3), ("-8", 0, 1)]
)
async def test_a_trading_day_begins_at_midnight_in_its_time_zone(markets, zone, minutes, count):
    row, start_ms = await markets.ask("ticker/tradingDay", symbol="M0", timeZone=zone), START_MS + minutes * MINUTE
    assert (row["openTime"], row["closeTime"], row["count"]) == (start_ms, start_ms + 24 * HOUR - 1, count)


@pytest.mark.parametrize(
    ("path", "values", "code"),
    [
        ("ticker", {}, -1102),
        ("ticker", {"symbol": "M0", "type": "SHORT"}, -1139),
        *(("ticker", {"symbol": "M0", "windowSize": size}, -1130) for size in ("0m", "60m", "24h", "8d", "1d2h")),
        *(("ticker/tradingDay", {"symbol": "M0", "timeZone": zone}, -1130) for zone in ("15", "-12:01", "1:60", "CET")),
    ],
)
async def test_other_windows_are_refused(markets, path, values, code):
    assert (await markets.ask(path, **values))["code"] == code


@pytest.mark.parametrize(("count", "weight"), [(1, 4), (3, 12), (100, 200), (101, 4)])
async def test_windows_have_the_weights_of_binance_and_at_most_100_markets(monkeypatch, count, weight):
    markets = Markets(count)
    # Weight is counted for each minute of the machine's clock.
    monkeypatch.setattr(markets.gateway.server.limiter._weights, "_clock", lambda: 0)
    rows = await markets.ask("ticker", symbols=json.dumps([*markets.of]))
    assert markets.gateway.server.limiter.used_weight("client") == weight
    assert rows["code"] == -1101 if count > 100 else len(rows) == count


async def test_streams_of_windows_and_of_the_average_price_agree_with_requests(markets):
    market_data = markets.gateway.market_data
    feed = TickerFeed(markets, market_data.history, market_data.charts, markets.gateway.server.clock, "M0", "M0")
    windows, averages = [followed(feed, f"ticker_{size}") for size in ("1h", "4h", "1d")], followed(feed, "avgPrice")
    traded_ms = markets.now_ms - 1
    markets.of["M0"].trade(traded_ms, "50", "15")
    await feed.flush()
    assert [(event["e"], event["n"]) for (event,) in windows] == [("1hTicker", 3), ("4hTicker", 3), ("1dTicker", 4)]
    assert {*windows[0][0]} == {*"eEspPohlcwvqOCFLn"}
    average = {"e": "avgPrice", "E": markets.now_ms, "s": "M0", "i": "5m", "w": "47.50000000", "T": traded_ms}
    assert averages == [average]
    assert await markets.ask("avgPrice", symbol="M0") == {"mins": 5, "price": average["w"], "closeTime": traded_ms}


async def test_a_stream_of_all_markets_has_those_that_have_changed(markets):
    events = followed(markets.feed, "miniTicker")
    for symbol, price in (("", ""), ("M1", "7"), ("", ""), ("M0", "41")):
        if symbol:
            markets.of[symbol].trade(markets.now_ms, price)
        await markets.feed.flush()
    assert prices(events) == [{"M0": 40}, {"M1": 7}, {"M0": 41}]
    assert {*events[0][0]} == {*"eEscohlvq"}
    assert prices(followed(markets.feed, "miniTicker")) == [{"M0": 41, "M1": 7}]
    markets.delisted.add("M1")
    await markets.feed.flush()
    assert prices(followed(markets.feed, "miniTicker")) == [{"M0": 41}]


async def test_a_ticker_changes_when_a_trade_leaves_its_window(markets):
    events = followed(markets.feed, "ticker_1h")
    for _ in range(3):
        await markets.feed.flush()
        markets.now_ms += MINUTE
    assert [ticker["n"] for (ticker,) in events] == [2, 1]


async def test_markets_that_have_not_changed_cost_no_read():
    markets = Markets(300)
    for market in markets.of.values():
        market.trade(START_MS)
    events = followed(markets.feed, "miniTicker")
    await markets.feed.flush()
    markets.reads.clear()
    markets.gateway.market_data.history.forget()
    markets.of["M7"].trade(START_MS, "101")
    await markets.feed.flush()
    assert [len(event) for event in events] == [300, 1]
    assert ({*markets.reads}, markets.reads["instruments"]) == ({"instruments", "M7"}, 1)


async def test_many_busy_markets_are_read_less_often(monkeypatch):
    markets, pauses, sleep = Markets(300), [], asyncio.sleep

    async def trade_meanwhile(seconds):
        if seconds:
            pauses.append(seconds)
            for market in [*markets.of.values()][: next(busy)]:
                market.trade(START_MS)
        await sleep(0)

    busy = iter((0, 100, 300, 0))
    monkeypatch.setattr(asyncio, "sleep", trade_meanwhile)
    followed(markets.feed, "miniTicker")
    with pytest.raises(RuntimeError, match="StopIteration"):
        await markets.feed.follow()
    assert pauses == [1, 1, 1, 3, 1]


async def test_a_venue_serves_the_streams_of_all_markets(monkeypatch):
    monkeypatch.setattr(all_markets_feed, "TICK_S", 0.01)
    async with acme_trader() as trader:
        async with connect(f"ws://{trader.address}/stream?streams=!miniTicker@arr@1000ms/!ticker_4h@arr") as socket:
            for price in (100, 101):
                await trade(trader.node, price)
                messages = [json.loads(await asyncio.wait_for(socket.recv(), 60)) for _ in range(2)]
                assert prices(each["data"] for each in messages) == [{"ACME": price}] * 2
        assert {each["stream"] for each in messages} == {"!miniTicker@arr@1000ms", "!ticker_4h@arr"}
