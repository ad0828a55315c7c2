"""The HTTP port for Prometheus and for the probes of an orchestrator.  It answers one request, and closes."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from matchengine.errors import MatchEngineError
from matchengine.util.addresses import parse_address
from matchengine.util.bind_errors import bind_failure

logger = logging.getLogger(__name__)

_MAX_HEAD_BYTES: Final = 8 * 1024
_MAX_CONNECTIONS: Final = 16
#: A client that takes longer, to ask or to read the answer, is dropped.
_TIMEOUT_S: Final = 5.0
#: A process that cannot show its readiness within this time is not ready.
READY_TIMEOUT_S: Final = 2.0
#: For so long a verdict is repeated.  Anybody may ask, and each check makes work for the leader.
_FRESH_S: Final = 0.5


class MonitoringPort:
    """Serves ``/livez``, ``/readyz`` and, with ``read_metrics``, ``/metrics`` at ``address``, the setting ``field``.

    A process is live if its event loop answers.  It is ready if ``why_not_ready`` returns ``""`` in time.
    """

    def __init__(
        self,
        field: str,
        address: str,
        why_not_ready: Callable[[], Awaitable[str]],
        read_metrics: Callable[[], Awaitable[bytes]] | None = None,
    ) -> None:
        self._field, self._address = field, address
        self._why_not_ready, self._read_metrics = why_not_ready, read_metrics
        self._checking = asyncio.Lock()
        self._verdict, self._checked_at = "", -_FRESH_S
        #: The oldest first.
        self._connections: dict[asyncio.Task[None], None] = {}
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        """Listen; raises OSError, whose text names the address, the reason and the remedy."""
        host, port = parse_address(self._address)
        try:
            self._server = await asyncio.start_server(self._connected, host, port, limit=_MAX_HEAD_BYTES)
        except OSError as error:
            raise OSError(await asyncio.to_thread(bind_failure, self._field, self._address)) from error

    async def stop(self) -> None:
        """End all connections."""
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
        except OSError, EOFError, TimeoutError, asyncio.LimitOverrunError:
            pass  # the client has gone, or sent something else

    async def _answer(self, head: bytes) -> bytes:
        method, _, rest = head.partition(b" ")
        path = rest.partition(b" ")[0].partition(b"?")[0]
        if method != b"GET":
            return _response("405 Method Not Allowed", b"this port answers GET only\n")
        try:
            if path == b"/readyz" and (why := await self.check()):
                return _response("503 Service Unavailable", f"{why}\n".encode())
            if path in (b"/livez", b"/readyz"):
                return _response("200 OK", b"ok\n")
            if path == b"/metrics" and self._read_metrics is not None:
                return _response("200 OK", await self._read_metrics())
        except Exception:
            logger.exception("%(path)s could not be answered", {"path": path.decode()})
            return _response("500 Internal Server Error", b"the log has the reason\n")
        return _response("404 Not Found", b"this port has /livez, /readyz and, once the process runs, /metrics\n")

    async def check(self) -> str:
        """Return why the process is not ready, or ``""``."""
        clock = asyncio.get_running_loop().time
        async with self._checking:
            if clock() - self._checked_at >= _FRESH_S:
                try:
                    self._verdict = await asyncio.wait_for(self._why_not_ready(), READY_TIMEOUT_S)
                except TimeoutError:
                    self._verdict = f"no leader was reached and caught up with in {READY_TIMEOUT_S:g} s"
                except MatchEngineError as error:
                    self._verdict = str(error)
                self._checked_at = clock()
        return self._verdict


def _response(status: str, body: bytes) -> bytes:
    head = (
        f"HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + body
