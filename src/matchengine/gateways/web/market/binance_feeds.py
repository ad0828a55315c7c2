"""Feeds whose streams are as slow as Binance's, and tell a new subscriber no more than those do."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final

from matchengine.gateways.web.market.all_markets_feed import AllMarketsFeed
from matchengine.gateways.web.market.market_feeds import TICK_S, BookFeed, TradeFeed
from matchengine.gateways.web.market.stream_names import SLOW
from matchengine.gateways.web.server.shared_feed import StreamEvents, Subscriber
from matchengine.venue.client.reader import ExchangeReader

_SLOW_DEPTH: Final = "depth" + SLOW


class BinanceTradeFeed(TradeFeed):
    """Tells an open candle every other second, unless it is a candle of one second."""

    ticks_per_candle = 2


class BinanceBookFeed(BookFeed):
    """Has each stream of the book a second time, with ``SLOW`` after its name and at most one event in a second."""

    def __init__(self, reader: ExchangeReader, symbol: str, name: str = "") -> None:
        super().__init__(reader, symbol, name)
        #: The event that each stream gets at the next tick.
        self._held: dict[str, Any] = {}

    def jobs(self) -> list[Callable[[], Awaitable[None]]]:
        """See :class:`SharedFeed`."""
        return [*super().jobs(), self._tick]

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(TICK_S)
            self._tell_held()

    async def flush(self) -> None:
        """See :class:`SharedFeed`."""
        await super().flush()
        self._tell_held()

    def _tell_held(self) -> None:
        held = self._held
        self._held = {}
        for stream, event in held.items():
            self.publish_all(stream, [event])

    def welcome(self, stream: str, _subscriber: Subscriber) -> None:
        """See :class:`SharedFeed`.  The best levels come at the next tick, as they do in a busy market at Binance."""
        if event := self.best_levels(stream.removesuffix(SLOW)):
            self._held[stream] = event

    def publish(self, stream: str, event: Callable[..., object], *args: Any, **kwargs: Any) -> None:
        """See :class:`SharedFeed`.  The slow stream gets the event later, together with those that follow."""
        self._held.pop(stream, None)
        super().publish(stream, event, *args, **kwargs)
        slow = stream + SLOW
        # An event that is held has to stay complete, also while nobody subscribes.
        if slow in self._subscribers or slow in self._held:
            later = event(*args, **kwargs)
            must_join = slow == _SLOW_DEPTH and slow in self._held
            self._held[slow] = _joined(self._held[slow], later) if must_join else later

    def interrupt(self, reason: str, stream: str = "") -> None:
        """See :class:`SharedFeed`."""
        if stream in ("", "depth"):
            self._held.pop(_SLOW_DEPTH, None)
        super().interrupt(reason, stream)
        if stream:
            super().interrupt(reason, stream + SLOW)


def _joined(earlier: Any, later: Any) -> dict[str, Any]:
    """Two consecutive events of ``depth`` as one."""
    levels = {side: _latest([*earlier[side], *later[side]]) for side in ("b", "a")}
    return {**later, "U": earlier["U"], **levels}


def _latest(levels: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    return [*dict(levels).items()]


class BinanceAllMarketsFeed(AllMarketsFeed):
    """Tells a subscriber only the tickers that change after its subscription."""

    async def prepare(self, stream: str) -> None:
        """See :class:`SharedFeed`.  The present tickers are told to nobody, so that they count as known."""

        def nobody(_events: StreamEvents) -> None:
            pass

        await super().prepare(stream)
        self.subscribe(stream, nobody)
        try:
            await self.flush()
        finally:
            self.unsubscribe(stream, nobody)

    def welcome(self, stream: str, subscriber: Subscriber) -> None:
        """See :class:`SharedFeed`."""
