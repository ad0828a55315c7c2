"""A WebSocket: what is to be sent waits in a bounded queue, and a client that does not read is dropped."""

from __future__ import annotations

import asyncio
import contextlib
from abc import ABC, abstractmethod
from typing import Any, Final

import msgspec
from starlette.websockets import WebSocket, WebSocketDisconnect

from matchengine.web.api_errors import ApiError
from matchengine.web.limits import client_at

#: Events that wait for one client.  All clients that wait for an event share its text.
_MOST_WAITING: Final = 1000
#: Characters that wait for one client: as many as the answers have for which it can ask at once.
_MOST_CHARACTERS: Final = 16 * 1024 * 1024
#: Characters that wait for all clients of a gateway together.  A text that several clients share counts for each.
_MOST_FOR_ALL: Final = 256 * 1024 * 1024
_TOO_SLOW: Final = 1008
#: A number would be written in another way than the client has signed it, and than the exchange reads it.
_REQUESTS: Final = msgspec.json.Decoder(dict[str, Any], float_hook=str)
#: For clients that find no room, or no cluster.
TRY_LATER: Final = 1013


class Backlog:
    """What waits for all clients of a gateway.  If it is too much, the client for which most waits is dropped."""

    def __init__(self) -> None:
        self._characters: dict[WebConnection, int] = {}
        self._total = 0

    def note(self, client: WebConnection, characters: int) -> None:
        """So many characters wait for ``client`` now."""
        self._total += characters - self._characters.pop(client, 0)
        if characters:
            self._characters[client] = characters
        # One client is enough: for it waits at least as much as has just been added.
        if self._total > _MOST_FOR_ALL:
            max(self._characters, key=self._characters.__getitem__).drop()


class WebConnection(ABC):
    """A client's connection, from :meth:`serve` until one of the two ends it."""

    def __init__(self, socket: WebSocket, backlog: Backlog) -> None:
        self._socket = socket
        self._client = client_at(socket.client)
        self._backlog = backlog
        self._waiting: asyncio.Queue[str] = asyncio.Queue(_MOST_WAITING)
        #: In the texts that wait, and in the one that the client is taking.
        self._characters = 0
        self._is_slow = asyncio.Event()
        self._has_ended = False

    async def serve(self) -> None:
        """Read and write until the client has gone, or is too slow."""
        await self._socket.accept()
        jobs = [asyncio.create_task(job) for job in (self._receive(), self._send(), self._is_slow.wait())]
        try:
            await asyncio.wait(jobs, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for job in jobs:
                job.cancel()
            await asyncio.gather(*jobs, return_exceptions=True)
            self._forget_waiting()
            self.leave()
        if self._is_slow.is_set():
            with contextlib.suppress(WebSocketDisconnect, RuntimeError):  # it has gone by itself
                await self._socket.close(_TOO_SLOW, "too slow")

    async def refuse(self) -> None:
        """End the connection of a client for which there is no room."""
        await self._socket.close(TRY_LATER, "too many connections")

    def push(self, text: str) -> None:
        """Queue a text, which is sent as soon as the client reads."""
        if self._has_ended:
            return
        if self._waiting.full() or self._characters + len(text) > _MOST_CHARACTERS:
            self.drop()
            return
        self._waiting.put_nowait(text)
        self._count(len(text))

    def drop(self) -> None:
        """Disconnect the client, because too much waits for it."""
        self._is_slow.set()
        self._forget_waiting()

    def _forget_waiting(self) -> None:
        """Free the memory at once: the connection may take a while to end."""
        self._has_ended = True
        while not self._waiting.empty():
            self._waiting.get_nowait()
        self._count(-self._characters)

    def _count(self, characters: int) -> None:
        self._characters += characters
        self._backlog.note(self, self._characters)

    async def _send(self) -> None:
        while True:
            text = await self._waiting.get()
            await self._socket.send_text(text)
            if not self._has_ended:
                self._count(-len(text))

    async def _receive(self) -> None:
        async for text in self._socket.iter_text():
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
            await connection.serve()
        finally:
            self._open -= 1


def parse_request(text: str) -> dict[str, Any]:
    """A request as JSON; ApiError for anything else.  Numbers with decimals are texts, as they were written."""
    try:
        return _REQUESTS.decode(text)
    except (msgspec.DecodeError, RecursionError):
        raise ApiError(-1000, "Invalid JSON: expected an object.") from None
