"""Ticks from the event loop's clock."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

logger = logging.getLogger(__name__)

#: Shortest stall of the loop that is logged, and the shortest time between two such messages, in seconds.
_STALL_S: Final = 0.1
_TELL_EVERY_S: Final = 10.0


class Ticker:
    """Calls ``tick`` once for every ``interval_s`` seconds.

    Ticks that were missed during a stall of the loop are dropped.  Otherwise timeouts would expire before the messages
    that arrived during the stall are read.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, interval_s: float, tick: Callable[[], None]) -> None:
        self._loop = loop
        self._interval_s = interval_s
        self._tick = tick
        self._told_at = -_TELL_EVERY_S
        self._plan_after(loop.time())

    def stop(self) -> None:
        """Stop ticking."""
        self._handle.cancel()

    def _plan_after(self, last: float) -> None:
        due = last + self._interval_s
        self._handle = self._loop.call_at(due, self._fire, due)

    def _fire(self, due: float) -> None:
        now = self._loop.time()
        if now - due > _STALL_S:
            self._tell(now, due)
        # Before the tick, which may stop the ticker.
        self._plan_after(max(due, now - self._interval_s))
        self._tick()

    def _tell(self, now: float, due: float) -> None:
        if now - self._told_at >= _TELL_EVERY_S:
            self._told_at = now
            logger.info("the event loop stood still for %(ms)d ms", {"ms": int(1000 * (now - due))})
