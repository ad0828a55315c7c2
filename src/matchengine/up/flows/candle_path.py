"""The path of the price and of the volume inside a candle.

Rules of this file.  What a path has shown so far does not tell where it goes next.  It depends on the seed, its candle
and earlier candles, and on nothing else.  Users see it at moments: moment 0 is the open, and each leg of a walk leads
to the next moment.  Only resting orders meet the prices in between.
"""

import random
from collections.abc import Sequence
from functools import cached_property
from itertools import accumulate, compress
from typing import Final

from matchengine.up.flows.candle_file import FileCandle
from matchengine.up.flows.walks import LEGS, MEAN_RANGE, Leg, Walk, stored_walks

#: The moment of the close.
CLOSE: Final = LEGS
#: An outline has at most this many prices.
_OUTLINE_TRADES: Final = 3
#: The padding is measured on this many earlier candles, and holds for a block of candles.
_PADDING_CANDLES: Final = 1000
_PADDING_BLOCK: Final = 32
#: The usual range and the pace of the volume are measured on this many earlier candles.
_RECENT_CANDLES: Final = 20
#: Of this many walks with its shape, a candle takes the one whose range is nearest to its own.  With only one, a large
#: move would tend to go on.  Many would suit only a market whose volatility never changes.
_CANDIDATES: Final = 6


def outline(prices: Sequence[int]) -> list[int]:
    """The lowest and the highest price in their order, and the last price."""
    extremes = {min(prices), max(prices)} - {prices[-1]}
    return [*sorted(extremes, key=prices.index), prices[-1]]


class PricePath:
    """``walk``, stretched to the prices of ``candle``; upside down for a ``direction`` of -1.

    The walk's wicks are longer than the candle's by ``padding`` ticks, and are folded back into the range.
    """

    def __init__(self, candle: FileCandle, walk: Walk, direction: int, padding: float) -> None:
        self.candle = candle
        self._walk = walk
        self._direction = direction
        self._padding = padding
        #: The prices at the walk's low and high.
        self._extremes = (candle.low, candle.high)[::direction]

    def price_at(self, moment: int) -> int:
        """The price that users see from this moment until the next."""
        if moment == 0:
            return self.candle.open
        if moment == CLOSE:
            return self.candle.close
        return self._stretch([self._starts[moment]])[0]

    def prices(self, after: int, until: int) -> list[int]:
        """All prices at which the path turns between two moments, and the price at the second."""
        return self._stretch([start + point for start, leg in self._legs(after, until) for point in leg.points])

    def outline(self, after: int, until: int) -> list[int]:
        """The outline of :meth:`prices`.  A whole candle's outline is known without them."""
        if (after, until) != (0, CLOSE):
            return outline(self._stretch(self._outer_points(after, until)))
        extremes = self._extremes if self._walk.is_low_first else self._extremes[::-1]
        return outline([*extremes, self.candle.close])

    @cached_property
    def _starts(self) -> list[float]:
        return list(accumulate((leg.end for leg in self._walk.legs), initial=0.0))

    @cached_property
    def _scales(self) -> tuple[float, float, float]:
        """The ticks for a unit of the walk: below its beginning, up to its end, and beyond that."""
        walk = self._walk
        open_wick, close_wick = _wicks(self.candle, self._direction, self._padding)
        return (
            self._direction * open_wick / -walk.low,
            (self.candle.close - self.candle.open) / walk.end,
            self._direction * close_wick / (walk.high - walk.end),
        )

    def _legs(self, after: int, until: int) -> list[tuple[float, Leg]]:
        return list(zip(self._starts[after:until], self._walk.legs[after:until], strict=True))

    def _outer_points(self, after: int, until: int) -> list[float]:
        """The points that may have the lowest or the highest price, and the last point."""
        legs = self._legs(after, until)
        lows = self._unfolded([start + leg.low for start, leg in legs])
        highs = self._unfolded([start + leg.high for start, leg in legs])
        spans = [sorted(ends) for ends in zip(lows, highs, strict=True)]
        # Only a leg that is not folded is known to reach both ends of its span.
        are_inside = [self.candle.low < low <= high < self.candle.high for low, high in spans]
        reached = [end for span in compress(spans, are_inside) for end in span]
        lowest = min(reached, default=self.candle.low)
        highest = max(reached, default=self.candle.high)
        points: list[float] = []
        for (start, leg), (low, high), is_inside in zip(legs, spans, are_inside, strict=True):
            if low <= lowest or high >= highest:
                points += [start + point for point in (leg.records if is_inside else leg.points)]
        return [*points, self._starts[until]]

    def _stretch(self, points: Sequence[float]) -> list[int]:
        high = self.candle.high
        low = self.candle.low
        prices = self._unfolded(points)
        for at, price in enumerate(prices):
            if price > high:
                prices[at] = 2 * high - price
            elif price < low:
                prices[at] = 2 * low - price
        return prices

    def _unfolded(self, points: Sequence[float]) -> list[int]:
        """Inside the candle's range, these prices keep the order of the points, or reverse it."""
        first = self.candle.open
        close = self.candle.close
        end = self._walk.end
        open_scale, body_scale, close_scale = self._scales
        prices = []
        for point in points:
            if point < 0:
                prices.append(first + round(point * open_scale))
            elif point < end:
                prices.append(first + round(point * body_scale))
            else:
                prices.append(close + round((point - end) * close_scale))
        # A padded wick would be folded back, and miss the candle's extreme.
        extremes = {self._walk.low: self._extremes[0], self._walk.high: self._extremes[1]}
        if extremes.keys().isdisjoint(points):
            return prices
        return [extremes.get(point, price) for point, price in zip(points, prices, strict=True)]


