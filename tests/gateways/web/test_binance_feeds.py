"""With ``as_binance``, streams are as slow as Binance's, and begin as they do there."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from fake_markets import Markets, Nodes, followed, level, levels_at, prices
from kept_trades import START_MS, KeptTrades

from async_waiting import until
from matchengine.gateways.web.market import binance_feeds, market_feeds
from matchengine.gateways.web.market.binance_feeds import BinanceAllMarketsFeed, BinanceBookFeed, BinanceTradeFeed
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.market.stream_names import parse_binance_stream
from matchengine.gateways.web.server.clocks import MovableClock
from matchengine.venue.client.live_books import LiveBook


@asynccontextmanager
async def running(*jobs):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(job()) for job in jobs]
        yield
        for task in tasks:
            task.cancel()


@pytest.fixture
def nodes():
    return Nodes()


@pytest.fixture
async def book(nodes, monkeypatch):
    """The feed of a book with one bid.  Its slow streams get their events only when the test flushes it."""
    monkeypatch.setattr(binance_feeds, "TICK_S", 3600)
    feed = BinanceBookFeed(SimpleNamespace(follow=lambda symbol: LiveBook(nodes, symbol)), "ACME")
    async with running(feed.follow, *feed.jobs()):
        await nodes.send(whole=True, sequence=1, bids=[level(1)])
        await feed.flush()
        yield feed


def stream(name):
    return parse_binance_stream(f"acme@{name}").stream


async def test_a_stream_without_100ms_gets_all_changes_of_a_second_in_one_event(book, nodes):
    fast = followed(book, stream("depth@100ms"))
    slow = followed(book, stream("depth"))
    best = followed(book, stream("depth5"))
    await nodes.send(previous=1, sequence=2, bids=levels_at([2, 3], {2, 3}))
    await until(lambda: len(fast) == 1)
    await nodes.send(previous=2, sequence=3, bids=levels_at([2], set()))
    await until(lambda: len(fast) == 2)
    assert slow == best == []
    await book.flush()
    (joined,) = slow
    assert (joined["U"], joined["u"]) == (2, 3)
    assert {float(price): float(quantity) for price, quantity in joined["b"]} == {2: 0, 3: 1}
    assert [event["lastUpdateId"] for event in best] == [3]


async def test_a_slow_stream_is_interrupted_when_the_book_is_read_again(book, nodes):
    fast = followed(book, stream("depth@100ms"))
    slow = []
    book.subscribe(stream("depth"), slow.append)
    await nodes.send(previous=1, sequence=2, bids=[level(2)])
    await until(lambda: fast, "the change is held for the slow stream")
    await nodes.send(whole=True, sequence=9)
    await book.flush()
    assert [bool(events.gap) for events in slow] == [True]


@pytest.mark.parametrize("name", ["depth5", "depth5@100ms"])
async def test_the_best_levels_of_a_quiet_book_come_after_the_subscription(book, name):
    events = followed(book, stream(name))
    assert events == []
    await book.flush()
    assert [event["lastUpdateId"] for event in events] == [1]


async def test_open_candles_longer_than_a_second_come_at_every_other_tick(monkeypatch):
    monkeypatch.setattr(market_feeds, "TICK_S", 0)
    reader = KeptTrades()
    reader.trade(START_MS)
    feed = BinanceTradeFeed(reader, MarketHistory(reader), MovableClock(lambda: START_MS * 10**6), "ACME")
    events = followed(feed, "kline_1s", "kline_1m")
    async with running(*feed.jobs()):
        await until(lambda: len(events) >= 6)
    assert Counter(event["k"]["i"] for event in events[:6]) == {"1s": 4, "1m": 2}


async def test_a_stream_of_all_markets_has_only_those_that_change_after_the_subscription():
    markets = Markets(2)
    for market in markets.of.values():
        market.trade(START_MS, "5")
    feed = BinanceAllMarketsFeed(markets.gateway.market_data.table, markets.gateway.server.clock)
    await feed.prepare("miniTicker")
    events = followed(feed, "miniTicker")
    markets.of["M1"].trade(START_MS, "7")
    await feed.flush()
    assert prices(events) == [{"M1": 7}]
