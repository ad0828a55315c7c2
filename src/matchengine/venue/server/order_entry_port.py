"""The TCP port for binary order entry: :mod:`matchengine.replication.ingress.order_connection` on asyncio."""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, cast

from matchengine.errors import BusyError, ForbiddenError, StoppedError
from matchengine.replication.admission.connections import max_connections
from matchengine.replication.admission.memory_limit import OpenConnection
from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.auth.contexts import expiry_in, identity_in, server_contexts
from matchengine.replication.auth.expiry import CertificateExpiry
from matchengine.replication.auth.handshakes import Handshakes, host_of_peer
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.ingress.order_connection import ConnectionWatchdog, OrderConnection
from matchengine.replication.ingress.slices import SLICE_BYTES
from matchengine.util import system
from matchengine.util.addresses import parse_address
from matchengine.util.bind_errors import bind_failure
from matchengine.venue.server.batches import OrderRate
from matchengine.venue.server.binary_order_entry import BinaryOrderEntry

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

logger = logging.getLogger(__name__)

#: Connections above the limit that may learn why they are refused; others are dropped at once.
_REFUSED_CONNECTIONS: Final = 64
#: Clients that connect at the same time, as after an election.
_BACKLOG: Final = 1024
_LOOK_S: Final = 1.0
#: How long the port waits for the end of its connections when it stops, in seconds.
_CLOSE_S: Final = 3.0
#: The system drops a connection whose client machine has been silent for half a minute.  Only Linux has all of them.
_TCP_OPTIONS: Final = {"TCP_KEEPIDLE": 15, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3, "TCP_USER_TIMEOUT": 30_000}


class OrderEntryPort:
    """Listens at ``address``; see :class:`matchengine.replication.host.host.Endpoint`."""

    def __init__(self, node: RaftNode, address: str, rate: OrderRate) -> None:
        self.order_entry = BinaryOrderEntry(node, rate)
        self.memory = node.request_memory
        self._node = node
        self._address = address
        self._clients: set[_Client] = set()
        self._max_clients = max_connections(node.config.connections)
        self._handshakes = None
        if node.tls:
            contexts = server_contexts(node.tls)
            self._handshakes = Handshakes(contexts, lambda: _Client(self), self._max_handshakes)
        self._server: asyncio.Server | None = None
        self._is_stopping = False
        node.on_leadership(self._leadership_changed)
        node.add_metric("order_entry_connections", "Open connections for binary orders.", lambda: len(self._clients))

    async def start(self) -> None:
        """See :class:`matchengine.replication.host.host.Endpoint`."""
        host, port = parse_address(self._address)
        loop = asyncio.get_running_loop()
        try:
            self._server = await loop.create_server(
                self._handshakes or (lambda: _Client(self)), host, port, backlog=_BACKLOG
            )
        except OSError as error:
            raise OSError(await asyncio.to_thread(bind_failure, "order_entry", self._address)) from error
        self._node.run_until_stopped(self._watch())
        self._node.admission.connections.memory.ports.append(self._connections)

    async def stop(self) -> None:
        """See :class:`matchengine.replication.host.host.Endpoint`."""
        self._is_stopping = True
        if self._server is not None:
            self._server.close()
            if self._handshakes is not None:
                self._handshakes.end_surplus()
            for client in tuple(self._clients):
                client.drop()
            with contextlib.suppress(TimeoutError):  # a connection that does not end must not keep the node running
                async with asyncio.timeout(_CLOSE_S):
                    await self._server.wait_closed()

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(_LOOK_S)
            self.look(asyncio.get_running_loop().time())

    def look(self, now_s: float) -> None:
        """Give up the connections that their :class:`ConnectionWatchdog` finds, and end expired ones."""
        own = None if self._node.tls is None else self._node.tls.expired()
        for client in tuple(self._clients):
            if client.expiry and (own or client.expiry.has_passed):
                # A client that has a new certificate by now goes on with that.
                client.connection.fail(StoppedError(str(own or client.expiry)))
            client.look(now_s)

    async def _connections(self) -> list[OpenConnection]:
        return [OpenConnection(each.connection.caller or each.host, 0, each.drop) for each in self._clients]

    def _leadership_changed(self, leading: bool) -> None:
        if not leading:
            for client in tuple(self._clients):
                client.connection.fail(self.order_entry.departure())

    def _max_handshakes(self) -> int:
        """Connections of all kinds are bounded together."""
        return 0 if self._is_stopping else self._max_clients + _REFUSED_CONNECTIONS - len(self._clients)

    def add(self, client: _Client) -> None:
        """A client has connected."""
        self._clients.add(client)
        count, limit = len(self._clients), self._max_clients
        if self._is_stopping or count > limit + _REFUSED_CONNECTIONS:
            client.drop()
        elif count > limit:
            client.connection.fail(BusyError(f"{limit} connections are open, and that is the limit of this node"))

    def remove(self, client: _Client) -> None:
        """A connection has ended."""
        self._clients.discard(client)