class VolumePath:
    """The volume of ``candle``, which follows the ``earlier`` candles.  Any trade may have ``min_lots``.

    A share of the final volume would tell the coming range.  So the volume grows at the pace of the quietest earlier
    candle, and the rest is traded at the close.
    """

    def __init__(self, candle: FileCandle, earlier: Sequence[FileCandle], min_lots: int) -> None:
        self._volume = candle.volume
        self._earlier = earlier
        self._min_lots = min_lots
        affordable = (candle.volume // min_lots - 1) // _OUTLINE_TRADES
        #: How often the price moves.  A thin candle skips moments, since their trades would exceed its volume.
        self._moves = min(max(affordable, 1), CLOSE) if candle.volume else CLOSE

    def traded_moment(self, moment: int) -> int:
        """The latest moment up to this one at which the candle trades."""
        moves = moment * self._moves // CLOSE
        return -(-moves * CLOSE // self._moves)

    def lots_at(self, moment: int) -> int:
        """The volume up to a moment; 0 at the open, which needs only the smallest trade."""
        if moment == 0:
            return 0
        if moment == CLOSE or not self._volume:
            return self._volume
        moves = moment * self._moves // CLOSE
        move_lots = _OUTLINE_TRADES * self._min_lots
        pace = min((each.volume for each in self._earlier), default=0)
        least = self._min_lots + moves * move_lots
        most = self._volume - (self._moves - moves) * move_lots
        spare = max(0, pace - self._min_lots - self._moves * move_lots)
        return min(least + spare * moves // self._moves, most)


class CandlePaths:
    """Draws the paths of ``candles``, which are named by their positions."""

    def __init__(self, candles: Sequence[FileCandle], seed: int) -> None:
        self._candles = candles
        self._seed = seed
        self._walks = stored_walks(seed)
        self._paddings: dict[int, float] = {}

    def price_path(self, at: int) -> PricePath:
        """Markets with the same seed and candles have the same path, so that no spread opens between them."""
        candle = self._candles[at]
        chance = random.Random(candle.time_ms << 64 | self._seed)
        body = candle.close - candle.open
        direction = body // abs(body) if body else chance.choice((-1, 1))
        recent = self._recent(at) or [candle]
        usual_range = sum(each.high - each.low for each in recent) / len(recent) or 1
        padding = usual_range * self._padding(at - at % _PADDING_BLOCK)
        open_wick, close_wick = _wicks(candle, direction, padding)
        candidates = chance.choices(self._walks.alike(open_wick, abs(body), close_wick), k=_CANDIDATES)
        wanted_range = MEAN_RANGE * (candle.high - candle.low) / usual_range
        walk = min(candidates, key=lambda each: abs(each.high - each.low - wanted_range))
        return PricePath(candle, walk, direction, padding)

    def volume_path(self, at: int, min_lots: int) -> VolumePath:
        """See :class:`VolumePath`."""
        return VolumePath(self._candles[at], self._recent(at), min_lots)

    def pivot(self, at: int) -> int:
        """The middle of the candle before.  While the price bounces between a bid and an ask, it separates the two."""
        if not at:
            return self._candles[0].open
        return (self._candles[at - 1].low + self._candles[at - 1].high) // 2

    def _recent(self, at: int) -> Sequence[FileCandle]:
        return self._candles[max(0, at - _RECENT_CANDLES) : at]

    def _padding(self, at: int) -> float:
        """The share of the range by which each wick of the earlier candles is too short for a continuous walk.

        Such a walk's mean range is twice its mean body.  A market with few trades has shorter wicks.  Without padding,
        its candles would select walks with a trend, and following the first move would pay.
        """
        if at not in self._paddings:
            earlier = self._candles[max(0, at - _PADDING_CANDLES) : at]
            bodies = sum(abs(each.close - each.open) for each in earlier)
            ranges = sum(each.high - each.low for each in earlier)
            self._paddings[at] = bodies / ranges - 0.5 if ranges else 0
        return self._paddings[at]


def _wicks(candle: FileCandle, direction: int, padding: float) -> list[float]:
    """The padded wicks at the open and at the close.  A negative padding takes at most half of each."""
    behind, ahead = (candle.low, candle.high)[::direction]
    ticks = min(padding, (candle.high - candle.low) / 2)
    wicks = (abs(candle.open - behind), abs(ahead - candle.close))
    return [_padded(wick, ticks) for wick in wicks]


def _padded(wick: int, padding: float) -> float:
    if not wick:
        # A missing wick stands for any that is shorter than the padding.
        return max(padding / 2, 0)
    return max(wick + padding, wick / 2)
