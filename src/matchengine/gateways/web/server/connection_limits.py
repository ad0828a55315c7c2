"""An HTTP server with the limits on connections for which aiohttp has no option.

A protocol of asyncio stands before that of aiohttp and keeps them, so only the public interfaces of both are used.
"""

import asyncio
import logging
import socket
import ssl
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final, cast

from aiohttp import web
from aiohttp.http import HttpProcessingError

from matchengine.gateways.web.server.limits import MAX_CONNECTIONS, MINUTE_S, IntervalCounts, client_at
from matchengine.gateways.web.server.outcome import BUSY, STOPPED, json_response
from matchengine.replication.auth.handshakes import Handshakes
from matchengine.util.work_in_flight import wait_until_done

_OF_CLIENTS: Final = (HttpProcessingError, ConnectionError, web.RequestPayloadError)
#: For aiohttp, but without the mistakes of clients: it would quote a malformed request, and with it its signature.
logger = logging.getLogger(__name__)
logger.addFilter(lambda line: not (line.exc_info and isinstance(line.exc_info[1], _OF_CLIENTS)))

#: How long a client may take for the head of a request, in seconds.
_HEAD_TIMEOUT_S: Final = 10.0
#: How long a connection is kept between two requests.  A client that polls at just this interval would now and then
#: send into a connection that is being closed, so it is long, and no round number.
_IDLE_TIMEOUT_S: Final = 620
#: Stands for no timeout, which aiohttp does not offer.
_YEAR_S: Final = 365 * 86_400
_MAX_LINE_BYTES: Final = 16 * 1024
#: What a client may send before its request begins.  The body can arrive together with the head.
_MAX_EARLY_BYTES: Final = 96 * 1024

type HttpHandler = Callable[[web.BaseRequest, "HttpConnection"], Awaitable[web.StreamResponse]]


@asynccontextmanager
async def serving_http(
    listening: socket.socket,
    handle: HttpHandler,
    stop_timeout_s: float,
    most_of_client: int = MAX_CONNECTIONS,
    certificate: ssl.SSLContext | None = None,
    on_full: Callable[[], None] = lambda: None,
    *,
    has_timeouts: bool = True,
) -> AsyncIterator[None]:
    """Serve during the block, with TLS if there is a certificate.  Then requests have ``stop_timeout_s`` to finish.

    ``on_full()`` is called for each request that is refused because there are too many connections.
    Without ``has_timeouts``, a silent connection stays open.
    """
    loop = asyncio.get_running_loop()
    connections = _OpenConnections(most_of_client)
    requests = set[asyncio.Task[object]]()

    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        is_full = connections.count >= MAX_CONNECTIONS
        if is_full:
            on_full()
        if request.transport is None or request.transport.is_closing() or is_full:
            return json_response(BUSY.body(), BUSY.status, must_close=True)
        connection = cast("HttpConnection", request.transport.get_protocol())
        requests.add(task := cast("asyncio.Task[object]", asyncio.current_task()))
        connection.stop_waiting()
        try:
            if request.headers.get("Expect", "").lower() == "100-continue":
                request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            return await handle(request, connection)
        except asyncio.CancelledError:
            return json_response(STOPPED.body(), STOPPED.status, must_close=True)
        finally:
            connection.is_idle = True
            requests.remove(task)

    def connect() -> asyncio.Protocol:
        return HttpConnection(server(), connections, _HEAD_TIMEOUT_S if has_timeouts else _YEAR_S)

    server = web.Server(
        answer,
        logger=logger,
        keepalive_timeout=_IDLE_TIMEOUT_S if has_timeouts else _YEAR_S,
        max_line_size=_MAX_LINE_BYTES,
        max_field_size=_MAX_LINE_BYTES,
        lingering_time=1,
        auto_decompress=False,
    )
    # aiohttp waits longer than the requests may take, because it would cancel them without a response.
    runner = web.ServerRunner(server, shutdown_timeout=stop_timeout_s + 1)
    await runner.setup()
    secure = certificate and Handshakes(lambda: certificate, connect, lambda: MAX_CONNECTIONS - connections.count)
    listener = await loop.create_server(secure or connect, sock=listening, backlog=MAX_CONNECTIONS)
    try:
        yield
    finally:
        listener.close()
        stopping = asyncio.create_task(runner.cleanup())
        await wait_until_done([stopping], timeout_s=stop_timeout_s)
        for task in requests:
            task.cancel()
        await stopping


