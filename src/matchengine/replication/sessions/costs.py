"""How long the recent commands of each session took at this node, and how many it may therefore have in flight.

Rules of this file.  Costs differ between replicas, so no command's result depends on them, and no snapshot has them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

#: The commands that a session may always have in flight, also before their cost is known.
MIN_WINDOW: Final = 64
#: Beyond that, its commands in flight take no longer than this together, because other clients wait behind them.
_WINDOW_S: Final = 0.025
_UNKNOWN_COST_S: Final = _WINDOW_S / MIN_WINDOW
#: Keeps the window finite.
_MIN_COST_S: Final = 1e-6
#: The weight of the last command in the average: one cheap command says little about the thousand after it.
_WEIGHT: Final = 1 / 32
#: A session's cost is forgotten after one to two such periods without a command: its next work may be of another kind.
_PERIOD_S: Final = 2.0


class CommandCosts:
    """The moving average of each session, by its number."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self.now_s = now_s
        self._period = 0.0
        self._recent: dict[int, float] = {}
        self._earlier: dict[int, float] = {}

    def add(self, session: int, began_s: float) -> None:
        """A command that began at ``began_s`` has its answer."""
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
