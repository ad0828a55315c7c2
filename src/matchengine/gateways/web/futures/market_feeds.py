"""The feeds of contracts: those of the spot market with the events of Binance's futures, and the marks."""

import asyncio
import math
import time
from collections.abc import Iterable
from itertools import count
from typing import Any, Final

from matchengine.gateways.web.market.all_markets_feed import AllMarketsFeed
from matchengine.gateways.web.market.listing import ProductRules
from matchengine.gateways.web.market.market_answers import TradeEvent
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.market.market_feeds import TICK_S, BookFeed, TradeFeed
from matchengine.gateways.web.market.markets import PERPETUAL, futures_name, is_perpetual
from matchengine.gateways.web.market.stand_ins import quoted_in_futures
from matchengine.gateways.web.market.ticker_feed import TickerFeed
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.numbers import fixed, milliseconds
from matchengine.gateways.web.server.shared_feed import MAX_LINGER_S, SharedFeed, StreamEvents, Subscriber
from matchengine.v1 import futures_pb2
from matchengine.venue.client.reader import ExchangeReader

#: Ends the name of a stream of candles whose events are those of a continuous contract.
CONTINUOUS: Final = "@continuous"
#: Ends the name of a stream of marks that has an event in every second.  The others have one in three.
EVERY_SECOND: Final = "@1s"
_SLOW_TICKS: Final = 3
#: For so long, orders may be judged by the marks of a read.
_MAX_AGE_S: Final = 5.0
#: The fields of the spot market's events of tickers and trades that futures lack.
ONLY_IN_SPOT: Final = frozenset("xbBaA")


def _ticker(event: Any) -> dict[str, Any]:
    return {letter: value for letter, value in event.items() if letter not in ONLY_IN_SPOT}


def aggregate(row: dict[str, Any]) -> dict[str, Any]:
    """An aggregate trade of the spot market in the form of futures."""
    return {letter: value for letter, value in row.items() if letter != "M"} | {"nq": row["q"]}


class _TradeFeed(TradeFeed):
    def publish_all(self, stream: str, events: Iterable[object]) -> None:
        super().publish_all(stream, (self._converted(stream, event) for event in events))

    def _converted(self, stream: str, event: Any) -> dict[str, Any]:
        if isinstance(event, TradeEvent):
            trade = {"t": event.trade_id, "p": event.price, "q": event.quantity, "X": "MARKET", "m": event.buyer_made}
            return {"e": "trade", "E": event.event_ms, "T": event.time_ms, "s": self._name, **trade}
        if stream == "aggTrade":
            return aggregate(event)
        if stream.endswith(CONTINUOUS):
            candle = {letter: value for letter, value in event["k"].items() if letter != "s"}
            return {"e": "continuous_kline", "E": event["E"], "ps": self._name, "ct": "PERPETUAL", "k": candle}
        return dict(event)


class _TickerFeed(TickerFeed):
    def publish_all(self, stream: str, events: Iterable[object]) -> None:
        super().publish_all(stream, map(_ticker, events))


class _BookFeed(BookFeed):
    """Each event of depth begins at the last update of the previous one.

    Clients wait for an event that has the update of their snapshot between ``U`` and ``u``, both included.
    """

    def __init__(self, reader: ExchangeReader, symbol: str) -> None:
        super().__init__(reader, symbol, futures_name(symbol))
        #: The last update that each stream of the best levels has told.
        self._last_told: dict[str, int] = {}

    def subscribe(self, stream: str, subscriber: Subscriber) -> None:
        # All subscribers get the same ``pu``, so the others must have the update at which the new one begins.
        self._tell_news()
        super().subscribe(stream, subscriber)

    def welcome(self, stream: str, subscriber: Subscriber) -> None:
        if event := self.best_levels(stream):
            subscriber(StreamEvents([self._converted(stream, event)]))

    def publish_all(self, stream: str, events: Iterable[object]) -> None:
        super().publish_all(stream, (self._converted(stream, event) for event in events))

    def _converted(self, stream: str, event: Any) -> dict[str, Any]:
        time_ms = milliseconds(self._changed_ns)
        common = {"E": time_ms, "T": time_ms, "s": self._name}
        if stream == "bookTicker":
            return {"e": "bookTicker", **event, **common}
        if stream == "depth":
            previous = event["U"] - 1
            return {**event, **common, "U": previous, "pu": previous}
        last = event["lastUpdateId"]
        previous = self._last_told.get(stream, last)
        self._last_told[stream] = last
        levels = {"b": event["bids"], "a": event["asks"]}
        return {"e": "depthUpdate", **common, "U": previous, "u": last, "pu": previous, **levels}


