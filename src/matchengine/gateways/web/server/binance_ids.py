"""The ids that clients see with ``as_binance``, where they differ from the exchange's own.

Rules of this file.  An id is shown with a constant added, so all gateways agree on it, and ids keep their order.
No other file knows these constants.
"""

from collections.abc import Awaitable, Callable, Mapping
from copy import copy
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from matchengine.gateways.web.server.api_errors import NO_SUCH_ORDER, UNKNOWN_ORDER, ApiError
from matchengine.gateways.web.server.call import Call
from matchengine.venue.typed_records import ReportRow


class Numbering(NamedTuple):
    """Ids that clients see ``offset`` higher than the exchange has them.  On both sides, 0 stands for no id."""

    offset: int = 0

    def to_client(self, exchange_id: int) -> int:
        """The id that a client sees."""
        return exchange_id + self.offset if exchange_id > 0 else exchange_id

    def to_exchange(self, shown_id: int) -> int:
        """The exchange's id; 0 if ``shown_id`` is below all ids that a client sees."""
        return max(shown_id - self.offset, 0)


#: Binance numbers order lists separately, so a bot must not use the id of a list as the id of a leg.
LIST_IDS: Final = Numbering(1_000_000_000)

#: Binance's order ids in this contract do not fit a double.  Its ids in BTCUSDT do, so a bot may rely on that.
_LARGE_IDS: Final = Numbering(8_389_765_000_000_000_000)
_LARGE_NAME: Final = "ETHUSDT"
_LARGE_SYMBOL: Final = "ETHUSDT-PERP"


def shown_order_id(symbol: str, order_id: int) -> int:
    """The id that clients see for an order in the book of the exchange's ``symbol``."""
    return _LARGE_IDS.to_client(order_id) if symbol == _LARGE_SYMBOL else order_id


def exchange_order_id(order_id: int) -> int:
    """The exchange's id of an order.  That id itself is accepted too, because commands and gRPC show it."""
    return _LARGE_IDS.to_exchange(order_id) or order_id


def shown_report(report: ReportRow) -> ReportRow:
    """A report with the ids that clients see.  A conditional order keeps its id, but the order it enters does not."""
    if report.symbol != _LARGE_SYMBOL or report.futures is None:
        return report
    if not report.futures.conditional:
        return replace(report, order_id=_LARGE_IDS.to_client(report.order_id))
    terms = copy(report.futures)
    terms.linked_order_id = _LARGE_IDS.to_client(terms.linked_order_id)
    return replace(report, futures=terms)


async def call_with_exchange_id[T](
    method: Callable[[Call], Awaitable[T]], call: Call, *, is_lower_bound: bool = False
) -> T:
    """Call a method of futures with the exchange's id in ``orderId``, which names an order or is a lower bound."""
    parameters = call.parameters
    if parameters.peek("symbol").upper() != _LARGE_NAME or not parameters.peek("orderId"):
        return await method(call)
    sent_id = parameters.number("orderId", 0)
    order_id = _LARGE_IDS.to_exchange(sent_id) if is_lower_bound else exchange_order_id(sent_id)
    try:
        return await method(call._replace(parameters=parameters.replaced("orderId", str(order_id))))
    except ApiError as error:
        if error.code not in (NO_SUCH_ORDER[0], UNKNOWN_ORDER[0]):
            raise
        detail = f"orderId {sent_id} names no such order of this account; do not keep so large an id in a double"
        raise ApiError(error.code, error.text, error.status, detail=detail) from None


def shown_response(response: Any) -> Any:
    """The response of a signed method of futures, which is one row or a list of rows, with the ids that clients see."""
    return [*map(_shown_row, response)] if isinstance(response, list) else _shown_row(response)


def _shown_row(row: Mapping[str, Any]) -> Mapping[str, Any]:
    if row.get("symbol") != _LARGE_NAME:
        return row
    shown = dict(row)
    if order_id := row.get("orderId"):
        shown["orderId"] = _LARGE_IDS.to_client(order_id)
    if entered_id := row.get("actualOrderId"):
        shown["actualOrderId"] = str(_LARGE_IDS.to_client(int(entered_id)))
    return shown
