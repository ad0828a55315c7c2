"""Binance's products as faults and drills know them: what each route does, and which errors a fault returns.

Rules of this file.  Other files of the faults and of the drill ask what a request does, and never compare its path.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from http import HTTPStatus
from typing import Final, NamedTuple

from matchengine.gateways.web.futures import errors as futures_errors
from matchengine.gateways.web.futures import weights as futures_weights
from matchengine.gateways.web.futures.operations import FUTURES_OPERATIONS
from matchengine.gateways.web.futures.request_connection import FuturesRequests
from matchengine.gateways.web.server.actions import Action, Subject
from matchengine.gateways.web.server.api_errors import rejection
from matchengine.gateways.web.server.binance_weights import Weight
from matchengine.gateways.web.server.operations import ApiOperation, Part, weights_of
from matchengine.gateways.web.spot.operations import OPERATIONS, WEIGHTS
from matchengine.gateways.web.spot.request_connection import SpotRequests


class Route(NamedTuple):
    """The meaning of a path or of a method."""

    action: Action
    subject: Subject = Subject.ORDER


_OTHER: Final = Route(Action.OTHER)


@dataclass(frozen=True, eq=False, repr=False)
class Product:
    """A product has its own orders, streams and limits."""

    #: Stands before the names of its streams in a drill's report.
    stream_prefix: str
    #: How the paths of its requests and WebSockets begin.
    paths: tuple[str, ...]
    #: How the path of its WebSocket API begins.
    socket_api_path: str
    #: Stands before a method of that API in the record, because both products have methods such as ``order.place``.
    method_prefix: str
    #: A bot may put this before the name of a method.
    version_prefix: str
    #: By method and path, or by the method of the WebSocket API.
    routes: Mapping[str, Route]
    weights: Mapping[str, Weight]
    time_path: str
    weight_limit: int
    #: The text of the error -1003.
    too_much_weight: str
    #: The status of the error -1007.
    timeout_status: int
    #: The codes which say that an order or a list is not open, or does not exist.
    denials: tuple[int, ...]
    #: The texts which say that an open order excludes a new one.  Spot has one code for most rejections.
    duplicates: tuple[str, ...]

    def route(self, operation: str) -> Route:
        """The meaning of a request."""
        return self.routes.get(operation.removeprefix(self.method_prefix), _OTHER)

    def weight(self, operation: str) -> Weight:
        """What Binance counts for a request."""
        return self.weights.get(operation.removeprefix(self.method_prefix), 0)


def _routes_of[P: Part](operations: Sequence[ApiOperation[P]]) -> dict[str, Route]:
    return {name: Route(each.action, each.subject) for each in operations for name in each.names}


#: The path of the user data stream of futures.
PRIVATE_PATH: Final = "/private/"
#: Methods about the connection itself.  Libraries send them when they reconnect, and events must not overtake them.
CONNECTION_METHODS: Final = ("session.", "userDataStream.")
UNSUBSCRIBING_METHODS: Final = ("userDataStream.unsubscribe", "session.logout")
#: The refusal of a reduce-only order without a position.
NOTHING_TO_REDUCE: Final = futures_errors.rejection("NOTHING_TO_REDUCE").text

SPOT: Final = Product(
    stream_prefix="",
    # ccxt asks for the markets of COIN-M futures too.
    paths=("/api/", "/sapi/", "/dapi/", "/ws", "/stream"),
    socket_api_path="/ws-api/",
    method_prefix="",
    version_prefix=SpotRequests.version_prefix,
    routes=_routes_of(OPERATIONS),
    weights=WEIGHTS,
    time_path="/api/v3/time",
    weight_limit=6000,
    too_much_weight="Too much request weight used.",
    timeout_status=HTTPStatus.SERVICE_UNAVAILABLE.value,
    denials=(-2011, -2013, -2018),
    duplicates=(rejection("DUPLICATE_CL_ORD_ID").text,),
)
FUTURES: Final = Product(
    stream_prefix="futures ",
    paths=("/fapi/", "/ws-fapi/", "/public/", "/market/", "/fstream/", PRIVATE_PATH),
    socket_api_path="/ws-fapi/",
    method_prefix="ws-fapi ",
    version_prefix=FuturesRequests.version_prefix,
    routes=_routes_of(FUTURES_OPERATIONS),
    weights=weights_of(FUTURES_OPERATIONS),
    time_path="/fapi/v1/time",
    weight_limit=futures_weights.LIMIT,
    too_much_weight=f"Too many requests; current limit is {futures_weights.LIMIT} requests per minute.",
    timeout_status=HTTPStatus.REQUEST_TIMEOUT.value,
    denials=(-2011, -2013),
    duplicates=tuple(futures_errors.rejection(each).text for each in ("DUPLICATE_CL_ORD_ID", "DUPLICATE_CLOSE")),
)
PRODUCTS: Final = (SPOT, FUTURES)


def product_at(path: str) -> Product | None:
    """None for a path that is not Binance's, which no fault meets."""
    # Futures come first, because "/ws-fapi/" also begins with spot's "/ws".
    return next((each for each in (FUTURES, SPOT) if path.startswith(each.paths)), None)


@lru_cache(maxsize=256)
def product_of(operation: str) -> Product:
    """The product of a recorded request."""
    if operation.startswith(FUTURES.method_prefix):
        return FUTURES
    return product_at(operation.partition(" ")[2]) or SPOT


class ProductMarket(NamedTuple):
    """A symbol as requests have it.  Both products may have the same one.  An empty symbol stands for all."""

    product: Product
    symbol: str

    def covers(self, other: ProductMarket) -> bool:
        """Whether a request for this market is also about the other one."""
        return self.product is other.product and self.symbol in ("", other.symbol)
