"""Ends connections to a node when there are too many.

gRPC accepts every connection, also from a client that has no certificate or never sends a request, and each takes a
file descriptor and memory.  The system knows how many bytes a connection has received.  Those that have received the
least end first, so a flood of idle connections ends itself, and clients that trade notice nothing.

Accepting and ending them takes gRPC's time as well.  So a host gets no new connections while it has many that have sent
nothing, and for a moment after it has had most of too many.
"""

from __future__ import annotations

import logging
import resource
import time
from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from operator import methodcaller
from typing import Final

from matchengine.replication.admission.accepted_connections import AcceptedConnections, OpenConnection
from matchengine.replication.admission.held_hosts import HeldHosts
from matchengine.replication.admission.looks import next_look

logger = logging.getLogger(__name__)

_LOOK_S: Final = 1.0
#: A node that uses more than this part of a processor has clients who would notice a flood.  It glances at its
#: descriptors so often, in seconds, and looks at once if they have grown.
_AT_WORK: Final = 0.03
_GLANCE_S: Final = 0.025
_LEAST_BACKLOG: Final = 128
#: A host is held until after the next look.
_HOLD_S: Final = 1.5


def allow_files() -> None:
    """Let this process open as many files as the system permits, as Go's programs do."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):  # some systems have a lower limit than they say
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def most_connections(wanted: int) -> int:
    """``wanted``, or half of the files that this process may open, if that is less."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return wanted if soft == resource.RLIM_INFINITY else min(wanted, soft // 2)


def surplus(connections: Collection[OpenConnection], limit: int) -> list[OpenConnection]:
    """Those that have to end, so that an eighth of ``limit`` is free again; none below the limit."""
    if len(connections) <= limit:
        return []
    least_first = sorted(connections, key=lambda connection: (connection.received, connection.handle))
    return least_first[: len(connections) - limit * 7 // 8]


def most_silent(limit: int) -> int:
    """How many connections that have sent nothing one host may have.  Those of gRPC's clients send at once."""
    return max(limit // 16, 32)


def hosts_to_hold(connections: Collection[OpenConnection], limit: int) -> dict[str, str]:
    """The hosts that get no more connections for now, each with the reason."""
    silent = Counter(each.peer[0] for each in connections if not each.received)
    found = {host: f"{count} of them have sent nothing" for host, count in silent.items() if count > most_silent(limit)}
    if len(connections) > limit:
        ((host, count),) = Counter(each.peer[0] for each in connections).most_common(1)
        if count > max(limit // 2, most_silent(limit)):
            found.setdefault(host, f"it has {count}, and the limit for all hosts is {limit}")
    return found


class ConnectionLimit:
    """Keeps ``accepted`` at :func:`most_connections` of ``wanted``, and has the hosts ``held`` that flood it.

    With ``only_holds`` none is ended, for a port that does that by itself.
    """

    def __init__(
        self, accepted: AcceptedConnections, held: HeldHosts, wanted: int, *, only_holds: bool = False
    ) -> None:
        self._only_holds = only_holds
        self._accepted = accepted
        self._held = held
        self._wanted = wanted
        self._is_at_work = False

    async def keep(self) -> None:
        """Look every second, and when connections come quickly, until this is cancelled."""
        is_flooded = False
        while True:
            limit = most_connections(self._wanted)
            # Those that wait for a descriptor are ahead of every newcomer.
            self._accepted.change_listeners(methodcaller("listen", max(limit, _LEAST_BACKLOG)))
            handles = self._accepted.handles()
            if is_flooded or len(handles) > limit:
                is_flooded = await self._look(handles, limit)
            is_flooded |= await self._wait_for_growth(most_silent(limit) // 2)

    async def _look(self, handles: Collection[int], limit: int) -> bool:
        """End and hold what is too much; returns whether a host is held."""
        connections = await self._accepted.among(handles)
        hosts = hosts_to_hold(connections, limit)
        for host, reason in hosts.items():
            self._held.hold(host, _HOLD_S, reason)
        if not self._only_holds:
            _end(self._accepted, surplus(connections, limit), limit)
        return bool(hosts)

    async def _wait_for_growth(self, count: int) -> bool:
        """Wait for the next look; returns True, perhaps earlier, if there are ``count`` more descriptors."""
        began, worked, lowest = time.monotonic(), time.process_time(), self._accepted.next_handle()
        while True:
            await next_look(min(_GLANCE_S, _LOOK_S) if self._is_at_work else _LOOK_S)
            handle, passed_s = self._accepted.next_handle(), time.monotonic() - began
            lowest = min(lowest, handle)
            if handle >= lowest + count or passed_s >= _LOOK_S or not self._is_at_work:
                self._is_at_work = time.process_time() - worked > _AT_WORK * passed_s
                return handle >= lowest + count


def _end(accepted: AcceptedConnections, connections: Collection[OpenConnection], limit: int) -> None:
    for connection in connections:
        accepted.end(connection)
    if connections:
        ((host, count),) = Counter(connection.peer[0] for connection in connections).most_common(1)
        fields = {"count": len(connections), "limit": limit, "host": host, "of_host": count}
        text = "ended %(count)d idle connections, %(of_host)d of them from %(host)s: the limit is %(limit)d"
        logger.warning(text, fields)
