"""The limits on connections for which uvicorn has no option, kept by a protocol that stands before uvicorn's own."""

from __future__ import annotations

import asyncio
import ssl
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final, cast

from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.limits import client_at
from matchengine.replication.auth.handshakes import Handshakes

#: Connections; further ones are answered with status 503.
MOST_CONNECTIONS: Final = 1000
#: How long a client may take for the head of a request, in seconds.
_HEAD_TIMEOUT_S: Final = 10.0
#: How long a connection is kept between two requests.  A client that polls at just this interval would now and then
#: send into a connection that is being closed, so it is long, and no round number.
IDLE_TIMEOUT_S: Final = 620
#: uvicorn answers pings by itself, whether or not the client reads.  So many bytes of pongs may wait.
_MOST_PONG_BYTES: Final = 64 * 1024
#: Where a request finds its connection in the state of its ASGI scope.
_KEY: Final = "matchengine.connection"
#: In the place of uvicorn's own answer, which is not JSON.
_BUSY: Final = JSONResponse(
    ApiError(-1008, "Server is currently overloaded with other requests. Please try again in a few minutes.").body(),
    503,
    {"Connection": "close"},
)


class ConnectionLimits:
    """Makes the connections of a server: ``most_of_client`` for one address, with TLS if there is a certificate."""

    def __init__(self, most_of_client: int, certificate: ssl.SSLContext | None) -> None:
        self.most_of_client = most_of_client
        self.open = Counter[str]()
        self.total = 0
        self._certificate = certificate
        self._accept: Callable[[], asyncio.Protocol] | None = None

    def http(self, **settings: Any) -> asyncio.Protocol:
        """For uvicorn's option ``http``, which has the same settings for each connection."""
        if self._accept is None:
            self._accept = partial(_LimitedConnection, self, **settings)
            if certificate := self._certificate:
                self._accept = Handshakes(lambda: certificate, self._accept, lambda: MOST_CONNECTIONS - self.total)
        return self._accept()

    @staticmethod
    def ws(**settings: Any) -> asyncio.Protocol:
        """For uvicorn's option ``ws``: the connection stays, and gets another protocol behind it."""
        connection: _LimitedConnection = settings["app_state"][_KEY]
        connection.inner = WebSocketsSansIOProtocol(**settings)
        return connection


def reporting_requests(application: ASGIApp) -> ASGIApp:
    """``application``, whose connections do not time out while it serves a request or a WebSocket."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            await application(scope, receive, send)
            return
        connection: _LimitedConnection = scope["state"][_KEY]
        with connection.in_use():
            is_refused = scope["type"] == "http" and connection.limits.total >= MOST_CONNECTIONS
            await (_BUSY if is_refused else application)(scope, receive, send)

    return serve


class _LimitedConnection(asyncio.Protocol):
    """Passes all on to ``inner``; ends if its address has too many, it asks for nothing, or it reads no pongs."""

    _transport: asyncio.Transport
    _timeout: asyncio.TimerHandle

    def __init__(self, limits: ConnectionLimits, app_state: dict[str, Any], **settings: Any) -> None:
        self.inner: asyncio.Protocol = H11Protocol(app_state={**app_state, _KEY: self}, **settings)
        self.limits = limits
        self._client = ""
        self._requests = 0
        self._is_idle = False
        self._pong_bytes = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.inner.connection_made(transport)
        if self._client:  # the upgrade to a WebSocket
            return
        self._transport = cast("asyncio.Transport", transport)
        self._client = client_at(transport.get_extra_info("peername"))
        self.limits.open[self._client] += 1
        self.limits.total += 1
        self._close_in(_HEAD_TIMEOUT_S)
        if self.limits.open[self._client] > self.limits.most_of_client:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timeout.cancel()
        self.limits.open -= Counter([self._client])
        self.limits.total -= 1
        self.inner.connection_lost(exc)

    def _close_in(self, timeout_s: float) -> None:
        # Not abort: a slow client may still be reading the last answer.
        self._timeout = asyncio.get_running_loop().call_later(timeout_s, self._transport.close)

    @contextmanager
    def in_use(self) -> Iterator[None]:
        """A request is served during the block.  The next one may begin before this one has ended."""
        self._requests += 1
        self._is_idle = False
        self._timeout.cancel()
        try:
            yield
        finally:
            self._requests -= 1
            if not self._requests and not self._transport.is_closing():
                self._is_idle = True
                self._close_in(IDLE_TIMEOUT_S)

    def data_received(self, data: bytes) -> None:
        if self._transport.is_closing():
            return
        if self._is_idle:
            self._is_idle = False
            self._timeout.cancel()
            self._close_in(_HEAD_TIMEOUT_S)
        # The application writes from its tasks, so what is written during this call is uvicorn's own.
        before = self._transport.get_write_buffer_size()
        self.inner.data_received(data)
        if not self._transport.is_closing():
            self._pong_bytes = (self._pong_bytes if before else 0) + self._transport.get_write_buffer_size() - before
            if self._pong_bytes > _MOST_PONG_BYTES:
                self._transport.abort()

    def eof_received(self) -> bool | None:
        return self.inner.eof_received()

    def pause_writing(self) -> None:
        self.inner.pause_writing()

    def resume_writing(self) -> None:
        self.inner.resume_writing()
