"""Orders and fills as JSON, in answers and in the user data stream.  Each is made of one full report."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Any, Final

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.markets import assets_of
from matchengine.gateways.web.numbers import amount, milliseconds, plain, total
from matchengine.gateways.web.order_requests import SELF_TRADES, TIMES_IN_FORCE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import AnyReport

_SIDES: Final[dict[int, str]] = {pb.SIDE_BUY: "BUY", pb.SIDE_SELL: "SELL"}
_TYPES: Final[dict[int, str]] = {
    pb.ORD_TYPE_MARKET: "MARKET",
    pb.ORD_TYPE_LIMIT: "LIMIT",
    pb.ORD_TYPE_STOP: "STOP_LOSS",
    pb.ORD_TYPE_STOP_LIMIT: "STOP_LOSS_LIMIT",
}
_TIMES_IN_FORCE: Final[dict[int, str]] = {value: name for name, value in TIMES_IN_FORCE.items()}
_SELF_TRADES: Final[dict[int, str]] = {value: name for name, value in SELF_TRADES.items()}
_STATUSES: Final = {
    "0": "NEW",
    "1": "PARTIALLY_FILLED",
    "2": "FILLED",
    "4": "CANCELED",
    "8": "REJECTED",
    "C": "EXPIRED",
}
#: Orders that the exchange cancels by itself are expired for Binance.
_EXPIRED: Final = {
    "IOC_REMAINDER": "EXPIRED",
    "MARKET_REMAINDER": "EXPIRED",
    "FOK_UNFILLED": "EXPIRED",
    "MIN_QUANTITY_UNFILLED": "EXPIRED",
    "BEYOND_COLLAR": "EXPIRED",
    "BEYOND_BAND": "EXPIRED",
    "AMOUNT_OUT_OF_LIMITS": "EXPIRED",
    "AUCTION_REMAINDER": "EXPIRED",
    "INSUFFICIENT_FUNDS": "EXPIRED",
    "SELF_TRADE_PREVENTED": "EXPIRED_IN_MATCH",
}
_OPEN: Final = frozenset(("NEW", "PARTIALLY_FILLED"))
#: What events call the exchange's reports.
_EXECUTIONS: Final = {
    "0": "NEW",
    "4": "CANCELED",
    "5": "REPLACED",
    "8": "REJECTED",
    "C": "EXPIRED",
    "D": "REPLACED",
    "F": "TRADE",
}
#: Binance's clients take a sum below 0 for one that is not known.
_UNKNOWN: Final = "-1"
#: The attributes that a report has from its new order.
_ATTRIBUTES: Final = (
    "text_id", "ord_type", "time_in_force", "post_only", "self_trade", "stop_price", "display_quantity", "expire_time",
    "trail", "take_profit", "activation_price",
)  # fmt: skip


def as_sent(request: pb.NewOrder, reports: Sequence[pb.Report], exchange_time: int) -> pb.Report:
    """The full report of a new order behind the command, from its request and the answer's ``reports`` from its own on.

    So the answer to an order that has not traded needs no read.
    """
    own = [report for report in reports if report.order_id == reports[0].order_id]
    order = pb.Report(entry_time=exchange_time, exchange_time=exchange_time)
    order.MergeFrom(own[-1])
    order.MergeFrom(pb.Report(**{name: getattr(request, name) for name in _ATTRIBUTES}))
    # The exchange may make an order smaller.  Only a report that ends its remainder does not tell the quantity.
    sized = (report for report in reversed(own) if is_open(report) or _status(report) == "FILLED")
    order.order_qty = _quantity_left(next(sized, own[0]))
    if fills := [amount(report.last_px, report.last_qty) for report in own if report.trade_id]:
        order.cum_notional = plain(total(*fills))
    return order


def _quantity_left(report: AnyReport) -> str:
    return plain(total(Decimal(report.leaves_qty or 0), Decimal(report.cum_qty or 0)))


def _quantity(order: AnyReport) -> str:
    return order.order_qty or (_quantity_left(order) if is_open(order) else _UNKNOWN)


def _status(order: AnyReport) -> str:
    status = _STATUSES.get(order.ord_status, "NEW")
    # Some of these reasons also reject an order, or only make it smaller.
    return _EXPIRED.get(order.reason, status) if status == "CANCELED" else status


def is_open(order: AnyReport) -> bool:
    """Whether the order can still trade."""
    return _status(order) in _OPEN


def _client_id(order: AnyReport) -> str:
    return order.text_id or str(order.cl_ord_id)


def _type(order: AnyReport) -> str:
    kind = _TYPES.get(order.ord_type, "LIMIT")
    if order.take_profit or order.activation_price:
        return kind.replace("STOP_LOSS", "TAKE_PROFIT")
    return "LIMIT_MAKER" if kind == "LIMIT" and order.post_only else kind


def _stop_price(order: AnyReport) -> str:
    return order.activation_price or order.stop_price


def _time_in_force(order: AnyReport) -> str:
    # At Binance a market order has GTC, although its remainder expires.
    if order.ord_type == pb.ORD_TYPE_MARKET and order.time_in_force == pb.TIME_IN_FORCE_IOC:
        return "GTC"
    return _TIMES_IN_FORCE.get(order.time_in_force, "GTC")


def _paid(order: AnyReport) -> str:
    return order.cum_notional or (_UNKNOWN if Decimal(order.cum_qty or 0) else "0")


def _is_maker(fill: AnyReport) -> bool:
    """In an auction both orders pay the fee of makers."""
    return fill.liquidity in (pb.LIQUIDITY_MAKER, pb.LIQUIDITY_AUCTION)


def _body(order: AnyReport) -> dict[str, Any]:
    """The fields that all answers about an order have."""
    return {
        "symbol": order.symbol,
        "orderId": order.order_id,
        "orderListId": -1,
        "clientOrderId": _client_id(order),
        "price": order.price or "0",
        "origQty": _quantity(order),
        "executedQty": order.cum_qty or "0",
        "origQuoteOrderQty": "0",
        "cummulativeQuoteQty": _paid(order),
        "status": _status(order),
        "timeInForce": _time_in_force(order),
        "type": _type(order),
        "side": _SIDES[order.side],
        "selfTradePreventionMode": _SELF_TRADES[order.self_trade],
        **_terms(order),
    }


def _terms(order: AnyReport) -> dict[str, Any]:
    """The fields that only some orders have."""
    terms: dict[str, Any] = {"stopPrice": _stop_price(order), "icebergQty": order.display_quantity}
    if order.time_in_force == pb.TIME_IN_FORCE_GTD:
        terms["goodTillDate"] = milliseconds(order.expire_time)
    if order.trail.endswith("%"):
        terms["trailingDelta"] = int(Decimal(order.trail[:-1]) * 100)
    else:
        terms["trailingAmount"] = order.trail
    return {name: value for name, value in terms.items() if value}


def queried(order: AnyReport, stop_price: str = "") -> dict[str, Any]:
    """The answer to a query of an order; ``stop_price`` is that to which a trailing stop has moved."""
    return {
        **_body(order),
        "stopPrice": _stop_price(order) or stop_price or "0",
        "icebergQty": order.display_quantity or "0",
        "time": milliseconds(order.entry_time),
        "updateTime": milliseconds(order.exchange_time),
        "workingTime": milliseconds(order.entry_time),
        "isWorking": not order.waiting,
    }


def placed(order: AnyReport, response_type: str) -> dict[str, Any]:
    """A new order without its fills, in the short form ``ACK`` or whole."""
    body = {**_body(order), "transactTime": (time_ms := milliseconds(order.entry_time)), "workingTime": time_ms}
    if response_type == "ACK":
        return {name: body[name] for name in ("symbol", "orderId", "orderListId", "clientOrderId", "transactTime")}
    return body


def fills(reports: Iterable[AnyReport], quote: str) -> list[dict[str, Any]]:
    """The fills of a new order.  For ``quote``, see :func:`markets.market_of`."""
    return [
        {"price": fill.last_px, "qty": fill.last_qty, **_commission(fill, quote), "tradeId": fill.trade_id}
        for fill in reports
    ]


def _commission(fill: AnyReport, quote: str) -> dict[str, str]:
    return {"commission": fill.fee or "0", "commissionAsset": _fee_asset(fill, quote)}


def _fee_asset(fill: AnyReport, quote: str) -> str:
    return fill.fee_asset or assets_of(fill.symbol, quote)[1]


def placed_pair(orders: list[dict[str, Any]], name: str, *, is_open: bool) -> dict[str, Any]:
    """Two orders as :func:`placed` has them, as a list with the id of the first."""
    first = orders[0]
    return {
        "orderListId": first["orderId"],
        "contingencyType": "OCO",
        "listStatusType": "EXEC_STARTED" if is_open else "ALL_DONE",
        "listOrderStatus": "EXECUTING" if is_open else "ALL_DONE",
        "listClientOrderId": name,
        "transactionTime": first["transactTime"],
        "symbol": first["symbol"],
        "orders": [{field: order[field] for field in ("symbol", "orderId", "clientOrderId")} for order in orders],
        "orderReports": [{**order, "orderListId": first["orderId"]} for order in orders],
    }


def canceled(order: AnyReport, cancel_id: str) -> dict[str, Any]:
    """A cancelled order; ``cancel_id`` is the name that the caller gives to the cancellation."""
    return {
        **_body(order),
        "origClientOrderId": _client_id(order),
        "clientOrderId": cancel_id,
        "transactTime": milliseconds(order.exchange_time),
    }


def amended(order: AnyReport) -> dict[str, Any]:
    """The answer to a change of an order's quantity."""
    names = {"origQty": "qty", "cummulativeQuoteQty": "cumulativeQuoteQty"}
    body = {names.get(name, name): value for name, value in _body(order).items()}
    return {"transactTime": milliseconds(order.exchange_time), "executionId": order.index, "amendedOrder": body}


