"""The tickers of all markets, for streams such as ``!miniTicker@arr``.

Rules of this file.  The feed subscribes to no market.  Each second, it reads all markets at once, for each length of
a window.  A ticker is made again only after a trade, or when the start of its window moves to the next minute.
"""

import asyncio
from functools import partial
from operator import attrgetter
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.market.market_feeds import TICK_S
from matchengine.gateways.web.market.market_table import Market, MarketTable, Wanted
from matchengine.gateways.web.market.market_tickers import TICKERS, TickerStream
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.shared_feed import SharedFeed, StreamEvents, Subscriber
from matchengine.v1 import exchange_pb2 as pb

#: If more markets trade between two events, the pause grows in proportion, which bounds the load of the nodes.
_MARKETS_PER_TICK: Final = 100
#: The times of an event, which change without a trade.
_TIMES: Final = dict.fromkeys("EOC")


class _Ticker(NamedTuple):
    """The ``event`` of a market, and the id of the last trade in its window."""

    event: dict[str, Any]
    last_trade_id: int


class _Told(NamedTuple):
    """The ``event`` that a stream has made of a ``ticker``, with its times."""

    ticker: _Ticker
    event: dict[str, Any]


class AllMarketsFeed(SharedFeed):
    """Each event is a list of the changed tickers of a product's markets, if they have ever traded."""

    is_polled = True

    def __init__(self, table: MarketTable, clock: GatewayClock) -> None:
        super().__init__()
        self._table = table
        self._clock = clock
        #: What each stream has told of each market.
        self._told: dict[str, dict[str, _Told]] = {}
        #: How many markets have traded between the last two events.
        self._traded = 0
        self._telling = asyncio.Lock()

    def __str__(self) -> str:
        return "feed of all markets"

    def welcome(self, stream: str, subscriber: Subscriber) -> None:
        """See :class:`SharedFeed`.  The first event has all markets: a quiet one may not change for hours."""
        if told := self._told.get(stream):
            subscriber(StreamEvents([[ticker.event for ticker in told.values()]]))

    async def newest(self) -> int:
        """See :class:`SharedFeed`.  The read keeps a subscription from being confirmed while the cluster is lost."""
        await self._table.read_listing()
        return self.sequence

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        while True:
            await asyncio.sleep(TICK_S * max(1, self._traded / _MARKETS_PER_TICK))
            await self.flush()

    async def flush(self) -> None:
        """Tell what has changed since the last time."""
        async with self._telling:
            self._told = {stream: told for stream, told in self._told.items() if stream in self.streams}
            self._traded = 0
            # Before the reads, so that an event lacks nothing from before its time, however long they take.
            now_ms = self._clock.now_ms()
            by_start: dict[int, list[Market]] = {}
            for stream in self.streams:
                start_ms = TICKERS[stream].start(now_ms)
                if start_ms not in by_start:
                    wanted = Wanted(window_start_ms=start_ms)
                    by_start[start_ms] = await self._table.read_all(attrgetter("quoted"), wanted)
                await self._tell_changes(stream, by_start[start_ms], now_ms)

    async def _tell_changes(self, stream: str, markets: list[Market], now_ms: int) -> None:
        tickers = await self._table.answers(("stream", stream), markets, partial(_ticker_of, TICKERS[stream]))
        told = self._told.get(stream, {})
        kept: dict[str, _Told] = {}
        fresh: dict[str, _Told] = {}
        for market, ticker in zip(markets, tickers, strict=True):
            before = told.get(market.symbol)
            if before is not None and before.ticker is ticker:
                kept[market.symbol] = before
            elif ticker is not None:
                times = {letter: now_ms for letter in "EC" if letter in ticker.event}
                fresh[market.symbol] = _Told(ticker, ticker.event | times)
        # The first round has all markets, however quiet they are.
        if stream in self._told:
            self._traded = max(self._traded, sum(_has_traded(it, told.get(symbol)) for symbol, it in fresh.items()))
        self._told[stream] = kept | fresh
        events = [it.event for symbol, it in fresh.items() if symbol not in told or _differ(it, told[symbol])]
        if events:
            self.publish_all(stream, [events])


def _ticker_of(kind: TickerStream, market: Market) -> _Ticker | None:
    window, last = market.window()
    if not last.price:
        return None
    return _Ticker(kind.event_of(market.name, window, last, pb.DepthResponse(), 0), window.last_trade_id)


def _has_traded(now: _Told, before: _Told | None) -> bool:
    return before is None or now.ticker.last_trade_id > before.ticker.last_trade_id


def _differ(one: _Told, other: _Told) -> bool:
    return one.event | _TIMES != other.event | _TIMES
