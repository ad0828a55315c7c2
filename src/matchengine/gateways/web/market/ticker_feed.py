"""The tickers and the average price of one market, read once a second.  They need none of its single trades."""

import asyncio
from typing import Any, Final

from matchengine.gateways.web.market.charts import Charts
from matchengine.gateways.web.market.market_feeds import TICK_S
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.market.market_tickers import TICKERS, average_event, start_of_day
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.shared_feed import SharedFeed
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle
from matchengine.venue.client.reader import ExchangeReader

_AVERAGE: Final = "avgPrice"
TICKER_STREAMS: Final = frozenset((_AVERAGE, *TICKERS))


class TickerFeed(SharedFeed):
    """Its streams are ``TICKER_STREAMS``, whose events have the ``name``."""

    is_polled = True

    def __init__(
        self,
        reader: ExchangeReader,
        history: MarketHistory,
        charts: Charts,
        clock: GatewayClock,
        symbol: str,
        name: str,
    ) -> None:
        super().__init__()
        self._reader = reader
        self._history = history
        self._charts = charts
        self._clock = clock
        self._symbol = symbol
        self._name = name
        #: The day and its last trade, under the market's sequence and the day's start.
        self._days: dict[tuple[int, int], tuple[Candle, pb.Trade]] = {}
        self._telling = asyncio.Lock()

    def __str__(self) -> str:
        return f"feed of tickers of {self._symbol}"

    async def prepare(self, stream: str) -> None:  # noqa: ARG002 - of the base class
        """See :class:`SharedFeed`.  The read keeps a subscription from being confirmed while the cluster is lost."""
        with self.kept_running():
            await self._reader.depth(self._symbol, 1)

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        while True:
            await asyncio.sleep(TICK_S)
            await self.flush()

    async def flush(self) -> None:
        """See :class:`SharedFeed`."""
        if not self.streams:
            return
        async with self._telling:
            now_ms = self._clock.now_ms()
            book = await self._reader.depth(self._symbol, 1)
            for stream in self.streams:
                self.publish_all(stream, [await self._event(stream, book, now_ms) | {"s": self._name}])

    async def _event(self, stream: str, book: pb.DepthResponse, now_ms: int) -> dict[str, Any]:
        ticker = TICKERS.get(stream)
        if ticker and ticker.start is start_of_day:
            return ticker.event_of(self._symbol, *await self._day(book.sequence, now_ms), book, now_ms)
        last = await self._history.last_trade(self._symbol, book.sequence)
        if ticker:
            return await ticker.event(self._history, last, book, now_ms)
        return await average_event(self._history, last, now_ms)

    async def _day(self, sequence: int, now_ms: int) -> tuple[Candle, pb.Trade]:
        since_ms = start_of_day(now_ms)
        if (sequence, since_ms) not in self._days:
            self._days = {(sequence, since_ms): await self._charts.day(self._symbol, since_ms, None)}
        return self._days[sequence, since_ms]
