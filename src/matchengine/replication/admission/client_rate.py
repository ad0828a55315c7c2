"""How much each client does in a second, so that one that does too much is told apart from the others."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

#: A client that is ahead of its rate waits up to this time; beyond it, it is refused.
_TIMEOUT_S: Final = 1.0
#: Clients that are remembered; those that have kept to their rate are forgotten first.
_MOST_CLIENTS: Final = 8192


class ClientRate:
    """Lets each client do ``limit`` things a second, 0: any number; those of ``burst_s`` seconds may come at once."""

    def __init__(self, limit: int, clock: Callable[[], float] = time.monotonic, burst_s: float = 0.0) -> None:
        self._limit = limit
        self._clock = clock
        self._burst_s = burst_s
        #: When each client will have kept to its rate, if it does nothing more.
        self._due: dict[str, float] = {}

    def take(self, client: str, count: int = 1) -> float | None:
        """Count what a client does; returns the time to wait before it is done, in seconds.

        Returns None, and counts nothing, if that is too long.
        """
        if not self._limit:
            return 0.0
        now = self._clock()
        due = max(self._due.get(client, now), now)
        wait_s = max(due - now - self._burst_s, 0.0)
        if wait_s > _TIMEOUT_S:
            return None
        if len(self._due) >= _MOST_CLIENTS and client not in self._due:
            self._due = {name: until for name, until in self._due.items() if until > now}
        self._due[client] = due + count / self._limit
        return wait_s
