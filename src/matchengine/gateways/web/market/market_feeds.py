"""The trades and the book of a market, followed for streams and for requests.

Rules of this file.  A request gets the followed book only if that includes everything that the gateway has told its
clients, and a linearizable read that began at most CONFIRMED_S before the request.  Otherwise it gets such a read.

An event of ``depth`` from ``U`` to ``u`` names every price level that has changed in between, because a client's
snapshot may be from any of those moments.  A whole book does not tell which levels came and went before it, so no event
reaches back across one, and the stream is interrupted there.
"""

import asyncio
import math
import time
from bisect import bisect_right
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from itertools import count, groupby
from operator import attrgetter, itemgetter
from typing import Any, Final

from matchengine.errors import GapError
from matchengine.gateways.web.market import market_answers as answers
from matchengine.gateways.web.market.candles import interval_start, start_of_latest
from matchengine.gateways.web.market.market_history import LastTrade, MarketHistory
from matchengine.gateways.web.market.recorded_sums import RecordedSums
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.shared_feed import NOT_BEGUN, SharedFeed, StreamEvents, Subscriber
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.live_books import LiveBook
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import TradeRow

#: The trades in an event of ``lastTrades``.
_LAST_TRADES: Final = 30
#: Streams of books and ``lastTrades`` have at most one event in this time; what changes meanwhile comes with the next.
_PAUSE_S: Final = 0.1
#: For so long, a read vouches for the followed book.  No request gets an older one, also if the cluster is lost.
CONFIRMED_S: Final = 1.0
#: How long a request waits for a change of the book that is on its way, before it reads the cluster instead.
_DUE_S: Final = 0.1
#: Between two events of tickers, candles and average prices.
TICK_S: Final = 1.0
#: Of the candles of a stream that have ended at once, this many of the latest are sent.  More would drop its clients.
_MAX_CANDLES: Final = 10_000
#: Begins the names of streams of candles.
KLINE: Final = "kline_"
#: Streams of the best levels, with the number of levels.
_LEVELS: Final = {"depth5": 5, "depth10": 10, "depth20": 20}


def interval_of(stream: str) -> str:
    """The interval of a stream of candles, whose name may go on after an ``@``."""
    return stream.removeprefix(KLINE).partition("@")[0]


def _after(last_id: int, trades: list[TradeRow]) -> list[TradeRow]:
    return trades[bisect_right(trades, last_id, key=attrgetter("trade_id")) :]


