"""The addresses that the gateway answers."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from http import HTTPStatus
from time import monotonic_ns
from typing import Final, NamedTuple

from aiohttp import web

from matchengine.gateways.measurements import OK
from matchengine.gateways.web.desk.cluster_watch import ClusterStream
from matchengine.gateways.web.desk.desk import Desk
from matchengine.gateways.web.desk.operator_methods import OPERATOR_OPERATIONS
from matchengine.gateways.web.desk.order_methods import ORDER_OPERATIONS
from matchengine.gateways.web.desk.page_files import PageFiles
from matchengine.gateways.web.desk.page_methods import PAGE_OPERATIONS
from matchengine.gateways.web.futures import weights as futures_weights
from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.operations import FUTURES_OPERATIONS
from matchengine.gateways.web.futures.request_connection import FuturesRequests
from matchengine.gateways.web.futures.stream_names import ALL_MARKET_DATA, BASES, names_in_query
from matchengine.gateways.web.futures.streams import FuturesStreams, RootStreams, base_of_root
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.market.stream_names import names_in
from matchengine.gateways.web.server.api_errors import NO_CONTROLS, ApiError, unsupported
from matchengine.gateways.web.server.binance_hosts import is_futures_host, is_spot_host
from matchengine.gateways.web.server.binance_requests import check_as_binance
from matchengine.gateways.web.server.binance_sockets import (
    FUTURES_REQUESTS,
    FUTURES_STREAMS,
    SPOT_REQUESTS,
    SPOT_STREAMS,
    SocketHost,
    SocketRules,
)
from matchengine.gateways.web.server.call import ENDS_ON_CLOSE_HEADER, Call
from matchengine.gateways.web.server.connection import WebConnection
from matchengine.gateways.web.server.connection_limits import HttpConnection
from matchengine.gateways.web.server.lacking import OTHER_PRODUCTS, ROUTES, lacking
from matchengine.gateways.web.server.long_lists import with_encoded_lists
from matchengine.gateways.web.server.operations import (
    ApiOperation,
    Part,
    keyed_call,
    public_call,
    require_milliseconds,
    signed_call,
)
from matchengine.gateways.web.server.outcome import BUSY, failure_of, json_response, outcome_of
from matchengine.gateways.web.server.page_limits import PAGE_HEADER, PAGE_PATH, is_page, page_client
from matchengine.gateways.web.server.parameters import Parameters, parse_form, without_empty
from matchengine.gateways.web.server.signatures import unsigned
from matchengine.gateways.web.spot.operations import COINS, OPERATIONS
from matchengine.gateways.web.spot.request_connection import SpotRequests
from matchengine.gateways.web.spot.spot import Spot
from matchengine.gateways.web.spot.weights import OF_CONNECTING

MAX_BODY_BYTES: Final = 64 * 1024
#: How long a client may take for the body of a request, in seconds.
_BODY_TIMEOUT_S: Final = 10.0
#: Open WebSockets.  There is room for more connections, so that requests can still be made.
MAX_SOCKETS: Final = 2400
#: Of margin trading, and of markets that are to be delisted.
_LISTS: Final = ("margin/allAssets", "margin/allPairs", "margin/isolated/allPairs", "spot/delist-schedule")
#: ccxt takes an address for that of a spot market only if "/stream" is in it.
_CCXT_SPOT_STREAMS: Final = "/stream/ws"
_PLAIN_STREAMS: Final = ("/ws", "/ws/{names:path}", _CCXT_SPOT_STREAMS, _CCXT_SPOT_STREAMS + "/{names:path}")
_SOCKETS: Final = (*_PLAIN_STREAMS, "/stream", "/ws-api/v3", "/cluster", "/{path:path}")
_FUTURES_SOCKETS: Final = [f"/{each}/{rest}" for each in BASES for rest in ("ws", "ws/{names:path}", "stream")]
#: The page has these below its own path, where Binance's rules never apply.
_PAGE_SOCKETS: Final = ("/stream", "/ws-api/v3", f"/{ALL_MARKET_DATA}/stream", "/private/stream")
#: Begins the paths of the controls of a test venue.
CONTROLS_PATH: Final = "/operator/test/"
_IS_SBE: Final = {"json": False, "sbe": True}
_GET: Final = ("GET", "HEAD")


class Route(NamedTuple):
    """A ``path`` that ends in ``{name:path}`` takes any rest.  The route of a WebSocket has no ``methods``.

    ``answer`` gets the request and its client, and returns a response, or a WebSocket that is yet to be served.
    """

    path: str
    methods: tuple[str, ...]
    answer: Callable[[web.BaseRequest, str], Awaitable[web.Response | WebConnection]]


class Application:
    """Answers each request by the first of the ``routes`` that fits; a whole path is preferred.

    It keeps the open WebSockets in ``sockets``, and calls ``on_full()`` when it has no room for another.
    """

    def __init__(self, routes: list[Route], sockets: set[WebConnection], on_full: Callable[[], None]) -> None:
        self.routes = routes
        self._whole = {(method, each.path): each for each in routes for method in each.methods or [""]}
        self._sockets = sockets
        self._on_full = on_full

    async def answer(self, request: web.BaseRequest, connection: HttpConnection) -> web.StreamResponse:
        """The response to a request.  That of a WebSocket is returned when it has ended."""
        method = "" if request.headers.get("Upgrade", "").lower() == "websocket" else request.method
        route = self._whole.get((method, request.path))
        if route is None:
            routes = [each for each in self.routes if _fits(each.path, request.path)]
            route = next((each for each in routes if method in (each.methods or [""])), None)
            if route is None:
                return _no_such_route(request, sorted(allowed for each in routes for allowed in each.methods))
        try:
            if method in _GET or ends_with_its_client(request):
                # Reads whose clients have gone would take the turns of those that repeat them.
                with connection.cancelling_when_lost():
                    answer = await route.answer(request, connection.client)
            else:
                answer = await route.answer(request, connection.client)
        except ApiError as error:
            return json_response(error.body(), error.status)
        if isinstance(answer, web.Response):
            return answer
        if len(self._sockets) >= MAX_SOCKETS:
            self._on_full()
            return json_response(BUSY.body(), BUSY.status, must_close=True)
        self._sockets.add(answer)
        try:
            return await answer.serve(request, connection.transport)
        finally:
            self._sockets.remove(answer)

    def close_sockets(self) -> None:
        """Let each WebSocket close as soon as it has answered the requests that it has begun."""
        for each in self._sockets:
            each.stop()


def ends_with_its_client(request: web.BaseRequest) -> bool:
    """Whether a request is an advance whose client wants it to end when the connection does, as at Ctrl-C."""
    return ENDS_ON_CLOSE_HEADER in request.headers and request.path == CONTROLS_PATH + "advance"


def _fits(pattern: str, path: str) -> bool:
    beginning, has_rest, _ = pattern.partition("{")
    return path.startswith(beginning) if has_rest else path == pattern


def _no_such_route(request: web.BaseRequest, allowed: list[str]) -> web.Response:
    """The response for a path that does not exist, or only with the ``allowed`` methods."""
    route = f"{request.method} {request.path[:100]}"
    if route in ROUTES:
        error = lacking(route)
    elif request.path.startswith(OTHER_PRODUCTS) and not allowed:
        error = lacking("requests to its other products", f"there is no {route}")
    else:
        error = unsupported(f"there is no {route}")
    response = json_response(error.body(), HTTPStatus.NOT_FOUND)
    if allowed:
        response.set_status(HTTPStatus.METHOD_NOT_ALLOWED)
        response.headers["Allow"] = ", ".join(allowed)
    return response


async def _body_of(request: web.BaseRequest) -> str:
    content = request.content
    try:
        # Usually all of it is there, and no timer is needed.  The request keeps a body that a proxy has read.
        body = await request.read() if content.at_eof() else content.read_nowait()
        if not content.at_eof():
            async with asyncio.timeout(_BODY_TIMEOUT_S):
                while len(body) <= MAX_BODY_BYTES and not content.at_eof():
                    body += await content.readany()
    except OSError, web.RequestPayloadError:
        raise ApiError(-1000, f"The body of the request has not come within {_BODY_TIMEOUT_S:g} s.", 408) from None
    if len(body) > MAX_BODY_BYTES:
        detail = f"the body has more than {MAX_BODY_BYTES} bytes"
        raise ApiError(-1101, "Too many parameters sent for this endpoint.", 413, detail=detail)
    return body.decode("utf-8", "replace")


async def _operate[P: Part](
    product: Spot | Futures, part: P, operation: ApiOperation[P], request: web.BaseRequest, client: str
) -> web.Response:
    """Answer a request, which counts for the limits of ``product``."""
    began_ns = monotonic_ns()
    server = part.server
    key = request.headers.get("x-mbx-apikey", "")
    if PAGE_HEADER in request.headers:
        client = page_client(client, server.settings.keys.find(key), request.headers[PAGE_HEADER])
    call: Call | None = None
    try:
        # The signature covers the query as it was sent.
        query = request.rel_url.raw_query_string
        body = await _body_of(request) if request.body_exists else ""
        # Binance does not read the body of a GET.
        values = parse_form(query, "" if server.settings.strict and operation.method == "GET" else body)
        if isinstance(product, Futures):
            values = without_empty(values)
        with server.counting(product.weights, client, operation.binance_weight, values):
            _require_json_in_milliseconds(request)
            follows_binance = server.as_binance and not is_page(client)
            if follows_binance and isinstance(product, Spot):
                check_as_binance(operation.name, values, is_signed=operation.is_signed)
            if operation.is_signed:
                call = signed_call(server, client, key, [unsigned(query, body)], values)
            elif operation.needs_key:
                call = keyed_call(server, client, key, values)
            else:
                call = public_call(client, values)
            result = await operation.answer(part, call)
        if operation.method == "GET":
            result = await with_encoded_lists(result)
    except Exception as error:  # noqa: BLE001 - every request gets a response
        status, failure = failure_of(error)
        outcome = outcome_of(status, failure["code"])
        # After 408 and 413, the rest of the body is not read.
        response = json_response(failure, status, must_close=status in (408, 413))
    else:
        outcome = OK
        response = result if type(result) is web.Response else json_response(result)
    server.requests.add(outcome, monotonic_ns() - began_ns)
    headers = response.headers
    weight = server.used_weight(product.weights, client, call.client if call else client)
    headers["X-MBX-USED-WEIGHT"] = headers["X-MBX-USED-WEIGHT-1M"] = str(weight)
    if call and call.key and not call.key.operator and operation.method != "GET":
        if not server.as_binance:
            headers["X-MBX-ORDER-COUNT-1S"] = str(server.orders.counts.present()[call.account])
        for row in product.order_limits(call.account):
            headers[f"X-MBX-ORDER-COUNT-{row['intervalNum']}{row['interval'][0]}"] = str(row["count"])
    return response


async def _empty_unless_signed(
    answer: Callable[[web.BaseRequest, str], Awaitable[web.Response]], request: web.BaseRequest, client: str
) -> web.Response:
    """The route of the wallet's coins also accepts a request without a signature, and lists no coins then."""
    return await answer(request, client) if "signature" in request.query else json_response([])


