"""The tickers of all markets, for streams such as ``!miniTicker@arr``.

Rules of this file.  The feed subscribes to no market.  Each second, one read shows which markets have changed, and only
those are read further.  A window is added up again only after a trade, or when its start moves to the next minute.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.market.market_feeds import TICK_S
from matchengine.gateways.web.market.market_history import LastTrade, MarketHistory
from matchengine.gateways.web.market.market_tickers import TICKERS
from matchengine.gateways.web.market.stand_ins import quoted_in_spot
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.shared_feed import SharedFeed, StreamEvents, Subscriber
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.reader import ExchangeReader

#: Reads many markets, a few at a time.
type ReadEach = Callable[[Sequence[str], Callable[[str], Awaitable[Any]]], Awaitable[list[Any]]]

#: If more markets change between two events, the pause grows in proportion, which bounds the load of the nodes.
_MARKETS_PER_TICK: Final = 100
#: The times of an event, which change without a trade.
_TIMES: Final = dict.fromkeys("EOC")


class _Ticker(NamedTuple):
    """The ``event`` of a market, with the last trade and the start of the window from which it was made."""

    last: LastTrade
    start_ms: int
    event: dict[str, Any]


class AllMarketsFeed(SharedFeed):
    """Each event is a list of the changed tickers of the markets that ``select`` names, if they have ever traded."""

    is_polled = True

    def __init__(
        self,
        reader: ExchangeReader,
        history: MarketHistory,
        read_each: ReadEach,
        clock: GatewayClock,
        select: Callable[[Sequence[pb.Instrument]], dict[str, str]] = quoted_in_spot,
    ) -> None:
        super().__init__()
        self._select = select
        self._reader = reader
        self._history = history
        self._read_each = read_each
        self._clock = clock
        #: What clients call each market.
        self._names: dict[str, str] = {}
        self._sequences: dict[str, int] = {}
        self._last_trades: dict[str, LastTrade] = {}
        #: What each stream has told of each market.
        self._told: dict[str, dict[str, _Ticker]] = {}
        self._changed = 0
        self._telling = asyncio.Lock()

    def __str__(self) -> str:
        return "feed of all markets"

    def welcome(self, stream: str, subscriber: Subscriber) -> None:
        """See :class:`SharedFeed`.  The first event has all markets: a quiet one may not change for hours."""
        if told := self._told.get(stream):
            subscriber(StreamEvents([[ticker.event for ticker in told.values()]]))

    async def newest(self) -> int:
        """See :class:`SharedFeed`.  The read keeps a subscription from being confirmed while the cluster is lost."""
        await self._reader.instruments(listed_only=True)
        return self.sequence

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        while True:
            await asyncio.sleep(TICK_S * max(1, self._changed / _MARKETS_PER_TICK))
            await self.flush()

    async def flush(self) -> None:
        """Tell what has changed since the last time."""
        async with self._telling:
            self._told = {stream: self._told.get(stream, {}) for stream in self.streams}
            # Before the reads, so that an event lacks nothing from before its time, however long they take.
            now = self._clock.now_ms()
            if self._told:
                await self._read_last_trades()
            for stream in self._told:
                await self._tell_changes(stream, now)

    async def _read_last_trades(self) -> None:
        listed = await self._reader.instruments(with_sequences=True, listed_only=True)
        markets = zip(listed.instruments, listed.sequences, strict=True)
        names = self._select(listed.instruments)
        sequences = {market.symbol: sequence for market, sequence in markets if market.symbol in names}
        changed = [symbol for symbol, sequence in sequences.items() if sequence != self._sequences.get(symbol)]
        found = await self._read_each(changed, lambda symbol: self._history.last_trade(symbol, sequences[symbol]))
        known = self._last_trades | dict(zip(changed, found, strict=True))
        # The first round reads all markets, however quiet they are.
        self._changed = len(changed) if self._sequences else 0
        self._names = names
        self._sequences = sequences
        self._last_trades = {symbol: known[symbol] for symbol in sequences}

    async def _tell_changes(self, stream: str, now: int) -> None:
        kind = TICKERS[stream]
        told = self._told[stream]
        traded, start_ms = (
            {symbol: last for symbol, last in self._last_trades.items() if last.trade.price},
            kind.start(now),
        )

        async def read(symbol: str) -> _Ticker:
            last = traded[symbol]
            event = await kind.event(self._history, last, pb.DepthResponse(), now)
            return _Ticker(last, start_ms, event | {"s": self._names[symbol]})

        kept = {symbol: it for symbol, it in told.items() if (it.last, it.start_ms) == (traded.get(symbol), start_ms)}
        due = [symbol for symbol in traded if symbol not in kept]
        fresh: dict[str, _Ticker] = dict(zip(due, await self._read_each(due, read), strict=True))
        self._told[stream] = kept | fresh
        events = [it.event for symbol, it in fresh.items() if symbol not in told or _differ(it, told[symbol])]
        if events:
            self.publish_all(stream, [events])


def _differ(one: _Ticker, other: _Ticker) -> bool:
    return one.event | _TIMES != other.event | _TIMES
