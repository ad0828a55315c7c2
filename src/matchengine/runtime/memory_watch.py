"""Ends the connections that fill a node's memory with what gRPC holds for them.

gRPC keeps some MiB for each stream: requests that the node has not read, or that are not complete, and answers that the
client does not take.  It has no limit for the sum that Python can set.  So the node watches its resident memory, and
estimates the part of each connection from its open calls, and from the bytes that it has sent and no call has read.

Rules of this file.  The estimate only chooses among connections.  None ends while the memory is within its bound, and
none of a node ever does.
"""

from __future__ import annotations

import asyncio
import ctypes
import logging
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from matchengine.runtime.accepted_connections import AcceptedConnections, OpenConnection
from matchengine.security.open_calls import CallsOfConnection

logger = logging.getLogger(__name__)

_STATM: Final = Path("/proc/self/statm")
#: The next look comes before clients can have filled the rest at this rate, in bytes a second.
_FASTEST: Final = 2 * 2**30
_SHORTEST_S: Final = 0.02
_LONGEST_S: Final = 1.0
#: The pause if the memory is above its bound, and no connection is the reason.
_PAUSE_S: Final = 0.2
#: After so many attempts to make room, the rest is the process's own.  Clients may add this part of the limit to it.
_ATTEMPTS: Final = 16
_MARGIN: Final = 1 / 16
#: What an open call takes by itself, and at most of requests: one message, and the window of flow control.
_CALL_BYTES: Final = 32 * 1024
_MOST_UNREAD_BYTES: Final = 8 * 2**20
#: Connections with less stay.  A client that trades has a few calls, whose requests are read as they come.
_LEAST_BYTES: Final = 256 * 1024


def resident_bytes() -> int:
    """Resident memory of this process; 0 where the system does not report it."""
    try:
        pages = int(_STATM.read_text().split()[1])
    except OSError:
        return 0
    return pages * os.sysconf("SC_PAGESIZE")


def heaviest(connections: Iterable[OpenConnection], calls: Mapping[str, CallsOfConnection]) -> list[OpenConnection]:
    """Those for which gRPC holds at least half as much as for any other."""
    held = {each: _held_bytes(each, calls[each.name]) for each in connections if each.name in calls}
    least = max(max(held.values(), default=0) // 2, _LEAST_BYTES)
    return [each for each, size in held.items() if size >= least]


def _held_bytes(connection: OpenConnection, calls: CallsOfConnection) -> int:
    # The difference also has the framing, and requests of earlier calls: it is too large for an old connection.
    unread = connection.received - connection.unread - calls.read
    return calls.count * _CALL_BYTES + min(unread, calls.count * _MOST_UNREAD_BYTES)


class MemoryWatch:
    """Keeps the process at ``most`` bytes by ending some of ``accepted``, whose ``calls`` are known by their names."""

    def __init__(self, accepted: AcceptedConnections, calls: Mapping[str, CallsOfConnection], most: int) -> None:
        self._accepted = accepted
        self._calls = calls
        self._most = most
        #: Higher than ``most`` while the process needs more for itself.
        self._bound = most
        self._margin = int(most * _MARGIN)

    async def keep(self) -> None:
        """Look again and again, until this is cancelled."""
        while True:
            used = resident_bytes()
            self._bound = max(self._most, min(self._bound, used + self._margin))
            if used > self._bound:
                await self._make_room()
            await asyncio.sleep(min(max((self._bound - used) / _FASTEST, _SHORTEST_S), _LONGEST_S))

    async def _make_room(self) -> None:
        """Return what is free to the system, and end connections if that is not enough.

        If neither helps, the memory is that of the state or of the program around the node, and the bound rises.
        """
        seen = []
        for _ in range(_ATTEMPTS):
            await asyncio.to_thread(_trim)
            seen.append(resident_bytes())
            if seen[-1] <= self._bound:
                return
            await asyncio.sleep(_SHORTEST_S if await self._end_heaviest(seen[-1]) else _PAUSE_S)
        self._bound = min(seen) + self._margin
        text = "the process needs %(own)d MiB for itself, and the limit is %(most)d: raise --memory"
        logger.warning(text, {"own": min(seen) // 2**20, "most": self._most // 2**20})

    async def _end_heaviest(self, used: int) -> bool:
        """End the connections that hold the most; returns whether there were any."""
        ended = heaviest(await self._accepted.among(self._accepted.handles()), self._calls)
        for connection in ended:
            self._accepted.end(connection)
        if ended:
            fields = {"count": len(ended), "host": ended[0].peer[0], "used": used // 2**20, "most": self._most // 2**20}
            text = (
                "ended %(count)d connections that hold the most memory, one of them from %(host)s: the node has "
                "%(used)d MiB, and the limit is %(most)d (--memory)"
            )
            logger.warning(text, fields)
        return bool(ended)


def _trim() -> None:
    library = ctypes.CDLL(None)
    if hasattr(library, "malloc_trim"):  # only glibc has it
        library.malloc_trim(0)
