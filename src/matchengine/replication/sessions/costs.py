"""Sizes each session's window of commands in flight from the measured cost of its recent commands.

A large window is needed for throughput with cheap commands, but with slow commands it makes other clients wait.

Rules of this file.  Measured costs differ between replicas, so they never affect a command's result or a snapshot.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

#: The smallest window, in commands.  It is also the window of a session whose cost is not known.
MIN_WINDOW: Final = 64
#: Above MIN_WINDOW, a window holds at most this much execution time, because other clients queue behind it.
_WINDOW_S: Final = 0.025
_UNKNOWN_COST_S: Final = _WINDOW_S / MIN_WINDOW
#: A lower bound on the cost of a command, which keeps the window finite.
_MIN_COST_S: Final = 1e-6
#: The weight of the newest sample in the moving average: one cheap command says little about the next thousand.
_WEIGHT: Final = 1 / 32
#: A session's cost is forgotten after one to two idle periods of this length, because its workload may have changed.
_PERIOD_S: Final = 2.0


class CommandCosts:
    """An exponential moving average of each session's time per command, keyed by session number."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self.now_s = now_s
        self._period = 0.0
        self._recent: dict[int, float] = {}
        self._earlier: dict[int, float] = {}

    def add(self, session: int, began_s: float) -> None:
        """Record the cost of a command that began at ``began_s`` and has just finished."""
        now_s = self.now_s()
        cost_s = self._cost_s(session, now_s)
        self._recent[session] = cost_s + (now_s - began_s - cost_s) * _WEIGHT

    def window_of(self, session: int) -> int:
        """How many commands the session may have in flight."""
        cost_s = max(self._cost_s(session, self.now_s()), _MIN_COST_S)
        return max(round(_WINDOW_S / cost_s), MIN_WINDOW)

    def _cost_s(self, session: int, now_s: float) -> float:
        period = now_s // _PERIOD_S
        if period != self._period:
            self._earlier = self._recent if period == self._period + 1 else {}
            self._recent = {}
            self._period = period
        return self._recent.get(session) or self._earlier.get(session, _UNKNOWN_COST_S)
