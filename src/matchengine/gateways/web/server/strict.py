"""The rules of a strict gateway, which refuses what Binance refuses.  The file drill.toml has today's price band."""

import re
from collections.abc import Mapping
from typing import Final

import msgspec

from matchengine.gateways.web.server.api_errors import ApiError, illegal, wrong
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.gateways.web.server.parameters import Parameters

#: The exchange's own limit.
MAX_ICEBERG_PARTS: Final = 100

_CLIENT_ID: Final = re.compile("^[a-zA-Z0-9-_]{1,36}$")
_MAX_HOURS: Final = 24
_TIMES: Final = ("startTime", "endTime")
#: The lists that cover at most ``_MAX_HOURS``, each with the parameters that exclude both times.
_LISTS: Final = {"allOrders": (), "allOrderList": ("fromId",), "myTrades": ("fromId", "orderId")}


class MarketFilters(msgspec.Struct, frozen=True):
    """The filters of a market that the exchange itself lacks.  A ``max_num_…`` of 0 is no limit."""

    #: Of an order without a limit price; "" for the maximum of all orders.
    market_max_quantity: str = ""
    #: Of the average price.
    bid_multiplier_down: str = "0.2"
    bid_multiplier_up: str = "5"
    ask_multiplier_down: str = "0.2"
    ask_multiplier_up: str = "5"
    max_iceberg_parts: int = MAX_ICEBERG_PARTS
    #: In basis points.
    min_trailing_delta: int = 10
    max_trailing_delta: int = 2000
    max_num_orders: int = 200
    max_num_algo_orders: int = 5
    max_num_order_lists: int = 20
    max_num_order_amends: int = 10
    #: The decimals that a contract announces, where they are more than its tick and its lot have.
    price_precision: int = 0
    quantity_precision: int = 0


class StrictRules(msgspec.Struct, frozen=True):
    """An account's limits of unfilled orders (0: none), and the ``filters`` of each market not in ``by_symbol``."""

    orders_per_10s: int = 100
    orders_per_day: int = 200_000
    filters: MarketFilters = MarketFilters()
    by_symbol: Mapping[str, MarketFilters] = {}
    #: Of an address, by Binance's weights; 0 is no limit.  Binance's is 6,000.
    weight_per_minute: int = 0
    #: Whether the same bytes, sent again, are the same request.  At Binance they are a new one.
    is_idempotent: bool = True
    #: Whether it also behaves as Binance does wherever a bot could otherwise pass here, and fail there.
    as_binance: bool = False

    def filters_of(self, symbol: str) -> MarketFilters:
        """The filters of a market."""
        return self.by_symbol.get(symbol, self.filters)


def check_parameters(path: str, parameters: Parameters) -> None:
    """Raise ApiError for a client id, or a period of a list, that Binance refuses."""
    for name, text in parameters.items():
        if name.endswith("ClientOrderId") and text and not _CLIENT_ID.fullmatch(text):
            raise illegal(name, _CLIENT_ID.pattern, wrong(name, text, "is not 1 to 36 letters, digits, - and _"))
    times = [*filter(parameters.has, _TIMES)]
    if path not in _LISTS or not times:
        return
    if name := next(filter(parameters.has, _LISTS[path]), ""):
        raise ApiError(-1128, "Combination of optional parameters invalid.", detail=f"{name} excludes {times[0]}")
    if parameters.time_ns(times[-1]) - parameters.time_ns(times[0]) > _MAX_HOURS * 3_600_000 * NS_IN_MS:
        raise ApiError(-1127, f"More than {_MAX_HOURS} hours between startTime and endTime.")
