"""Limits the calls of each client, so that it does not slow down the others."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from typing import Final

from matchengine.errors import BusyError
from matchengine.replication.admission.client_rate import ClientRate
from matchengine.replication.admission.request_memory import NodeMemory, RequestMemory

#: A client may make the calls of so many seconds at once, as when it starts.
_BURST_S: Final = 1.0


class CallLimits:
    """Lets each client begin ``calls`` a second, and have ``open_calls`` in flight; 0 for any number of either.

    ``memory`` is the bound of its :class:`RequestMemory`, in bytes; ``total`` counts that of all clients.
    """

    def __init__(
        self,
        calls: int,
        open_calls: int,
        memory: int = 0,
        total: NodeMemory | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._calls = calls
        self._open_calls = open_calls
        self._rate = ClientRate(calls, clock, _BURST_S)
        self._open: Counter[str] = Counter()
        self._most_bytes = memory
        self._total = total
        self._memory: dict[str, RequestMemory] = {}

    def begin(self, client: str, size: int = 0) -> float:
        """Count a call, which must :meth:`end`; returns the time to wait before it is served, in seconds.

        ``size`` is that of its request, or 0 for a stream of requests, which counts them itself.  Raises BusyError if
        the client has reached a limit; the call has not begun then.
        """
        if self._open_calls and self._open[client] >= self._open_calls:
            raise BusyError(
                f"open calls: {client} has {self._open_calls} in flight, the limit for one client "
                "(--client-open-calls of the node)"
            )
        memory = self._memory.get(client) or RequestMemory(self._most_bytes, self._total, client)
        if not memory.has_room(size):
            raise BusyError(
                f"memory: {client} has requests of {self._most_bytes // 2**20} MiB in flight, the limit for one client "
                "(--client-memory of the node)"
            )
        wait_s = self._rate.take(client)
        if wait_s is None:
            raise BusyError(
                f"calls: {client} makes more than {self._calls} a second, the limit for one client "
                "(--client-calls of the node)"
            )
        memory.hold(size)
        memory.take(size)
        self._memory[client] = memory
        self._open[client] += 1
        return wait_s

    def memory_of(self, client: str) -> RequestMemory:
        """What the requests of a client take that has calls in flight."""
        return self._memory[client]

    def end(self, client: str, size: int = 0) -> None:
        """A call that has begun is over."""
        self._open[client] -= 1
        self._memory[client].give_back(size)
        if not self._open[client]:
            del self._open[client], self._memory[client]
