"""How much work a command is, and how long a node takes for the work of all its sessions.

Rules of this file.  Measured times differ between replicas, so they never affect a command's result or a snapshot.
"""

from collections.abc import Callable
from typing import Final

#: About one order of a packed batch.
_UNIT_BYTES: Final = 64
#: Until a command has been timed.  One full batch of a client then goes to the log at once.
_UNKNOWN_S: Final = 0.002
#: The mean is about that of this many units.
_MEAN_OF: Final = 32
#: After this time without a command, the next ones may be quite different.
_RECENT_S: Final = 2.0


class WorkCost:
    """The time for a unit of work, which is a command, or if ``is_by_size`` about an order of a batch.

    ``commit_s()`` is the node's round trip to a majority of the voters.
    """

    def __init__(
        self, now_s: Callable[[], float], commit_s: Callable[[], float] = lambda: 0.0, *, is_by_size: bool = False
    ) -> None:
        self.now_s = now_s
        self.commit_s = commit_s
        self._is_by_size = is_by_size
        self.mean_s = _UNKNOWN_S
        self._units = 0
        self._earlier_s = 0.0
        self._last_s = 0.0
        #: When the last command has finished.
        self.ended_s = 0.0

    def units_of(self, size_bytes: int) -> int:
        """The work in a command that has this size in the log, with its deadline and its key."""
        return max(size_bytes // _UNIT_BYTES, 1) if self._is_by_size else 1

    def add(self, size_bytes: int, began_s: float) -> float:
        """Record a command that began at ``began_s`` and has just finished; returns how long it took."""
        units = self.units_of(size_bytes) if self._is_by_size else 1  # to save a call for each command
        self.ended_s = self.now_s()
        took_s = self.ended_s - began_s
        self._earlier_s = self._last_s
        self._last_s = took_s / units
        if self._units < _MEAN_OF:
            self._units += units
            weight = units / self._units
        else:
            weight = units / (units + _MEAN_OF)
        self.mean_s += (self._last_s - self.mean_s) * weight
        return took_s

    def least_s(self) -> float:
        """What a unit takes at least, judged so that neither one slow command nor old ones make it high."""
        if self.now_s() - self.ended_s > _RECENT_S:
            return 0.0
        return min(self.mean_s, self._earlier_s, self._last_s)