class _AllMarketsFeed(AllMarketsFeed):
    def welcome(self, stream: str, subscriber: Subscriber) -> None:
        if told := self._told.get(stream):
            subscriber(StreamEvents([[_ticker(ticker.event) for ticker in told.values()]]))

    def publish_all(self, stream: str, events: Iterable[Any]) -> None:
        super().publish_all(stream, ([*map(_ticker, tickers)] for tickers in events))


class ContractData(MarketData):
    """The books and the trades of contracts."""

    product = ProductRules(PERPETUAL, is_perpetual, quoted_in_futures)
    ticker_feed = _TickerFeed

    def _trade_feed(self, symbol: str) -> TradeFeed:
        sums = self.recorded_sums(symbol)
        return _TradeFeed(self.server.reader, self.history, self.server.clock, symbol, self.name_of(symbol), sums)

    def _book_feed(self, symbol: str) -> BookFeed:
        return _BookFeed(self.server.reader, symbol)

    def _feed_of_all_markets(self, _key: None) -> AllMarketsFeed:
        return _AllMarketsFeed(self.table, self.server.clock)


class MarkFeed(SharedFeed):
    """The marks of all contracts, read every second.  A stream has the name of a symbol, or none for all of them."""

    # Many bots send an order only now and then.
    min_linger_s = MAX_LINGER_S
    is_polled = True

    def __init__(self, reader: ExchangeReader, clock: GatewayClock) -> None:
        super().__init__()
        self._reader = reader
        self._clock = clock
        self._contracts: dict[str, futures_pb2.Contract] = {}
        self._index = 0
        self._read_s = -math.inf

    def __str__(self) -> str:
        return "feed of marks"

    def recent_mark(self, symbol: str) -> str | None:
        """The mark of a contract, which is empty before its first trade; None if the feed may be out of date."""
        is_current = symbol in self._contracts and time.monotonic() < self._read_s + _MAX_AGE_S
        return self._contracts[symbol].mark_price if is_current else None

    async def read_mark(self, symbol: str) -> str:
        """The present mark of a contract; empty if there is no such contract."""
        await self._read()
        return self._contracts[symbol].mark_price if symbol in self._contracts else ""

    async def _read(self) -> None:
        began_s = time.monotonic()
        found = await self._reader.contracts()
        if found.index >= self._index:
            self._index = found.index
            self._read_s = began_s
            self._contracts = {it.instrument.symbol: it for it in found.contracts if is_perpetual(it.instrument)}

    async def newest(self) -> int:
        """See :class:`SharedFeed`.  The read keeps a subscription from being confirmed while the cluster is lost."""
        await self._read()
        return self.sequence

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        for tick in count(1):
            await asyncio.sleep(TICK_S)
            await self._read()
            self._tell([each for each in self.streams if each.endswith(EVERY_SECOND) or tick % _SLOW_TICKS == 0])

    async def flush(self) -> None:
        """See :class:`SharedFeed`."""
        self._tell(self.streams)

    def _tell(self, streams: list[str]) -> None:
        now_ms = self._clock.now_ms()
        marked = {symbol: contract for symbol, contract in self._contracts.items() if contract.mark_price}
        for stream in streams:
            symbol = stream.removesuffix(EVERY_SECOND)
            if symbol in marked:
                self.publish_all(stream, [_mark_event(marked[symbol], now_ms)])
            elif marked and not symbol:
                self.publish_all(stream, [[_mark_event(contract, now_ms) for contract in marked.values()]])


def _mark_event(contract: futures_pb2.Contract, now_ms: int) -> dict[str, Any]:
    """The venue has no index, so the mark stands in for that and for the estimated settlement price."""
    mark = fixed(contract.mark_price)
    return {
        "e": "markPriceUpdate",
        "E": now_ms,
        "s": futures_name(contract.instrument.symbol),
        "p": mark,
        "i": mark,
        "P": mark,
        "r": fixed(contract.funding_rate),
        "T": milliseconds(contract.next_funding_time),
    }
