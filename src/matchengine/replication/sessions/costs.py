"""Sizes each session's window of commands in flight from the measured cost of its recent commands.

A large window is needed for throughput with cheap commands, but with slow commands it makes other clients wait.
Commands that only travel delay nobody, so the window also covers their round trip.  The leader and its clients apply
the same rule.

Rules of this file.  Measured costs differ between replicas, so they never affect a command's result or a snapshot.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

#: The smallest window, in commands.  It is also the window of a session whose cost is not known.
MIN_WINDOW: Final = 64
#: Above MIN_WINDOW, at most this much of a session's work waits at the node, because other clients queue behind it.
BACKLOG_S: Final = 0.025
UNKNOWN_COST_S: Final = BACKLOG_S / MIN_WINDOW
#: The backlog already covers a round trip of this length, which a busy process may also feign.
_NEAR_S: Final = 0.015
#: No distance takes longer than this.  A longer round trip is a stall, and must not open the window further.
_MAX_ROUND_TRIP_S: Final = 1.0
#: A lower bound on the cost of a command, which keeps the window finite.
_MIN_COST_S: Final = 1e-6
#: The weight of the newest sample in the moving average: one cheap command says little about the next thousand.
_WEIGHT: Final = 1 / 32
#: A session's cost is forgotten after one to two idle periods of this length, because its workload may have changed.
_PERIOD_S: Final = 2.0


def window_s(round_trip_s: float) -> float:
    """The work that may be in flight, in the node's time: its backlog, and what travels during the round trip."""
    return max(BACKLOG_S, BACKLOG_S - _NEAR_S + min(round_trip_s, _MAX_ROUND_TRIP_S))


def window_for(execute_s: float, round_trip_s: float) -> int:
    """How many commands may be in flight if the node needs ``execute_s`` for each."""
    return max(round(window_s(round_trip_s) / max(execute_s, _MIN_COST_S)), MIN_WINDOW)


class CommandCost(NamedTuple):
    """The leader's time for a command, its round trip to a majority, and the window for both; see ``machine.proto``."""

    execute_s: float = 0.0
    commit_s: float = 0.0
    window: int = 0


class CommandCosts:
    """An exponential moving average of each session's time per command, keyed by session number.

    ``commit_s()`` is the node's round trip to a majority of the voters.
    """

    def __init__(self, now_s: Callable[[], float], commit_s: Callable[[], float] = lambda: 0.0) -> None:
        self.now_s = now_s
        self._commit_s = commit_s
        self._period = 0.0
        self._recent: dict[int, float] = {}
        self._earlier: dict[int, float] = {}

    def add(self, session: int, took_s: float, now_s: float) -> None:
        """Record the cost of a command that has just finished."""
        cost_s = self._cost_s(session, now_s)
        self._recent[session] = cost_s + (took_s - cost_s) * _WEIGHT

    def cost_of(self, session: int) -> CommandCost:
        """What the session's next commands are likely to cost."""
        execute_s = max(self._cost_s(session, self.now_s()), _MIN_COST_S)
        commit_s = self._commit_s()
        return CommandCost(execute_s, commit_s, window_for(execute_s, commit_s))

    def _cost_s(self, session: int, now_s: float) -> float:
        period = now_s // _PERIOD_S
        if period != self._period:
            self._earlier = self._recent if period == self._period + 1 else {}
            self._recent = {}
            self._period = period
        return self._recent.get(session) or self._earlier.get(session, UNKNOWN_COST_S)
