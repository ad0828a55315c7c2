"""The latest candles of one market and interval, with the rows and sums that were made of them.

Rules of this file.  A chart has every trade up to ``last`` whose time is not before ``since_ms``.  A trade goes to the
candle of its time, even if that is closed, as after a repair of the exchange's time.  No trade is added twice.
"""

import time
from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.market.candles import INTERVALS, candle_of, flat, interval_start, joined, next_start
from matchengine.gateways.web.market.market_answers import candle_row
from matchengine.gateways.web.server.numbers import NS_IN_MS, milliseconds
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle

_MINUTE_MS: Final = INTERVALS["1m"]
#: A window is made of sums of these lengths, so that a day has about 20 pieces.
_SPANS_MS: Final = [minutes * _MINUTE_MS for minutes in (216, 36, 6)]
_START: Final = itemgetter(0)
_CLOSE: Final = itemgetter(4)


class _Sum(NamedTuple):
    """The trades from one time until another, as one candle or as none."""

    span_ms: tuple[int, int]
    pieces: list[Candle]


class Chart:
    """``before`` is the last trade before ``since_ms``, or empty if there is none."""

    def __init__(self, interval: str, since_ms: int, before: pb.Trade, last: pb.Trade) -> None:
        self.interval = interval
        self.since_ms = since_ms
        self.last = last
        #: When the journal was last seen to keep the chart's period.
        self.checked_s = time.monotonic()
        #: The candles with trades, by their starts.
        self.candles: dict[int, Candle] = {}
        self._before = before
        #: Consecutive rows from the first candle on, as far as they were asked for.
        self._rows: list[list[Any]] = []
        #: The sums of the spans that were asked for, by start and length; None without a trade.
        self._sums: dict[tuple[int, int], Candle | None] = {}
        #: Of the last window, without its last minute.
        self._earlier: _Sum | None = None

    def start_of(self, trade: pb.Trade) -> int:
        """When the candle of a trade begins."""
        return interval_start(self.interval, milliseconds(trade.exchange_time))

    def add_trades(self, trades: Iterable[pb.Trade]) -> None:
        """Add consecutive trades, among which is each one that follows ``last``."""
        new = [trade for trade in trades if trade.trade_id > self.last.trade_id]
        for start_ms, group in groupby(new, self.start_of):
            known = self.candles.get(start_ms)
            # A candle from the nodes may be newer than ``last``.
            lacking = [trade for trade in group if known is None or trade.trade_id > known.last_trade_id]
            if start_ms < self.since_ms:
                self._note_earlier(lacking[-1])
            elif lacking:
                added = candle_of(start_ms, lacking)
                self._put(start_ms, added if known is None else joined(start_ms, [known, added]))
        if new:
            self.last = new[-1]

    def add_sums(self, sums: Iterable[Candle], last: pb.Trade) -> None:
        """Take the nodes' sums for all candles that have changed up to ``last``, unless the chart has newer ones."""
        for start_ms, group in groupby(sums, lambda each: interval_start(self.interval, milliseconds(each.time))):
            pieces = [*group]
            is_whole = len(pieces) == 1 and pieces[0].time == start_ms * NS_IN_MS
            candle = pieces[0] if is_whole else joined(start_ms, pieces)
            known = self.candles.get(start_ms)
            if known is None or known.trades < candle.trades:
                self._put(start_ms, candle)
        if last.trade_id > self.last.trade_id:
            self.last = last

    def _put(self, start_ms: int, candle: Candle) -> None:
        self.candles[start_ms] = candle
        if self._earlier and start_ms < self._earlier.span_ms[1]:
            self._earlier = None
        # Later candles without trades repeat its close.
        del self._rows[bisect_left(self._rows, start_ms, key=_START) :]
        for span_ms in _SPANS_MS:
            self._sums.pop((start_ms - start_ms % span_ms, span_ms), None)

    def _note_earlier(self, trade: pb.Trade) -> None:
        # The candles of a distant past all have the id 0.
        if trade.trade_id >= self._before.trade_id:
            self._before = trade

    def drop_before(self, since_ms: int) -> None:
        """Forget the candles before the one that begins at ``since_ms``."""
        if since_ms <= self.since_ms:
            return
        self.since_ms = since_ms
        for start_ms in [each for each in self.candles if each < since_ms]:
            dropped = self.candles.pop(start_ms)
            self._note_earlier(pb.Trade(trade_id=dropped.last_trade_id, price=dropped.close))
        del self._rows[: bisect_left(self._rows, since_ms, key=_START)]
        self._sums = {span: each for span, each in self._sums.items() if _START(span) >= since_ms}

    def rows(self, since_ms: int, until_ms: int) -> list[list[Any]]:
        """The rows of ``klines`` that begin between two times, both included.  Callers must not change a row."""
        rows = self._rows
        begins_flat = self._before.price and self.since_ms not in self.candles
        if begins_flat and rows[:1] != [candle_row(flat(self.since_ms, self._before.price), self.interval)]:
            rows.clear()  # after a repair of the time, another trade is the last one before the chart
        if rows:
            start_ms = next_start(self.interval, _START(rows[-1]))
        elif self._before.price:
            start_ms = self.since_ms
        else:
            start_ms = min(self.candles, default=until_ms + 1)
        while start_ms <= until_ms:
            price = _CLOSE(rows[-1]) if rows else self._before.price
            rows.append(candle_row(self.candles.get(start_ms) or flat(start_ms, price), self.interval))
            start_ms = next_start(self.interval, start_ms)
        return rows[bisect_left(rows, since_ms, key=_START) : bisect_right(rows, until_ms, key=_START)]

    def window(self, since_ms: int) -> Candle:
        """The sum of a chart of minutes, from ``since_ms`` up to the minute of the last trade."""
        last_ms = self.start_of(self.last)
        # The earlier minutes are added up once a minute.
        if self._earlier is None or self._earlier.span_ms != (since_ms, last_ms):
            closed = self._pieces(since_ms, last_ms)
            self._earlier = _Sum((since_ms, last_ms), [joined(since_ms, closed)] if closed else [])
        pieces = self._earlier.pieces + self._pieces(max(since_ms, last_ms), last_ms + _MINUTE_MS)
        return joined(since_ms, pieces) if pieces else flat(since_ms, self.last.price)

    def _pieces(self, since_ms: int, end_ms: int) -> list[Candle]:
        """The trades between two whole minutes, in the longest shorter spans that fit."""
        pieces = list[Candle]()
        spans_ms = [span_ms for span_ms in _SPANS_MS if span_ms < end_ms - since_ms]
        while since_ms < end_ms:
            fitting = (span_ms for span_ms in spans_ms if since_ms % span_ms == 0 and since_ms + span_ms <= end_ms)
            span_ms = next(fitting, _MINUTE_MS)
            if (piece := self._sum(since_ms, span_ms)) is not None:
                pieces.append(piece)
            since_ms += span_ms
        return pieces

    def _sum(self, start_ms: int, span_ms: int) -> Candle | None:
        if span_ms == _MINUTE_MS:
            return self.candles.get(start_ms)
        if (start_ms, span_ms) not in self._sums:
            pieces = self._pieces(start_ms, start_ms + span_ms)
            self._sums[start_ms, span_ms] = joined(start_ms, pieces) if pieces else None
        return self._sums[start_ms, span_ms]
