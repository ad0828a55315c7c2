"""The addresses that the gateway answers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from http import HTTPStatus
from importlib.resources import files
from importlib.resources.abc import Traversable
from math import ceil
from pathlib import PurePosixPath
from typing import Any, Final, cast
from urllib.parse import urljoin

import msgspec
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Match, Route, WebSocketRoute
from starlette.websockets import WebSocket

from matchengine.gateways.web.api_errors import TIMEOUT, ApiError, unsupported
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.cluster_watch import ClusterStream
from matchengine.gateways.web.connection import Room, WebConnection
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.limits import client_at
from matchengine.gateways.web.market_streams import MarketStreams
from matchengine.gateways.web.operations import OPERATIONS, ApiOperation, public_call, require_milliseconds, signed_call
from matchengine.gateways.web.operator_methods import OPERATOR_OPERATIONS
from matchengine.gateways.web.outcome import outcome_of
from matchengine.gateways.web.page_methods import PAGE_OPERATIONS
from matchengine.gateways.web.parameters import Parameters, parse_form
from matchengine.gateways.web.request_connection import RequestConnection
from matchengine.gateways.web.signatures import unsigned
from matchengine.gateways.web.stream_names import names_in

MAX_BODY_BYTES: Final = 64 * 1024
#: How long a client may take for the body of a request, in seconds.
_BODY_TIMEOUT_S: Final = 10.0
#: Open WebSockets.  There is room for more connections, so that requests can still be made.
MOST_SOCKETS: Final = 800
#: Of the wallet, of margin trading, and of markets that are to be delisted.
_LISTS: Final = ("capital/config/getall", "margin/allPairs", "margin/isolated/allPairs", "spot/delist-schedule")


def _json(body: Any, status: int = 200) -> Response:
    response = Response(msgspec.json.encode(body), status, media_type="application/json")
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        response.headers["Retry-After"] = str(ceil((body["data"]["retryAfter"] - body["data"]["serverTime"]) / 1000))
    elif status in (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.REQUEST_ENTITY_TOO_LARGE):
        response.headers["Connection"] = "close"  # the rest of the body is not read
    return response


async def _body_of(request: Request) -> str:
    body = bytearray()
    try:
        async with asyncio.timeout(_BODY_TIMEOUT_S):
            async for part in request.stream():
                body += part
                if len(body) > MAX_BODY_BYTES:
                    detail = f"the body has more than {MAX_BODY_BYTES} bytes"
                    raise ApiError(-1101, "Too many parameters sent for this endpoint.", 413, detail=detail)
    except (TimeoutError, ClientDisconnect):
        raise ApiError(-1000, f"The body of the request has not come within {_BODY_TIMEOUT_S:g} s.", 408) from None
    return body.decode("utf-8", "replace")


async def _call_in(request: Request, gateway: WebGateway, operation: ApiOperation) -> Call:
    query, body = request.url.query, await _body_of(request)
    values = parse_form(query, body)
    require_milliseconds("X-MBX-TIME-UNIT", request.headers.get("x-mbx-time-unit", ""))
    if not operation.is_signed:
        return public_call(client_at(request.client), values)
    key = request.headers.get("x-mbx-apikey", "")
    return signed_call(gateway.settings.keys, key, [unsigned(query) + unsigned(body)], values)


def _endpoint(gateway: WebGateway, operation: ApiOperation) -> Callable[[Request], Any]:
    async def answer(request: Request) -> Response:
        call = public_call(client_at(request.client), {})

        async def handle() -> Any:
            nonlocal call
            call = await _call_in(request, gateway, operation)
            return await operation.answer(gateway, call)

        try:
            status, body = await outcome_of(handle())
        except asyncio.CancelledError:
            # The server stops, and has waited long enough.  By itself it would answer without a code.
            stopped = ApiError(*TIMEOUT, detail="the gateway has stopped before the cluster has answered")
            status, body = stopped.status, stopped.body()
        response = body if isinstance(body, Response) else _json(body, status)
        weight = str(gateway.limiter.used_weight(call.client))
        response.headers.update({"X-MBX-USED-WEIGHT": weight, "X-MBX-USED-WEIGHT-1M": weight})
        if call.key is not None and not call.key.operator and operation.method != "GET":
            response.headers["X-MBX-ORDER-COUNT-1S"] = str(gateway.orders.counts.present()[call.account])
        return response

    return answer


async def _no_such_route(request: Request, error: Exception) -> Response:
    """The answer for a path that there is not, or not with this method."""
    status, path = cast("HTTPException", error).status_code, request.url.path
    response = _json(unsupported(f"there is no {request.method} {path[:100]}").body(), status)
    if status == HTTPStatus.METHOD_NOT_ALLOWED:
        routes = (each for each in request.app.routes if each.matches(request.scope)[0] is Match.PARTIAL)
        response.headers["Allow"] = ", ".join(sorted(method for each in routes for method in each.methods))
    return response


def _streams(gateway: WebGateway) -> list[BaseRoute]:
    room = Room(MOST_SOCKETS)

    def plain(socket: WebSocket, _options: Parameters) -> WebConnection:
        return MarketStreams(socket, gateway, names_in(socket.path_params.get("names", "")), is_combined=False)

    def combined(socket: WebSocket, options: Parameters) -> WebConnection:
        return MarketStreams(socket, gateway, names_in(options.optional("streams")), is_combined=True)

    def requests(socket: WebSocket, options: Parameters) -> WebConnection:
        return RequestConnection(socket, gateway, tells_limits=options.flag("returnRateLimits", default=True))

    def nodes(socket: WebSocket, _options: Parameters) -> WebConnection:
        return ClusterStream(socket, gateway.backlog, gateway.cluster)

    def no_such_path(socket: WebSocket, _options: Parameters) -> WebConnection:
        raise unsupported(f"there is no WebSocket at {socket.url.path[:100]}", HTTPStatus.NOT_FOUND)

    def route(path: str, connection_of: Callable[[WebSocket, Parameters], WebConnection]) -> WebSocketRoute:
        async def serve(socket: WebSocket) -> None:
            try:
                options = Parameters({name: value for name, value in socket.query_params.items() if value})
                require_milliseconds("timeUnit", options.optional("timeUnit"))
                connection = connection_of(socket, options)
                options.require_all_read()
            except ApiError as error:
                await socket.send_denial_response(_json(error.body(), error.status))
            else:
                await room.serve(connection)

        return WebSocketRoute(path, serve)

    return [
        route("/ws", plain),
        route("/ws/{names:path}", plain),
        # ccxt takes an address for that of a spot market only if "/stream" is in it.
        route("/stream/ws", plain),
        route("/stream/ws/{names:path}", plain),
        route("/stream", combined),
        route("/ws-api/v3", requests),
        route("/cluster", nodes),
        route("/{path:path}", no_such_path),
    ]


def _other_markets() -> list[BaseRoute]:
    """Clients that know Binance's other markets ask for them at their start; there are none."""

    async def nothing(_request: Request) -> Response:
        return _json({"symbols": []})

    async def no_rows(_request: Request) -> Response:
        return _json([])

    return [
        Route("/fapi/v1/exchangeInfo", nothing),
        Route("/dapi/v1/exchangeInfo", nothing),
        *(Route(f"/sapi/v1/{path}", no_rows) for path in _LISTS),
    ]


