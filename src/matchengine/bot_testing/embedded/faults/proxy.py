"""The server between a bot and the web gateway.  It carries REST and WebSockets; :class:`Interference` decides."""

import asyncio
import contextlib
import socket
import ssl
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from functools import partial
from http import HTTPStatus
from itertools import count
from typing import Any, Final
from urllib.parse import parse_qsl

import aiohttp
import msgspec
from aiohttp import WSMsgType, web

from matchengine.bot_testing.embedded.faults.foreign_keys import ForeignKeys
from matchengine.bot_testing.embedded.faults.interference import BotConnection, Interference
from matchengine.bot_testing.embedded.faults.products import (
    CONNECTION_METHODS,
    PRIVATE_PATH,
    PRODUCTS,
    SPOT,
    UNSUBSCRIBING_METHODS,
    Product,
    product_at,
)
from matchengine.bot_testing.embedded.faults.traffic import USER_DATA, BotRequest, request_of
from matchengine.gateways.web.application import ends_with_its_client
from matchengine.gateways.web.market.stream_names import names_in
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.binance_sockets import PROXY_PING
from matchengine.gateways.web.server.connection import POLICY_VIOLATION, TRY_LATER
from matchengine.gateways.web.server.connection_limits import HttpConnection, serving_http
from matchengine.gateways.web.server.direct_requests import DirectRequests
from matchengine.gateways.web.server.outcome import json_response
from matchengine.gateways.web.server.page_limits import PAGE_HEADER

#: Headers about one connection, which a proxy does not pass on.
_OF_ONE_HOP: Final = frozenset(("connection", "content-length", "expect", "keep-alive", "transfer-encoding", "upgrade"))
#: Binance sends them with every response, so an error of the proxy repeats the product's last values.
_WEIGHT_HEADERS: Final = ("X-MBX-USED-WEIGHT", "X-MBX-USED-WEIGHT-1M")
#: The types of messages that do not end a WebSocket.
_MESSAGES: Final = (WSMsgType.TEXT, WSMsgType.BINARY, WSMsgType.PING, WSMsgType.PONG)
#: How long requests in flight may take at the end; longer than the gateway lets them wait.
_STOP_TIMEOUT_S: Final = 60
#: The refusal that is counted for a WebSocket which the gateway drops before the handshake.
_NO_HANDSHAKE: Final = {"code": -1001, "msg": "the gateway is down, or the bot has max_client_connections open"}


