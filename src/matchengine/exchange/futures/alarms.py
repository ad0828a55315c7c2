"""Finds who has to be looked at when a price moves, without a scan."""

from collections.abc import Iterator
from heapq import heapify, heappop, heappush
from typing import Final, NamedTuple

#: Outdated entries may stay in the heaps up to this number, beyond as many as there are current ones.
_SLACK: Final = 64


class _Bounds(NamedTuple):
    low: int
    high: int


_NOT_SET: Final = _Bounds(0, 0)


class Alarms:
    """Each key has one alarm, which rings when a value has fallen to its low bound or risen to its high bound."""

    def __init__(self) -> None:
        self._bounds: dict[int, _Bounds] = {}
        # Heaps of (bound, key), with the low bounds negated.  An entry counts only while ``_bounds`` has its bound.
        self._lows: list[tuple[int, int]] = []
        self._highs: list[tuple[int, int]] = []

    def __len__(self) -> int:
        return len(self._bounds)

    def __iter__(self) -> Iterator[int]:
        return iter(self._bounds)

    def set(self, key: int, *, low: int = 0, high: int = 0) -> None:
        """Replace a key's alarm; a bound that is not above 0 never rings."""
        self._bounds[key] = _Bounds(low, high)
        if low > 0:
            heappush(self._lows, (-low, key))
        if high > 0:
            heappush(self._highs, (high, key))
        if max(len(self._lows), len(self._highs)) > 2 * len(self._bounds) + _SLACK:
            self._drop_outdated()

    def discard(self, key: int) -> None:
        """Remove a key's alarm, if it has one."""
        self._bounds.pop(key, None)

    def take_ringing(self, value: int) -> Iterator[int]:
        """Remove the alarms that a value has reached, and yield their keys: by bound, and then by key."""
        while self._highs and self._highs[0][0] <= value:
            high, key = heappop(self._highs)
            if self._bounds.get(key, _NOT_SET).high == high:
                del self._bounds[key]
                yield key
        while self._lows and -self._lows[0][0] >= value:
            negated_low, key = heappop(self._lows)
            if self._bounds.get(key, _NOT_SET).low == -negated_low:
                del self._bounds[key]
                yield key

    def highs(self) -> list[tuple[int, int]]:
        """Each key with its high bound, by key."""
        return sorted((key, bounds.high) for key, bounds in self._bounds.items())

    def first_high(self) -> int:
        """The lowest high bound, or 0."""
        return self._bounds.get(self.first_high_key(), _NOT_SET).high

    def first_high_key(self) -> int:
        """The key with the lowest high bound, or 0."""
        while self._highs:
            high, key = self._highs[0]
            if self._bounds.get(key, _NOT_SET).high == high:
                return key
            heappop(self._highs)
        return 0

    def _drop_outdated(self) -> None:
        self._lows = [(-bounds.low, key) for key, bounds in self._bounds.items() if bounds.low > 0]
        self._highs = [(bounds.high, key) for key, bounds in self._bounds.items() if bounds.high > 0]
        heapify(self._lows)
        heapify(self._highs)
