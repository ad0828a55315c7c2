"""The words for orders that are the same in all of Binance's products."""

from typing import Final, NamedTuple

from matchengine.gateways.web.server.api_errors import ApiError, wrong
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow, ReportType

_SIDES: Final = {"BUY": pb.SIDE_BUY, "SELL": pb.SIDE_SELL}
SIDE_NAMES: Final[dict[int, str]] = {value: name for name, value in _SIDES.items()}
SELF_TRADES: Final = {
    "NONE": pb.SELF_TRADE_ALLOWED,
    "EXPIRE_TAKER": pb.SELF_TRADE_CANCEL_NEWEST,
    "EXPIRE_MAKER": pb.SELF_TRADE_CANCEL_OLDEST,
    "EXPIRE_BOTH": pb.SELF_TRADE_CANCEL_BOTH,
    "DECREMENT": pb.SELF_TRADE_DECREMENT,
}
SELF_TRADE_NAMES: Final[dict[int, str]] = {value: name for name, value in SELF_TRADES.items()}
BAD_TYPE: Final = ApiError(-1116, "Invalid orderType.")
BAD_TIME_IN_FORCE: Final = ApiError(-1115, "Invalid timeInForce.")
_BAD_SIDE: Final = ApiError(-1117, "Invalid side.")
#: A conditional order that expires for another reason has triggered, and its order was rejected.
_UNTRIGGERED: Final = ("", "POSITION_CLOSED", "LIQUIDATED")


def is_rejected(order: ReportRow) -> bool:
    """Whether a conditional order has triggered, and the order that it wanted to enter was rejected."""
    return order.exec_type == ReportType.EXPIRED and order.reason not in _UNTRIGGERED


def side_of(parameters: Parameters) -> pb.Side:
    """The side of a request's order.  Binance also reads it in lower case."""
    name = parameters.text("side").upper()
    return _SIDES[name] if name in _SIDES else parameters.choice("side", _SIDES, _BAD_SIDE)


def not_allowed(name: str, parameters: Parameters, rule: str = "") -> ApiError:
    """The error for a parameter that is not allowed beside the others, by default because of the order's type."""
    detail = wrong(name, parameters.text(name), rule or f"is given, but a {parameters.text('type')} order has none")
    return ApiError(-1106, f"Parameter '{parameters.sent_as(name)}' sent when not required.", detail=detail)


class Target(NamedTuple):
    """The order or the list that a request names, by its id, its client id or both.  ``symbol`` is empty for any."""

    symbol: str
    number: int
    client_id: str

    def __str__(self) -> str:
        return f"id {self.number}" if self.number else f"client order id {self.client_id[:40]!r}"

    def not_there(self, error: tuple[int, str], what: str) -> ApiError:
        """The error if it is not ``what`` it has to be."""
        market = self.symbol and f" in {self.symbol[:40]!r}"
        return ApiError(*error, detail=f"{self} is not that of {what} of this account{market}")


def target_of(
    parameters: Parameters, number: str = "orderId", client_id: str = "origClientOrderId", *, has_symbol: bool = True
) -> Target:
    """What a request names by the parameters ``number`` and ``client_id``."""
    symbol = parameters.text("symbol") if has_symbol else ""
    named = Target(symbol, parameters.number(number, 0), parameters.optional(client_id))
    if not (named.number or named.client_id):
        raise ApiError(-1102, f"Param '{client_id}' or '{number}' must be sent, but both were empty/null!")
    return named
