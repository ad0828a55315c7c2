"""Keeps the connections of a node's gRPC port within ``--connections``, and the process within ``--memory``.

gRPC accepts every connection, buffers several MiB for each call, and offers Python no limit for either.  So the node
polls the operating system, and closes connections itself.  It can find them only on Linux.

Rules of this file.  No connection is closed while both limits hold.  A connection is never closed once it has carried a
call with a node's certificate.
"""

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
from matchengine.util.addresses import parse_address

logger = logging.getLogger(__name__)

_POLL_S: Final = 0.25


def max_connections(wanted: int) -> int:
    """The connection limit: ``wanted``, capped at half of the process's limit on open files."""
    return min(wanted, system.max_open_files() // 2)


class OpenCalls:
    """The open calls and the caller on each connection, keyed by gRPC's peer name."""

    def __init__(self) -> None:
        #: The number of open client calls on each connection.  A call counts even before its request has arrived.
        self.counts: Counter[str] = Counter()
        #: The identity in the certificate of each connection in ``counts``, or ``""``.
        self.callers: dict[str, str] = {}
        #: The connections that have carried a call with a node's certificate.  Only closed ones are ever removed.
        self.of_nodes: set[str] = set()

    def begin(self, connection: str, caller: str) -> None:
        """Count the current task's call until the task ends, which includes the time for sending the response."""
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
    """Limits a port to ``max_connections(connections)``, and the process to ``memory_bytes`` (0 for no limit)."""

    def __init__(self, connections: int, memory_bytes: int, *, has_certificates: bool) -> None:
        self.calls = OpenCalls()
        self.memory = MemoryLimit(memory_bytes)
        self._connections = connections
        self._has_certificates = has_certificates

    async def enforce(self, address: str) -> None:
        """Poll the limits of the gRPC server at ``address`` until cancelled.

        For a Unix socket only memory is checked, because another process holds the clients' connections.
        """
        if address.startswith("unix:"):
            await _poll(self.memory.check, self.memory.POLL_S)
        with AcceptedSockets(parse_address(address).port) as sockets:
            self.memory.ports.append(partial(self.of_clients, sockets))
            await asyncio.gather(
                _poll(self.memory.check, self.memory.POLL_S), _poll(partial(self.check_count, sockets), _POLL_S)
            )

    async def check_count(self, sockets: AcceptedSockets) -> None:
        """Close excess connections, least traffic first, so that a flood of idle ones does not evict active clients."""
        limit = max_connections(self._connections)
        # Copy the set first: the scan may miss a node that connects meanwhile, and that node must stay in the set.
        of_nodes, found = set(self.calls.of_nodes), system.open_descriptors()
        if max(len(found), len(of_nodes)) <= limit:
            return
        accepted = await sockets.among(found)
        self.calls.of_nodes -= of_nodes - {each.name for each in accepted}
        if len(accepted) > limit:
            others = sorted(self._without_nodes(accepted), key=attrgetter("received"))
            # Free an eighth of the limit, so that a new connection, which has sent little, is not evicted at once.
            _end(sockets, others[: len(accepted) - limit * 7 // 8], limit)

    async def of_clients(self, sockets: AcceptedSockets) -> list[OpenConnection]:
        """The connections that may be closed to free memory.

        Without certificates, a connection with no open client call may belong to a node, so it is spared.
        """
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
        except Exception:  # keep polling: the limits matter most when the system is short of resources
            logger.exception("could not check the limits of connections and memory")
