"""What Binance accepts and this venue does not.

Rules of this file.  Such a request gets the error of :func:`lacking`, and never one that blames the caller: its owner
would change a bot that is right.  What Binance refuses too keeps Binance's error.  No ``ApiOperation`` can be made
for a route or a method that is listed here.
"""

from typing import Final

from matchengine.gateways.web.server.api_errors import ApiError, unsupported

#: The routes by REST, each with its method by WebSocket.
_OPERATIONS: Final = {
    "GET /api/v3/executionRules": "executionRules",
    "GET /api/v3/historicalBlockTrades": "blockTrades.historical",
    "GET /api/v3/referencePrice": "referencePrice",
    "GET /api/v3/referencePrice/calculation": "referencePrice.calculation",
    "GET /api/v3/myPreventedMatches": "myPreventedMatches",
    "GET /api/v3/myAllocations": "myAllocations",
    "POST /api/v3/orderList/oto": "orderList.place.oto",
    "POST /api/v3/orderList/otoco": "orderList.place.otoco",
    "POST /api/v3/orderList/opo": "orderList.place.opo",
    "POST /api/v3/orderList/opoco": "orderList.place.opoco",
    "POST /api/v3/sor/order": "sor.order.place",
    "POST /api/v3/sor/order/test": "sor.order.test",
}
_OF_FUTURES: Final = (
    *("adlQuantile", "apiTradingStatus", "assetIndex", "constituents", "indexInfo", "insuranceBalance"),
    *("premiumIndexKlines", "rpiDepth", "symbolAdlRisk", "tradingSchedule", "pmAccountInfo"),
    *(f"{history}/asyn{part}" for history in ("order", "trade", "income") for part in ("", "/id")),
)
_SETTINGS_OF_FUTURES: Final = ("POST /fapi/v1/feeBurn", "POST /fapi/v1/stock/contract")
ROUTES: Final = frozenset((*_OPERATIONS, *(f"GET /fapi/v1/{path}" for path in _OF_FUTURES), *_SETTINGS_OF_FUTURES))
METHODS: Final = frozenset(_OPERATIONS.values())
#: The paths of the wallet, of margin trading, of statistics and of other derivatives: too many routes to list.
OTHER_PRODUCTS: Final = ("/sapi/", "/futures/data/", "/fapi/v1/convert/", "/dapi/", "/eapi/", "/papi/")
STREAM_METHODS: Final = ("SET_PROPERTY", "GET_PROPERTY")
#: The parameters of an order, each with the remedy.
ORDER_PARAMETERS: Final = {
    **dict.fromkeys(("strategyId", "strategyType"), "put it into the client order id"),
    **dict.fromkeys(("pegOffsetValue", "pegOffsetType"), "send a distance as pegOffsetAmount"),
}


def lacking(what: str, remedy: str = "") -> ApiError:
    """The error for ``what`` a request asks for, such as a route, or a parameter with its value."""
    detail = f"Binance accepts {what}; this venue does not"
    return unsupported(f"{detail}: {remedy}" if remedy else detail)