def make_application(gateway: WebGateway) -> Starlette:
    """The application for a server of ASGI; it closes ``gateway`` at its end."""

    @contextlib.asynccontextmanager
    async def lifespan(_app: Starlette) -> AsyncIterator[None]:
        keeping = asyncio.create_task(gateway.keep_to_cluster())
        try:
            yield
        finally:
            keeping.cancel()
            await asyncio.wait([keeping])
            await gateway.close()

    methods = [
        Route(urljoin("/api/v3/", operation.path), _endpoint(gateway, operation), methods=[operation.method])
        for operation in (*OPERATIONS, *PAGE_OPERATIONS, *OPERATOR_OPERATIONS)
    ]
    routes = [*methods, *_other_markets(), *_streams(gateway), *page_routes()]
    return Starlette(routes=routes, lifespan=lifespan, exception_handlers={HTTPException: _no_such_route})


# --- page files ----------------------------------------------------------------------------
# The files of the page for browsers, and the limits that a browser enforces for them.

_TYPES: Final = {
    "": "text/plain; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
#: Only files of this gateway are executed, and the page speaks with nothing else.
_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_HEADERS: Final = {
    "Cache-Control": "no-cache",
    "Content-Security-Policy": _POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


def _files_in(directory: Traversable, path: str = "") -> Iterator[tuple[str, bytes]]:
    for each in directory.iterdir():
        if each.is_dir():
            yield from _files_in(each, f"{path}{each.name}/")
        else:
            yield path + each.name, each.read_bytes()


def page_routes() -> list[Route]:
    """``/`` and the files below ``/page/``."""
    found = dict(_files_in(files("matchengine.gateways.web").joinpath("page")))

    async def answer(request: Request) -> Response:
        name = request.path_params.get("name", "index.html")
        if name not in found:
            raise HTTPException(HTTPStatus.NOT_FOUND)
        return Response(found[name], headers={**_HEADERS, "Content-Type": _TYPES[PurePosixPath(name).suffix]})

    return [Route("/", answer), Route("/page/{name:path}", answer)]
