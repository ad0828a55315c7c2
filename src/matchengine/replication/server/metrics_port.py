"""The HTTP port for Prometheus.  It answers one kind of request, and closes the connection."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final

from matchengine.replication.server.metrics import MetricsPage
from matchengine.util.bind_errors import bind_failure

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

logger = logging.getLogger(__name__)

_MAX_HEAD_BYTES: Final = 8 * 1024
_MAX_CONNECTIONS: Final = 16
#: A client that takes longer, to ask or to read the answer, is dropped.
_TIMEOUT_S: Final = 5.0


class MetricsPort:
    """Listens at ``address``; see :class:`matchengine.replication.host.host.Endpoint`."""

    def __init__(self, node: RaftNode, address: str) -> None:
        self._page = MetricsPage(node)
        self._address = address
        #: The oldest first.
        self._connections: dict[asyncio.Task[None], None] = {}
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        """See :class:`matchengine.replication.host.host.Endpoint`."""
        host, _, port = self._address.rpartition(":")
        try:
            self._server = await asyncio.start_server(
                self._connected, host.strip("[]"), int(port), limit=_MAX_HEAD_BYTES
            )
        except OSError as error:
            raise OSError(await asyncio.to_thread(bind_failure, "metrics", self._address)) from error

    async def stop(self) -> None:
        """See :class:`matchengine.replication.host.host.Endpoint`."""
        if self._server is not None:
            self._server.close()
            for connection in tuple(self._connections):
                connection.cancel()
            await self._server.wait_closed()

    def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._connections) == _MAX_CONNECTIONS:
            # To refuse the new one instead would let a few idle connections keep Prometheus out.
            oldest = next(iter(self._connections))
            del self._connections[oldest]
            oldest.cancel()

        def ended(connection: asyncio.Task[None]) -> None:
            self._connections.pop(connection, None)
            writer.transport.abort()

        connection = asyncio.get_running_loop().create_task(self._serve(reader, writer))
        self._connections[connection] = None
        connection.add_done_callback(ended)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                head = await reader.readuntil(b"\r\n\r\n")
                writer.write(await self._answer(head))
                writer.write_eof()
                await writer.drain()
                # Until the client has closed: to close first could cut the answer off.
                while await reader.read(_MAX_HEAD_BYTES):
                    pass
        except (OSError, EOFError, TimeoutError, asyncio.LimitOverrunError):
            pass  # the client has gone, or sent something else

    async def _answer(self, head: bytes) -> bytes:
        method, _, rest = head.partition(b" ")
        path = rest.partition(b" ")[0].partition(b"?")[0]
        if method != b"GET":
            return _response("405 Method Not Allowed", b"this port answers GET /metrics\n")
        if path != b"/metrics":
            return _response("404 Not Found", b"the metrics are at /metrics\n")
        try:
            return _response("200 OK", await self._page.read())
        except Exception:
            logger.exception("the page of metrics could not be made")
            return _response("500 Internal Server Error", b"the log of the node has the reason\n")


def _response(status: str, body: bytes) -> bytes:
    head = (
        f"HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + body
