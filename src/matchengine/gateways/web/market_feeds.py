"""The trades and the book of a market, followed for streams, candles and lists of trades."""

from __future__ import annotations

import asyncio
import time
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import aclosing
from itertools import islice
from operator import attrgetter
from typing import Any, Final

from matchengine.gateways.web import market_answers as answers
from matchengine.gateways.web.candles import DAY_MS, SECOND_MS, Candles, candle_of, next_start
from matchengine.gateways.web.markets import Market
from matchengine.gateways.web.shared_feed import SharedFeed, StreamEvents, Subscriber
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.live_books import LiveBook
from matchengine.venue.typed_records import TradeRow

#: Trades that are kept for lists of them.
MOST_TRADES: Final = 10_000
#: Those in an event of ``lastTrades``.
_LAST_TRADES: Final = 30
#: Streams of books and ``lastTrades`` have at most one event in this time; what changes meanwhile comes with the next.
_PAUSE_S: Final = 0.1
_TICK_S: Final = 1.0
_SECOND_NS: Final = 1_000_000_000
#: Candles of an interval that are told at once, after a time without any.
_MOST_CANDLES: Final = 100
#: Begins the names of streams of candles.
KLINE: Final = "kline_"
_TICKERS: Final = frozenset(("ticker", "miniTicker"))
#: Streams of the best levels, with the number of levels.
_LEVELS: Final = {"depth5": 5, "depth10": 10, "depth20": 20}


def now_ms() -> int:
    """The gateway's clock."""
    return time.time_ns() // 1_000_000


def _by_second(trades: list[TradeRow]) -> Iterator[tuple[int, list[TradeRow]]]:
    """Each second of the exchange's time, which never goes back, with its trades."""
    start = 0
    while start < len(trades):
        second = trades[start].exchange_time // _SECOND_NS
        end = bisect_left(trades, (second + 1) * _SECOND_NS, start, key=attrgetter("exchange_time"))
        yield second, trades[start:end]
        start = end


