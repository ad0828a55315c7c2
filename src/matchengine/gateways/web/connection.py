"""A WebSocket: messages wait in a bounded queue, and a client that does not read them is dropped."""

from __future__ import annotations

import asyncio
import contextlib
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Sequence
from typing import Any, Final

import msgspec
from starlette.websockets import WebSocket, WebSocketDisconnect

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.limits import client_at

#: What waits for one client: as much as the answers have for which it can ask at once.
_MOST_BYTES: Final = 16 * 1024 * 1024
#: Bytes that wait for all clients of a gateway together.  Messages that several clients share count for each.
_MOST_FOR_ALL: Final = 256 * 1024 * 1024
#: A send returns at once while the client reads, so other tasks get their turn after so many.
_SENDS_PER_TURN: Final = 32
#: A number would be written in another way than the client has signed it, and than the exchange reads it.
_REQUESTS: Final = msgspec.json.Decoder(dict[str, Any], float_hook=str)
#: For clients that find no room or no cluster, or have missed events.
TRY_LATER: Final = 1013
#: What a closing frame has room for.
_MOST_REASON_BYTES: Final = 123


class Backlog:
    """What waits for all clients of a gateway.  If it is too much, the client for which most waits is dropped."""

    def __init__(self) -> None:
        self._bytes = Counter[WebConnection]()
        self._total = 0

    def add(self, client: WebConnection, size: int) -> None:
        """So many more bytes wait for ``client``."""
        self._bytes[client] += size
        self._total += size
        if self._bytes[client] > _MOST_BYTES:
            client.drop()
        elif self._total > _MOST_FOR_ALL:
            # One client is enough: for it waits at least as much as has just been added.
            max(self._bytes, key=self._bytes.__getitem__).drop()

    def remove(self, client: WebConnection, size: int) -> None:
        """So many bytes were sent to ``client``."""
        self._bytes[client] -= size
        self._total -= size

    def forget(self, client: WebConnection) -> None:
        """Nothing is sent to ``client`` any more."""
        self._total -= self._bytes.pop(client, 0)


class WebConnection(ABC):
    """A client's connection, from :meth:`serve` until one of the two ends it."""

    def __init__(self, socket: WebSocket, backlog: Backlog) -> None:
        self._socket = socket
        self.client = client_at(socket.client)
        self._backlog = backlog
        self._waiting: deque[str] = deque()
        self._has_news = asyncio.Event()
        #: Whether further messages are discarded, and the reason to give when those that wait are sent.
        self._has_ended = False
        self._close_reason = ""
        self._directions: list[asyncio.Task[None]] = []

    async def serve(self) -> None:
        """Read and write until the client has gone, or was dropped."""
        try:
            await self.enter()
            await self._socket.accept()
            async with asyncio.TaskGroup() as tasks:
                self._directions = [tasks.create_task(self._read()), tasks.create_task(self._write())]
        finally:
            self.drop()
            self.leave()

    async def refuse(self) -> None:
        """End the connection of a client for which there is no room."""
        await self._socket.close(TRY_LATER, "too many connections")

    def push(self, texts: Sequence[str]) -> None:
        """Send messages behind those that wait."""
        if not self._has_ended:
            self._waiting += texts
            self._has_news.set()
            self._backlog.add(self, sum(map(len, texts)))

    def tell(self, answer: dict[str, Any]) -> None:
        """Send an answer behind the messages that wait."""
        self.push([msgspec.json.encode(answer).decode()])

    def close(self, reason: str) -> None:
        """Send what waits and nothing more, and tell the client to connect again."""
        if not self._has_ended:
            self._has_ended, self._close_reason = True, reason.encode()[:_MOST_REASON_BYTES].decode(errors="ignore")
            self._has_news.set()

    def drop(self) -> None:
        """Disconnect without a closing frame, which the client would read only behind all that it left unread."""
        self._has_ended = True
        self._waiting.clear()
        self._backlog.forget(self)
        for task in self._directions:
            task.cancel()

    async def _write(self) -> None:
        # uvicorn raises RuntimeError once it has closed the connection itself, as it does for a missing pong.
        with contextlib.suppress(WebSocketDisconnect, RuntimeError):
            while self._waiting or not self._has_ended:
                await self._send_some()
            await self._socket.close(TRY_LATER, self._close_reason)
        self.drop()

    async def _send_some(self) -> None:
        for _ in range(_SENDS_PER_TURN):
            if not self._waiting:
                self._has_news.clear()
                if not self._has_ended:
                    await self._has_news.wait()
                return
            text = self._waiting.popleft()
            self._backlog.remove(self, len(text))
            await self._socket.send_text(text)
        await asyncio.sleep(0)

    async def _read(self) -> None:
        # Anything but a text ends the connection.
        while (text := (await self._socket.receive()).get("text")) is not None and not self._has_ended:
            await self.received(text)
        if not self._has_ended:
            self.drop()

    async def enter(self) -> None:  # noqa: B027 - an address need not name any
        """Begin the subscriptions that the address names.  The handshake follows, which confirms them to the client."""

    @abstractmethod
    async def received(self, text: str) -> None:
        """Handle a message from the client."""

    @abstractmethod
    def leave(self) -> None:
        """End the subscriptions of the connection."""


class Room:
    """Serves at most ``most`` WebSockets at a time."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._open = 0

    async def serve(self, connection: WebConnection) -> None:
        """Serve a connection, or refuse it."""
        if self._open >= self._most:
            await connection.refuse()
            return
        self._open += 1
        try:
            # A server that stops cancels what still waits for the cluster, and would log that as a failure.
            with contextlib.suppress(asyncio.CancelledError):
                await connection.serve()
        finally:
            self._open -= 1


def parse_request(text: str) -> dict[str, Any]:
    """A request as JSON; ApiError for anything else.  Numbers with decimals are texts, as they were written."""
    try:
        return _REQUESTS.decode(text)
    except (msgspec.DecodeError, RecursionError):
        raise ApiError(-1000, "Invalid JSON: expected an object.") from None
