"""The market's time inside the bot.

Rules of this file.  The venue catches up with the bot's clock before the bot sends anything, and at each event of a
stream.  Only a read may find the venue earlier in the same second.  A worker has the time of the ancestor that
moves the market, and may send requests at that time.  To reach any later time, it has to move the market itself.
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
        self.now_ms: int = self.bots_ms()
        #: 0 while the bot follows no stream.
        self.next_event_ms = 0
        self.has_ended = False
        self.before_move: Callable[[], None] = lambda: None
        #: Gets the milliseconds by which the clock has moved.
        self.on_moved: Callable[[int], None] = lambda _: None
        self.on_ended: Callable[[], None] = lambda: None

    def bots_ms(self) -> int:
        """The time of the process that moves the market."""
        return int(SHARED_TIME.unpack(self._shared)[0])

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
        is_trailing = bool(self._link.others_ms)
        must_take_over = self._link.is_worker() and not is_trailing
        is_far_ahead = time_ms >= min(self._settings.end_ms, max(self._venue_ms, self._link.others_ms) + _MAX_LAG_MS)
        if must_take_over or is_far_ahead:
            self.settle()
        if not is_trailing:
            SHARED_TIME.pack_into(self._shared, 0, time_ms)

    def follow_bot(self) -> None:
        """Bring a worker's clock up to the bot's, which has moved on while the worker waited for work."""
        behind_ms = self.bots_ms() - self.now_ms
        if behind_ms > 0:
            self.on_moved(behind_ms)
            self.now_ms += behind_ms

    def catch_up(self) -> None:
        """Bring the venue to the bot's time."""
        self._follow_ancestor()
        if self._venue_ms < self.now_ms:
            self.settle()

    def catch_up_for_read(self) -> None:
        """Bring the venue into the bot's second.  A client's pauses between its reads then cost no advances."""
        self._follow_ancestor()
        if self._venue_ms // 1000 < self.now_ms // 1000:
            self.settle()

    def _follow_ancestor(self) -> None:
        if not self._link.is_worker():
            return
        self.follow_bot()
        while self._venue_ms < self.now_ms == self.bots_ms():
            venue_ms = self._link.follow(self.now_ms)
            if not venue_ms:
                return
            self._venue_ms = venue_ms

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