def replaced(canceled: dict[str, Any] | ApiError, placed: dict[str, Any] | ApiError | None) -> dict[str, Any]:
    """The results of a cancellation and of the order behind it; None if that was not sent, ApiError for a failure."""
    content = {
        "cancelResult": _result(canceled),
        "newOrderResult": "NOT_ATTEMPTED" if placed is None else _result(placed),
        "cancelResponse": canceled.body() if isinstance(canceled, ApiError) else canceled,
        "newOrderResponse": placed.body() if isinstance(placed, ApiError) else placed,
    }
    results = {content["cancelResult"], content["newOrderResult"]}
    if results == {"SUCCESS"}:
        return content
    if "SUCCESS" in results:
        raise ApiError(-2021, "Order cancel-replace partially failed.", 409, content)
    raise ApiError(-2022, "Order cancel-replace failed.", 400, content)


def _result(outcome: dict[str, Any] | ApiError) -> str:
    return "FAILURE" if isinstance(outcome, ApiError) else "SUCCESS"


def own_trade(fill: AnyReport, quote: str) -> dict[str, Any]:
    """A row of ``myTrades``."""
    return {
        "symbol": fill.symbol,
        "id": fill.trade_id,
        "orderId": fill.order_id,
        "orderListId": -1,
        "price": fill.last_px,
        "qty": fill.last_qty,
        "quoteQty": plain(amount(fill.last_px, fill.last_qty)),
        **_commission(fill, quote),
        "time": milliseconds(fill.exchange_time),
        "isBuyer": fill.side == pb.SIDE_BUY,
        "isMaker": _is_maker(fill),
        "isBestMatch": True,
        **({"isBusted": True} if fill.busted else {}),
    }


