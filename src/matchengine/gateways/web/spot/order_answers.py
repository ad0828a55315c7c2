"""Orders, lists and fills as JSON, in answers and in the user data stream.  Each is made of full reports."""

from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.market.markets import assets_of
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.numbers import amount, fixed, milliseconds, total
from matchengine.gateways.web.server.order_terms import SELF_TRADE_NAMES, SIDE_NAMES
from matchengine.gateways.web.spot.order_requests import ORDER_TYPES, PEGS, TIMES_IN_FORCE, WITH_STOP
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow, ReportStatus, ReportType, client_id, is_open

#: The first name of each type, which is that without further attributes.
_TYPES: Final[dict[int, str]] = {value: name for name, value in reversed(ORDER_TYPES.items())}
_TIMES_IN_FORCE: Final[dict[int, str]] = {value: name for name, value in TIMES_IN_FORCE.items()}
_PEGS: Final[dict[int, str]] = {value: name for name, value in PEGS.items()}
#: Binance has the same names.
_STATUSES: Final[dict[str, str]] = {status.value: status.name for status in ReportStatus}
#: Orders that the exchange cancels by itself are expired for Binance, with this ``expiryReason``.
_EXPIRIES: Final = {
    "IOC_REMAINDER": "UNFILLED_IOC_QUANTITY_EXPIRED",
    "MARKET_REMAINDER": "INSUFFICIENT_LIQUIDITY",
    "FOK_UNFILLED": "UNFILLED_FOK_ORDER_EXPIRED",
    "MIN_QUANTITY_UNFILLED": "INSUFFICIENT_LIQUIDITY",
    "BEYOND_COLLAR": "EXECUTION_RULE_PRICE_RANGE_EXCEEDED",
    "BEYOND_BAND": "EXECUTION_RULE_PRICE_RANGE_EXCEEDED",
    "AMOUNT_OUT_OF_LIMITS": "REJECTED",
    "AUCTION_REMAINDER": "INSUFFICIENT_LIQUIDITY",
    "INSUFFICIENT_FUNDS": "REJECTED",
    "CLOSING_TIME": "EXCHANGE_CANCELED",
    "PARTNER_DONE": "OCO_TRIGGER",
}
_OPEN: Final = frozenset(("NEW", "PARTIALLY_FILLED"))
#: What events call the exchange's reports.
_EXECUTIONS: Final[dict[str, str]] = {
    ReportType.CANCELED: "CANCELED",
    ReportType.REPLACED: "REPLACED",
    ReportType.REJECTED: "REJECTED",
    ReportType.EXPIRED: "EXPIRED",
    ReportType.RESTATED: "REPLACED",
    ReportType.TRADE: "TRADE",
}
#: Binance's clients take a sum below 0 for one that is not known, as with nodes that have no journal.
_UNKNOWN: Final = "-1"
_ZERO: Final = fixed("0")
#: What events call the fields that only some orders have.
_LETTERS: Final = {
    "trailingDelta": "d", "trailingTime": "D", "pegPriceType": "gP", "peggedPrice": "gp", "expiryReason": "eR",
}  # fmt: skip


class OrderList(NamedTuple):
    """The client id of a list, and reports of its legs."""

    name: str
    stop: ReportRow
    limit: ReportRow

    @property
    def id(self) -> int:
        """Its ``orderListId``."""
        return self.stop.order_id

    @property
    def legs(self) -> tuple[ReportRow, ReportRow]:
        """Both, in the order of their ids."""
        return self.stop, self.limit

    @property
    def is_open(self) -> bool:
        """Whether a leg can still trade."""
        return any(map(is_open, self.legs))

    @property
    def update_time(self) -> int:
        """The time of the last report of a leg."""
        return max(leg.exchange_time for leg in self.legs)

    def ended_before(self, report: ReportRow) -> ReportRow | None:
        """The other leg, if it had ended before a report of one leg."""
        other = self.limit if report.order_id == self.id else self.stop
        return other if not is_open(other) and other.sequence < report.sequence else None


# --- orders --------------------------------------------------------------------------------


def _quantity(order: ReportRow) -> str:
    if order.order_qty or not is_open(order):
        return fixed(order.order_qty or _UNKNOWN)
    return fixed(total(Decimal(order.leaves_qty), Decimal(order.cum_qty or 0)))


