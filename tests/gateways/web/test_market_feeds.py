"""Streams of a market while parts of its feeds are missing."""

import asyncio
import json
from contextlib import aclosing
from types import SimpleNamespace

import pytest

from matchengine.errors import NoLeaderError
from matchengine.gateways.web import market_feeds
from matchengine.gateways.web.market_answers import average, pairs
from matchengine.gateways.web.market_feeds import BookFeed, TradeFeed
from matchengine.gateways.web.markets import Market
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.live_books import LiveBook

MARKET = Market("ACME", "ACME", "USD", "0.01", "1")
#: The start of a minute.
START_MS = 1_800_000_000_000


def trade(number, time_ms=START_MS, price="100"):
    return pb.Trade(trade_id=number, price=price, quantity="5", exchange_time=time_ms * 1_000_000)


def followed(feed, stream):
    """The events of a stream, as they come."""
    events = []
    feed.subscribe(stream, lambda told: events.extend(map(json.loads, told.texts)))
    return events


async def turns():
    """Let everything happen that can happen now."""
    for _ in range(20):
        await asyncio.sleep(0)


def test_trades_that_come_again_count_once():
    class Reader:
        """Loses all nodes within a batch."""

        attempts = 0

        async def trade_batches(self, _symbol, *, after):
            assert after == 0
            self.attempts += 1
            yield pb.TradesResponse(trades=[trade(1), trade(2)], more=True)
            if self.attempts == 1:
                raise NoLeaderError("no node answers")
            yield pb.TradesResponse(trades=[trade(3)], sequence=5)

    async def use():
        feed = TradeFeed(Reader(), MARKET)
        events = followed(feed, "trade")
        with pytest.raises(NoLeaderError):
            await feed.follow()
        await feed.follow()
        assert ([event["t"] for event in events], str(feed.candles.since(0).volume)) == ([1, 2, 3], "15")

    asyncio.run(use())


def test_a_complete_candle_has_the_trades_that_come_late(monkeypatch):
    clock = [START_MS]
    monkeypatch.setattr(market_feeds, "now_ms", lambda: clock[0])
    monkeypatch.setattr(market_feeds, "_TICK_S", 0)

    async def depth(_symbol, _levels):
        return pb.DepthResponse(sequence=2)

    async def use():
        feed = TradeFeed(SimpleNamespace(depth=depth), MARKET)
        events = followed(feed, "kline_1m")
        feed._add([trade(1)])
        feed.advance(1)
        clock[0] = START_MS + 60_001
        ticking = asyncio.create_task(feed._tick())
        await turns()
        feed._add([trade(2, START_MS + 59_999, "130")])
        feed.advance(2)
        await turns()
        ticking.cancel()
        assert [event["k"]["c"] for event in events if event["k"]["x"]] == ["130"]

    asyncio.run(use())


def test_tickers_have_the_best_prices_and_do_not_wait_for_late_trades(monkeypatch):
    monkeypatch.setattr(market_feeds, "now_ms", lambda: START_MS)
    monkeypatch.setattr(market_feeds, "_TICK_S", 0)

    async def depth(_symbol, _levels):
        return pb.DepthResponse(sequence=2, bids=[pb.Level(price="99", quantity="3")])

    async def use():
        feed = TradeFeed(SimpleNamespace(depth=depth), MARKET)
        whole, short = followed(feed, "ticker"), followed(feed, "miniTicker")
        feed._add([trade(1)])
        ticking = asyncio.create_task(feed._tick())
        await turns()
        ticking.cancel()
        assert (whole[1]["b"], whole[1]["c"], short[1]["c"]) == ("99", "100", "100")

    asyncio.run(use())


def test_a_day_and_an_average_end_with_the_last_trade(monkeypatch):
    monkeypatch.setattr(market_feeds, "now_ms", lambda: START_MS + 600_000)

    async def depth(_symbol, _levels):
        return pb.DepthResponse()

    async def use():
        feed = TradeFeed(SimpleNamespace(depth=depth), MARKET)
        assert (await feed.day())["lastQty"] == "0"
        feed._add([trade(1, price="90")])
        assert (await feed.day())["lastQty"] == "5"
        assert average(feed.candles.latest("1m", START_MS + 600_000, 5)) == "90", "the last price, not 0"
        assert average(feed.candles.latest("1m", START_MS, 5)) == "90.00000000"

    asyncio.run(use())