def _require_json_in_milliseconds(request: web.BaseRequest) -> None:
    if unit := request.headers.get("x-mbx-time-unit"):
        require_milliseconds("X-MBX-TIME-UNIT", unit)
    if request.headers.get("accept") == "application/sbe":
        raise lacking("the header Accept: application/sbe", "its responses are JSON")


async def _page_file(files: PageFiles, request: web.BaseRequest, _client: str) -> web.Response:
    response = files.response_for(request.path)
    return _no_such_route(request, []) if response is None else response


async def _connect(gateway: WebGateway, route: str, request: web.BaseRequest, client: str) -> WebConnection:
    options = Parameters(without_empty(request.query))
    require_milliseconds("timeUnit", options.optional("timeUnit"))
    connection: WebConnection
    if route in _PLAIN_STREAMS:
        connection = _root_streams(gateway, route, request, client, names_in(request.path.partition("/ws/")[2]))
    elif route == "/stream":
        connection = _root_streams(gateway, route, request, client, names_in(options.optional("streams")))
    elif route == "/ws-api/v3":
        if options.has("responseFormat") and options.choice("responseFormat", _IS_SBE):
            raise lacking("responseFormat 'sbe'", "its responses are JSON")
        with gateway.server.counting(gateway.spot.weights, client, OF_CONNECTING, {}):
            tells_limits = options.flag("returnRateLimits", default=True)
            rules = _rules_of(gateway, client, SPOT_REQUESTS)
            connection = SpotRequests(client, gateway.spot, tells_limits=tells_limits, rules=rules)
    elif route == "/cluster":
        connection = ClusterStream(client, gateway.server.backlog, gateway.desk.cluster)
    else:
        raise unsupported(f"there is no WebSocket at {request.path[:100]}", HTTPStatus.NOT_FOUND)
    options.require_all_read()
    return connection