def _status(order: ReportRow, listed: OrderList | None = None) -> str:
    status = _STATUSES.get(order.ord_status, "NEW")
    # Some of the reasons also reject an order, or only make it smaller.
    if status != "CANCELED":
        return status
    if order.reason == "PARTNER_DONE":
        # Who cancels one leg cancels both.
        first = listed and listed.ended_before(order)
        return "EXPIRED" if listed and not (first and _status(first) == "CANCELED") else status
    if order.reason == "SELF_TRADE_PREVENTED":
        return "EXPIRED_IN_MATCH"
    return "EXPIRED" if order.reason in _EXPIRIES else status


def is_stop(order: ReportRow) -> bool:
    """Whether the order has waited for a price, or still does."""
    return order.ord_type in WITH_STOP


def _earlier_client_id(report: ReportRow) -> str:
    """That by which an amendment has named the order."""
    return report.orig_text_id or str(report.orig_cl_ord_id)


def _execution_id(report: ReportRow) -> int:
    """Nodes without a journal do not number the reports of an account."""
    return report.sequence or report.index


def _working_time(order: ReportRow) -> int:
    """Only the report of the trigger has its time, and those of a market order, which ends at once."""
    if order.waiting:
        return -1
    is_at_trigger = order.exec_type == ReportType.TRIGGERED or order.ord_type == pb.ORD_TYPE_STOP
    return milliseconds(order.exchange_time if is_at_trigger else order.entry_time)


def _type(order: ReportRow) -> str:
    kind = _TYPES.get(order.ord_type, "LIMIT")
    if order.take_profit or order.activation_price:
        return kind.replace("STOP_LOSS", "TAKE_PROFIT")
    return "LIMIT_MAKER" if kind == "LIMIT" and order.post_only else kind


def _stop_price(order: ReportRow) -> str:
    return order.activation_price or order.stop_price


def _time_in_force(order: ReportRow) -> str:
    # At Binance a market order has GTC, although its remainder expires.
    if order.ord_type == pb.ORD_TYPE_MARKET and order.time_in_force == pb.TIME_IN_FORCE_IOC:
        return "GTC"
    return _TIMES_IN_FORCE.get(order.time_in_force, "GTC")


def _paid(order: ReportRow) -> str:
    return fixed(order.cum_notional or (_UNKNOWN if order.cum_qty.strip("0.") else "0"))


def _is_maker(fill: ReportRow) -> bool:
    """In an auction both orders pay the fee of makers."""
    return fill.liquidity in (pb.LIQUIDITY_MAKER, pb.LIQUIDITY_AUCTION)


def _list_id(listed: OrderList | None) -> int:
    return listed.id if listed else -1


def _body(order: ReportRow, listed: OrderList | None) -> dict[str, Any]:
    """The fields that all answers about an order have."""
    body = {
        "symbol": order.symbol,
        "orderId": order.order_id,
        "orderListId": _list_id(listed),
        "clientOrderId": client_id(order),
        "price": fixed(order.price),
        "origQty": _quantity(order),
        "executedQty": fixed(order.cum_qty),
        "origQuoteOrderQty": _ZERO,
        "cummulativeQuoteQty": _paid(order),
        "status": (status := _status(order, listed)),
        "timeInForce": _time_in_force(order),
        "type": _type(order),
        "side": SIDE_NAMES[order.side],
        "selfTradePreventionMode": SELF_TRADE_NAMES[order.self_trade],
    }
    body |= _terms(order, status)
    return body


def _terms(order: ReportRow, status: str) -> dict[str, Any]:
    """The fields that only some orders have."""
    terms: dict[str, Any] = {}
    if stop_price := _stop_price(order):
        terms["stopPrice"] = fixed(stop_price)
    if order.display_quantity:
        terms["icebergQty"] = fixed(order.display_quantity)
    if order.time_in_force == pb.TIME_IN_FORCE_GTD:
        terms["goodTillDate"] = milliseconds(order.expire_time)
    if order.trail.endswith("%"):
        terms["trailingDelta"] = int(Decimal(order.trail[:-1]) * 100)
    elif order.trail:
        terms["trailingAmount"] = fixed(order.trail)
    if order.trail and order.entry_time and not _stop_price(order):
        terms["trailingTime"] = milliseconds(order.entry_time)
    if order.peg in _PEGS:
        terms["pegPriceType"] = _PEGS[order.peg]
        if order.price and not order.floating:
            terms["peggedPrice"] = fixed(order.price)
    if status == "EXPIRED":
        terms["expiryReason"] = _EXPIRIES.get(order.reason, "EXCHANGE_CANCELED")
    return terms