@contextlib.asynccontextmanager
async def proxying(
    listening: socket.socket,
    gateway: str,
    interference: Interference,
    certificate: ssl.SSLContext | None = None,
    stop_timeout_s: float = _STOP_TIMEOUT_S,
    direct: DirectRequests | None = None,
    foreign_keys: ForeignKeys | None = None,
    *,
    has_timeouts: bool = True,
) -> AsyncIterator[Callable[[], Awaitable[None]]]:
    """Stand before the gateway at host:port during the block.  Then requests have ``stop_timeout_s`` to finish.

    The block gets a function that waits until the proxy has passed on what the gateway has sent on WebSockets.
    A gateway in this event loop gets its REST requests through ``direct``.  ``foreign_keys`` signs for keys that the
    gateway does not know.  For ``has_timeouts``, see :func:`serving_http`.
    """
    keys = foreign_keys or ForeignKeys()
    connections: dict[HttpConnection, BotConnection] = {}
    relays = set[_Relay]()
    weights = {product: dict.fromkeys(_WEIGHT_HEADERS, "0") for product in PRODUCTS}
    # For the operator, who must be able to end a fault, and for the page, which must not take one meant for the bot.
    spared = Interference(is_recording=False)

    async def answer(request: web.BaseRequest, http: HttpConnection) -> web.StreamResponse:
        is_socket = request.headers.get("Upgrade", "").lower() == "websocket"
        if http not in connections:
            connections[http] = BotConnection(http.transport)
            http.on_lost = partial(forget, http)
        connection = connections[http]
        product = _product_asked_by_bot(request)
        acting, other = (interference, spared) if product else (spared, interference)
        other.connections.discard(connection)
        acting.opened(connection, is_socket=is_socket)
        if not is_socket:
            request = await keys.signed_request(request)
            send = partial(direct.answer, request, http) if direct else partial(_send, request, session)
            with http.cancelling_when_lost() if ends_with_its_client(request) else contextlib.nullcontext():
                return await _RestCall(request, send, weights[product] if product else {}, keys).run(connection, acting)
        relays.add(relay := _Relay(request, product or SPOT, connection, acting, keys))
        try:
            return await relay.run(session)
        finally:
            relays.remove(relay)

    def forget(http: HttpConnection) -> None:
        spared.connections.discard(connections[http])
        interference.closed(connections.pop(http))

    async def flush() -> None:
        await asyncio.gather(*(relay.flush() for relay in relays))

    # Each request has a connection of its own to the gateway, which a fault may have restarted since the last one.
    session = aiohttp.ClientSession(
        f"http://{gateway}",
        # The default resolver leaves a thread behind if aiodns is installed, as it is with ccxt.
        connector=aiohttp.TCPConnector(force_close=True, limit=0, resolver=aiohttp.ThreadedResolver()),
        timeout=aiohttp.ClientTimeout(),
        middlewares=[_keep_refusal],
    )
    server = serving_http(listening, answer, stop_timeout_s, certificate=certificate, has_timeouts=has_timeouts)
    async with session, server:
        try:
            yield flush
        finally:
            interference.cut_all()
            spared.cut_all()


def _product_asked_by_bot(request: web.BaseRequest) -> Product | None:
    if PAGE_HEADER in request.headers:
        return None
    # A redirected bot may ask Binance's other hosts for anything, and its user must learn of that.
    return product_at(request.path) or (SPOT if "binance." in request.host else None)


class _HandshakeRefusedError(aiohttp.ClientError):
    """The gateway has refused a WebSocket with ``response``."""

    def __init__(self, response: web.Response) -> None:
        self.response = response


