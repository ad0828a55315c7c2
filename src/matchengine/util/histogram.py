"""Durations, counted by size: cheap enough for every entry of the log."""

from bisect import bisect_left
from typing import Final

#: The upper bounds in seconds, from the sync of a fast disk to one that hangs.
BOUNDS_S: Final = (1e-4, 2.5e-4, 5e-4, 1e-3, 2.5e-3, 5e-3, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
_BOUNDS_NS: Final = tuple(round(bound * 1e9) for bound in BOUNDS_S)


class Histogram:
    """``counts`` has a number for each of :data:`BOUNDS_S`, and a last one for all longer durations.

    One thread adds; others may read at any time.
    """

    __slots__ = ("counts", "total_ns")

    def __init__(self) -> None:
        self.counts = [0] * (len(BOUNDS_S) + 1)
        self.total_ns = 0

    def add(self, duration_ns: int) -> None:
        """Count one duration."""
        self.counts[bisect_left(_BOUNDS_NS, duration_ns)] += 1
        self.total_ns += duration_ns

    def add_many(self, duration_ns: int, count: int) -> None:
        """Count the same duration several times."""
        self.counts[bisect_left(_BOUNDS_NS, duration_ns)] += count
        self.total_ns += duration_ns * count
