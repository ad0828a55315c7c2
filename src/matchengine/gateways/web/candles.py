"""Candles of a market, added up from its trades.

Rules of this file.  There is one series each of seconds, minutes and hours, of which all others are made.  Intervals
without a trade have the price before them and no volume, as at Binance, but there is none before the first trade.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from decimal import Decimal, localcontext
from itertools import compress
from operator import mul
from typing import Final

import msgspec

from matchengine.gateways.web.numbers import EXACT, ZERO, decimal, plain, total
from matchengine.v1.exchange_pb2 import SIDE_BUY
from matchengine.venue.typed_records import TradeRow

SECOND_MS: Final = 1000
_MINUTE_MS: Final = 60 * SECOND_MS
_HOUR_MS: Final = 60 * _MINUTE_MS
DAY_MS: Final = 24 * _HOUR_MS
_WEEK_MS: Final = 7 * DAY_MS
#: The epoch was a Thursday, and weeks begin on Mondays.
_MONDAY_MS: Final = 4 * DAY_MS
_MONTH: Final = "1M"
#: An hour of seconds, a week of minutes and a year of hours, if there are trades in each of them.
_SECONDS: Final = 3600
_MINUTES: Final = 7 * 24 * 60
_HOURS: Final = 366 * 24

INTERVALS: Final = {
    "1s": SECOND_MS,
    **{f"{n}m": n * _MINUTE_MS for n in (1, 3, 5, 15, 30)},
    **{f"{n}h": n * _HOUR_MS for n in (1, 2, 4, 6, 8, 12)},
    "1d": DAY_MS,
    "3d": 3 * DAY_MS,
    "1w": _WEEK_MS,
    _MONTH: 0,
}


def interval_start(interval: str, time_ms: int) -> int:
    """When the interval that contains ``time_ms`` began."""
    if interval == _MONTH:
        day = datetime.fromtimestamp(time_ms / 1000, UTC)
        return int(datetime(day.year, day.month, 1, tzinfo=UTC).timestamp()) * 1000
    length = INTERVALS[interval]
    offset = _MONDAY_MS if length == _WEEK_MS else 0
    return (time_ms - offset) // length * length + offset


def next_start(interval: str, start_ms: int) -> int:
    """When the interval that began at ``start_ms`` ends."""
    length = INTERVALS[interval]
    # 32 days after the first day of a month is always in the next one.
    return start_ms + length if length else interval_start(interval, start_ms + 32 * DAY_MS)


class Candle(msgspec.Struct):
    """Prices and volumes of an interval; ``taker_*`` is what buyers took."""

    start_ms: int
    open: str
    high: str
    low: str
    close: str
    volume: Decimal = ZERO
    quote: Decimal = ZERO
    taker_volume: Decimal = ZERO
    taker_quote: Decimal = ZERO
    first_id: int = -1
    last_id: int = -1
    trades: int = 0

    def add(self, later: Candle) -> None:
        """Extend the candle by a later one, which may be a single trade."""
        self.high = max(self.high, later.high, key=Decimal)
        self.low = min(self.low, later.low, key=Decimal)
        self.close = later.close
        self.volume = total(self.volume, later.volume)
        self.quote = total(self.quote, later.quote)
        self.taker_volume = total(self.taker_volume, later.taker_volume)
        self.taker_quote = total(self.taker_quote, later.taker_quote)
        self.first_id = later.first_id if self.first_id < 0 else self.first_id
        self.last_id = max(self.last_id, later.last_id)
        self.trades += later.trades


def candle_of(trades: Sequence[TradeRow]) -> Candle:
    """A candle of at least one trade, to be added to others."""
    prices = [decimal(trade.price) for trade in trades]
    volumes = [decimal(trade.quantity) for trade in trades]
    buyer_took = [trade.taker_side == SIDE_BUY for trade in trades]
    with localcontext(EXACT):
        quotes = list(map(mul, prices, volumes))
        sums = (volumes, quotes, compress(volumes, buyer_took), compress(quotes, buyer_took))
        volume, quote, taker_volume, taker_quote = (sum(values, ZERO) for values in sums)
    first, last = trades[0], trades[-1]
    ends = (first.price, plain(max(prices)), plain(min(prices)), last.price)
    return Candle(0, *ends, volume, quote, taker_volume, taker_quote, first.trade_id, last.trade_id, len(trades))


class Candles:
    """All candles of a market, as far back as its trades are known."""

    def __init__(self) -> None:
        self._seconds: deque[Candle] = deque(maxlen=_SECONDS)
        self._minutes: deque[Candle] = deque(maxlen=_MINUTES)
        self._hours: deque[Candle] = deque(maxlen=_HOURS)

    def add(self, time_ms: int, trade: Candle) -> None:
        """Add the next trade, or several of one second."""
        for series, length in ((self._seconds, SECOND_MS), (self._minutes, _MINUTE_MS), (self._hours, _HOUR_MS)):
            start = time_ms // length * length
            if series and series[-1].start_ms >= start:
                series[-1].add(trade)
            else:
                series.append(msgspec.structs.replace(trade, start_ms=start))

    def _series_for(self, interval: str) -> deque[Candle]:
        length = INTERVALS[interval]
        if length == SECOND_MS:
            return self._seconds
        return self._minutes if 0 < length < _HOUR_MS else self._hours

    def current(self, interval: str, time_ms: int) -> Candle | None:
        """The candle that contains ``time_ms``; None before the first trade."""
        start = interval_start(interval, time_ms)
        return next(iter(self.range(interval, start, start, 1)), None)

    def range(self, interval: str, since_ms: int, until_ms: int, limit: int) -> list[Candle]:
        """The first ``limit`` candles that begin between the two times, both included."""
        series = self._series_for(interval)
        # There may be no date for a time that is far away.
        if not series or since_ms > until_ms:
            return []
        start = interval_start(interval, max(since_ms, series[0].start_ms))
        start = start if start >= since_ms else next_start(interval, start)
        before = _close_before(series, start)
        merged = _merged(series, interval, start)
        coming = next(merged, None)
        found: list[Candle] = []
        while start <= until_ms and len(found) < limit:
            if coming is not None and coming.start_ms == start:
                found.append(coming)
                coming = next(merged, None)
            else:
                found.append(Candle(start, before, before, before, before))
            before = found[-1].close
            start = next_start(interval, start)
        return found

    def latest(self, interval: str, until_ms: int, limit: int) -> list[Candle]:
        """The last ``limit`` candles that begin up to ``until_ms``."""
        since = interval_start(interval, until_ms)
        for _ in range(limit - 1):
            since = interval_start(interval, since - 1)
        return self.range(interval, since, until_ms, limit)

    def since(self, time_ms: int) -> Candle | None:
        """All trades since a time as one candle; None without a trade."""
        whole: Candle | None = None
        for candle in _from(self._minutes, time_ms):
            if whole is None:
                whole = msgspec.structs.replace(candle)
            else:
                whole.add(candle)
        return whole


def _from(series: deque[Candle], since_ms: int) -> Iterator[Candle]:
    first = bisect_left(series, since_ms, key=lambda candle: candle.start_ms)
    return (series[place] for place in range(first, len(series)))


def _merged(series: deque[Candle], interval: str, since_ms: int) -> Iterator[Candle]:
    """The candles of the series from a time on, added up to those of the interval."""
    merged: Candle | None = None
    for candle in _from(series, since_ms):
        start = interval_start(interval, candle.start_ms)
        if merged is not None and merged.start_ms == start:
            merged.add(candle)
            continue
        if merged is not None:
            yield merged
        merged = msgspec.structs.replace(candle, start_ms=start)
    if merged is not None:
        yield merged


def _close_before(series: deque[Candle], time_ms: int) -> str:
    """The last price before a time, or ``""``."""
    place = bisect_left(series, time_ms, key=lambda candle: candle.start_ms)
    return series[place - 1].close if place else ""
