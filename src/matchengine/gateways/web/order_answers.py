"""Orders and fills as JSON, in answers and in the user data stream."""

from __future__ import annotations

from collections.abc import Iterable
from decimal import Decimal
from typing import Any, Final

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.markets import Market
from matchengine.gateways.web.numbers import ZERO, amount, milliseconds, plain
from matchengine.gateways.web.order_records import Fill, Order
from matchengine.v1 import exchange_pb2 as pb

#: What events call the exchange's reports.
_EXECUTIONS: Final = {
    "0": "NEW",
    "4": "CANCELED",
    "5": "REPLACED",
    "8": "REJECTED",
    "C": "EXPIRED",
    "D": "TRADE_PREVENTION",
    "F": "TRADE",
}
#: The same for orders that the exchange has ended by itself, by their status.
_ENDS: Final = {"EXPIRED": "EXPIRED", "EXPIRED_IN_MATCH": "TRADE_PREVENTION"}
#: Binance's clients take a sum below 0 for one that is not known.
_UNKNOWN: Final = "-1"


def _paid(order: Order) -> str:
    return _UNKNOWN if order.amount is None else plain(order.amount)


def _body(order: Order) -> dict[str, Any]:
    """The fields that all answers about an order have."""
    return {
        "symbol": order.symbol,
        "orderId": order.order_id,
        "orderListId": -1,
        "clientOrderId": order.client_id,
        "price": order.price or "0",
        "origQty": order.quantity,
        "executedQty": order.executed,
        "origQuoteOrderQty": "0",
        "cummulativeQuoteQty": _paid(order),
        "status": order.status,
        "timeInForce": order.time_in_force,
        "type": order.type,
        "side": order.side,
        "selfTradePreventionMode": order.self_trade,
        **_terms(order),
    }


def _terms(order: Order) -> dict[str, Any]:
    """The fields that only some orders have."""
    terms: dict[str, Any] = {
        "stopPrice": order.stop_price,
        "icebergQty": order.iceberg_quantity,
        "goodTillDate": order.good_till_ms,
    }
    if order.trail.endswith("%"):
        terms["trailingDelta"] = int(Decimal(order.trail[:-1]) * 100)
    else:
        terms["trailingAmount"] = order.trail
    return {name: value for name, value in terms.items() if value}


def queried(order: Order) -> dict[str, Any]:
    """The answer to a query of an order."""
    return {
        **_body(order),
        "stopPrice": order.stop_price or "0",
        "icebergQty": order.iceberg_quantity or "0",
        "time": order.created_ms,
        "updateTime": order.updated_ms,
        "workingTime": order.created_ms,
        "isWorking": not order.stop_price,
    }


def placed(order: Order, fills: Iterable[Fill], quote: str, response_type: str) -> dict[str, Any]:
    """A new order, in one of the three forms that a caller may choose; ``quote`` is the asset of its price."""
    body = {**_body(order), "transactTime": order.updated_ms, "workingTime": order.created_ms}
    if response_type == "ACK":
        return {name: body[name] for name in ("symbol", "orderId", "orderListId", "clientOrderId", "transactTime")}
    if response_type == "RESULT":
        return body
    return {**body, "fills": [_fill(fill, quote) for fill in fills]}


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


def _fill(fill: Fill, quote: str) -> dict[str, Any]:
    return {
        "price": fill.price,
        "qty": fill.quantity,
        "commission": "0",
        "commissionAsset": quote,
        "tradeId": fill.trade_id,
    }


def canceled(order: Order, cancel_id: str) -> dict[str, Any]:
    """A cancelled order; ``cancel_id`` is the name that the caller gives to the cancellation."""
    return {
        **_body(order),
        "origClientOrderId": order.client_id,
        "clientOrderId": cancel_id,
        "transactTime": order.updated_ms,
    }


def amended(order: Order) -> dict[str, Any]:
    """An order whose quantity was changed."""
    names = {"origQty": "qty", "cummulativeQuoteQty": "cumulativeQuoteQty"}
    return {names.get(name, name): value for name, value in _body(order).items()}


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


def own_trade(fill: Fill, market: Market) -> dict[str, Any]:
    """A row of ``myTrades``."""
    return {
        "symbol": fill.symbol,
        "id": fill.trade_id,
        "orderId": fill.order_id,
        "orderListId": -1,
        "price": fill.price,
        "qty": fill.quantity,
        "quoteQty": plain(amount(fill.price, fill.quantity)),
        "commission": "0",
        "commissionAsset": market.quote,
        "time": fill.time_ms,
        "isBuyer": fill.is_buyer,
        "isMaker": fill.is_maker,
        "isBestMatch": True,
    }


def execution_report(report: pb.Report, order: Order, now_ms: int) -> dict[str, Any]:
    """The event of the user data stream for a report, whose order already knows it."""
    time_ms = milliseconds(report.exchange_time)
    is_maker = bool(report.trade_id) and order.entry != (report.index, report.command)
    last = plain(amount(report.last_px, report.last_qty)) if report.last_qty else "0"
    return {
        "e": "executionReport",
        "E": now_ms,
        "s": order.symbol,
        "c": order.client_id,
        "S": order.side,
        "o": order.type,
        "f": order.time_in_force,
        "q": order.quantity,
        "p": order.price or "0",
        "P": order.stop_price or "0",
        "F": "0",
        "g": -1,
        "C": "",
        "x": _ENDS.get(order.status) or _EXECUTIONS.get(report.exec_type, "NEW"),
        "X": order.status,
        "r": report.reason or "NONE",
        "i": order.order_id,
        "l": report.last_qty or "0",
        "z": order.executed,
        "L": report.last_px or "0",
        "n": "0",
        "N": None,
        "T": time_ms,
        "t": report.trade_id or -1,
        "I": report.index,
        "w": order.is_open and Decimal(report.leaves_qty or 0) > ZERO,
        "m": is_maker,
        "M": False,
        "O": order.created_ms,
        "Z": _paid(order),
        "Y": last,
        "Q": "0",
        "W": order.created_ms,
        "V": "NONE",
    }
