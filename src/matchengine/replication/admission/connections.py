"""Keeps the connections of a node's gRPC port within ``--connections``, and the process within ``--memory``.

gRPC accepts every connection, buffers some MiB for each call, and gives Python a limit for neither.  So the node polls
the system, and ends connections itself.  On systems other than Linux it sees none.

Rules of this file.  No connection ends while both limits hold.  One that has shown the certificate of a node never
ends.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from operator import attrgetter
from typing import Final

from matchengine.replication.admission.memory_limit import MemoryLimit, OpenConnection
from matchengine.replication.admission.sockets import AcceptedSocket, AcceptedSockets
from matchengine.util import system

logger = logging.getLogger(__name__)

_POLL_S: Final = 0.25


def max_connections(wanted: int) -> int:
    """``wanted``, or half of the files that this process may open, if that is less."""
    return min(wanted, system.max_open_files() // 2)


class OpenCalls:
    """Who calls on each connection, which has gRPC's name for it."""

    def __init__(self) -> None:
        #: The open calls of clients, from their first frame, and the identity in the certificate or ``""``.
        self.counts: Counter[str] = Counter()
        self.callers: dict[str, str] = {}
        #: The connections that have shown the certificate of a node.  One is forgotten only after it has closed.
        self.of_nodes: set[str] = set()

    def begin(self, connection: str, caller: str) -> None:
        """Count the call that this task serves until the task ends, which is when the client has taken its answer."""
        self.counts[connection] += 1
        self.callers[connection] = caller
        task = asyncio.current_task()
        assert task is not None
        task.add_done_callback(lambda _: self._end(connection))

    def _end(self, connection: str) -> None:
        self.counts[connection] -= 1
        if not self.counts[connection]:
            del self.counts[connection], self.callers[connection]


class PortLimits:
    """At most :func:`max_connections` of ``connections``, and ``memory_bytes`` for the process; 0 for any memory."""

    def __init__(self, connections: int, memory_bytes: int, *, has_certificates: bool) -> None:
        self.calls = OpenCalls()
        self.memory = MemoryLimit(memory_bytes)
        self._connections = connections
        self._has_certificates = has_certificates

    async def enforce(self, address: str) -> None:
        """Run until cancelled.  gRPC is bound to ``address``; at a Unix socket, another process has the clients."""
        port = address.rpartition(":")[2]
        if not port.isdigit():
            await _poll(self.memory.check, self.memory.POLL_S)
        with AcceptedSockets(int(port)) as sockets:
            self.memory.ports.append(partial(self.of_clients, sockets))
            await asyncio.gather(
                _poll(self.memory.check, self.memory.POLL_S), _poll(partial(self.check_count, sockets), _POLL_S)
            )

    async def check_count(self, sockets: AcceptedSockets) -> None:
        """End the surplus.  Those that have sent the least go first, so a flood of idle connections ends itself."""
        limit = max_connections(self._connections)
        # Those that a node shows during the scan may be missing from its result.
        of_nodes, found = set(self.calls.of_nodes), system.open_descriptors()
        if max(len(found), len(of_nodes)) <= limit:
            return
        accepted = await sockets.among(found)
        self.calls.of_nodes -= of_nodes - {each.name for each in accepted}
        if len(accepted) > limit:
            others = sorted(self._without_nodes(accepted), key=attrgetter("received"))
            # An eighth is left free, so that a newcomer is not the next to go.
            _end(sockets, others[: len(accepted) - limit * 7 // 8], limit)

    async def of_clients(self, sockets: AcceptedSockets) -> list[OpenConnection]:
        """Those that may end for memory.  Without certificates, one without a client's call may be a node's."""
        counts, callers = self.calls.counts, self.calls.callers
        return [
            OpenConnection(callers.get(each.name) or each.peer[0], counts[each.name], partial(sockets.end, each))
            for each in self._without_nodes(await sockets.among(system.open_descriptors()))
            if self._has_certificates or each.name in counts
        ]

    def _without_nodes(self, accepted: Collection[AcceptedSocket]) -> list[AcceptedSocket]:
        return [each for each in accepted if each.name not in self.calls.of_nodes]


def _end(sockets: AcceptedSockets, surplus: Collection[AcceptedSocket], limit: int) -> None:
    for each in surplus:
        sockets.end(each)
    for host, count in Counter(each.peer[0] for each in surplus).most_common(1):
        text = "ended %(count)d idle connections, %(of_host)d of them from %(host)s: the limit is %(limit)d"
        logger.warning(text, {"count": len(surplus), "limit": limit, "host": host, "of_host": count})


async def _poll(check: Callable[[], Awaitable[None]], interval_s: float) -> None:
    while True:
        await asyncio.sleep(interval_s)
        try:
            await check()
        except Exception:  # the system may be short of something, which is when the limits are needed most
            logger.exception("could not check the limits of connections and memory")