class _Client(asyncio.Protocol):
    """One connection; see :class:`matchengine.replication.ingress.order_connection.Link`."""

    def __init__(self, port: OrderEntryPort) -> None:
        self._port = port
        self._loop = asyncio.get_running_loop()
        self.connection = OrderConnection(port.order_entry, self)
        self.host = ""
        self.expiry: CertificateExpiry | None = None
        self._watchdog = ConnectionWatchdog(self.connection, self._loop.time())

    # --- asyncio ---------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._transport.set_write_buffer_limits(SLICE_BYTES)
        self.host = host_of_peer(transport)
        connection = transport.get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        system.set_tcp_options(connection, _TCP_OPTIONS)
        self._port.add(self)
        certificate = transport.get_extra_info("peercert")
        if certificate is not None:
            self._identify(identity_in(certificate))
            self.expiry = expiry_in(certificate)
        client = self.connection.caller or str(transport.get_extra_info("peername"))
        self.connection.memory = RequestMemory(node=self._port.memory, client=client)

    def _identify(self, identity: Identity | None) -> None:
        if identity is None or not identity.role.includes(AccessRole.TRADER):
            who = "the certificate has no role of this cluster" if identity is None else f"this is {identity}"
            self.connection.fail(ForbiddenError(f"order entry needs the role trader; {who}"))
        else:
            self.connection.caller = str(identity)

    def data_received(self, data: bytes) -> None:
        self.connection.received(data)

    def pause_writing(self) -> None:
        self.connection.pause_writing()

    def resume_writing(self) -> None:
        self.connection.resume_writing()

    def connection_lost(self, _error: Exception | None) -> None:
        self.connection.lost()
        self._port.remove(self)
        del self.connection, self._watchdog  # they refer to this client, so only the collector would free them

    # --- Link ------------------------------------------------------------------------------

    def write(self, data: bytes) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        if not self._transport.is_closing():  # otherwise asyncio logs a line for every answer to a client that has gone
            self._transport.write(data)

    def pause_reading(self) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        self._transport.pause_reading()

    def resume_reading(self) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        self._transport.resume_reading()

    def finish(self) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        # To close with unread bytes would reset the connection, and the client might not see the last frame.
        if self._transport.can_write_eof():
            with contextlib.suppress(OSError):  # the client has gone, which the transport will notice
                self._transport.write_eof()
            self._transport.resume_reading()
        else:
            self._transport.close()  # TLS says good-bye by itself, and reads until the client has answered

    def soon(self, action: Callable[[], None]) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        self._loop.call_soon(action)

    def crash(self, error: Exception) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        logger.error("order entry: a connection was dropped because of a fault of this program", exc_info=error)
        self.drop()

    # --- the port's side -------------------------------------------------------------------

    def look(self, now_s: float) -> None:
        """Drop the connection if its time is up, with a line in the log."""
        session_id, entry = self.connection.session_id, self._port.order_entry
        unsent = self._transport.get_write_buffer_size()
        reason = self._watchdog.check(now_s, unsent, has_open_session=entry.has_open(session_id))
        if reason:
            text = "order entry: %(client)r at %(address)s was dropped: %(reason)s"
            place = self._transport.get_extra_info("peername")
            logger.warning(text, {"client": entry.name_of(session_id), "address": place, "reason": reason})
            self.drop()

    def drop(self) -> None:
        """End the connection without a word."""
        self._transport.abort()
