"""Connections of web clients, which have to ask for something soon.

uvicorn would wait for the first request, and for the rest of any, without a limit, and a thousand such clients would
keep all others away.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import Any, Final, cast

from uvicorn.protocols.http.h11_impl import H11Protocol, RequestResponseCycle
from uvicorn.server import ServerState

from matchengine.gateways.web.limits import client_at
from matchengine.gateways.web.socket_protocol import SocketProtocol
from matchengine.replication.auth.handshakes import Handshakes

#: Connections; further ones are answered with status 503.
MOST_CONNECTIONS: Final = 1000
#: How long a client may take for its first request, in seconds; for later ones, up to twice as long.
REQUEST_S: Final = 10.0


class HttpConnection(H11Protocol):
    """Ends if its client does not ask for anything, or begins a request and does not finish it.

    It ends at once if the client has ``max_client_connections`` others, WebSockets included.
    """

    def __init__(self, max_client_connections: int, **settings: Any) -> None:
        super().__init__(**settings)
        self._max_client_connections = max_client_connections

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """See :class:`asyncio.Protocol`."""
        super().connection_made(transport)
        self._before = self._finished()
        self._looking = self.loop.call_later(REQUEST_S, self._look)
        client = client_at(self.client)
        connections = cast("set[HttpConnection | SocketProtocol]", self.connections)
        if sum(client_at(each.client) == client for each in connections) > self._max_client_connections:
            transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        """See :class:`asyncio.Protocol`."""
        self._looking.cancel()
        super().connection_lost(exc)

    def _finished(self) -> object:
        """What the gateway has done last, if it waits for the client now; otherwise something else each time."""
        cycle = cast("RequestResponseCycle | None", self.cycle)
        if cycle is None or cycle.more_body:
            return cycle
        is_answered = cycle.response_complete and not self.transport.get_write_buffer_size()
        return cycle if is_answered else object()

    def _look(self) -> None:
        # A WebSocket has left the connections to its own protocol.
        if self not in self.connections:
            return
        before, self._before = self._before, self._finished()
        if self._before is before:
            self.transport.abort()
        else:
            self._looking = self.loop.call_later(REQUEST_S, self._look)


class HttpsConnections:
    """Makes connections that begin with a TLS handshake, where uvicorn expects the class of its connections."""

    def __init__(self, context: ssl.SSLContext, connection: Callable[..., HttpConnection]) -> None:
        self._connection = connection
        self._context = context
        self._handshakes: Handshakes | None = None

    def __call__(self, *, server_state: ServerState, **settings: Any) -> asyncio.Protocol:
        """The protocol of a new connection."""
        if self._handshakes is None:
            self._handshakes = Handshakes(
                lambda: self._context,
                lambda: self._connection(server_state=server_state, **settings),
                lambda: MOST_CONNECTIONS - len(server_state.connections),
            )
        return self._handshakes()
