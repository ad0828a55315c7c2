"""The server between a bot and the web gateway.  It carries REST and WebSockets; :class:`Interference` decides."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from collections.abc import AsyncIterator, Mapping
from functools import partial
from itertools import count
from typing import Any, Final, cast
from urllib.parse import parse_qsl

import h11
import msgspec
import uvicorn
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.types import Receive, Scope, Send
from starlette.websockets import WebSocket, WebSocketDisconnect
from uvicorn.protocols.http.h11_impl import H11Protocol
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, InvalidHandshake

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.server import EmbeddedServer
from matchengine.tools.drill.interference import Interference
from matchengine.tools.drill.traffic import request_of

#: Where a request finds its connection in the state of its ASGI scope.
_KEY: Final = "matchengine.connection"
#: Headers about one connection, which a proxy does not pass on.
_OF_ONE_HOP: Final = frozenset((b"connection", b"content-length", b"expect", b"keep-alive", b"transfer-encoding"))
_API_PATH: Final = "/ws-api/"
#: Methods about the connection itself.  Libraries send them when they reconnect, and events must not overtake them.
_UNTOUCHED: Final = ("session.", "userDataStream.")
_IDLE_S: Final = 600
_CHUNK_BYTES: Final = 64 * 1024


class _Connection(H11Protocol):
    """A BotConnection.  ASGI has no way to cut one."""

    def __init__(self, interference: Interference, app_state: dict[str, Any], **settings: Any) -> None:
        super().__init__(app_state={**app_state, _KEY: self}, **settings)
        self._interference = interference
        self.closed_s = 0.0

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._abort = transport.abort

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._interference.closed(self)

    def cut(self) -> None:
        self._interference.closed(self)
        self._abort()


@contextlib.asynccontextmanager
async def proxying(listening: socket.socket, gateway: str, interference: Interference) -> AsyncIterator[None]:
    """Stand before the gateway at host:port during the block.  At its end, requests in flight are finished."""

    async def application(scope: Scope, receive: Receive, send: Send) -> None:
        connection: _Connection = scope["state"][_KEY]
        if not connection.closed_s:
            interference.opened(connection)
        if scope["type"] == "websocket":
            await _Relay(WebSocket(scope, receive, send), connection, interference).run(gateway)
        else:
            await _RestCall(Request(scope, receive), send, gateway).run(connection, interference)

    config = uvicorn.Config(
        application,
        loop="none",
        http=cast("type[asyncio.Protocol]", partial(_Connection, interference)),
        ws="websockets-sansio",
        ws_per_message_deflate=False,
        lifespan="off",
        log_config=None,
        access_log=False,
        proxy_headers=False,
        server_header=False,
        date_header=False,
        timeout_keep_alive=_IDLE_S,
    )
    server = EmbeddedServer(config)
    running = asyncio.create_task(server.serve(sockets=[listening]))
    try:
        yield
    finally:
        interference.cut_all()
        server.should_exit = True
        await running


def _target(scope: Scope) -> bytes:
    return b"?".join(filter(None, (scope["raw_path"], scope["query_string"])))


def _decoded(text: bytes | str) -> Any:
    """None for what is not JSON."""
    try:
        return msgspec.json.decode(text)
    except msgspec.DecodeError:
        return None


class _RestCall:
    """A BotCall by REST, with a connection of its own to the gateway."""

    def __init__(self, request: Request, send: Send, gateway: str) -> None:
        self._request = request
        self._send = send
        self._gateway = gateway
        self._answer = Response()

    async def run(self, connection: _Connection, interference: Interference) -> None:
        request = self._request
        try:
            form = (await request.body()).decode(errors="replace")
        except ClientDisconnect:
            return
        parameters = dict(parse_qsl(f"{request.url.query}&{form}"))
        operation = f"{request.method} {request.url.path}"
        await interference.serve(request_of(operation, parameters, time.time()), self, connection)
        if connection.closed_s:
            # The server would log an error if this ended without an answer before it has seen the connection close.
            await request.receive()

    async def forward(self) -> tuple[int, object]:
        request, body = self._request, await self._request.body()
        headers = [*_end_to_end(request.headers.raw), (b"content-length", b"%d" % len(body))]
        host, _, port = self._gateway.rpartition(":")
        reader, writer = await asyncio.open_connection(host, port)
        client, content = h11.Connection(h11.CLIENT), b""
        try:
            writer.write(
                client.send(h11.Request(method=request.method, target=_target(request.scope), headers=headers))
            )
            writer.write(client.send(h11.Data(body)))
            while not isinstance(event := client.next_event(), h11.EndOfMessage):
                if event is h11.NEED_DATA:
                    client.receive_data(await reader.read(_CHUNK_BYTES))
                elif isinstance(event, h11.Response):
                    head = event
                elif isinstance(event, h11.Data):
                    content += event.data
        except h11.ProtocolError as error:
            raise ConnectionError(error) from error
        finally:
            writer.close()
        self._answer = Response(content, head.status_code)
        self._answer.raw_headers += _end_to_end([*head.headers])
        return head.status_code, _decoded(content)

    async def deliver(self) -> None:
        await self._answer(self._request.scope, self._request.receive, self._send)

    async def refuse(self, error: ApiError, retry_after_s: int = 0) -> None:
        headers = {"Retry-After": str(retry_after_s)} if retry_after_s else None
        self._answer = JSONResponse(error.body(), error.status, headers)
        await self.deliver()


def _end_to_end(headers: list[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
    return [(name, value) for name, value in headers if name not in _OF_ONE_HOP]


class _Relay:
    """A WebSocket of the bot's, and one to the gateway for it."""

    _upstream: ClientConnection

    def __init__(self, socket: WebSocket, connection: _Connection, interference: Interference) -> None:
        self._socket = socket
        self._connection = connection
        self._interference = interference
        self._is_api = socket.url.path.startswith(_API_PATH)
        #: A bot's ids need not be unique, so requests go to the gateway with ids of the proxy's.
        self._ids = (f"drill-{number}" for number in count())
        self._waiting: dict[str, asyncio.Future[Any]] = {}
        #: All that is no answer, in order; None when the gateway has closed.
        self._events: asyncio.Queue[str | None] = asyncio.Queue()

    async def run(self, gateway: str) -> None:
        url = f"ws://{gateway}{_target(self._socket.scope).decode()}"
        try:
            self._upstream = await connect(url, proxy=None, open_timeout=None, ping_interval=None, max_size=None)
        except (OSError, InvalidHandshake):
            self._interference.closed(self._connection)
            await self._socket.close()
            return
        async with asyncio.TaskGroup() as tasks, self._upstream:
            tasks.create_task(self._read_gateway())
            sending = tasks.create_task(self._send_events())
            # Requests outlive the bot's connection, so that their orders are in the record.
            async with asyncio.TaskGroup() as calls:
                await self._read_bot(calls)
            sending.cancel()

    async def _read_bot(self, calls: asyncio.TaskGroup) -> None:
        with contextlib.suppress(OSError, RuntimeError, WebSocketDisconnect, ConnectionClosed):
            await self._socket.accept()
            while (message := await self._socket.receive())["type"] == "websocket.receive":
                text = message.get("text") or message.get("bytes") or ""
                match _decoded(text) if self._is_api else None:
                    case {"method": str(method), **rest} if not method.startswith(_UNTOUCHED):
                        parameters = sent if isinstance(sent := rest.get("params"), dict) else {}
                        request, call = request_of(method, parameters, time.time()), _SocketCall(self, text)
                        calls.create_task(self._interference.serve(request, call, self._connection))
                    case _:
                        await self._upstream.send(text)
        self._interference.closed(self._connection)

    async def _read_gateway(self) -> None:
        with contextlib.suppress(ConnectionClosed):
            async for text in self._upstream:
                match _decoded(text) if self._is_api else None:
                    case {"id": str(name), **answer} if name in self._waiting:
                        self._waiting.pop(name).set_result(answer)
                    case _:
                        self._events.put_nowait(str(text))
        self._events.put_nowait(None)
        for waiting in self._waiting.values():
            waiting.set_exception(ConnectionError())

    async def _send_events(self) -> None:
        while (text := await self._events.get()) is not None:
            match _decoded(text) if self._is_api else None:
                case {"event": dict(event)} if not self._connection.closed_s:
                    await self._interference.admit_event(event)
            await self.tell(text)
        self._connection.cut()

    async def ask(self, request: Mapping[str, object]) -> Any:
        """The gateway's answer, without an id."""
        name = next(self._ids)
        answer = self._waiting[name] = asyncio.Future[Any]()
        try:
            await self._upstream.send(msgspec.json.encode({**request, "id": name}), text=True)
        except ConnectionClosed as error:
            del self._waiting[name]
            raise ConnectionError from error
        return await answer

    async def tell(self, text: str) -> None:
        """Send a message to the bot, if it is still there."""
        with contextlib.suppress(RuntimeError, WebSocketDisconnect):
            await self._socket.send_text(text)


class _SocketCall:
    """A BotCall by the WebSocket API."""

    def __init__(self, relay: _Relay, text: str | bytes) -> None:
        self._relay = relay
        # Undecoded, because the signature depends on how numbers are written.
        self._request = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
        self._answer: dict[str, Any] = {}

    async def forward(self) -> tuple[int, object]:
        self._answer = await self._relay.ask(self._request)
        return self._answer["status"], self._answer

    async def deliver(self) -> None:
        await self._relay.tell(msgspec.json.encode({"id": self._request.get("id"), **self._answer}).decode())

    async def refuse(self, error: ApiError, retry_after_s: int = 0) -> None:  # noqa: ARG002 - the error has that time
        self._answer = {"status": error.status, "error": error.body()}
        await self.deliver()