def _execution(report: AnyReport, status: str) -> str:
    if report.reason == "SELF_TRADE_PREVENTED":
        return "TRADE_PREVENTION"
    return status if status == "EXPIRED" else _EXECUTIONS.get(report.exec_type, "NEW")


def execution_report(report: AnyReport, quote: str, now_ms: int) -> dict[str, Any]:
    """The event of the user data stream for a report."""
    status, entry_ms = _status(report), milliseconds(report.entry_time)
    return {
        "e": "executionReport",
        "E": now_ms,
        "s": report.symbol,
        "c": _client_id(report),
        "S": _SIDES[report.side],
        "o": _type(report),
        "f": _time_in_force(report),
        "q": _quantity(report),
        "p": report.price or "0",
        "P": _stop_price(report) or "0",
        "F": report.display_quantity or "0",
        "g": -1,
        "C": "",
        "x": _execution(report, status),
        "X": status,
        "r": report.reason or "NONE",
        "i": report.order_id,
        "l": report.last_qty or "0",
        "z": report.cum_qty or "0",
        "L": report.last_px or "0",
        "n": report.fee or "0",
        "N": _fee_asset(report, quote) if report.trade_id else None,
        "T": milliseconds(report.exchange_time),
        "t": report.trade_id or -1,
        "I": report.index,
        "w": status in _OPEN and not report.waiting,
        "m": _is_maker(report),
        "M": False,
        "O": entry_ms,
        "Z": _paid(report),
        "Y": plain(amount(report.last_px, report.last_qty)) if report.last_qty else "0",
        "Q": "0",
        "W": entry_ms,
        "V": _SELF_TRADES[report.self_trade],
    }
