"""A bot's connections to the web gateway.

They do little more than write and count, because they share the cores with what they measure.
"""

import asyncio
import hmac
import json
import re
import struct
import time

_LENGTH = re.compile(rb"(?i)\r\ncontent-length: (\d+)")
_END_OF_HEAD = b"\r\n\r\n"


def signed(secret: str, query: str) -> str:
    query = f"{query}&timestamp={time.time_ns() // 10**6}".lstrip("&")
    return f"{query}&signature={hmac.digest(secret.encode(), query.encode(), 'sha256').hex()}"


class Requests(asyncio.Protocol):
    """An HTTP connection with one request in flight."""

    def connection_made(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._head = b""
        self._body: list[bytes] = []
        #: How many bytes of the body are still to come; None until the head is whole.
        self._missing: int | None = None
        self._response: asyncio.Future[bytes] | None = None

    def send(self, method: str, target: str, key: str) -> asyncio.Future[bytes]:
        """The body of the response, which must have status 200."""
        request = f"{method} {target} HTTP/1.1\r\nHost: 127.0.0.1\r\nX-MBX-APIKEY: {key}\r\n\r\n"
        self._transport.write(request.encode())
        self._response = asyncio.get_running_loop().create_future()
        return self._response

    def data_received(self, data: bytes) -> None:
        if self._missing is None:
            self._head, has_head, data = (self._head + data).partition(_END_OF_HEAD)
            if not has_head:
                return
            self._missing = int(_LENGTH.search(self._head)[1])
        self._body.append(data)
        self._missing -= len(data)
        if self._missing or self._response.done():
            return
        body = b"".join(self._body)
        if self._head.startswith(b"HTTP/1.1 200"):
            self._response.set_result(body)
        else:
            self._response.set_exception(RuntimeError(f"a request was refused: {body.decode()}"))
        self._head = b""
        self._body = []
        self._missing = None

    def connection_lost(self, _error: Exception | None) -> None:
        if self._response and not self._response.done():
            self._response.set_exception(ConnectionError("the gateway has closed a connection"))


class Stream(asyncio.Protocol):
    """A WebSocket that counts how often a ``mark`` arrives.  It answers no pings, so it lasts for 40 s."""

    def __init__(self, path: str, mark: bytes) -> None:
        self.count = 0
        self._path = path
        self._mark = mark
        self._rest = b""
        self._unread = b""
        self._waiting = asyncio.Event()

    def connection_made(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        key = f"Sec-WebSocket-Key: {'A' * 22}==\r\n"
        transport.write(f"GET {self._path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{upgrade}{key}\r\n".encode())

    def data_received(self, data: bytes) -> None:
        if not self._waiting.is_set():
            self._unread = data
        # A read may end in the middle of the mark.
        data = self._rest + data
        self._rest = data[1 - len(self._mark) :]
        self.count += data.count(self._mark)
        self._waiting.set()

    async def expect(self, text: bytes) -> None:
        """Wait for the response to the handshake or to a request, which must have this text."""
        await self._waiting.wait()
        while text not in self._unread:
            if self._mark not in self._unread:
                raise RuntimeError(f"{self._path} was refused: {self._unread!r}")
            self._waiting.clear()  # an event has overtaken the response
            await self._waiting.wait()

    async def request(self, method: str, parameters: object, success: bytes) -> None:
        """Send a request, and wait for its response."""
        text = json.dumps({"id": 1, "method": method, "params": parameters}).encode().ljust(126)
        self._waiting.clear()
        # One text frame with a length of 16 bits.  Its mask of zeros leaves the text as it is.
        self._transport.write(struct.pack("!BBH4x", 0x81, 0x80 | 126, len(text)) + text)
        await self.expect(success)
