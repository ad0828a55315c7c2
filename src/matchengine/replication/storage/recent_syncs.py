"""Tracks the latency of the log's recent syncs."""

from collections import deque
from statistics import median_low
from typing import Final

_WINDOW_NS: Final = 5 * 10**9
#: The median covers at least this many syncs, so that one slow sync does not make a quiet node's disk look slow.
_MIN_SYNCS: Final = 5
_MAX_SYNCS: Final = 1024


class RecentSyncs:
    """A sliding window of sync durations.  One thread may add to it while another reads."""

    def __init__(self) -> None:
        #: The end time and the duration of each sync.
        self._syncs: deque[tuple[int, int]] = deque(maxlen=_MAX_SYNCS)

    def add(self, started_ns: int, ended_ns: int) -> None:
        """Record a finished sync."""
        self._syncs.append((ended_ns, ended_ns - started_ns))

    def median_ns(self) -> int:
        """The median duration over the five seconds up to the last sync, or 0 before the first sync.

        If there were fewer than five syncs in that time, the last five are used.  At most the last 1,024 are used.
        """
        syncs = self._syncs.copy()
        if not syncs:
            return 0
        since_ns = syncs[-1][0] - _WINDOW_NS
        count = max(_MIN_SYNCS, sum(ended_ns >= since_ns for ended_ns, _ in syncs))
        return median_low([took_ns for _, took_ns in syncs][-count:])
