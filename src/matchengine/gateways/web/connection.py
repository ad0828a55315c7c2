"""A WebSocket: events are gathered and written together, and a client that does not read is dropped."""

from __future__ import annotations

import asyncio
import contextlib
from abc import ABC, abstractmethod
from typing import Any, Final

import msgspec
from starlette.websockets import WebSocket, WebSocketDisconnect

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.frames import text_frame
from matchengine.gateways.web.limits import client_at
from matchengine.gateways.web.shared_writes import SharedWrites
from matchengine.gateways.web.socket_protocol import OUTLET, SocketProtocol

#: What waits for one client: as much as the answers have for which it can ask at once.
_MOST_BYTES: Final = 16 * 1024 * 1024
#: Bytes that wait for all clients of a gateway together.  Frames that several clients share count for each.
_MOST_FOR_ALL: Final = 256 * 1024 * 1024
#: After a round of writes, events are gathered for this time for each client in it: far longer than a write takes.
_PAUSE_S: Final = 0.0005
_LONGEST_PAUSE_S: Final = 0.1
#: A number would be written in another way than the client has signed it, and than the exchange reads it.
_REQUESTS: Final = msgspec.json.Decoder(dict[str, Any], float_hook=str)
#: For clients that find no room or no cluster, or have missed events.
TRY_LATER: Final = 1013


class Backlog:
    """What waits for all clients of a gateway.  If it is too much, the client for which most waits is dropped."""

    def __init__(self) -> None:
        self._bytes: dict[WebConnection, int] = {}
        self._total = 0
        self._due: set[WebConnection] = set()
        self._next_round_s = 0.0

    def flush_soon(self, client: WebConnection) -> None:
        """Write what waits for ``client`` in the next round."""
        if not self._due:
            asyncio.get_running_loop().call_at(self._next_round_s, self._flush)
        self._due.add(client)

    def _flush(self) -> None:
        due, self._due = self._due, set()
        self._next_round_s = asyncio.get_running_loop().time() + min(len(due) * _PAUSE_S, _LONGEST_PAUSE_S)
        with contextlib.closing(SharedWrites()) as shared:
            for client in due:
                client.flush(shared)

    def note(self, client: WebConnection, waiting_bytes: int) -> None:
        """So much waits for ``client`` now."""
        self._total += waiting_bytes - self._bytes.pop(client, 0)
        if waiting_bytes:
            self._bytes[client] = waiting_bytes
        if waiting_bytes > _MOST_BYTES:
            client.drop()
        elif self._total > _MOST_FOR_ALL:
            # One client is enough: for it waits at least as much as has just been added.
            max(self._bytes, key=self._bytes.__getitem__).drop()


class WebConnection(ABC):
    """A client's connection, from :meth:`serve` until one of the two ends it."""

    def __init__(self, socket: WebSocket, backlog: Backlog) -> None:
        self._socket = socket
        self._outlet: SocketProtocol = socket.scope["extensions"][OUTLET]["protocol"]
        self._outlet.on_unsent_changed = self.flush
        self._client = client_at(socket.client)
        self._backlog = backlog
        self._waiting: list[bytes] = []
        self._waiting_bytes = 0
        self._has_ended = False
        self._closing: asyncio.Task[None] | None = None

    async def serve(self) -> None:
        """Read until the client has gone, or was dropped."""
        await self._socket.accept()
        try:
            await self._receive()
            if self._closing is not None:
                await self._closing
        finally:
            self._forget_waiting()
            self.leave()

    async def refuse(self) -> None:
        """End the connection of a client for which there is no room."""
        await self._socket.close(TRY_LATER, "too many connections")

    def push(self, frames: bytes, *, is_urgent: bool = False) -> None:
        """Send frames with the next round of writes, or at once."""
        if self._has_ended:
            return
        self._waiting.append(frames)
        self._waiting_bytes += len(frames)
        if is_urgent:
            self.flush()
        else:
            self._backlog.flush_soon(self)

    def tell(self, answer: dict[str, Any]) -> None:
        """Send an answer at once, behind the events that wait."""
        self.push(text_frame(msgspec.json.encode(answer)), is_urgent=True)

    def flush(self, shared: SharedWrites | None = None) -> None:
        """Write all that waits, unless the client is behind; ``shared`` has the other writes of a round.

        Rounds also leave out a client that may hang.  It gets all that has waited when its pong comes, so a long round
        trip does not limit its rate.
        """
        if self._has_ended:
            return
        is_left_out = shared is not None and self._outlet.is_pong_overdue
        if self._waiting and not (is_left_out or self._outlet.unsent_bytes):
            self._outlet.write(self._waiting, shared)
            self._waiting, self._waiting_bytes = [], 0
        self._backlog.note(self, self._waiting_bytes + self._outlet.unsent_bytes)

    def close(self, reason: str) -> None:
        """Send what waits and nothing more, and tell the client to connect again."""
        self.flush()
        if not self._has_ended:
            self._forget_waiting()
            self._closing = asyncio.create_task(self._close(reason))

    async def _close(self, reason: str) -> None:
        with contextlib.suppress(WebSocketDisconnect):  # it has gone before it could be closed
            await self._socket.close(TRY_LATER, reason)

    def drop(self) -> None:
        """Disconnect the client, because too much waits for it."""
        self._forget_waiting()
        self._outlet.abort()

    def _forget_waiting(self) -> None:
        self._has_ended = True
        self._waiting.clear()
        self._backlog.note(self, 0)

    async def _receive(self) -> None:
        # Anything but a text ends the connection.
        while not self._has_ended and (text := (await self._socket.receive()).get("text")) is not None:
            await self.received(text)

    @abstractmethod
    async def received(self, text: str) -> None:
        """Handle a message from the client."""

    @abstractmethod
    def leave(self) -> None:
        """End the subscriptions of the connection."""


class Room:
    """Serves at most ``most`` connections at a time; the server itself limits only those for requests."""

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
