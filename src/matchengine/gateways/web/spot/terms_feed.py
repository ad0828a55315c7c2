"""What a strict gateway needs to know of a market, followed so that a usual order needs no read.

Rules of this file.  The average price is never computed here.  It lies between the lowest and the highest price that
the market has had since the feed has read the trades of the last minutes.  The status tells those prices for one day
only, so the trades are read again for each new day.  A feed that is not current says so, and requests read instead.
"""

import math
import time
from contextlib import aclosing
from decimal import Decimal
from typing import Final

from matchengine.gateways.web.market.candles import interval_start
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.market.market_tickers import start_of_average
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.numbers import ZERO, milliseconds
from matchengine.gateways.web.server.shared_feed import MAX_LINGER_S, SharedFeed
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.gateways.web.spot import filters
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.reader import ExchangeReader

#: A node repeats the status of a quiet market after 4 seconds.
_MAX_SILENCE_S: Final = 5.0


class TermsFeed(SharedFeed):
    """A market's ``status``, its ``filters``, and the prices ``low`` and ``high``, which are 0 before any trade."""

    # Many bots send an order only now and then.
    min_linger_s = MAX_LINGER_S

    def __init__(
        self, reader: ExchangeReader, history: MarketHistory, clock: GatewayClock, strict: StrictRules, symbol: str
    ) -> None:
        super().__init__()
        self.symbol = symbol
        self.status = pb.InstrumentStatusResponse()
        self.filters: list[filters.Row] = []
        self.low = ZERO
        self.high = ZERO
        self._reader = reader
        self._history = history
        self._clock = clock
        self._strict = strict
        self._heard_s = -math.inf
        #: The day for which the trades before it have been read.
        self._known_day: object = None
        #: The log index of the last trade in a response.
        self._traded_index = 0
        #: That index when the range of prices began again.  A status from before it may lack such a trade.
        self._due_index = 0

    def __str__(self) -> str:
        return f"feed of the status of {self.symbol}"

    @property
    def is_current(self) -> bool:
        """Whether orders may be judged by it."""
        is_heard = time.monotonic() < self._heard_s + _MAX_SILENCE_S
        return is_heard and self._known_day == _day_of(self.status) and self.status.index >= self._due_index

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        try:
            async with aclosing(self._reader.follow_status(self.symbol)) as statuses:
                async for status in statuses:
                    if status.instrument.delisted:
                        return
                    heard_s = time.monotonic()
                    self.note_status(status)
                    if self._known_day != _day_of(self.status):
                        await self._begin_day()
                    self._heard_s = heard_s
        finally:
            self._known_day = None

    async def _begin_day(self) -> None:
        status = self.status
        now_ms = self._clock.now_ms()
        self._known_day = None
        self._due_index = self._traded_index
        self.low = self.high = ZERO
        self._include(status.low, status.high, status.last_price)
        if status.last_price and not day_includes_average(status, now_ms):
            last = await self._history.last_trade(self.symbol)
            window = await self._history.window(last, start_of_average(now_ms))
            self._include(window.low, window.high)
        self._known_day = _day_of(status)

    def note_status(self, status: pb.InstrumentStatusResponse) -> None:
        """Take a status, unless a later one is known."""
        known = self.status
        if status.index < known.index:
            return
        self._include(status.low, status.high, status.last_price)
        if status.index < self._traded_index:
            status.last_price = known.last_price
        self.status = status
        has_same_rules = status.rules == known.rules and status.instrument == known.instrument
        if not has_same_rules or filters.follow_the_price(status.rules):
            self.filters = filters.of_terms(status, self._strict)

    def note_trade(self, price: str, index: int) -> None:
        """Take a trade that a client is told of, before the status has it."""
        status = self.status
        if index < max(status.index, self._traded_index):
            self._include(price)
            return
        self._traded_index = index
        if price == status.last_price:
            return
        self._include(price)
        status.last_price = price
        if filters.follow_the_price(status.rules):
            self.filters = filters.of_terms(status, self._strict)

    def _include(self, *prices: str) -> None:
        for price in filter(None, map(Decimal, filter(None, prices))):
            self.low = min(self.low or price, price)
            self.high = max(self.high, price)


def day_includes_average(status: pb.InstrumentStatusResponse, now_ms: int) -> bool:
    """Whether the day's ``low`` and ``high`` include all trades of the average price.  Sessions have their own days."""
    midnight_ms = interval_start("1d", milliseconds(status.exchange_time))
    return bool(status.low) and not status.phase_ends and midnight_ms <= start_of_average(now_ms)


def _day_of(status: pb.InstrumentStatusResponse) -> object:
    """A value that changes whenever the statistics of the day may have begun again."""
    return status.open, status.phase_ends, interval_start("1d", milliseconds(status.exchange_time))