def queried(order: ReportRow, listed: OrderList | None = None, stop_price: str = "") -> dict[str, Any]:
    """The answer to a query of an order; ``stop_price`` is that to which a trailing stop has moved."""
    body = _body(order, listed)
    body["stopPrice"] = fixed(_stop_price(order) or stop_price)
    body["icebergQty"] = fixed(order.display_quantity)
    body["time"] = milliseconds(order.entry_time)
    body["updateTime"] = milliseconds(order.exchange_time)
    body["workingTime"] = _working_time(order)
    body["isWorking"] = not order.waiting
    return body


def placed(order: ReportRow, response_type: str, quote_quantity: str) -> dict[str, Any]:
    """A new order without its fills, in the short form ``ACK`` or whole; only its request has ``quote_quantity``."""
    body = _body(order, None)
    body["transactTime"] = milliseconds(order.entry_time)
    body["workingTime"] = _working_time(order)
    body["origQuoteOrderQty"] = fixed(quote_quantity)
    if response_type == "ACK":
        return {name: body[name] for name in ("symbol", "orderId", "orderListId", "clientOrderId", "transactTime")}
    return body


def fills(reports: Iterable[ReportRow], quote: str) -> list[dict[str, Any]]:
    """The fills of a new order.  For ``quote``, see :func:`markets.market_of`."""
    return [
        {
            "price": fixed(fill.last_px),
            "qty": fixed(fill.last_qty),
            **_commission(fill, quote),
            "tradeId": fill.trade_id,
        }
        for fill in reports
    ]


def _commission(fill: ReportRow, quote: str) -> dict[str, str]:
    return {"commission": fixed(fill.fee), "commissionAsset": _fee_asset(fill, quote)}


def _fee_asset(fill: ReportRow, quote: str) -> str:
    return fill.fee_asset or assets_of(fill.symbol, quote)[1]


def canceled(order: ReportRow, listed: OrderList | None, cancel_id: Callable[[int], str]) -> dict[str, Any]:
    """A cancelled order, with the fields of its list; ``cancel_id`` names the cancel of an order id."""

    def row(report: ReportRow) -> dict[str, Any]:
        names = {"origClientOrderId": client_id(report), "clientOrderId": cancel_id(report.order_id)}
        return {**_body(report, listed), **names, "transactTime": milliseconds(report.exchange_time)}

    return row(order) | (with_reports(listed, map(row, listed.legs)) if listed else {})


def amended(order: ReportRow, listed: OrderList | None) -> dict[str, Any]:
    """The answer to a change of an order's quantity."""
    names = {"origQty": "qty", "cummulativeQuoteQty": "cumulativeQuoteQty"}
    body = {names.get(name, name): value for name, value in _body(order, listed).items()}
    body |= {"origClientOrderId": _earlier_client_id(order), "workingTime": _working_time(order)}
    return {
        "transactTime": milliseconds(order.exchange_time),
        "executionId": _execution_id(order),
        "amendedOrder": body | {"preventedQty": _ZERO, "quoteOrderQty": _ZERO},
        **({"listStatus": order_list(listed)} if listed else {}),
    }


def amendment(before: ReportRow, after: ReportRow) -> dict[str, Any]:
    """A row of ``order/amendments``, from the report of an amendment and the one before it."""
    return {
        "symbol": after.symbol,
        "orderId": after.order_id,
        "executionId": _execution_id(after),
        "origClientOrderId": _earlier_client_id(after),
        "newClientOrderId": client_id(after),
        "origQty": _quantity(before),
        "newQty": _quantity(after),
        "time": milliseconds(after.exchange_time),
    }


def replaced(canceled: dict[str, Any] | ApiError, placed: dict[str, Any] | ApiError | None) -> dict[str, Any]:
    """The results of a cancellation and of the order behind it; None if that was not sent, ApiError for a failure."""
    content: dict[str, Any] = {}
    for name, outcome in ("cancel", canceled), ("newOrder", placed):
        if isinstance(outcome, ApiError):
            content |= {f"{name}Result": "FAILURE", f"{name}Response": outcome.body()}
        else:
            content |= {f"{name}Result": "SUCCESS" if outcome else "NOT_ATTEMPTED", f"{name}Response": outcome}
    results = {content["cancelResult"], content["newOrderResult"]}
    if results == {"SUCCESS"}:
        return content
    if "SUCCESS" in results:
        raise ApiError(-2021, "Order cancel-replace partially failed.", 409, content)
    raise ApiError(-2022, "Order cancel-replace failed.", 400, content)


