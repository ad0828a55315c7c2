"""Ends the connections that fill a node's memory.

gRPC keeps some MiB for each stream: requests that the node has not read, or that are not complete, and answers that the
client does not take.  It has no limit for the sum that Python can set.  So the node watches its resident memory, and
each port estimates what its connections hold.

Rules of this file.  None ends while the memory is within its bound.  The estimates only choose which connections end
first, because a client can make them wrong.  The bound rises only when no client has a connection left.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import logging
import os
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple, TypeAlias

from matchengine.replication.admission.looks import next_look

logger = logging.getLogger(__name__)

_STATM: Final = "/proc/self/statm"
#: The next look comes before clients can have filled the rest at this rate, in bytes a second.
_FASTEST: Final = 2 * 2**30
_SHORTEST_S: Final = 0.02
_LONGEST_S: Final = 1.0
#: The part of the limit that all connections together may keep, in one step after the other.
_STEPS: Final = (1 / 4, 1 / 32, 1 / 256, 0)
#: A step has so many looks, because the memory of a connection is free only when all its calls have ended.
_LOOKS: Final = 10
#: The part of the limit that clients may add during a step, and to a process that needs more than the limit for itself.
_MARGIN: Final = 1 / 16


class Holder(NamedTuple):
    """A connection of ``client``, a certificate or a host, for which the node holds about ``size`` bytes."""

    client: str
    size: int
    end: Callable[[], None]


#: The connections of clients at one port.  Those of peers are not among them.
FindHolders: TypeAlias = Callable[[], Awaitable[Iterable[Holder]]]


def resident_bytes() -> int:
    """Resident memory of this process; 0 where the system does not report it."""
    try:
        # Without a buffer and a decoder, which would take most of the time.
        with open(_STATM, "rb", buffering=0) as file:
            pages = int(file.read(256).split()[1])
    except OSError:
        return 0
    return pages * os.sysconf("SC_PAGESIZE")


def heaviest(holders: Iterable[Holder], allowed: float) -> list[Holder]:
    """Those that have to end so that the others hold ``allowed`` bytes at most; the last is of the heaviest client.

    All clients keep an equal part, so many small connections of one client do not displace a larger one of another.
    """
    of_client, ranked = Counter[str](), []
    for holder in sorted(holders, key=attrgetter("size")):
        of_client[holder.client] += holder.size
        ranked.append((of_client[holder.client], holder))
    total, found = 0, []
    for _, holder in sorted(ranked, key=itemgetter(0)):
        total += holder.size
        if total > allowed:
            found.append(holder)
    return found


class MemoryWatch:
    """Keeps the process at ``most`` bytes by ending connections of the ``ports``."""

    def __init__(self, most: int) -> None:
        self.ports: list[FindHolders] = []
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
                await self._make_room(used)
            await next_look(min(max((self._bound - used) / _FASTEST, _SHORTEST_S), _LONGEST_S))

    async def _make_room(self, used: int) -> None:
        """Return what is free to the system, and end more and more connections while that is not enough.

        If it does not help to end all, the memory is that of the state or of the program around the node.
        """
        least = used
        for part in _STEPS:
            at_first = used
            for _ in range(_LOOKS):
                await asyncio.to_thread(_trim)
                used = resident_bytes()
                if used <= self._bound:
                    return
                least = min(least, used)
                await self._end_heaviest(part * self._most, used)
                if part and used > at_first + self._margin:
                    break
                await asyncio.sleep(_SHORTEST_S)
            gc.collect()  # what has ended may be part of a cycle, and a node collects old ones rarely
        self._bound = least + self._margin
        text = "the process needs %(own)d MiB for itself, and the limit is %(most)d: raise --memory"
        logger.warning(text, {"own": least // 2**20, "most": self._most // 2**20})

    async def _end_heaviest(self, allowed: float, used: int) -> None:
        ended = heaviest([holder for find in self.ports for holder in await find()], allowed)
        for holder in ended:
            holder.end()
        if ended:
            sizes = {"used": used // 2**20, "most": self._most // 2**20}
            text = (
                "ended %(count)d connections that hold the most memory, one of them of %(client)s: the node has "
                "%(used)d MiB, and the limit is %(most)d (--memory)"
            )
            logger.warning(text, {"count": len(ended), "client": ended[-1].client, **sizes})


def _trim() -> None:
    library = ctypes.CDLL(None)
    if hasattr(library, "malloc_trim"):  # only glibc has it
        library.malloc_trim(0)
