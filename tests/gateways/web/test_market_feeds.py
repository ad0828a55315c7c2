"""Streams of a market while parts of its feeds are missing."""

import asyncio
from contextlib import aclosing
from types import SimpleNamespace

import pytest
from fake_markets import followed, level, turns
from kept_trades import START_MS, KeptTrades

from matchengine.errors import NoLeaderError
from matchengine.gateways.web.futures.market_feeds import _BookFeed as ContractBookFeed
from matchengine.gateways.web.market import market_feeds
from matchengine.gateways.web.market.charts import Charts
from matchengine.gateways.web.market.market_answers import pairs
from matchengine.gateways.web.market.market_feeds import BookFeed, TradeFeed
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.market.ticker_feed import TickerFeed
from matchengine.gateways.web.server.clocks import MovableClock
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.live_books import LiveBook


def feed_of(reader):
    return TradeFeed(reader, MarketHistory(reader), MovableClock(lambda: START_MS * 10**6), "ACME")


def ticker_feed_of(reader, now_ms):
    history, clock = MarketHistory(reader), MovableClock(lambda: now_ms() * 10**6)
    return TickerFeed(reader, history, Charts(history, clock), clock, "ACME", "ACME")


@pytest.fixture
def nodes():
    return KeptTrades()


async def test_a_feed_begins_now_and_trades_that_come_again_are_told_once(nodes):
    nodes.trade(START_MS)
    attempts = []

    async def trade_batches(_symbol, *, after):
        """Loses all nodes within a batch."""
        attempts.append(after)
        if len(attempts) == 1:
            nodes.trade(START_MS), nodes.trade(START_MS)
        yield pb.TradesResponse(trades=nodes.trades[1:3], more=True)
        if len(attempts) == 1:
            raise NoLeaderError("no node answers")
        yield pb.TradesResponse(trades=[nodes.trade(START_MS)], sequence=5)

    nodes.trade_batches, feed = trade_batches, feed_of(nodes)
    events = followed(feed, "trade")
    with pytest.raises(NoLeaderError):
        await feed.follow()
    await feed.follow()
    assert ([event["t"] for event in events], attempts) == ([2, 3, 4], [1, 1])
    assert [row["id"] for row in followed(feed, "lastTrades")[0]["trades"]] == [1, 2, 3, 4]


async def test_candles_and_tickers_count_each_trade_once(nodes):
    feed, now_ms = feed_of(nodes), START_MS
    tickers = ticker_feed_of(nodes, lambda: now_ms)
    candles, days = followed(feed, "kline_1h"), followed(tickers, "ticker")
    for number, step_ms in enumerate((0, 300, 1000, 9000, 61_000, 0, 1000), 1):
        nodes.trade(now_ms := now_ms + step_ms, quantity=str(number))
        await feed._tell_candles(now_ms)
        await tickers.flush()
        volume = f"{sum(int(trade.quantity) for trade in nodes.trades):.8f}"
        assert (candles[-1]["k"]["v"], days[-1]["v"], days[-1]["n"]) == (volume, volume, number)


async def test_a_complete_candle_has_the_trades_that_the_feed_has_not_sent_yet(nodes):
    feed = feed_of(nodes)
    events = followed(feed, "kline_1m")
    feed._add([nodes.trade(START_MS)])
    await feed._tell_candles(START_MS)
    nodes.trade(START_MS + 59_999, "130")
    await feed._tell_candles(START_MS + 60_001)
    assert [(event["k"]["c"], event["k"]["x"]) for event in events] == [
        ("100.00000000", False),
        ("130.00000000", True),
        ("130.00000000", False),
    ]


async def test_a_stream_of_candles_is_interrupted_when_the_present_one_is_no_longer_kept_whole(nodes):
    feed, told = feed_of(nodes), {"kline_1h": [], "kline_1m": []}
    for stream, gaps in told.items():
        feed.subscribe(stream, lambda events, gaps=gaps: gaps.append(bool(events.gap)))
    nodes.trade(START_MS), nodes.trade(START_MS + 120_000)
    nodes.complete_since = (START_MS + 1) * 1_000_000
    await feed._tell_candles(START_MS + 120_000)
    assert told == {"kline_1h": [True], "kline_1m": [False]}


async def test_tickers_have_the_best_prices_and_lose_the_trades_of_yesterday(nodes):
    now_ms = START_MS
    feed = ticker_feed_of(nodes, lambda: now_ms)
    whole, short = followed(feed, "ticker"), followed(feed, "miniTicker")
    nodes.trade(START_MS, "90"), nodes.trade(START_MS + 60_000, "100", "2")
    for step_ms in (86_400_000, 1):
        now_ms += step_ms
        await feed.flush()
    assert [(event["b"], event["o"], event["Q"], event["v"]) for event in whole] == [
        ("99.00000000", "90.00000000", "2.00000000", "7.00000000"),
        ("99.00000000", "100.00000000", "2.00000000", "2.00000000"),
    ]
    assert short[1]["c"] == "100.00000000"


async def test_each_candle_is_told_as_complete_and_a_quiet_market_needs_no_further_sums(nodes):
    feed = feed_of(nodes)
    events = followed(feed, "kline_1s")
    nodes.trade(START_MS)
    # Ticks come a little later than every second.
    for number in range(1, 1000):
        await feed._tell_candles(START_MS + number * 1002)
    complete = [event["k"]["t"] for event in events if event["k"]["x"]]
    assert (complete, nodes.sums) == ([START_MS + second * 1000 for second in range(1000)], 1)


