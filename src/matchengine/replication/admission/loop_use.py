"""Estimates which part of the event loop's time each client takes.

Most of the work for a request is done later, in callbacks of gRPC and of the log that know no client.  So the loop's
processor time counts for the client whose piece of work began last.
"""

from __future__ import annotations

import math
import time
from collections.abc import Hashable
from typing import Final

#: Work counts less and less, and after this time only by a third, in seconds.
_MEMORY_S: Final = 0.1
#: What a piece takes at most.  More is the node's own work, or that for clients who are not counted.
_LONGEST_S: Final = 0.002
#: Pieces of one client are counted together for so long, because reading the processor time is a call of the system.
_SHORTEST_S: Final = 0.0005
#: Clients that have done nothing for so long are forgotten.  One may be a feed that has ended, with all its records.
_FORGET_S: Final = 1.0


class LoopUse:
    """The parts of the time that clients have taken of late, from 0 to 1.  ``now`` is the monotonic time."""

    def __init__(self) -> None:
        #: For each client, its part and when it had that.
        self._parts: dict[Hashable, tuple[float, float]] = {}
        self._forgot_at = 0.0
        #: The part of the busiest client when it was counted last, and the time of that.  :meth:`most` is not above it.
        self.peak = self._peak_at = 0.0
        #: For whom the loop works, with the part, the time and the loop's processor time when it began.
        self._current: Hashable = None
        self._part = self._began = self._worked_s = 0.0

    def begin(self, client: Hashable, now: float) -> float:
        """From now on, the loop works for ``client``, or for none; returns its part."""
        if client == self._current and now < self._began + _SHORTEST_S:
            return self._part
        worked_s = time.thread_time()
        if self._current is not None:
            self._count(self._current, min(worked_s - self._worked_s, _LONGEST_S), now)
        self._current, self._part = client, self._part_of(client, now)
        self._began, self._worked_s = now, worked_s
        return self._part

    def _count(self, client: Hashable, worked_s: float, now: float) -> None:
        part = self._part_of(client, now) + worked_s / _MEMORY_S
        if now > self._forgot_at + _FORGET_S:
            self._parts = {name: known for name, known in self._parts.items() if known[1] > now - _FORGET_S}
            self._forgot_at = now
        self._parts[client] = (part, now)
        if part > self.most(now):
            self.peak, self._peak_at = part, now

    def most(self, now: float) -> float:
        """The part of the busiest client."""
        return self.peak * math.exp((self._peak_at - now) / _MEMORY_S)

    def _part_of(self, client: Hashable, now: float) -> float:
        part, at = self._parts.get(client, (0.0, now))
        return part * math.exp((at - now) / _MEMORY_S)