class TradeFeed(SharedFeed):
    """The trades of a market from now on.

    Streams: ``trade``, ``aggTrade``, ``lastTrades`` and ``kline_…``.  Their events have the ``name``, if that differs
    from the symbol.
    """

    #: How many ticks pass between two events of an open candle that is longer than a second.
    ticks_per_candle = 1

    def __init__(
        self,
        reader: ExchangeReader,
        history: MarketHistory,
        clock: GatewayClock,
        symbol: str,
        name: str = "",
        sums: RecordedSums | None = None,
    ) -> None:
        super().__init__(NOT_BEGUN)
        self._sums = sums
        self.symbol = symbol
        self._name = name or symbol
        self._reader = reader
        self._history = history
        self._clock = clock
        self._last_trades: deque[answers.AnyTrade] = deque(maxlen=_LAST_TRADES)
        self._complete_since = 0
        self._told_ms = clock.now_ms()
        self._telling = asyncio.Lock()
        self._news = asyncio.Event()

    def __str__(self) -> str:
        return f"feed of trades of {self.symbol}"

    def jobs(self) -> list[Callable[[], Awaitable[None]]]:
        """See :class:`SharedFeed`."""
        return [self._tick, self._tell_last]

    async def newest(self) -> int:
        """See :class:`SharedFeed`."""
        return (await self._reader.depth(self.symbol, 1)).sequence

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        if self.sequence == NOT_BEGUN:
            await self._begin()
        async with aclosing(self._reader.trade_batches(self.symbol, after=self.sequence)) as batches:
            async for batch in batches:
                if batch.gap:
                    self.tell_gap(batch.complete_since)
                    self._last_trades.clear()
                    self._complete_since = batch.complete_since
                # Trades come again if the first query had them, or if all nodes were lost before the rest of a batch.
                self._add(_after(self._last_trades[-1].trade_id if self._last_trades else 0, batch.trades))
                if not batch.more:
                    self.advance(batch.sequence)

    async def _begin(self) -> None:
        sequence = await self.newest()
        try:
            page = await self._reader.past_trades(self.symbol, limit=_LAST_TRADES, newest=True)
        except GapError as error:
            self._complete_since = error.complete_since
        else:
            self._last_trades.extend(page.trades)
            self._complete_since = page.complete_since
        self.advance(sequence)

    def _add(self, trades: list[TradeRow]) -> None:
        if not trades:
            return
        self._last_trades.extend(trades)
        self._news.set()
        self.publish_all("trade", answers.trade_events(self._name, trades))
        self.publish_all("aggTrade", (answers.aggregate_event(self._name, trade) for trade in trades))

    def welcome(self, stream: str, subscriber: Subscriber) -> None:
        """See :class:`SharedFeed`.  The last trades are told at once: the next one may be hours away."""
        if stream == "lastTrades":
            subscriber(StreamEvents([self._last_trades_event()]))

    async def _tell_last(self) -> None:
        while await self._news.wait():
            self._tell_news()
            await asyncio.sleep(_PAUSE_S)

    def _tell_news(self) -> None:
        if self._news.is_set():
            self._news.clear()
            self.publish("lastTrades", self._last_trades_event)

    def _last_trades_event(self) -> dict[str, Any]:
        complete_since = self._complete_since if len(self._last_trades) < _LAST_TRADES else 0
        return answers.last_trades_event(self._name, self._last_trades, complete_since, self._clock.now_ms())

    async def _tick(self) -> None:
        for tick in count(1):
            await asyncio.sleep(TICK_S)
            await self.flush(with_open_candles=tick % self.ticks_per_candle == 0)

    async def flush(self, *, with_open_candles: bool = True) -> None:
        """See :class:`SharedFeed`."""
        async with self._telling:
            await self._tell_candles(self._clock.now_ms(), with_open_candles=with_open_candles)
        self._tell_news()

    async def tell_ended_candles(self) -> None:
        """Flush if a candle of a stream has ended since the last time; otherwise nothing is read."""
        now = self._clock.now_ms()
        intervals = [interval_of(each) for each in self._candle_streams()]
        if any(interval_start(interval, now) > self._told_ms for interval in intervals):
            await self.catch_up()
            await self.flush()
        elif not intervals:  # a later subscriber is not told the candles from before its time
            self._told_ms = now

    def _candle_streams(self) -> list[str]:
        return [stream for stream in self.streams if stream.startswith(KLINE)]

    async def _tell_candles(self, now: int, *, with_open_candles: bool = True) -> None:
        """Tell the candles of now, and once more those that have ended since the last time."""
        candle_streams = self._candle_streams()
        if not candle_streams:
            self._told_ms = now
            return
        # Not the followed book: candles are told as complete only once, and need all trades from before their end.
        book = await self._reader.depth(self.symbol, 1)
        last = await self._history.last_trade(self.symbol, book.sequence)
        # All are read first, so that no complete candle is told again after a failure.
        events = [(stream, each) for stream in candle_streams for each in await self._candle_events(stream, last, now)]
        self._told_ms = now
        if not with_open_candles:
            events = [(stream, each) for stream, each in events if each["k"]["x"] or each["k"]["i"] == "1s"]
        events.sort(key=lambda each: (each[1]["E"], not each[1]["k"]["x"]))
        for stream, together in groupby(events, itemgetter(0)):
            self.publish_all(stream, map(itemgetter(1), together))

    async def _candle_events(self, stream: str, last: LastTrade, now: int) -> list[dict[str, Any]]:
        interval = interval_of(stream)
        since_ms = interval_start(interval, max(self._told_ms, now - self._clock.most_late_ms))
        since_ms = max(since_ms, start_of_latest(interval, now, _MAX_CANDLES))
        try:
            candles = await self._history.kept_candles(last, interval, since_ms, now, _MAX_CANDLES)
        except GapError as error:
            self.interrupt(str(error), stream)
            return []
        events = [answers.candle_event(self._name, candle, interval, now) for candle in candles]
        if self._sums:
            self._sums.put_into_events(events)
        return events