def own_trade(fill: ReportRow, listed: OrderList | None, quote: str) -> dict[str, Any]:
    """A row of ``myTrades``."""
    return {
        "symbol": fill.symbol,
        "id": fill.trade_id,
        "orderId": fill.order_id,
        "orderListId": _list_id(listed),
        "price": fixed(fill.last_px),
        "qty": fixed(fill.last_qty),
        "quoteQty": fixed(amount(fill.last_px, fill.last_qty)),
        **_commission(fill, quote),
        "time": milliseconds(fill.exchange_time),
        "isBuyer": fill.side == pb.SIDE_BUY,
        "isMaker": _is_maker(fill),
        "isBestMatch": True,
        **({"isBusted": True} if fill.busted else {}),
    }


# --- lists ---------------------------------------------------------------------------------


def order_list(listed: OrderList) -> dict[str, Any]:
    """The answer to a query of a list."""
    legs = listed.legs
    return {
        "orderListId": listed.id,
        "contingencyType": "OCO",
        "listStatusType": "EXEC_STARTED" if listed.is_open else "ALL_DONE",
        "listOrderStatus": "EXECUTING" if listed.is_open else "ALL_DONE",
        "listClientOrderId": listed.name,
        "transactionTime": milliseconds(listed.update_time),
        "symbol": listed.stop.symbol,
        "orders": [{"symbol": leg.symbol, "orderId": leg.order_id, "clientOrderId": client_id(leg)} for leg in legs],
    }


def with_reports(listed: OrderList, orders: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """A list with the answers about its orders."""
    return order_list(listed) | {"orderReports": [order | {"orderListId": listed.id} for order in orders]}


# --- events --------------------------------------------------------------------------------


def list_status(report: ReportRow, listed: OrderList) -> dict[str, Any] | None:
    """The event of the user data stream if a report begins or ends its list, or renames an order of it."""
    if report.exec_type == ReportType.NEW and report.order_id == listed.id:
        kind = "EXEC_STARTED"
    elif not is_open(report) and listed.ended_before(report):
        kind = "ALL_DONE"
    elif report.exec_type == ReportType.REPLACED and report.cl_ord_id != report.orig_cl_ord_id:
        kind = "UPDATED"
    else:
        return None
    time_ms = milliseconds(report.exchange_time)
    return {
        "e": "listStatus",
        "E": time_ms,
        "s": report.symbol,
        "g": listed.id,
        "c": "OCO",
        "l": kind,
        "L": "ALL_DONE" if kind == "ALL_DONE" else "EXECUTING",
        "r": "NONE",
        "C": listed.name,
        "T": time_ms,
        "O": [{"s": leg.symbol, "i": leg.order_id, "c": client_id(leg)} for leg in listed.legs],
    }


def _execution(report: ReportRow, status: str) -> str:
    if report.reason == "SELF_TRADE_PREVENTED":
        return "TRADE_PREVENTION"
    return status if status == "EXPIRED" else _EXECUTIONS.get(report.exec_type, "NEW")


def execution_report(report: ReportRow, listed: OrderList | None, quote: str) -> dict[str, Any]:
    """The event of the user data stream for a report."""
    status = _status(report, listed)
    execution = _execution(report, status)
    named = _earlier_client_id(report) if report.exec_type == ReportType.REPLACED else client_id(report)
    time_ms = milliseconds(report.exchange_time)
    return {
        "e": "executionReport",
        "E": time_ms,
        "s": report.symbol,
        "c": client_id(report),
        "S": SIDE_NAMES[report.side],
        "o": _type(report),
        "f": _time_in_force(report),
        "q": _quantity(report),
        "p": fixed(report.price),
        "P": fixed(_stop_price(report)),
        "F": fixed(report.display_quantity),
        "g": _list_id(listed),
        "C": named if execution in ("CANCELED", "REPLACED") else "",
        "x": execution,
        "X": status,
        "r": "NONE",
        "i": report.order_id,
        "l": fixed(report.last_qty),
        "z": fixed(report.cum_qty),
        "L": fixed(report.last_px),
        "n": fixed(report.fee),
        "N": _fee_asset(report, quote) if report.trade_id else None,
        "T": time_ms,
        "t": report.trade_id or -1,
        "I": _execution_id(report),
        "w": status in _OPEN and not report.waiting,
        "m": _is_maker(report),
        "M": False,
        "O": milliseconds(report.entry_time),
        "Z": _paid(report),
        "Y": fixed(amount(report.last_px, report.last_qty)) if report.last_qty else _ZERO,
        "Q": _ZERO,
        "V": SELF_TRADE_NAMES[report.self_trade],
        **({} if report.waiting else {"W": _working_time(report)}),
        **{_LETTERS[name]: value for name, value in _terms(report, status).items() if name in _LETTERS},
    }
