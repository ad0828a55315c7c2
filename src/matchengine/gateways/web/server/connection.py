"""A WebSocket.  Messages for a client that is behind wait in a bounded queue, and it is dropped if that is full.

aiohttp makes the handshake and reads.  Messages are framed here, once for all subscribers, and written to the transport
without a task, several in one system call.

Rules of this file.  Each write has whole frames only, because aiohttp writes pings and the closing frame between them.
A gateway that stops answers every request that it has begun: with its result, or when the time is up with an error.
"""

import asyncio
import contextlib
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Coroutine, Iterable
from struct import pack
from typing import Any, Final

import msgspec
from aiohttp import WSMessage, WSMsgType, web
from aiohttp.abc import AbstractStreamWriter

from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.binance_sockets import PING_INTERVAL_S, PROXY_PING, SocketRules
from matchengine.util.work_in_flight import wait_until_done

#: What waits for one client: as much as the answers have for which it can ask at once.
_MAX_BYTES: Final = 16 * 1024 * 1024
#: Bytes that wait for all clients of a gateway together.  Messages that several clients share count for each.
_MAX_FOR_ALL: Final = 256 * 1024 * 1024
#: A client is behind if its transport would hold more.  What waits for it is written in pieces of about this size.
_CHUNK_BYTES: Final = 64 * 1024
#: aiohttp refuses a message of this size or more.
_TOO_LONG_BYTES: Final = 64 * 1024 + 1
#: This many bytes of pongs may wait for a client that does not read.
_MAX_PONG_BYTES: Final = 64 * 1024
#: A client that sends nothing gets a ping after two thirds of this time, and is dropped at its end.
_SILENCE_S: Final = 40
#: A number would be written in another way than the client has signed it, and than the exchange reads it.
_REQUESTS: Final = msgspec.json.Decoder(dict[str, Any], float_hook=str)
#: Codes of a closing frame: the gateway stops; the client finds no cluster, or has missed events.
RESTART = 1012
TRY_LATER = 1013
#: The connection has reached its age.
_GOING_AWAY: Final = 1001
#: The client's key is no longer valid, or the client has broken one of Binance's rules.
POLICY_VIOLATION: Final = 1008
#: The first byte of a frame that is a whole message.
_TEXT = 0x81
_PING = 0x89
_PONG = 0x8A
#: What a closing frame has room for.
_MAX_REASON_BYTES: Final = 123
#: For the last answers and the closing frame, when a gateway that stops waits for its requests no longer.
_LAST_WORDS_S: Final = 0.5


def text_frames(texts: Iterable[bytes]) -> bytes:
    """Each text in a frame (RFC 6455, section 5.2).  A server masks nothing, so they are the same for all clients."""
    parts: list[bytes] = []
    for text in texts:
        if (size := len(text)) < 126:
            parts += pack("!BB", _TEXT, size), text
        else:
            parts += pack("!BBH", _TEXT, 126, size) if size < 2**16 else pack("!BBQ", _TEXT, 127, size), text
    return b"".join(parts)


class Backlog:
    """What waits for all clients of a gateway.  If it is too much, the client for which most waits is dropped."""

    def __init__(self) -> None:
        self._bytes = Counter[WebConnection]()
        self._total = 0

    def add(self, client: WebConnection, size: int) -> None:
        """This many more bytes wait for ``client``; fewer if ``size`` is negative."""
        self._bytes[client] += size
        self._total += size
        if self._bytes[client] > _MAX_BYTES:
            client.drop()
        elif self._total > _MAX_FOR_ALL:
            # One client is enough: for it waits at least as much as has just been added.
            max(self._bytes, key=self._bytes.__getitem__).drop()

    def forget(self, client: WebConnection) -> None:
        """Nothing is sent to ``client`` any more."""
        self._total -= self._bytes.pop(client, 0)