async def test_the_best_prices_are_those_of_a_whole_book(monkeypatch):
    monkeypatch.setattr(market_feeds, "_PAUSE_S", 0)

    class Nodes:
        """Another node sends the whole book again, in two parts."""

        def __init__(self):
            self.next = asyncio.Event()

        async def stream(self, _open, _after, **_options):
            yield pb.BookResponse(whole=True, sequence=1, bids=[level(99)], asks=[level(101)])
            await self.next.wait()
            yield pb.BookResponse(sequence=2, bids=[level(98)])
            yield pb.BookResponse(whole=True, more=True, asks=[level(102)])
            self.next.clear()
            await self.next.wait()
            yield pb.BookResponse(sequence=2, bids=[level(98), level(99, "7")], asks=[level(101)])
            await asyncio.Event().wait()

    nodes = Nodes()
    feed = BookFeed(SimpleNamespace(follow=lambda symbol: LiveBook(nodes, symbol)), "ACME")
    events = followed(feed, "bookTicker")
    feed.start()
    for _ in range(3):
        await turns()
        nodes.next.set()
    await turns()
    await feed.stop()
    assert [(event["b"], event["B"], event["a"]) for event in events] == [
        ("99.00000000", "1.00000000", "101.00000000"),
        ("99.00000000", "7.00000000", "101.00000000"),
    ]


async def test_levels_that_a_whole_book_lacks_are_told_as_empty():
    class Nodes:
        """Send a busy book as a whole each time."""

        async def stream(self, _open, _after, **_options):
            yield pb.BookResponse(whole=True, sequence=1, bids=[level(99), level(98)], asks=[level(101)])
            yield pb.BookResponse(whole=True, sequence=2, bids=[level(98, "7")], asks=[level(102)])

    async with aclosing(aiter(LiveBook(Nodes(), "ACME"))) as books:
        await anext(books)
        changes = (await anext(books)).changes
    assert [*map(pairs, changes)] == [
        [("99.00000000", "0.00000000"), ("98.00000000", "7.00000000")],
        [("101.00000000", "0.00000000"), ("102.00000000", "1.00000000")],
    ]


async def test_the_best_levels_are_told_before_they_change():
    class Nodes:
        """The book of a market in which nothing happens."""

        async def stream(self, _open, _after, **_options):
            yield pb.BookResponse(whole=True, sequence=3, bids=[level(98), level(99)], asks=[level(101)])
            await asyncio.Event().wait()

    feed = BookFeed(SimpleNamespace(follow=lambda symbol: LiveBook(Nodes(), symbol)), "ACME")
    following = asyncio.create_task(feed.follow())
    await turns()
    assert followed(feed, "depth5") == [
        {
            "lastUpdateId": 3,
            "bids": [["99.00000000", "1.00000000"], ["98.00000000", "1.00000000"]],
            "asks": [["101.00000000", "1.00000000"]],
        }
    ]
    assert followed(feed, "depth") == []
    following.cancel()


async def test_a_feed_has_not_caught_up_with_an_untouched_book_before_it_has_read_it():
    """Otherwise a level could come, be in a client's snapshot, and go, without an event."""

    class Nodes:
        async def stream(self, _open, _after, **_options):
            yield pb.BookResponse(whole=True, sequence=0)
            await asyncio.Event().wait()

    reader = SimpleNamespace(follow=lambda symbol: LiveBook(Nodes(), symbol), depth=KeptTrades().depth)
    feed = BookFeed(reader, "ACME")
    catching_up = asyncio.create_task(feed.catch_up())
    await turns()
    assert not catching_up.done()
    feed.start()
    await catching_up
    await feed.stop()


async def test_the_last_trades_are_told_at_once_and_then_once_for_all_that_came_meanwhile(monkeypatch, nodes):
    monkeypatch.setattr(market_feeds, "_PAUSE_S", 0)

    feed = feed_of(nodes)
    events = followed(feed, "lastTrades")
    telling = asyncio.create_task(feed._tell_last())
    for count in (19, 81):
        feed._add([nodes.trade(START_MS) for _ in range(count)])
    await turns()
    feed._add([])
    await turns()
    telling.cancel()
    assert [[row["id"] for row in event["trades"]] for event in events] == [[], list(range(71, 101))]


async def test_trades_that_come_together_count_for_their_own_seconds(nodes):
    feed = feed_of(nodes)
    events = followed(feed, "kline_1s")
    await feed._tell_candles(START_MS)
    feed._add([nodes.trade(START_MS + ms) for ms in (0, 999, 1000, 3000, 3001, 3999)])
    await feed._tell_candles(START_MS + 3999)
    assert [event["k"]["n"] for event in events] == [2, 1, 0, 3]


async def test_each_subscriber_of_a_contracts_best_levels_gets_an_unbroken_chain():
    responses = asyncio.Queue()

    async def stream(_open, _after, **_options):
        while True:
            yield await responses.get()

    async def change(sequence, *, whole=False):
        responses.put_nowait(pb.BookResponse(whole=whole, sequence=sequence, bids=[level(sequence)]))
        await turns()

    book = LiveBook(SimpleNamespace(stream=stream), "ACME-PERP")
    feed = ContractBookFeed(SimpleNamespace(follow=lambda _symbol: book), "ACME-PERP")
    following = asyncio.create_task(feed.follow())
    await change(1, whole=True)
    await feed.flush()
    first = followed(feed, "depth5")
    await change(2)
    second = followed(feed, "depth5")
    await change(3)
    await feed.flush()
    following.cancel()
    await asyncio.wait([following])
    assert [(event["pu"], event["u"]) for event in first] == [(1, 1), (1, 2), (2, 3)]
    assert [(event["pu"], event["u"]) for event in second] == [(2, 2), (2, 3)]