async def _keep_refusal(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Aiohttp's own error for a refused handshake lacks the body, which tells the bot the reason."""
    answer = await send(request)
    if "Upgrade" in request.headers and not answer.ok:
        raise _HandshakeRefusedError(_copy_of(answer, await answer.read()))
    return answer


async def _send(request: web.BaseRequest, session: aiohttp.ClientSession) -> web.Response:
    """The gateway's response by HTTP; ConnectionError if none comes."""
    headers = _end_to_end(request.headers)
    body = await request.read()
    try:
        async with session.request(request.method, request.rel_url, headers=headers, data=body) as answer:
            return _copy_of(answer, await answer.read())
    except aiohttp.ClientError as error:
        raise ConnectionError(error) from error


def _copy_of(answer: aiohttp.ClientResponse, body: bytes) -> web.Response:
    return web.Response(body=body, status=answer.status, headers=_end_to_end(answer.headers))


def _decoded(text: bytes | str) -> Any:
    """None for what is not JSON."""
    try:
        return msgspec.json.decode(text)
    except msgspec.DecodeError:
        return None


class _RestCall:
    """A BotCall by REST.  A product's calls share ``weights``, the latest headers about request weight."""

    def __init__(
        self,
        request: web.BaseRequest,
        send: Callable[[], Awaitable[web.Response]],
        weights: dict[str, str],
        keys: ForeignKeys,
    ) -> None:
        self.api_key = keys.meant_by(request.headers.get("X-MBX-APIKEY", ""))
        self._weights = weights
        self._request = request
        self._send = send
        self._answer = web.Response()

    async def run(self, connection: BotConnection, interference: Interference) -> web.Response:
        request = self._request
        form = (await request.read()).decode(errors="replace")
        parameters = dict(parse_qsl(f"{request.rel_url.raw_query_string}&{form}"))
        operation = f"{request.method} {request.path}"
        await interference.serve(request_of(operation, parameters, time.time()), self, connection)
        return self._answer

    async def forward(self) -> tuple[int, object]:
        answer = self._answer = await self._send()
        self._weights.update({name: answer.headers[name] for name in _WEIGHT_HEADERS if name in answer.headers})
        assert isinstance(answer.body, bytes)
        # Rows of candles are long, and name no order and no error.
        return answer.status, [] if answer.body.startswith(b"[[") else _decoded(answer.body)

    def change_time(self, time_ms: int) -> None:
        assert isinstance(self._answer.body, bytes)
        self._answer.body = msgspec.json.encode({**_decoded(self._answer.body), "serverTime": time_ms})

    async def deliver(self) -> None:
        """The server sends the response that :meth:`run` returns, unless the connection is closed."""

    async def refuse(self, error: ApiError, retry_after_s: int = 0) -> None:
        self._answer = json_response(error.body(), error.status)
        self._answer.headers.update(self._weights)
        if retry_after_s:
            self._answer.headers["Retry-After"] = str(retry_after_s)


def _end_to_end(headers: Mapping[str, str]) -> list[tuple[str, str]]:
    return [(name, value) for name, value in headers.items() if name.lower() not in _OF_ONE_HOP]


class _Relay:
    """A WebSocket of the bot's, and one to the gateway for it."""

    _upstream: aiohttp.ClientWebSocketResponse

    def __init__(
        self,
        request: web.BaseRequest,
        product: Product,
        connection: BotConnection,
        interference: Interference,
        keys: ForeignKeys,
    ) -> None:
        self.keys = keys
        self._request = request
        self._product = product
        self._socket = web.WebSocketResponse(autoping=False, compress=False)
        self._connection = connection
        self._interference = interference
        self._is_api = request.path.startswith(product.socket_api_path)
        self._is_private = request.path.startswith(PRIVATE_PATH)
        #: A bot's ids need not be unique, so requests go to the gateway with ids of the proxy's.
        self._ids = (f"drill-{number}" for number in count())
        self._waiting: dict[str, asyncio.Future[Any]] = {}
        #: All that is no answer, in order; None when the gateway has closed.
        self._events: asyncio.Queue[str | None] = asyncio.Queue()
        #: One for each ping of :meth:`flush`; None unless the gateway's messages are being read.
        self._pongs: deque[asyncio.Event] | None = None
        self._last_message: aiohttp.WSMessage | None = None
        #: The ``rateLimits`` of the gateway's last response, if it had them, for the proxy's own errors.
        self.limits: dict[str, object] = {}
        #: The key with which the bot has logged on, or "".
        self.session_key = ""

    async def run(self, session: aiohttp.ClientSession) -> web.StreamResponse:
        query = self._request.query
        address = query.get("streams") or query.get("listenKey") or self._request.path.partition("/ws/")[2]
        await self._interference.before_streams(names_in(address))
        try:
            # By Binance's hosts, the gateway tells the streams of spot from those of futures.
            host = {"Host": self._request.host}
            self._upstream = await session.ws_connect(
                self._request.rel_url, headers=host, autoping=False, max_msg_size=0
            )
        except aiohttp.ClientError as error:
            self._interference.closed(self._connection)
            refusal = error.response if isinstance(error, _HandshakeRefusedError) else web.Response(status=502)
            told = _decoded(refusal.body) if isinstance(refusal.body, bytes) else _NO_HANDSHAKE
            self._note_refusal(refusal.status, told)
            refusal.force_close()
            return refusal
        async with self._upstream:
            self._subscribed(names_in(address))
            await self._socket.prepare(self._request)
            async with asyncio.TaskGroup() as tasks:
                relaying = [tasks.create_task(self._read_gateway()), tasks.create_task(self._send_events())]
                # Requests outlive the bot's connection, so that their orders are in the record.
                async with asyncio.TaskGroup() as calls:
                    await self._read_bot(calls)
                for task in relaying:
                    task.cancel()
        return self._socket

    def _note_refusal(self, status: int, error: object) -> None:
        # The rest of the path may be a listen key.
        base = self._request.path[1:].partition("/")[0]
        self._interference.refused(request_of(f"WebSocket /{base}", {}, time.time()), status, error)

    async def _read_bot(self, calls: asyncio.TaskGroup) -> None:
        with contextlib.suppress(ConnectionError):
            while (message := await self._socket.receive()).type in _MESSAGES:
                if self._connection.closed_s:
                    if message.type is WSMsgType.TEXT and (request := self._request_in(message.data)):
                        self._interference.swallow(request)
                    continue
                if message.type is WSMsgType.PING:
                    await self._socket.pong(message.data)
                if message.type in (WSMsgType.PING, WSMsgType.PONG):
                    # The gateway may count them, and wait for the bot's pong.
                    with contextlib.suppress(ConnectionError):
                        await self._upstream.send_frame(message.data, message.type)
                else:
                    await self._take(message.data, calls)
        self._interference.closed(self._connection)

    def _request_in(self, text: str | bytes) -> BotRequest | None:
        """None for a message that no fault meets."""
        match _decoded(text):
            case {"method": str(method), **rest} if self._is_api:
                method = method.removeprefix(self._product.version_prefix)
                if method.startswith(CONNECTION_METHODS):
                    return None
                parameters = sent if isinstance(sent := rest.get("params"), dict) else {}
                return request_of(self._product.method_prefix + method, parameters, time.time())
        return None

    async def _take(self, text: str | bytes, calls: asyncio.TaskGroup) -> None:
        if self._is_api:
            text = self.keys.signed_message(text)
        if request := self._request_in(text):
            calls.create_task(self._interference.serve(request, _SocketCall(self, text), self._connection))
            return
        match _decoded(text):
            case {"method": "SUBSCRIBE", "params": list(names)}:
                await self._interference.before_streams([*map(str, names)])
                self._subscribed(map(str, names))
            case {"method": "UNSUBSCRIBE", "params": list(names)}:
                for name in self._streams_in(map(str, names)):
                    self._connection.streams.pop(name, None)
            case {"method": "session.logon", "params": {"apiKey": str(api_key)}}:
                self.session_key = api_key
            case {"method": method} if method in UNSUBSCRIBING_METHODS:
                self._connection.streams.clear()
        await (self._upstream.send_str(text) if isinstance(text, str) else self._upstream.send_bytes(text))

    def _subscribed(self, names: Iterable[str]) -> None:
        for name in self._streams_in(names):
            self._interference.subscribed(self._connection, self._product, name)

    def _streams_in(self, names: Iterable[str]) -> list[str]:
        """As the record names them.  ccxt ends its addresses with a number, which is no stream."""
        if self._is_private:
            return [USER_DATA] if any(not name.isdecimal() for name in names) else []
        return [name for name in names if "@" in name]

    async def flush(self) -> None:
        """Wait for the pong of the gateway, which follows all that it has sent."""
        if self._pongs is not None:
            self._pongs.append(pong := asyncio.Event())
            with contextlib.suppress(ConnectionError):
                await self._upstream.ping(PROXY_PING)
                await pong.wait()

    async def _read_gateway(self) -> None:
        pongs = self._pongs = deque[asyncio.Event]()
        try:
            with contextlib.suppress(ConnectionError):
                while (message := await self._upstream.receive()).type in _MESSAGES:
                    if message.type is not WSMsgType.PONG:
                        await self._take_from_gateway(message)
                    elif message.data == PROXY_PING and pongs:
                        pongs.popleft().set()
                self._last_message = message
                if message.type is WSMsgType.CLOSE and message.data in (POLICY_VIOLATION, TRY_LATER):
                    closing = {"code": int(message.data), "msg": f"the connection was closed: {message.extra}"}
                    self._note_refusal(HTTPStatus.SWITCHING_PROTOCOLS.value, closing)
        finally:
            self._pongs = None
            for pong in pongs:
                pong.set()
        self._events.put_nowait(None)
        for waiting in self._waiting.values():
            waiting.set_exception(ConnectionError())

    async def _take_from_gateway(self, message: aiohttp.WSMessage) -> None:
        if message.type is WSMsgType.PING:
            # Some bots tell by pings that a quiet stream is alive.  One that does not read must not stop this reader.
            reaches_bot = not self._connection.closed_s and self._events.empty()
            # Binance's pings have a payload, which the bot itself has to send back.
            if not (reaches_bot and message.data):
                await self._upstream.pong(message.data)
            if reaches_bot:
                await self._socket.ping(message.data)
            return
        # Market data is too plentiful to be decoded.
        may_be_response = self._is_api or message.data.startswith('{"error"')
        match _decoded(message.data) if may_be_response else None:
            case {"id": str(name), **answer} if name in self._waiting:
                self.limits = {"rateLimits": answer["rateLimits"]} if "rateLimits" in answer else {}
                self._waiting.pop(name).set_result(answer)
            case {"error": error, **answer}:
                # The errors of streams have no status.
                status = answer.get("status")
                self._note_refusal(status if isinstance(status, int) else HTTPStatus.BAD_REQUEST.value, error)
                self._events.put_nowait(message.data)
            case _:
                self._events.put_nowait(message.data)

    async def _send_events(self) -> None:
        while (text := await self._events.get()) is not None:
            match _decoded(text) if self._is_api or self._is_private else None:
                case {"event": dict(event)} | {"data": dict(event)} | dict({"e": _} as event):
                    await self._interference.admit_event(event, self._connection)
                case {"result": {"subscriptionId": _}}:
                    self._interference.subscribed(self._connection, self._product, USER_DATA)
            await self.tell(text)
        if self._connection.closed_s:  # a silent connection does not even close
            return
        self._connection.fall_silent()  # before the bot's answer to the close, which would look like its own wish
        if (last := self._last_message) and last.type is WSMsgType.CLOSE:
            await self._socket.close(code=last.data, message=(last.extra or "").encode())
        self._interference.cut(self._connection)

    async def ask(self, request: Mapping[str, object]) -> Any:
        """The gateway's answer, without an id."""
        name = next(self._ids)
        answer = self._waiting[name] = asyncio.Future[Any]()
        try:
            await self._upstream.send_str(msgspec.json.encode({**request, "id": name}).decode())
        except ConnectionError:
            del self._waiting[name]
            raise
        return await answer

    async def tell(self, text: str) -> None:
        """Send a message to the bot, if it is still there."""
        if not self._connection.closed_s:
            with contextlib.suppress(ConnectionError):
                await self._socket.send_str(text)


class _SocketCall:
    """A BotCall by the WebSocket API."""

    def __init__(self, relay: _Relay, text: str | bytes) -> None:
        self._relay = relay
        match _decoded(text):
            case {"params": {"apiKey": str(api_key)}}:
                self.api_key = relay.keys.meant_by(api_key)
            case _:
                self.api_key = relay.keys.meant_by(relay.session_key)
        # Undecoded, because the signature depends on how numbers are written.
        self._request = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
        self._answer: dict[str, Any] = {}

    async def forward(self) -> tuple[int, object]:
        self._answer = await self._relay.ask(self._request)
        return self._answer["status"], self._answer

    def change_time(self, time_ms: int) -> None:
        self._answer["result"]["serverTime"] = time_ms

    async def deliver(self) -> None:
        await self._relay.tell(msgspec.json.encode({"id": self._request.get("id"), **self._answer}).decode())

    async def refuse(self, error: ApiError, retry_after_s: int = 0) -> None:  # noqa: ARG002 - the error has that time
        self._answer = {"status": error.status, "error": error.body(), **self._relay.limits}
        await self.deliver()