class WebConnection(ABC):
    """A client's connection, from :meth:`serve` until one of the two ends it.  ``rules`` are Binance's."""

    def __init__(self, client: str, backlog: Backlog, rules: SocketRules | None = None) -> None:
        self.client = client
        self._backlog = backlog
        self._rules = rules
        heartbeat_s = None if rules else _SILENCE_S * 2 / 3
        self._socket = web.WebSocketResponse(
            autoping=False, heartbeat=heartbeat_s, compress=False, max_msg_size=_TOO_LONG_BYTES
        )
        #: None until the handshake is complete.
        self._transport: asyncio.Transport | None = None
        self._waiting: deque[bytearray] = deque()
        self._has_news = asyncio.Event()
        #: Whether further messages are discarded, and the code and reason to give when those that wait are sent.
        self._has_ended = False
        self._close_code = TRY_LATER
        self._close_reason = b""
        self._directions: list[asyncio.Task[None]] = []
        #: The requests that have begun, and are not answered yet.
        self._tasks: set[asyncio.Task[None]] = set()
        #: The reason and the code with which the connection closes after those; no more requests begin then.
        self._ending: tuple[str, int] | None = None

    async def serve(self, request: web.BaseRequest, transport: asyncio.Transport) -> web.WebSocketResponse:
        """Read and write until the client has gone, or was dropped.  A gateway that stops cancels this in the end."""
        try:
            await self.enter()
            stream = await self._socket.prepare(request)
            self._transport = transport
            async with asyncio.TaskGroup() as tasks:
                self._directions = [tasks.create_task(self._read(transport)), tasks.create_task(self._write(stream))]
                if self._rules:
                    self._directions.append(tasks.create_task(self._keep_to(self._rules)))
                await self._until_ended()
        finally:
            self.drop()
            self._directions = []  # a cancelled task keeps its frames, which refer to this connection
            self.leave()
        return self._socket

    async def _until_ended(self) -> None:
        try:
            await wait_until_done(self._directions)
        except asyncio.CancelledError:
            self.stop()
            for task in self._tasks:
                task.cancel()
            await wait_until_done(self._directions, timeout_s=_LAST_WORDS_S)
            raise

    def begin(self, answering: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Begin a request.  ``answering`` has to tell an answer, also if it is cancelled."""
        task = asyncio.create_task(answering)
        self._tasks.add(task)
        task.add_done_callback(self._on_answered)
        return task

    def _on_answered(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        self._close_if_finished()

    def finish(self, reason: str, code: int = TRY_LATER) -> None:
        """Begin no more requests, and close when those that have begun are answered."""
        self._ending = self._ending or (reason, code)
        self._close_if_finished()

    def stop(self) -> None:
        """Finish, because the gateway stops."""
        self.finish("the gateway stops", RESTART)

    def _close_if_finished(self) -> None:
        if self._ending and not self._tasks:
            self.close(*self._ending)

    def push(self, frames: bytes) -> None:
        """Send the messages of :func:`text_frames` after those that wait."""
        if self._has_ended:
            return
        transport = self._open_transport()
        if transport and not self._waiting and transport.get_write_buffer_size() + len(frames) <= _CHUNK_BYTES:
            transport.write(frames)
            return
        if not self._waiting or len(self._waiting[-1]) >= _CHUNK_BYTES:
            self._waiting.append(bytearray())
        self._waiting[-1] += frames
        self._has_news.set()
        self._backlog.add(self, len(frames))

    def tell(self, answer: dict[str, Any]) -> None:
        """Send an answer after the messages that wait."""
        self.push(text_frames([msgspec.json.encode(answer)]))

    def close(self, reason: str, code: int = TRY_LATER) -> None:
        """Send what waits and nothing more, and tell the client to connect again."""
        if not self._has_ended:
            self._has_ended = True
            self._close_code = code
            self._close_reason = reason.encode()[:_MAX_REASON_BYTES].decode(errors="ignore").encode()
            self._has_news.set()

    def drop(self) -> None:
        """Disconnect without a closing frame, which the client would read only after all that it left unread."""
        self._has_ended = True
        self._waiting.clear()
        self._backlog.forget(self)
        if transport := self._open_transport():
            transport.abort()
        for task in self._directions:
            task.cancel()

    def _open_transport(self) -> asyncio.Transport | None:
        """The transport, between the handshake and a closing frame."""
        return (
            None if self._transport is None or self._socket.closed or self._transport.is_closing() else self._transport
        )

    async def _write(self, stream: AbstractStreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while (transport := self._open_transport()) and (self._waiting or not self._has_ended):
                if self._waiting:
                    self._backlog.add(self, -len(self._waiting[0]))
                    transport.write(self._waiting.popleft())
                    await stream.drain()
                else:
                    self._has_news.clear()
                    await self._has_news.wait()
            await self._socket.close(code=self._close_code, message=self._close_reason)
        self.drop()

    async def _read(self, transport: asyncio.Transport) -> None:
        pong_bytes = 0
        async for message in self._socket:
            if self._rules:
                self._check(message, self._rules)
            if message.type is WSMsgType.TEXT:
                if not (self._has_ended or self._ending):
                    await self.received(message.data)
            elif message.type is WSMsgType.PING and pong_bytes <= _MAX_PONG_BYTES and self._open_transport():
                pong_bytes = (pong_bytes if transport.get_write_buffer_size() else 0) + 2 + len(message.data)
                transport.write(pack("!BB", _PONG, len(message.data)) + message.data)
            elif message.type is not WSMsgType.PONG:
                break
        self.drop()

    def _check(self, message: WSMessage, rules: SocketRules) -> None:
        if message.type is WSMsgType.PONG:
            rules.note_pong(bytes(message.data))
        is_of_proxy = message.type is WSMsgType.PING and message.data == PROXY_PING
        if not is_of_proxy and not rules.admits_message():
            self.close("Too many requests", POLICY_VIOLATION)

    async def _keep_to(self, rules: SocketRules) -> None:
        """Send pings, and end the connection when a pong is overdue or its time is up."""

        def end_if_too_old() -> None:
            if rules.is_too_old():
                self.finish("a connection ends after 24 hours", _GOING_AWAY)
                # At once, so that a test can wait for the next subscription.
                self.leave()

        rules.on_advanced.add(end_if_too_old)
        try:
            while True:
                await asyncio.sleep(PING_INTERVAL_S)
                end_if_too_old()
                if rules.is_pong_overdue():
                    self.close("Pong timeout", POLICY_VIOLATION)
                elif rules.needs_pings() and (transport := self._open_transport()):
                    payload = rules.next_ping()
                    transport.write(pack("!BB", _PING, len(payload)) + payload)
        finally:
            rules.on_advanced.remove(end_if_too_old)

    async def enter(self) -> None:  # noqa: B027 - an address need not name any
        """Begin the subscriptions that the address names.  The handshake follows, which confirms them to the client."""

    @abstractmethod
    async def received(self, text: str) -> None:
        """Handle a message from the client."""

    @abstractmethod
    def leave(self) -> None:
        """End the subscriptions of the connection.  It may be called again."""


def parse_request(text: str) -> dict[str, Any]:
    """A request as JSON; ApiError for anything else.  Numbers with decimals are texts, as they were written."""
    try:
        return _REQUESTS.decode(text)
    except msgspec.DecodeError, RecursionError:
        raise ApiError(-1000, "Invalid JSON: expected an object.") from None
