"""The weights of Binance's spot market that depend on parameters, or that belong to no route."""

from typing import Final

from matchengine.gateways.web.server.binance_weights import Values, Weight
from matchengine.gateways.web.server.request_connection import SESSION_WEIGHTS

#: The weight of opening a connection to the WebSocket API.
OF_CONNECTING: Final = 2
#: The methods of the WebSocket API that are about the connection itself.
OF_CONNECTIONS: Final[dict[str, Weight]] = {
    **SESSION_WEIGHTS,
    "session.subscriptions": 2,
    "userDataStream.subscribe": 2,
    "userDataStream.subscribe.signature": 2,
    "userDataStream.unsubscribe": 2,
}


def _symbols(values: Values) -> int:
    """How many markets a request names; 0 stands for all."""
    return values["symbols"].count(",") + 1 if "symbols" in values else int("symbol" in values)


def of_depth(values: Values) -> int:
    """The weight of a book, by its number of price levels."""
    text = values.get("limit", "")
    levels = int(text[:20]) if text.isdecimal() else 100
    for most_levels, weight in ((100, 5), (500, 25), (1000, 50)):
        if levels <= most_levels:
            return weight
    return 250


def of_day(values: Values) -> int:
    """The weight of tickers of 24 hours, by their number."""
    count = _symbols(values)
    if not 0 < count <= 100:
        return 80
    return 2 if count <= 20 else 40


def of_windows(values: Values) -> int:
    """The weight of tickers of a chosen period, by their number."""
    return min(4 * max(_symbols(values), 1), 200)


def of_test(values: Values) -> int:
    """The weight of a test order."""
    return 20 if values.get("computeCommissionRates", "").lower() == "true" else 1


def of_own_trades(values: Values) -> int:
    """The weight of an account's trades."""
    return 5 if "orderId" in values else 20
