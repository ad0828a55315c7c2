"""Measures how long a client's calls take, so that an overloaded client sends only those that can still be answered.

Rules of this file.  One call is timed at a time, so a stall gives one slow measurement, however many calls it has held
up.  After one slow measurement, only calls that are about to time out are refused, and none because of an earlier
leader.  There is no IO and no clock.
"""

from collections.abc import Callable
from math import inf
from typing import Final

#: Calls take varying times, so a call needs a margin: this multiple of the measured time, or this share of its timeout
#: if that is less.
_MARGIN_FACTOR: Final = 3
_MARGIN_SHARE: Final = 0.1
#: A call with less than this share of its timeout left would not even hear of a busy leader's refusal.
_LAST_SHARE: Final = 0.075


class TooLateError(TimeoutError):
    """A call was not sent, or the leader has refused it, because its answer would have come after its timeout."""


def answer_by_s(deadline_s: float, timeout_s: float) -> float:
    """When the leader has to answer a call, so that the answer reaches its caller before the deadline."""
    return deadline_s - _MARGIN_SHARE * timeout_s if timeout_s < inf else inf


def timeout_text(timeout: TimeoutError, timeout_s: float) -> str:
    """Why a call has ended with this timeout."""
    if isinstance(timeout, TooLateError):
        return f"the cluster is too busy to answer within {timeout_s:g} s"
    return f"no answer within {timeout_s:g} s"


class Pace:
    """The recent times of calls.  ``route()`` changes when the calls begin to go to another leader."""

    def __init__(self, route: Callable[[], object] = lambda: None) -> None:
        self._route = route
        self._measured_route: object = None
        self.forget()

    def forget(self) -> None:
        """Drop all measurements.  Call this when the client is idle, because its next calls may be quite different."""
        self._timed: object = None
        self._began_s = 0.0
        self._earlier_s = 0.0
        self._last_s = 0.0

    def began(self, call: object, now_s: float) -> bool:
        """Note that ``call`` is sent, and return whether it is timed."""
        if self._timed is not None:
            return False
        self._forget_earlier_leader()
        self._timed = call
        self._began_s = now_s
        return True

    def ended(self, call: object, now_s: float) -> None:
        """Note that ``call`` is no longer in flight."""
        if call is not self._timed:
            return
        self._timed = None
        self._earlier_s = self._last_s
        self._last_s = now_s - self._began_s

    def needed_s(self, timeout_s: float, newest_left_s: float) -> float:
        """How much of its timeout a call must have left to be worth sending.

        It is little if even the newest waiting call has less left.  A refusal would then make room for nobody, and the
        calls may be quicker than the measured ones.
        """
        self._forget_earlier_leader()
        took_s = min(self._earlier_s, self._last_s)
        needed_s = took_s + min(_MARGIN_FACTOR * took_s, _MARGIN_SHARE * timeout_s)
        least_s = min(self._last_s, _LAST_SHARE * timeout_s)
        return max(needed_s, least_s) if needed_s <= newest_left_s else least_s

    def _forget_earlier_leader(self) -> None:
        route = self._route()
        if route != self._measured_route:
            self._measured_route = route
            self.forget()
