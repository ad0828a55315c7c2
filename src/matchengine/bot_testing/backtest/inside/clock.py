"""The market's time inside the bot.

Rules of this file.  The venue catches up with the bot's clock before the bot sends anything, and at each event of a
stream.  Only a read may find the venue earlier in the same second.
"""

from __future__ import annotations

import math
import mmap
from collections.abc import Callable
from typing import Final

from .link import SHARED_TIME, ClockSettings, Link

#: The venue catches up at least so often, so that a bot without requests shows progress and can be interrupted.
_MAX_LAG_MS: Final = 3_600_000
#: Programs take 0 for "long ago", as it is on a computer that has been running for a while.
_UPTIME_MS: Final = 10**9
#: No real wait ends on the dot.  A bot that sleeps until the full hour relies on that hour being over afterwards.
_LATE_MS: Final = 1
#: The time from a request to its response.  It is shorter than any wait, by which polling is told from sleeping.
RESPONSE_MS: Final = 1


class MarketClock:
    """It stands until :meth:`move_to` is called."""

    def __init__(self, settings: ClockSettings, link: Link) -> None:
        self._settings = settings
        self._link = link
        self._venue_ms = 0
        with open(settings.time_file, "r+b") as file:
            self._shared = mmap.mmap(file.fileno(), SHARED_TIME.size)
        self.now_ms: int = SHARED_TIME.unpack(self._shared)[0]
        #: 0 while the bot follows no stream.
        self.next_event_ms = 0
        self.has_ended = False
        self.before_move: Callable[[], None] = lambda: None
        #: Gets the milliseconds by which the clock has moved.
        self.on_moved: Callable[[int], None] = lambda _: None
        self.on_ended: Callable[[], None] = lambda: None

    def monotonic_ns(self) -> int:
        """The time for ``time.monotonic_ns``."""
        return (self.now_ms - self._settings.start_ms + _UPTIME_MS) * 10**6

    def after(self, seconds: float) -> int:
        """The time at which a wait ends.  Its duration is rounded up to a millisecond, apart from a float's error."""
        duration_ms = min(seconds * 1000, self._settings.end_ms)
        return self.now_ms + max(1, math.ceil(duration_ms - 0.001)) + _LATE_MS

    def move_to(self, time_ms: int) -> None:
        """Move the bot's clock, but not beyond the end while the backtest lasts."""
        if not self.has_ended:
            time_ms = min(time_ms, self._settings.end_ms)
        self.before_move()
        self.on_moved(time_ms - self.now_ms)
        self.now_ms = time_ms
        if not self._link.is_worker() and not self._link.others_ms:
            SHARED_TIME.pack_into(self._shared, 0, time_ms)
        if time_ms >= min(self._settings.end_ms, max(self._venue_ms, self._link.others_ms) + _MAX_LAG_MS):
            self.settle()

    def follow_bot(self) -> None:
        """Bring a worker's clock up to the bot's, which has moved on while the worker waited for work."""
        behind_ms = SHARED_TIME.unpack(self._shared)[0] - self.now_ms
        if behind_ms > 0:
            self.on_moved(behind_ms)
            self.now_ms += behind_ms
            # The bot moves the venue through that time, and only one process may.
            self._venue_ms += behind_ms

    def catch_up(self) -> None:
        """Bring the venue to the bot's time."""
        if self._venue_ms < self.now_ms:
            self.settle()

    def catch_up_for_read(self) -> None:
        """Bring the venue into the bot's second.  A client's pauses between its reads then cost no advances."""
        if self._venue_ms // 1000 < self.now_ms // 1000:
            self.settle()

    def settle(self) -> None:
        """Return when the venue has the bot's time, and has sent all events."""
        while not self.has_ended:
            response = self._link.advance(self.now_ms)
            if response is None:
                self.has_ended = True
                self.on_ended()
                return
            self._venue_ms = response.now_ms
            self.next_event_ms = response.next_event_ms
            if self._venue_ms >= self.now_ms:
                return
