"""``signal.alarm`` and the real-time timer of ``signal.setitimer``, in the market's time."""

from __future__ import annotations

import signal
from operator import index
from typing import Any, Final

from .clock import MarketClock
from .wrapping import Original, wrap

#: Windows has no alarms.
_SIGALRM: Final[int] = getattr(signal, "SIGALRM", 0)
_ITIMER_REAL: Final[int] = getattr(signal, "ITIMER_REAL", 0)


class Alarm:
    """The one timer of a process, which both functions set."""

    def __init__(self, clock: MarketClock) -> None:
        self._clock = clock
        self._interval_s = 0.0
        #: None while it is not set.
        self.due_ms: int | None = None
        self.rings = 0

    def install(self) -> None:
        """Replace the functions, if the system has them."""
        if _SIGALRM:
            wrap(signal, "alarm", self._alarm)
            wrap(signal, "setitimer", self._setitimer)
            wrap(signal, "getitimer", lambda get, which: self._setting() if which == _ITIMER_REAL else get(which))

    def set(self, delay_s: float, interval_s: float = 0.0) -> None:
        """A delay of 0 cancels it."""
        self.due_ms = self._clock.after(delay_s) if delay_s > 0 else None
        self._interval_s = interval_s

    def is_due(self) -> bool:
        """Whether it has to ring."""
        return self.due_ms is not None and self.due_ms <= self._clock.now_ms

    def ring(self) -> None:
        """Run the signal's handler, which may raise.  Only for the main thread."""
        self.set(self._interval_s, self._interval_s)
        self.rings += 1
        signal.raise_signal(_SIGALRM)

    def _setting(self) -> tuple[float, float]:
        if self.due_ms is None:
            return 0.0, 0.0
        return max(self.due_ms - self._clock.now_ms, 1) / 1000, self._interval_s

    def _alarm(self, _original: Original, seconds: int) -> int:
        left_s, _ = self._setting()
        self.set(index(seconds))
        return max(round(left_s), 1) if left_s else 0

    def _setitimer(self, original: Original, which: int, delay_s: float, interval_s: float = 0.0) -> Any:
        is_invalid = delay_s < 0 or interval_s < 0
        if which != _ITIMER_REAL or is_invalid:
            return original(which, delay_s, interval_s)
        previous = self._setting()
        self.set(delay_s, interval_s)
        return previous
