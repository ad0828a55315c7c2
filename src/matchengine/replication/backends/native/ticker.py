"""Ticks from the event loop's clock."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, Protocol

logger = logging.getLogger(__name__)

#: Shortest stall of the loop that is logged, and the shortest time between two such messages, in seconds.
_STALL_S: Final = 0.1
_TELL_EVERY_S: Final = 10.0


class Pauses(Protocol):
    """Says how many ticks may be called together; see :class:`matchengine.replication.backends.native.rest.Rest`."""

    def ticks(self) -> int:
        """After how many ticks the next call is necessary, at least 1."""
        ...

    def disturb(self) -> None:
        """The loop was late by more than a tick."""
        ...


class Ticker:
    """Calls ``tick`` once for every ``interval_s`` seconds, several times together if ``pauses`` allows it.

    Ticks that were missed during a stall of the loop are dropped.  Otherwise timeouts would expire before the messages
    that arrived during the stall are read.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, interval_s: float, tick: Callable[[], None], pauses: Pauses
    ) -> None:
        self._loop = loop
        self._interval = self._normal_interval = interval_s
        self._tick = tick
        self._pauses = pauses
        self._told_at = -_TELL_EVERY_S
        self._has_stopped = False
        #: When the last tick was due, and how many will be called together next.
        self._last = loop.time()
        self._wait_for(1)

    def stop(self) -> None:
        """Stop ticking, also if events are still in flight that would plan the next tick."""
        self._has_stopped = True
        self._handle.cancel()

    def catch_up(self) -> None:
        """Call the ticks whose time has come already, before an event that depends on the core's time."""
        if self._together == 1:
            return
        # At least one is left for the timer, which knows whether the loop stood still.
        passed = min(int((self._loop.time() - self._last) / self._interval), self._together - 1)
        self._last += passed * self._interval
        self._together -= passed
        self._call(passed)

    def adjust(self) -> None:
        """Plan the next ticks anew, after an event."""
        ticks = self._pauses.ticks()
        if ticks != self._together:
            self._handle.cancel()
            self._wait_for(ticks)

    def slow_down(self, factor: int) -> None:
        """Make the ticks from now on ``factor`` times as long as ``interval_s``."""
        self.catch_up()
        self._handle.cancel()
        self._interval = factor * self._normal_interval
        self._last = self._loop.time()
        self._wait_for(self._pauses.ticks())

    def _wait_for(self, ticks: int) -> None:
        if self._has_stopped:
            return
        self._together = ticks
        self._handle = self._loop.call_at(self._last + ticks * self._interval, self._fire)

    def _fire(self) -> None:
        now, ticks = self._loop.time(), self._together
        due = self._last + ticks * self._interval
        if now - due > self._interval:
            self._pauses.disturb()
        if now - due > _STALL_S:
            self._tell(now, due)
        self._last = max(due, now - self._interval)
        try:
            self._call(ticks)
        finally:
            self._wait_for(self._pauses.ticks())

    def _call(self, ticks: int) -> None:
        for _ in range(ticks):
            self._tick()

    def _tell(self, now: float, due: float) -> None:
        if now - self._told_at >= _TELL_EVERY_S:
            self._told_at = now
            logger.info("the event loop stood still for %(ms)d ms", {"ms": int(1000 * (now - due))})
