"""The addresses that the gateway answers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from http import HTTPStatus
from importlib.resources import files
from importlib.resources.abc import Traversable
from pathlib import PurePosixPath
from typing import Any, Final
from urllib.parse import urljoin

import msgspec
from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Route, WebSocketRoute
from starlette.websockets import WebSocket

from matchengine.gateways.web.api_errors import TIMEOUT, ApiError
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.cluster_watch import ClusterStream
from matchengine.gateways.web.connection import Room
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.limits import client_at
from matchengine.gateways.web.market_streams import MarketStreams
from matchengine.gateways.web.operations import OPERATIONS, ApiOperation, signed_call
from matchengine.gateways.web.operator_methods import OPERATOR_OPERATIONS
from matchengine.gateways.web.outcome import outcome_of
from matchengine.gateways.web.page_methods import PAGE_OPERATIONS
from matchengine.gateways.web.parameters import Parameters, parse_form
from matchengine.gateways.web.request_connection import RequestConnection
from matchengine.gateways.web.signatures import unsigned

MAX_BODY_BYTES: Final = 64 * 1024
#: How long a client may take for the body of a request, in seconds.
_BODY_TIMEOUT_S: Final = 10.0
#: Open WebSockets.  There is room for more connections, so that requests can still be made.
MOST_SOCKETS: Final = 800
#: Of the wallet and of margin trading.
_LISTS: Final = ("capital/config/getall", "margin/allPairs", "margin/isolated/allPairs")


def _json(body: object, status: int = 200) -> Response:
    headers = {"Retry-After": "1"} if status == HTTPStatus.TOO_MANY_REQUESTS else None
    return Response(msgspec.json.encode(body), status, headers, media_type="application/json")


def _endpoint(gateway: WebGateway, operation: ApiOperation) -> Callable[[Request], Any]:
    async def call(request: Request, body: str) -> Any:
        query = request.url.query
        values = parse_form(query, body)
        if operation.is_signed:
            key = request.headers.get("x-mbx-apikey", "")
            signed = [unsigned(query) + unsigned(body)]
            return await operation.answer(gateway, signed_call(gateway.settings.keys, key, signed, values))
        return await operation.answer(gateway, Call(Parameters(values), client=client_at(request.client)))

    async def answer(request: Request) -> Response:
        try:
            async with asyncio.timeout(_BODY_TIMEOUT_S):
                form = (await request.body()).decode("utf-8", "replace")
        except TimeoutError:
            return Response(status_code=HTTPStatus.REQUEST_TIMEOUT, headers={"Connection": "close"})
        except ClientDisconnect:
            # No client is left to read this.  As an error, it would leave a traceback in the log.
            return Response(status_code=400)
        try:
            status, body = await outcome_of(call(request, form))
        except asyncio.CancelledError:
            # The server stops, and has waited long enough.  By itself it would answer without a code.
            stopped = ApiError(*TIMEOUT, detail="the gateway has stopped before the cluster has answered")
            status, body = stopped.status, stopped.body()
        return _json(body, status)

    return answer


def _streams(gateway: WebGateway) -> list[BaseRoute]:
    room = Room(MOST_SOCKETS)

    async def plain(socket: WebSocket) -> None:
        names = socket.path_params.get("names", "").split("/")
        await room.serve(MarketStreams(socket, gateway, names, is_combined=False))

    async def combined(socket: WebSocket) -> None:
        names = socket.query_params.get("streams", "").split("/")
        await room.serve(MarketStreams(socket, gateway, names, is_combined=True))

    async def requests(socket: WebSocket) -> None:
        await room.serve(RequestConnection(socket, gateway))

    async def nodes(socket: WebSocket) -> None:
        await room.serve(ClusterStream(socket, gateway.backlog, gateway.cluster))

    return [
        WebSocketRoute("/ws", plain),
        WebSocketRoute("/ws/{names:path}", plain),
        # ccxt takes an address for that of a spot market only if "/stream" is in it.
        WebSocketRoute("/stream/ws", plain),
        WebSocketRoute("/stream/ws/{names:path}", plain),
        WebSocketRoute("/stream", combined),
        WebSocketRoute("/ws-api/v3", requests),
        WebSocketRoute("/cluster", nodes),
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
    return Starlette(routes=routes, lifespan=lifespan, max_body_size=MAX_BODY_BYTES)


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
            return Response("there is no such file\n", 404, media_type="text/plain")
        return Response(found[name], headers={**_HEADERS, "Content-Type": _TYPES[PurePosixPath(name).suffix]})

    return [Route("/", answer), Route("/page/{name:path}", answer)]