def test_each_candle_is_told_as_complete(monkeypatch):
    monkeypatch.setattr(market_feeds, "now_ms", lambda: START_MS)

    async def use():
        feed = TradeFeed(None, MARKET)
        events = followed(feed, "kline_1s")
        feed._add([trade(1)])
        # Ticks come a little later than every second.
        for number in range(1, 1000):
            feed._tell_candles(START_MS + number * 1002)
        complete = [event["k"]["t"] for event in events if event["k"]["x"]]
        assert complete == [START_MS + second * 1000 for second in range(1000)]

    asyncio.run(use())


def level(price, quantity="1"):
    return pb.Level(price=str(price), quantity=quantity, price_ticks=price, orders=1)


def test_the_best_prices_are_those_of_a_whole_book(monkeypatch):
    monkeypatch.setattr(market_feeds, "_PAUSE_S", 0)

    class Nodes:
        """Another node sends the whole book again, in two parts."""

        def __init__(self):
            self.next = asyncio.Event()

        async def stream(self, _open, _after):
            yield pb.BookResponse(whole=True, sequence=1, bids=[level(99)], asks=[level(101)])
            await self.next.wait()
            yield pb.BookResponse(sequence=2, bids=[level(98)])
            yield pb.BookResponse(whole=True, more=True, asks=[level(102)])
            self.next.clear()
            await self.next.wait()
            yield pb.BookResponse(sequence=2, bids=[level(98), level(99, "7")], asks=[level(101)])
            await asyncio.Event().wait()

    async def use():
        nodes = Nodes()
        feed = BookFeed(SimpleNamespace(follow=lambda symbol: LiveBook(nodes, symbol)), "ACME")
        events = followed(feed, "bookTicker")
        feed.start()
        for _ in range(3):
            await turns()
            nodes.next.set()
        await turns()
        await feed.stop()
        assert [(event["b"], event["B"], event["a"]) for event in events] == [("99", "1", "101"), ("99", "7", "101")]

    asyncio.run(use())


def test_levels_that_a_whole_book_lacks_are_told_as_empty():
    class Nodes:
        """Send a busy book as a whole each time."""

        async def stream(self, _open, _after):
            yield pb.BookResponse(whole=True, sequence=1, bids=[level(99), level(98)], asks=[level(101)])
            yield pb.BookResponse(whole=True, sequence=2, bids=[level(98, "7")], asks=[level(102)])

    async def use():
        async with aclosing(aiter(LiveBook(Nodes(), "ACME"))) as books:
            await anext(books)
            changes = (await anext(books)).changes
        assert [*map(pairs, changes)] == [[("99", "0"), ("98", "7")], [("101", "0"), ("102", "1")]]

    asyncio.run(use())


def test_the_best_levels_are_told_before_they_change():
    class Nodes:
        """The book of a market in which nothing happens."""

        async def stream(self, _open, _after):
            yield pb.BookResponse(whole=True, sequence=3, bids=[level(98), level(99)], asks=[level(101)])
            await asyncio.Event().wait()

    async def use():
        feed = BookFeed(SimpleNamespace(follow=lambda symbol: LiveBook(Nodes(), symbol)), "ACME")
        following = asyncio.create_task(feed.follow())
        await turns()
        assert followed(feed, "depth5") == [
            {"lastUpdateId": 3, "bids": [["99", "1"], ["98", "1"]], "asks": [["101", "1"]]}
        ]
        assert followed(feed, "depth") == []
        following.cancel()

    asyncio.run(use())


def test_the_last_trades_are_told_at_once_and_then_once_for_all_that_came_meanwhile(monkeypatch):
    monkeypatch.setattr(market_feeds, "_PAUSE_S", 0)

    async def use():
        feed = TradeFeed(None, MARKET)
        events = followed(feed, "lastTrades")
        telling = asyncio.create_task(feed._tell_last())
        for numbers in (range(1, 20), range(20, 101)):
            feed._add([trade(number) for number in numbers])
        await turns()
        feed._add([])
        await turns()
        telling.cancel()
        assert [[row["id"] for row in event["trades"]] for event in events] == [[], list(range(71, 101))]

    asyncio.run(use())


def test_trades_that_come_together_count_for_their_own_seconds():
    feed = TradeFeed(None, MARKET)
    feed._add([trade(number, START_MS + ms) for number, ms in enumerate((0, 999, 1000, 3000, 3001, 3999), 1)])
    assert [candle.trades for candle in feed.candles.latest("1s", START_MS + 3999, 4)] == [2, 1, 0, 3]