def _root_streams(
    gateway: WebGateway, route: str, request: web.BaseRequest, client: str, names: list[str]
) -> WebConnection:
    """A connection at a path that both products have."""
    host = request.headers.get("Host", "")
    is_combined = route not in _PLAIN_STREAMS
    if is_futures_host(host):
        rules = _rules_of(gateway, client, FUTURES_STREAMS)
        base = base_of_root(as_binance=rules is not None)
        return FuturesStreams(client, gateway.futures, base, names, is_combined=is_combined, rules=rules)
    rules = _rules_of(gateway, client, SPOT_STREAMS)
    return RootStreams(
        client,
        gateway.market_data,
        gateway.futures,
        names,
        is_combined=is_combined,
        prefers_spot=is_spot_host(host) or route.startswith(_CCXT_SPOT_STREAMS),
        rules=rules,
    )


async def _connect_to_futures(gateway: WebGateway, request: web.BaseRequest, client: str) -> WebConnection:
    base, _, rest = request.path.removeprefix(PAGE_PATH)[1:].partition("/")
    form, _, names = rest.partition("/")
    rules = _rules_of(gateway, client, FUTURES_STREAMS)
    wanted = [*names_in(names), *names_in_query(request.query.items())]
    return FuturesStreams(client, gateway.futures, base, wanted, is_combined=form == "stream", rules=rules)


