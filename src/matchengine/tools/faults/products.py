"""Binance's products as faults and drills know them: what each route does, and which errors a fault returns.

Rules of this file.  Other files of the faults and of the drill ask what a request does, and never compare its path.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from http import HTTPStatus
from typing import Final, NamedTuple

from matchengine.gateways.web.futures import errors as futures_errors
from matchengine.gateways.web.futures import weights as futures_weights
from matchengine.gateways.web.server.api_errors import rejection


class Action(Enum):
    """What a request asks for."""

    PLACE = auto()
    REPLACE = auto()
    CANCEL = auto()
    CANCEL_ALL = auto()
    COUNTDOWN = auto()
    QUERY = auto()
    #: A query whose error says only that the order is not open.
    QUERY_IF_OPEN = auto()
    OPEN_ORDERS = auto()
    PAST_ORDERS = auto()
    OWN_TRADES = auto()
    #: Balances in spot, and positions in futures.
    HOLDINGS = auto()
    DEPTH = auto()
    CANDLES = auto()
    PRICES = auto()
    OTHER = auto()


class Subject(Enum):
    """The orders that a request is about.  The routes for orders see the legs of lists, but no conditional order."""

    ORDER = auto()
    LIST = auto()
    CONDITIONAL = auto()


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
    #: By method and path, or by the method of the WebSocket API.
    routes: Mapping[str, Route]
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
        return self.routes.get(operation, _OTHER)


def _by_operation(table: Mapping[Route, Sequence[str]]) -> dict[str, Route]:
    return {operation: route for route, operations in table.items() for operation in operations}


_SPOT_ROUTES: Final = {
    Route(Action.PLACE): ("POST /api/v3/order", "order.place"),
    Route(Action.REPLACE): ("POST /api/v3/order/cancelReplace", "order.cancelReplace"),
    Route(Action.CANCEL): ("DELETE /api/v3/order", "order.cancel"),
    Route(Action.CANCEL_ALL): ("DELETE /api/v3/openOrders", "openOrders.cancelAll"),
    Route(Action.COUNTDOWN): ("POST /api/v3/countdownCancelAll", "countdownCancelAll"),
    Route(Action.QUERY): ("GET /api/v3/order", "order.status"),
    Route(Action.OPEN_ORDERS): ("GET /api/v3/openOrders", "openOrders.status"),
    Route(Action.PAST_ORDERS): ("GET /api/v3/allOrders", "allOrders"),
    Route(Action.OWN_TRADES): ("GET /api/v3/myTrades", "myTrades"),
    Route(Action.PLACE, Subject.LIST): (
        *("POST /api/v3/orderList/oco", "orderList.place.oco"),
        *("POST /api/v3/order/oco", "orderList.place"),
    ),
    Route(Action.CANCEL, Subject.LIST): ("DELETE /api/v3/orderList", "orderList.cancel"),
    Route(Action.QUERY, Subject.LIST): ("GET /api/v3/orderList", "orderList.status"),
    Route(Action.OPEN_ORDERS, Subject.LIST): ("GET /api/v3/openOrderList", "openOrderLists.status"),
    Route(Action.PAST_ORDERS, Subject.LIST): ("GET /api/v3/allOrderList", "allOrderLists"),
    Route(Action.HOLDINGS): ("GET /api/v3/account", "account.status", "POST /sapi/v3/asset/getUserAsset"),
    Route(Action.DEPTH): ("GET /api/v3/depth", "depth"),
    Route(Action.CANDLES): ("GET /api/v3/klines", "klines", "GET /api/v3/uiKlines", "uiKlines"),
    Route(Action.PRICES): (
        *("GET /api/v3/trades", "trades.recent"),
        *("GET /api/v3/historicalTrades", "trades.historical"),
        *("GET /api/v3/aggTrades", "trades.aggregate"),
        *("GET /api/v3/avgPrice", "avgPrice"),
        *("GET /api/v3/ticker", "ticker"),
        *("GET /api/v3/ticker/24hr", "ticker.24hr"),
        *("GET /api/v3/ticker/tradingDay", "ticker.tradingDay"),
        *("GET /api/v3/ticker/price", "ticker.price"),
        *("GET /api/v3/ticker/bookTicker", "ticker.book"),
    ),
}
_FUTURES_ROUTES: Final = {
    Route(Action.PLACE): ("POST /fapi/v1/order", "POST /fapi/v1/batchOrders"),
    Route(Action.CANCEL): ("DELETE /fapi/v1/order", "DELETE /fapi/v1/batchOrders"),
    Route(Action.CANCEL_ALL): ("DELETE /fapi/v1/allOpenOrders",),
    Route(Action.COUNTDOWN): ("POST /fapi/v1/countdownCancelAll",),
    Route(Action.QUERY): ("GET /fapi/v1/order",),
    Route(Action.QUERY_IF_OPEN): ("GET /fapi/v1/openOrder",),
    Route(Action.OPEN_ORDERS): ("GET /fapi/v1/openOrders",),
    Route(Action.PAST_ORDERS): ("GET /fapi/v1/allOrders",),
    Route(Action.OWN_TRADES): ("GET /fapi/v1/userTrades",),
    Route(Action.PLACE, Subject.CONDITIONAL): ("POST /fapi/v1/algoOrder",),
    Route(Action.CANCEL, Subject.CONDITIONAL): ("DELETE /fapi/v1/algoOrder",),
    Route(Action.CANCEL_ALL, Subject.CONDITIONAL): ("DELETE /fapi/v1/algoOpenOrders",),
    Route(Action.QUERY, Subject.CONDITIONAL): ("GET /fapi/v1/algoOrder",),
    Route(Action.OPEN_ORDERS, Subject.CONDITIONAL): ("GET /fapi/v1/openAlgoOrders",),
    Route(Action.PAST_ORDERS, Subject.CONDITIONAL): ("GET /fapi/v1/allAlgoOrders",),
    Route(Action.HOLDINGS): (
        *("GET /fapi/v2/account", "GET /fapi/v3/account"),
        *("GET /fapi/v2/positionRisk", "GET /fapi/v3/positionRisk"),
    ),
    Route(Action.DEPTH): ("GET /fapi/v1/depth",),
    Route(Action.CANDLES): ("GET /fapi/v1/klines", "GET /fapi/v1/continuousKlines", "GET /fapi/v1/markPriceKlines"),
    Route(Action.PRICES): (
        *("GET /fapi/v1/trades", "GET /fapi/v1/historicalTrades", "GET /fapi/v1/aggTrades"),
        *("GET /fapi/v1/ticker/price", "GET /fapi/v2/ticker/price"),
        *("GET /fapi/v1/ticker/24hr", "GET /fapi/v1/ticker/bookTicker", "GET /fapi/v1/premiumIndex"),
    ),
}

#: The path of spot's WebSocket API, which also carries its user data stream.
SOCKET_API_PATH: Final = "/ws-api/"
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
    routes=_by_operation(_SPOT_ROUTES),
    time_path="/api/v3/time",
    weight_limit=6000,
    too_much_weight="Too much request weight used.",
    timeout_status=HTTPStatus.SERVICE_UNAVAILABLE.value,
    denials=(-2011, -2013, -2018),
    duplicates=(rejection("DUPLICATE_CL_ORD_ID").text,),
)
FUTURES: Final = Product(
    stream_prefix="futures ",
    paths=("/fapi/", "/public/", "/market/", PRIVATE_PATH),
    routes=_by_operation(_FUTURES_ROUTES),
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
    return next((each for each in PRODUCTS if path.startswith(each.paths)), None)


class Market(NamedTuple):
    """A symbol as requests have it.  Both products may have the same one.  An empty symbol stands for all."""

    product: Product
    symbol: str

    def covers(self, other: Market) -> bool:
        """Whether a request for this market is also about the other one."""
        return self.product is other.product and self.symbol in ("", other.symbol)