class _OpenConnections:
    """Counts the connections of each client, and logs once a minute that a client has too many."""

    def __init__(self, most_of_client: int) -> None:
        self.count = 0
        self._most_of_client = most_of_client
        self._of_clients = Counter[str]()
        self._refusals = IntervalCounts(MINUTE_S)

    def admit(self, client: str) -> bool:
        """Count a connection until it is removed, and return whether it may stay."""
        self.count += 1
        self._of_clients[client] += 1
        if self._of_clients[client] <= self._most_of_client:
            return True
        refusals = self._refusals.present()
        if not refusals[client]:
            logger.warning(
                "refused a connection from %(client)s, which has %(limit)d open; to allow more, raise "
                "--max-client-connections, or max_client_connections under [venue] in a venue file",
                {"client": client, "limit": self._most_of_client},
            )
        refusals[client] += 1
        return False

    def remove(self, client: str) -> None:
        """A connection has ended."""
        self.count -= 1
        if left := self._of_clients.pop(client) - 1:
            self._of_clients[client] = left


class HttpConnection(asyncio.Protocol):
    """Passes everything on to ``inner``.  It ends if its address has too many, or if it sends no request."""

    transport: asyncio.Transport
    #: The name under which its address counts for the limits.
    client: str

    def __init__(self, inner: asyncio.Protocol, connections: _OpenConnections, head_timeout_s: float) -> None:
        self._inner = inner
        self._connections = connections
        self._head_timeout_s = head_timeout_s
        #: Whether the next byte begins a request.
        self.is_idle = False
        self.on_lost: Callable[[], object] = lambda: None
        #: The timeout of the head that is awaited, and the bytes that have arrived for it.
        self._timeout: asyncio.TimerHandle | None = None
        self._early_bytes = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See :class:`asyncio.Protocol`."""
        self.transport = cast("asyncio.Transport", transport)
        self.client = client_at(transport.get_extra_info("peername"))
        self._inner.connection_made(transport)
        self._await_head()
        if not self._connections.admit(self.client):
            self.transport.abort()

    def _await_head(self) -> None:
        self.is_idle = False
        self._early_bytes = 0
        # Not abort: a slow client may still be reading the last response.
        self._timeout = asyncio.get_running_loop().call_later(self._head_timeout_s, self.transport.close)

    def stop_waiting(self) -> None:
        """Stop waiting for a head.  The connection does not time out while it serves a request or a WebSocket."""
        if self._timeout is not None:
            self._timeout.cancel()
        self.is_idle = False
        self._timeout = None

    @contextmanager
    def cancelling_when_lost(self) -> Iterator[None]:
        """Cancel this task if the connection ends during the block."""
        before = self.on_lost
        task = cast("asyncio.Task[object]", asyncio.current_task())

        def on_lost() -> None:
            task.cancel()
            before()

        self.on_lost = on_lost
        try:
            yield
        finally:
            self.on_lost = before

    def data_received(self, data: bytes) -> None:
        """See :class:`asyncio.Protocol`."""
        if self.is_idle:
            self._await_head()
        if self._timeout is not None and self._early_bytes > _MAX_EARLY_BYTES:
            self.transport.abort()
        elif not self.transport.is_closing():
            self._early_bytes += len(data)
            self._inner.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        """See :class:`asyncio.Protocol`."""
        self.stop_waiting()
        self._connections.remove(self.client)
        self._inner.connection_lost(exc)
        self.on_lost()
        self.on_lost = lambda: None  # the callback may refer to this connection

    def pause_writing(self) -> None:
        """See :class:`asyncio.Protocol`."""
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        """See :class:`asyncio.Protocol`."""
        self._inner.resume_writing()
