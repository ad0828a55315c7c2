"""Ends the connections of clients when the process has more resident memory than ``--memory``.

No quota covers gRPC's own buffers: incomplete or unread requests, and responses that the client does not read.  These
buffers grow with the number of calls, so the client with the most calls and connections is disconnected first, and then
all clients if that is not enough.  If the process is still too large, it needs the memory for itself, for example for
the state.  The threshold for disconnecting clients is then raised above the current usage.

Some connections of the gRPC port cannot be found or are spared; see ``connections.py``.
"""

import asyncio
import gc
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

import psutil

from matchengine.util import system

logger = logging.getLogger(__name__)

#: How many polls each stage of shedding (the heaviest client, then all clients) may take.  One poll is not enough,
#: because a connection's memory is freed only after all its calls have ended.
_POLLS: Final = 10


class OpenConnection(NamedTuple):
    """A connection with its number of open ``calls``; ``client`` is the caller's identity if known, else its host."""

    client: str
    calls: int
    end: Callable[[], None]


def resident_bytes() -> int:
    """Resident memory of this process; 0 if the system cannot report it, as when no file descriptor is free."""
    try:
        return psutil.Process().memory_info().rss
    except OSError, psutil.Error:
        return 0


def warn_of_unreachable_limit(max_bytes: int) -> None:
    """Log a warning if the system would run out of memory before this process has ``max_bytes``."""
    available_bytes = system.max_memory_bytes()
    if max_bytes > available_bytes:
        text = (
            "the memory limit is %(most)d MiB, but this computer or container has only %(available)d MiB, so the "
            "system may kill the node before it closes any connection: lower --memory"
        )
        logger.warning(text, {"most": max_bytes // 2**20, "available": available_bytes // 2**20})


def of_heaviest_client(connections: list[OpenConnection]) -> list[OpenConnection]:
    """The connections of the client that has the most connections and calls combined."""
    weights = Counter[str]()
    for each in connections:
        weights[each.client] += 1 + each.calls
    heaviest = max(weights, key=weights.__getitem__, default=None)
    return [each for each in connections if each.client == heaviest]


class MemoryLimit:
    """Keeps the process within ``max_bytes`` (0 for no limit).

    ``ports`` holds one callback per port, which returns that port's client connections.
    """

    POLL_S: Final = 0.05

    def __init__(self, max_bytes: int) -> None:
        self.ports: list[Callable[[], Awaitable[list[OpenConnection]]]] = []
        self._max_bytes = self._threshold = max_bytes

    async def check(self) -> None:
        """If the process is above the threshold, shed connections; if that does not help, raise the threshold."""
        if not self._max_bytes:
            return
        is_over = resident_bytes() > self._threshold
        if is_over and (await self._shed(of_heaviest_client) or await self._shed(list)):
            return
        used = resident_bytes()
        # If the process itself has outgrown the limit, still leave clients a sixteenth of the limit as headroom.
        above_used = max(self._max_bytes, used + self._max_bytes // 16)
        self._threshold = above_used if is_over else min(self._threshold, above_used)
        if is_over:
            text = "the process needs %(own)d MiB for itself, and the limit is %(most)d: raise --memory"
            logger.warning(text, {"own": used // 2**20, "most": self._max_bytes // 2**20})

    async def _shed(self, choose: Callable[[list[OpenConnection]], list[OpenConnection]]) -> bool:
        """At each poll, close the connections that ``choose`` selects; returns whether that has freed enough memory."""
        for _ in range(_POLLS):
            await asyncio.to_thread(system.return_freed_memory)
            if (used := resident_bytes()) <= self._threshold:
                return True
            chosen = choose([each for port in self.ports for each in await port()])
            for each in chosen:
                each.end()
            if chosen:
                text = (
                    "ended %(count)d connections, one of them of %(client)s: the node has %(used)d MiB, and the limit "
                    "is %(most)d (--memory)"
                )
                sizes = {"used": used // 2**20, "most": self._max_bytes // 2**20}
                logger.warning(text, {"count": len(chosen), "client": chosen[0].client, **sizes})
            await asyncio.sleep(self.POLL_S)
        gc.collect()  # ended calls may be in reference cycles, and a node rarely runs a full collection
        return False