async def _connect_to_futures_api(gateway: WebGateway, request: web.BaseRequest, client: str) -> WebConnection:
    with gateway.server.counting(gateway.futures.weights, client, futures_weights.OF_CONNECTING, {}):
        tells_limits = Parameters(without_empty(request.query)).flag("returnRateLimits", default=True)
        rules = _rules_of(gateway, client, FUTURES_REQUESTS)
        return FuturesRequests(client, gateway.futures, tells_limits=tells_limits, rules=rules)


async def _connect_page(gateway: WebGateway, route: str, request: web.BaseRequest, client: str) -> WebConnection:
    if route in _FUTURES_SOCKETS:
        return await _connect_to_futures(gateway, request, page_client(client))
    return await _connect(gateway, route, request, page_client(client))


def _rules_of(gateway: WebGateway, client: str, host: SocketHost) -> SocketRules | None:
    """Binance's rules for a new connection, if they apply; ApiError if they refuse it."""
    if gateway.server.as_binance and not is_page(client):
        return gateway.server.binance_sockets.admit(client, host)
    return None


async def _constant(body: object, _request: web.BaseRequest, _client: str) -> web.Response:
    return json_response(body)


async def _no_such_control(
    controls: Sequence[ApiOperation[Desk]], request: web.BaseRequest, _client: str
) -> web.Response:
    names = ", ".join(each.path.removeprefix(CONTROLS_PATH) for each in controls)
    detail = f"there is no {request.path[:100]}; the controls are {names}" if controls else NO_CONTROLS
    raise unsupported(detail, HTTPStatus.NOT_FOUND)


def _routes_of[P: Part](product: Spot | Futures, part: P, operations: Sequence[ApiOperation[P]]) -> Iterator[Route]:
    for each in operations:
        methods = _GET if each.method == "GET" else (each.method,)
        answer = partial(_operate, product, part, each)
        if each.path == COINS and not part.server.as_binance:
            answer = partial(_empty_unless_signed, answer)
        yield Route(each.whole_path, methods, answer)


def make_application(gateway: WebGateway, controls: Sequence[ApiOperation[Desk]] = ()) -> Application:
    """All routes of a gateway; only a test venue has ``controls``."""
    page_file = partial(_page_file, PageFiles())
    routes = [Route("/", _GET, page_file), Route("/page/{name:path}", _GET, page_file)]
    routes += _routes_of(gateway.spot, gateway.spot, OPERATIONS)
    routes += _routes_of(gateway.futures, gateway.futures, FUTURES_OPERATIONS)
    routes += _routes_of(
        gateway.spot, gateway.desk, [*PAGE_OPERATIONS, *ORDER_OPERATIONS, *OPERATOR_OPERATIONS, *controls]
    )
    # Clients that know Binance's other markets ask for them at their start; there are none.
    routes.append(Route("/dapi/v1/exchangeInfo", _GET, partial(_constant, {"symbols": []})))
    routes += [Route(f"/sapi/v1/{path}", _GET, partial(_constant, [])) for path in _LISTS]
    routes.append(Route(CONTROLS_PATH + "{name:path}", ("POST",), partial(_no_such_control, controls)))
    routes += [Route(PAGE_PATH + path, (), partial(_connect_page, gateway, path)) for path in _PAGE_SOCKETS]
    routes += [Route(path, (), partial(_connect_to_futures, gateway)) for path in _FUTURES_SOCKETS]
    routes.append(Route("/ws-fapi/v1", (), partial(_connect_to_futures_api, gateway)))
    routes += [Route(path, (), partial(_connect, gateway, path)) for path in _SOCKETS]
    return Application(routes, gateway.server.sockets, gateway.server.requests.add_overloaded)
