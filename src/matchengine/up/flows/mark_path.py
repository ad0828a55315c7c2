"""The path of a contract's mark through a candle of its own file.

Rules of this file.  The mark takes the walk of the last price, at the distance that it had at the open, and stays
within its own range.  If that walk misses the mark's low or high, the mark touches it for an instant at the last
price's extreme, and its candle shows that only at the close.  A walk stretched to the mark's prices would tell by its
slope what comes.
"""

from bisect import bisect_left
from collections.abc import Sequence
from functools import reduce
from operator import attrgetter
from typing import Final

from matchengine.errors import InputError
from matchengine.gateways.web.market.candles import INTERVALS
from matchengine.up.flows.candle_file import CandleFile, FileCandle, merge_candles
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.flows.file_dates import date_text

_TIME: Final = attrgetter("time_ms")


class MarkPath:
    """Leads the mark through the candle ``mark`` while the last price passes ``candles``, which are in ticks."""

    def __init__(self, candles: Sequence[FileCandle], mark: FileCandle, tick: int) -> None:
        #: In the units of the mark.
        self._tick = tick
        self.mark = mark
        #: The time of the last of the candles.
        self.last_ms = candles[-1].time_ms
        self._traded = reduce(merge_candles, candles)
        self.is_closed = False
        #: The extremes that are yet to come, each as a last price and a mark.
        self._extremes = [(self._traded.low, mark.low), (self._traded.high, mark.high)]

    def marks_for(self, price: int) -> list[int]:
        """The marks that go with the next price of the walk.  The last of them stays."""
        if self.is_closed:
            return [self.mark.close]
        touched = [mark for extreme, mark in self._extremes if extreme == price]
        self._extremes = [(extreme, mark) for extreme, mark in self._extremes if extreme != price]
        return [*touched, self._beside(price)]

    def shown(self, marks: Sequence[int]) -> list[int]:
        """What the mark's candle shows of these marks."""
        if self.is_closed:
            return [self.mark.close, self.mark.low, self.mark.high, self.mark.close]
        low = self._beside(self._traded.low)
        high = self._beside(self._traded.high)
        return [min(max(mark, low), high) for mark in marks]

    def _beside(self, price: int) -> int:
        mark = self.mark.open + (price - self._traded.open) * self._tick
        return min(max(mark, self.mark.low), self.mark.high)

    def price_for(self, mark: int, *, is_falling: bool) -> int:
        """The first price at which the mark has fallen or risen to ``mark``; 0 if it does not get there."""
        if not self.mark.low <= mark <= self.mark.high:
            return 0
        rise = mark - self.mark.open
        ticks = rise // self._tick if is_falling else -(-rise // self._tick)
        return min(max(self._traded.open + ticks, self._traded.low), self._traded.high)


class MarkCandles:
    """Pairs the candles of the last price with the ``marks`` in the files ``name``, by the longer interval."""

    def __init__(self, name: str, traded: CandleFile, marks: CandleFile, on_event: OnEvent) -> None:
        self._traded = traded.candles
        self._marks = marks.candles
        self._path: MarkPath | None = None
        shorter, longer = sorted((traded, marks), key=lambda file: INTERVALS[file.interval])
        self._length_ms = INTERVALS[longer.interval]
        self._origin_ms = longer.candles[0].time_ms
        step_ms = INTERVALS[shorter.interval]
        if self._length_ms % step_ms or (shorter.candles[0].time_ms - self._origin_ms) % step_ms:
            raise InputError(
                f"{name}: its {marks.interval} candles do not begin with the {traded.interval} candles of the last "
                "price; use files of one interval and time zone"
            )
        covered = {self._start_of(each.time_ms) for each in self._marks}
        missing = [each.time_ms for each in self._traded if self._start_of(each.time_ms) not in covered]
        if len(missing) == len(self._traded):
            raise InputError(f"{name}: has no mark for the time of the candles, which begin {date_text(missing[0])}")
        if missing:
            text = f"the mark follows the last price in {len(missing):,} candles, first {date_text(missing[0])}"
            on_event(VenueEvent("warning", f"{name}: has gaps, so {text}"))

    def path_at(self, candle: FileCandle, tick: int, *, has_closed: bool) -> MarkPath | None:
        """The path for the time around a candle of the last price; None if the files have no mark for it."""
        if self._path is None or candle.time_ms > self._path.last_ms:
            self._path = self._new_path(self._start_of(candle.time_ms), tick)
        if self._path:
            self._path.is_closed = has_closed and candle.time_ms == self._path.last_ms
        return self._path

    def pass_candle(self, candle: FileCandle, tick: int) -> list[int]:
        """Lead the mark through a whole candle of the last price, and return what its own candle shows of that."""
        prices = (candle.open, candle.low, candle.high, candle.close)
        path = self.path_at(candle, tick, has_closed=False)
        if path is None:
            return [price * tick for price in prices]
        # Only the marks that stay, because a touched extreme is shown at the close.
        marks = [path.marks_for(price)[-1] for price in prices]
        path.is_closed = candle.time_ms == path.last_ms
        return marks + path.shown([]) if path.is_closed else marks

    def _new_path(self, start_ms: int, tick: int) -> MarkPath | None:
        marks = self._within(self._marks, start_ms)
        return MarkPath(self._within(self._traded, start_ms), reduce(merge_candles, marks), tick) if marks else None

    def _start_of(self, time_ms: int) -> int:
        return time_ms - (time_ms - self._origin_ms) % self._length_ms

    def _within(self, candles: list[FileCandle], start_ms: int) -> list[FileCandle]:
        first = bisect_left(candles, start_ms, key=_TIME)
        return candles[first : bisect_left(candles, start_ms + self._length_ms, key=_TIME)]