class BookFeed(SharedFeed):
    """The book of a market.  Streams: ``depth``, ``depth5`` to ``depth20``, ``bookTicker``.

    Their events have the ``name``, if that differs from the symbol.
    """

    def __init__(self, reader: ExchangeReader, symbol: str, name: str = "") -> None:
        super().__init__(NOT_BEGUN)
        self.symbol = symbol
        self._name = name or symbol
        self._reader = reader
        self._book: LiveBook = reader.follow(symbol)
        #: The levels that have changed after the sequence ``_told``.  By price, because the tick size can change.
        self._bids: dict[str, pb.Level] = {}
        self._asks: dict[str, pb.Level] = {}
        self._told = 0
        #: The exchange's time of the last change.  The book's own time also moves with heartbeats.
        self._changed_ns = 0
        self._readings = 0
        self._best: dict[str, Any] = {}
        #: The log index of the newest change of this book that a client has been told of.
        self.due_index = 0
        #: The highest index and sequence that reads of the book have had, and when the latest of them began.
        self._read_index = self._read_sequence = 0
        self._read_s = -math.inf
        self._news = asyncio.Event()

    def __str__(self) -> str:
        return f"feed of the book of {self.symbol}"

    def jobs(self) -> list[Callable[[], Awaitable[None]]]:
        """See :class:`SharedFeed`."""
        return [self._tell]

    async def newest(self) -> int:
        """See :class:`SharedFeed`."""
        return (await self._read_depth(1)).sequence

    async def depth(self, levels: int, min_index: int) -> pb.DepthResponse:
        """The best levels after the log entry ``min_index`` and after ``due_index``, usually without a read."""
        book = self._book
        due = self.due_index
        sequence = self._read_sequence
        # What a read has seen is included as soon as the feed has come to the sequence of that read.
        read_index = self._read_index
        is_confirmed = time.monotonic() < self._read_s + CONFIRMED_S
        if is_confirmed and self.sequence != NOT_BEGUN:
            with suppress(TimeoutError):
                async with asyncio.timeout(_DUE_S):
                    while book.sequence < sequence or max(book.index, read_index) < due:
                        await self._advanced.wait()
                if book.is_whole and max(book.index, read_index) >= max(due, min_index):
                    bids, asks = book.best(levels)
                    return pb.DepthResponse(bids=bids, asks=asks, sequence=book.sequence, last_price=book.last_price)
        return await self._read_depth(levels)

    async def _read_depth(self, levels: int) -> pb.DepthResponse:
        began_s = time.monotonic()
        found = await self._reader.depth(self.symbol, levels)
        self._read_s = max(self._read_s, began_s)
        self._read_index = max(self._read_index, found.index)
        self._read_sequence = max(self._read_sequence, found.sequence)
        return found

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        async with aclosing(aiter(self._book)) as changes:
            async for book in changes:
                if book.readings == self._readings:
                    bids, asks = book.changes
                    self._bids |= {level.price: level for level in bids}
                    self._asks |= {level.price: level for level in asks}
                else:
                    self._begin_depth_again()
                self._changed_ns = book.exchange_time
                self._news.set()
                self.advance(book.sequence)

    def _begin_depth_again(self) -> None:
        self.interrupt(f"{self} has skipped changes; read the book again", "depth")
        self._bids.clear()
        self._asks.clear()
        self._told = self._book.sequence
        self._readings = self._book.readings

    def welcome(self, stream: str, subscriber: Subscriber) -> None:
        """See :class:`SharedFeed`.  The best levels are told at once: until they change, it may take hours."""
        if event := self.best_levels(stream):
            subscriber(StreamEvents([event]))

    def best_levels(self, stream: str) -> dict[str, Any] | None:
        """The present event of a stream of the best levels; None for other streams, and while the book is read."""
        if stream not in _LEVELS or not self._book.is_whole:
            return None
        bids, asks = self._book.best(_LEVELS[stream])
        return answers.best_levels(self.sequence, bids, asks)

    async def _tell(self) -> None:
        while True:
            await self._news.wait()
            self._tell_news()
            await asyncio.sleep(_PAUSE_S)

    async def flush(self) -> None:
        """See :class:`SharedFeed`."""
        self._tell_news()

    def _tell_news(self) -> None:
        # Levels are missing while a book is read again in parts.
        if self._news.is_set() and self._book.is_whole:
            self._news.clear()
            self._tell_changes()
            self._tell_best()

    def _tell_changes(self) -> None:
        changes = (answers.pairs(self._bids.values()), answers.pairs(self._asks.values()))
        self._bids.clear()
        self._asks.clear()
        if changes != ([], []):
            self.publish(
                "depth", answers.book_change, self._name, self._told + 1, self.sequence, changes, self._changed_ns
            )
            self._told = self.sequence

    def _tell_best(self) -> None:
        bids, asks = self._book.best(max(_LEVELS.values()))
        for stream, levels in _LEVELS.items():
            self.publish(stream, answers.best_levels, self.sequence, bids[:levels], asks[:levels])
        best = answers.best_prices(self._name, answers.pairs(bids[:1]), answers.pairs(asks[:1]))
        if best != self._best:
            self._best = best
            self.publish("bookTicker", answers.best_prices_event, self.sequence, best)
