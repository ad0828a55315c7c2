"""Candles of a market: their intervals, and the sums of their trades.

Rules of this file.  Intervals without a trade have the price before them and no volume, as at Binance, but there is no
candle before the first trade.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from decimal import Decimal, localcontext
from itertools import compress
from operator import mul
from typing import Final

import msgspec

from matchengine.gateways.web.numbers import EXACT, ZERO, decimal, milliseconds, plain, total
from matchengine.v1 import journal_pb2
from matchengine.v1.exchange_pb2 import SIDE_BUY
from matchengine.venue.typed_records import TradeRow

SECOND_MS: Final = 1000
_MINUTE_MS: Final = 60 * SECOND_MS
_HOUR_MS: Final = 60 * _MINUTE_MS
DAY_MS: Final = 24 * _HOUR_MS
_WEEK_MS: Final = 7 * DAY_MS
#: The epoch was a Thursday, and weeks begin on Mondays.
_MONDAY_MS: Final = 4 * DAY_MS
MONTH: Final = "1M"

INTERVALS: Final = {
    "1s": SECOND_MS,
    **{f"{n}m": n * _MINUTE_MS for n in (1, 3, 5, 15, 30)},
    **{f"{n}h": n * _HOUR_MS for n in (1, 2, 4, 6, 8, 12)},
    "1d": DAY_MS,
    "3d": 3 * DAY_MS,
    "1w": _WEEK_MS,
    MONTH: 0,
}


def interval_start(interval: str, time_ms: int) -> int:
    """When the interval that contains ``time_ms`` began."""
    if interval == MONTH:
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


def first_start(interval: str, time_ms: int) -> int:
    """When the first interval begins that does not begin before ``time_ms``."""
    start = interval_start(interval, time_ms)
    return start if start == time_ms else next_start(interval, start)


def start_of_latest(interval: str, until_ms: int, count: int) -> int:
    """The start of the first of the last ``count`` intervals up to ``until_ms``; the epoch at the earliest."""
    start = interval_start(interval, until_ms)
    if interval != MONTH:
        return max(0, start - (count - 1) * INTERVALS[interval])
    for _ in range(count - 1):
        start = interval_start(interval, max(0, start - 1))
    return start


class Kline(msgspec.Struct, frozen=True, gc=False):
    """A candle with the sums that Binance tells; ``taker_*`` is what buyers took."""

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

    def joined(self, later: Kline) -> Kline:
        """The candle with the trades of a later one as well."""
        if not self.trades:
            return msgspec.structs.replace(later, start_ms=self.start_ms)
        return Kline(
            self.start_ms,
            self.open,
            max(self.high, later.high, key=Decimal),
            min(self.low, later.low, key=Decimal),
            later.close,
            total(self.volume, later.volume),
            total(self.quote, later.quote),
            total(self.taker_volume, later.taker_volume),
            total(self.taker_quote, later.taker_quote),
            self.first_id,
            later.last_id,
            self.trades + later.trades,
        )


def flat(start_ms: int, price: str) -> Kline:
    """A candle without a trade."""
    return Kline(start_ms, price, price, price, price)


def candle_in(found: journal_pb2.Candle) -> Kline:
    """A candle of the journal."""
    sums = (found.volume, found.notional, found.taker_buy_volume, found.taker_buy_notional)
    volume, quote, taker_volume, taker_quote = (Decimal(text or 0) for text in sums)
    prices, ids = (found.open, found.high, found.low, found.close), (found.first_trade_id, found.last_trade_id)
    return Kline(milliseconds(found.time), *prices, volume, quote, taker_volume, taker_quote, *ids, found.trades)


def candle_of(trades: Sequence[TradeRow]) -> Kline:
    """A candle of at least one trade, which begins with the first."""
    prices = [decimal(trade.price) for trade in trades]
    volumes = [decimal(trade.quantity) for trade in trades]
    buyer_took = [trade.taker_side == SIDE_BUY for trade in trades]
    with localcontext(EXACT):
        quotes = list(map(mul, prices, volumes))
        sums = (volumes, quotes, compress(volumes, buyer_took), compress(quotes, buyer_took))
        volume, quote, taker_volume, taker_quote = (sum(values, ZERO) for values in sums)
    first, last = trades[0], trades[-1]
    ends = (first.price, plain(max(prices)), plain(min(prices)), last.price)
    start_ms, ids = milliseconds(first.exchange_time), (first.trade_id, last.trade_id)
    return Kline(start_ms, *ends, volume, quote, taker_volume, taker_quote, *ids, len(trades))


class Window(msgspec.Struct):
    """The trades from the start of ``candle`` up to the one with ``last_id``, added up."""

    candle: Kline
    last_id: int
    last_quantity: str = "0"

    def add(self, later: Kline, last_quantity: str) -> None:
        """Add the next trades."""
        self.candle = self.candle.joined(later)
        self.last_id, self.last_quantity = max(self.last_id, later.last_id), last_quantity


class CandleSeries(msgspec.Struct):
    """The ``candles`` with trades from ``since_ms`` on, up to the trade with ``last_id``.

    ``before`` is the last price before them, or empty.
    """

    interval: str
    since_ms: int
    before: str
    last_id: int
    candles: dict[int, Kline] = {}

    def extend(self, candles: Iterable[Kline]) -> None:
        """Add the next trades, in candles of which each lies within one interval."""
        for later in candles:
            start = interval_start(self.interval, later.start_ms)
            if start < self.since_ms:
                self.before = later.close
            else:
                self.candles[start] = self.candles.get(start, flat(start, "")).joined(later)
            self.last_id = max(self.last_id, later.last_id)

    def first(self, limit: int, until_ms: int) -> list[Kline]:
        """The first ``limit`` candles that begin up to ``until_ms``, also those without trades."""
        start, price = self.since_ms if self.before else min(self.candles, default=until_ms + 1), self.before
        found: list[Kline] = []
        while start <= until_ms and len(found) < limit:
            found.append(self.candles.get(start) or flat(start, price))
            start, price = next_start(self.interval, start), found[-1].close
        return found

    def drop_ended(self, now_ms: int) -> None:
        """Begin with the interval that contains ``now_ms``."""
        self.since_ms = max(self.since_ms, interval_start(self.interval, now_ms))
        for start in [start for start in self.candles if start < self.since_ms]:
            self.before = self.candles.pop(start).close