class TradeFeed(SharedFeed):
    """The latest trades of a market, and its candles.

    Streams: ``trade``, ``aggTrade``, ``lastTrades``, ``ticker``, ``miniTicker``, ``kline_…``.
    """

    def __init__(self, reader: ExchangeReader, market: Market) -> None:
        super().__init__()
        self.market = market
        self.trades: deque[TradeRow] = deque(maxlen=MOST_TRADES)
        self.candles = Candles()
        self._reader = reader
        self._told_ms = now_ms()
        self._news = asyncio.Event()

    def __str__(self) -> str:
        return f"feed of trades of {self.market.symbol}"

    def jobs(self) -> list[Callable[[], Awaitable[None]]]:
        """See :class:`SharedFeed`."""
        return [self._tick, self._tell_last]

    async def newest(self) -> int:
        """See :class:`SharedFeed`."""
        return (await self._reader.depth(self.market.symbol, 1)).sequence

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        async with aclosing(self._reader.trade_batches(self.market.symbol, after=self.sequence)) as batches:
            async for batch in batches:
                if batch.gap:
                    self.tell_gap(batch.sequence)
                # Trades come again if all nodes were lost before the rest of their batch.
                last_id = self.trades[-1].trade_id if self.trades else 0
                self._add(batch.trades[bisect_right(batch.trades, last_id, key=attrgetter("trade_id")) :])
                if not batch.more:
                    self.advance(batch.sequence)

    def _add(self, trades: list[TradeRow]) -> None:
        if not trades:
            return
        self.trades.extend(trades)
        self._news.set()
        for second, together in _by_second(trades):
            self.candles.add(second * SECOND_MS, candle_of(together))
        symbol, now = self.market.symbol, now_ms()
        self.publish_all("trade", answers.trade_events(symbol, trades, now))
        self.publish_all("aggTrade", (answers.aggregate_event(symbol, trade, now) for trade in trades))

    def subscribe(self, stream: str, subscriber: Subscriber) -> None:
        """See :class:`SharedFeed`.  The last trades are told at once: the next one may be hours away."""
        super().subscribe(stream, subscriber)
        if stream == "lastTrades":
            subscriber(StreamEvents([self._last_trades()]))

    async def _tell_last(self) -> None:
        while await self._news.wait():
            self._news.clear()
            self.publish("lastTrades", self._last_trades)
            await asyncio.sleep(_PAUSE_S)

    def _last_trades(self) -> dict[str, Any]:
        newest_first = list(islice(reversed(self.trades), _LAST_TRADES))
        return answers.last_trades_event(self.market.symbol, reversed(newest_first), now_ms())

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(_TICK_S)
            now = now_ms()
            has_candles = any(stream.startswith(KLINE) for stream in self.streams)
            if has_candles or not _TICKERS.isdisjoint(self.streams):
                found = await self._reader.depth(self.market.symbol, 1)
                self._tell_tickers(found, now)
                if has_candles:
                    # They are told as complete only once, and trades from before their end may still be on their way.
                    await self.reach(found.sequence)
            self._tell_candles(now)

    def _tell_tickers(self, found: pb.DepthResponse, now: int) -> None:
        if not _TICKERS.isdisjoint(self.streams):
            row = self._day(found)
            self.publish("ticker", answers.day_event, row, now)
            self.publish("miniTicker", answers.short_day_event, row, now)

    def _tell_candles(self, now: int) -> None:
        """Tell the candles of now, and once more those that have ended since the last time."""
        intervals = [stream.removeprefix(KLINE) for stream in self.streams if stream.startswith(KLINE)]
        begun = min((now - self._told_ms) // SECOND_MS + 2, _MOST_CANDLES)
        for interval in intervals:
            for candle in self.candles.latest(interval, now, begun):
                if next_start(interval, candle.start_ms) > self._told_ms:
                    self.publish(KLINE + interval, answers.candle_event, self.market.symbol, candle, interval, now)
        self._told_ms = now

    async def day(self) -> dict[str, Any]:
        """The last 24 hours and the best prices."""
        return self._day(await self._reader.depth(self.market.symbol, 1))

    def _day(self, found: pb.DepthResponse) -> dict[str, Any]:
        symbol, now = self.market.symbol, now_ms()
        best = answers.best_prices(symbol, answers.pairs(found.bids), answers.pairs(found.asks))
        since = now - DAY_MS
        last = self.trades[-1] if self.trades else None
        return answers.day_row(self.candles.since(since), last, best, since, now)


class BookFeed(SharedFeed):
    """The book of a market.  Streams: ``depth``, ``depth5`` to ``depth20``, ``bookTicker``."""

    def __init__(self, reader: ExchangeReader, symbol: str) -> None:
        super().__init__()
        self.symbol = symbol
        self._reader = reader
        self._book: LiveBook = reader.follow(symbol)
        self._bids: dict[int, pb.Level] = {}
        self._asks: dict[int, pb.Level] = {}
        self._told = 0
        self._best: dict[str, Any] = {}
        self._news = asyncio.Event()

    def __str__(self) -> str:
        return f"feed of the book of {self.symbol}"

    def jobs(self) -> list[Callable[[], Awaitable[None]]]:
        """See :class:`SharedFeed`."""
        return [self._tell]

    async def newest(self) -> int:
        """See :class:`SharedFeed`."""
        return (await self._reader.depth(self.symbol, 1)).sequence

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        async with aclosing(aiter(self._book)) as changes:
            async for book in changes:
                bids, asks = book.changes
                self._bids |= {level.price_ticks: level for level in bids}
                self._asks |= {level.price_ticks: level for level in asks}
                self._news.set()
                self.advance(book.sequence)

    def subscribe(self, stream: str, subscriber: Subscriber) -> None:
        """See :class:`SharedFeed`.  The best levels are told at once: until they change, it may take hours."""
        super().subscribe(stream, subscriber)
        if stream in _LEVELS and self._book.is_whole:
            bids, asks = self._book.best(_LEVELS[stream])
            subscriber(StreamEvents([answers.best_levels(self.sequence, bids, asks)]))

    async def _tell(self) -> None:
        while True:
            await self._news.wait()
            # Levels are missing while a book is read again in parts.
            if self._book.is_whole:
                self._news.clear()
                self._tell_changes()
                self._tell_best()
            await asyncio.sleep(_PAUSE_S)

    def _tell_changes(self) -> None:
        changes = (answers.pairs(self._bids.values()), answers.pairs(self._asks.values()))
        self._bids.clear()
        self._asks.clear()
        if changes != ([], []):
            self.publish("depth", answers.book_change, self.symbol, self._told + 1, self.sequence, changes, now_ms())
            self._told = self.sequence

    def _tell_best(self) -> None:
        bids, asks = self._book.best(max(_LEVELS.values()))
        for stream, levels in _LEVELS.items():
            self.publish(stream, answers.best_levels, self.sequence, bids[:levels], asks[:levels])
        best = answers.best_prices(self.symbol, answers.pairs(bids[:1]), answers.pairs(asks[:1]))
        if best != self._best:
            self._best = best
            self.publish("bookTicker", answers.best_prices_event, self.sequence, best)
