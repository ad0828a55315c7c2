"""Finds those who do something useless all the time, and tells the watch that stops them."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from matchengine.replication.admission.client_rate import ClientRate

#: How often in a second one source may do it; twice as many may come at once.
_RATE: Final = 100
_MOST_FLOODS: Final = 64
#: A source is reported again after this time, in seconds.  What it has sent goes on arriving after it was stopped.
_AGAIN_S: Final = 1.0


class Floods:
    """Counts by source, which is a connection or a host."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._rate = ClientRate(_RATE, clock, burst_s=1.0)
        self._found: asyncio.Queue[str] = asyncio.Queue(_MOST_FLOODS)
        self._reported: dict[str, float] = {}

    def count(self, source: str) -> None:
        """``source`` has done it once more."""
        if self._rate.take(source) is not None or self._found.full():
            return
        now = self._clock()
        self._reported = {known: at for known, at in self._reported.items() if at > now - _AGAIN_S}
        if source not in self._reported:
            self._reported[source] = now
            self._found.put_nowait(source)

    async def next(self) -> str:
        """Wait for a source that does it too often."""
        return await self._found.get()
