"""A store of fair random walks, sorted by the shape of the candle that each of them makes.

Rules of this file.  Nothing but its candle decides where a walk is stored.  So candles of a fair walk select walks that
are fair too.  All stored walks rise from 0; a falling candle takes one upside down.
"""

import math
import random
from collections.abc import Iterator, Sequence
from functools import cached_property, lru_cache
from itertools import accumulate
from operator import add, attrgetter
from typing import Final, NamedTuple

#: A walk has this many legs.  Walks share their legs, which keeps the store small and quick to make.
LEGS: Final = 60
_STORED_LEGS: Final = 2048
_STORED_WALKS: Final = 8192
#: A leg has this many swings.  The range of a swing grows from the first range to 1.
_SWINGS: Final = 12
_FIRST_RANGE: Final = 0.005
#: A swing has a variance of 1 / 2.
MEAN_RANGE: Final = math.sqrt(8 / math.pi * LEGS * _SWINGS / 2)
#: The number of classes into which the length of a wick falls.
_WICK_CLASSES: Final = 28
_EXTENT: Final = attrgetter("low", "high", "end")


class Leg:
    """A part of a walk, measured from its own beginning.  ``points`` are where it turns, and its end."""

    def __init__(self, points: Sequence[float]) -> None:
        self.points = points
        self.low = min(points)
        self.high = max(points)
        self.end = points[-1]

    @cached_property
    def records(self) -> list[float]:
        """The points that are a new low or a new high, and the end.  They have the outline of all points."""
        low = high = self.points[0]
        records = [low]
        for point in self.points:
            if not low <= point <= high:
                records.append(point)
                low = min(low, point)
                high = max(high, point)
        return [*records, self.end]


class Walk(NamedTuple):
    """Legs in a row."""

    legs: Sequence[Leg]
    low: float
    high: float
    end: float
    is_low_first: bool


class Walks:
    """The walks of one seed."""

    def __init__(self, seed: int) -> None:
        chance = random.Random(seed)
        legs = [leg for _ in range(_STORED_LEGS) for leg in _mirrored_legs(chance)]
        self._by_shape: dict[tuple[int, int], list[Walk]] = {}
        for _ in range(_STORED_WALKS):
            numbers = chance.choices(range(len(legs)), k=LEGS)
            is_falling = sum(legs[number].end for number in numbers) < 0
            # A leg and its mirror image differ in the last bit of their numbers.
            walk = _walk_along([legs[number ^ is_falling] for number in numbers])
            if walk.low < 0 < walk.end < walk.high:  # a part without a length cannot be stretched
                shape = _shape(-walk.low, walk.end, walk.high - walk.end)
                self._by_shape.setdefault(shape, []).append(walk)

    def alike(self, open_wick: float, body: float, close_wick: float) -> Sequence[Walk]:
        """The walks whose candles have about these proportions."""
        shape = _shape(open_wick, body, close_wick)
        if shape not in self._by_shape:
            shape = min(self._by_shape, key=lambda stored: math.dist(stored, shape))
        return self._by_shape[shape]


@lru_cache(maxsize=4)
def stored_walks(seed: int) -> Walks:
    """The walks of a seed, which all flows of a process share."""
    return Walks(seed)


def _shape(open_wick: float, body: float, close_wick: float) -> tuple[int, int]:
    """Short wicks have narrow classes, so that no wick is stretched much more than the body."""
    span = open_wick + body + close_wick or 1
    return int(math.sqrt(open_wick / span) * _WICK_CLASSES), int(math.sqrt(close_wick / span) * _WICK_CLASSES)


def _mirrored_legs(chance: random.Random) -> list[Leg]:
    points = list(_swing(chance, 0))
    for _ in range(_SWINGS - 1):
        points += _swing(chance, points[-1])
    return [Leg(points), Leg([-point for point in points])]


def _swing(chance: random.Random, start: float) -> Iterator[float]:
    """The new highs and lows of a Brownian motion, in turn, until its range is 1.

    Random steps would not do: a stop is filled at its own price, and would gain the rest of the step that passes it.
    """
    direction = 1 if chance.random() < 0.5 else -1
    span = _FIRST_RANGE
    point = start - direction * span / 2
    while span < 1:
        # Gambler's ruin: before the price is back at the other end, the range grows n-fold with a chance of 1 / n.
        span = min(span / (1 - chance.random()), 1)
        point += direction * span
        yield point
        direction = -direction


def _walk_along(legs: Sequence[Leg]) -> Walk:
    leg_lows, leg_highs, leg_ends = zip(*map(_EXTENT, legs), strict=True)
    starts = list(accumulate(leg_ends, initial=0.0))
    lows = list(map(add, starts, leg_lows, strict=False))
    highs = list(map(add, starts, leg_highs, strict=False))
    low = min(lows)
    high = max(highs)
    return Walk(legs, low, high, starts[-1], lows.index(low) < highs.index(high))
