"""Orders, conditional orders and fills in contracts as JSON.  Each is made of full reports."""

from decimal import Decimal
from typing import Any, Final

from matchengine.gateways.web.futures.errors import rejection
from matchengine.gateways.web.futures.order_requests import POSITION_SIDES, TIMES_IN_FORCE, WITH_POSITION
from matchengine.gateways.web.market.markets import futures_name
from matchengine.gateways.web.server.numbers import amount, fixed, milliseconds, plain
from matchengine.gateways.web.server.order_terms import SELF_TRADE_NAMES, SIDE_NAMES, is_rejected
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow, ReportStatus, ReportType, client_id, is_open

POSITION_SIDE_NAMES: Final[dict[int, str]] = {value: name for name, value in POSITION_SIDES.items()}
_TIMES_IN_FORCE: Final[dict[int, str]] = {value: name for name, value in reversed(TIMES_IN_FORCE.items())}
#: Binance has the same names.
_STATUSES: Final[dict[str, str]] = {status.value: status.name for status in ReportStatus}
#: Orders that the exchange cancels by itself are expired for Binance, with this code of the reason.
EXPIRIES: Final = {
    "SELF_TRADE_PREVENTED": "1",
    "IOC_REMAINDER": "2",
    "FOK_UNFILLED": "2",
    "NOTHING_TO_REDUCE": "4",
    "LIQUIDATED": "5",
    "POSITION_CLOSED": "6",
    "MARKET_REMAINDER": "9",
    "BEYOND_COLLAR": "9",
    "INSUFFICIENT_FUNDS": "9",
}
_NO_TERMS: Final = pb.FuturesReport()
#: Binance shows a take-profit and a stop-loss with each conditional order, although its API cannot attach them.
_NO_ATTACHED_ORDERS: Final = {
    **dict.fromkeys(("tpTriggerPrice", "tpPrice", "slTriggerPrice", "slPrice"), "0"),
    "tpOrderType": "",
}


def terms_of(report: ReportRow) -> pb.FuturesReport:
    """The futures part of a report, which is empty if the node has no journal."""
    return _NO_TERMS if report.futures is None else report.futures


def is_conditional(order: ReportRow) -> bool:
    """Whether an order in a contract is one that waits, or has waited, outside the book."""
    return terms_of(order).conditional


def is_recorded(order: ReportRow) -> bool:
    """Whether Binance would know an order in the book.  It rejects two kinds that the exchange accepts and ends."""
    is_beyond_bound = order.reason == "BEYOND_COLLAR" and order.ord_type == pb.ORD_TYPE_MARKET
    is_refused = order.reason == "FOK_UNFILLED" or (is_beyond_bound and not Decimal(order.cum_qty or 0))
    return not is_refused or bool(terms_of(order).linked_order_id)


def is_maker(fill: ReportRow) -> bool:
    """Whether the order of a fill was in the book."""
    return fill.liquidity == pb.LIQUIDITY_MAKER


def _working_type(terms: pb.FuturesReport) -> str:
    return "MARK_PRICE" if terms.by_mark else "CONTRACT_PRICE"


def _time_in_force(order: ReportRow) -> str:
    if order.post_only:
        return "GTX"
    # At Binance a market order has GTC, although its remainder expires.
    return "GTC" if order.ord_type == pb.ORD_TYPE_MARKET else _TIMES_IN_FORCE.get(order.time_in_force, "GTC")


def _good_till_date(order: ReportRow) -> int:
    return milliseconds(order.expire_time) if order.time_in_force == pb.TIME_IN_FORCE_GTD else 0


def _average_price(order: ReportRow) -> str:
    return order.avg_px or "0"


# --- orders in the book --------------------------------------------------------------------


def _type(order: ReportRow) -> str:
    return "MARKET" if order.ord_type == pb.ORD_TYPE_MARKET else "LIMIT"


def _status(order: ReportRow) -> str:
    status = _STATUSES.get(order.ord_status, "NEW")
    if status != "CANCELED" or order.reason not in EXPIRIES:
        return status
    return "EXPIRED_IN_MATCH" if order.reason == "SELF_TRADE_PREVENTED" else "EXPIRED"


def _body(order: ReportRow) -> dict[str, Any]:
    terms = terms_of(order)
    kind = _type(order)
    return {
        "orderId": order.order_id,
        "symbol": futures_name(order.symbol),
        "status": _status(order),
        "clientOrderId": client_id(order),
        "price": order.price or "0",
        "origQty": order.order_qty or "0",
        "executedQty": order.cum_qty or "0",
        "timeInForce": _time_in_force(order),
        "type": kind,
        "reduceOnly": terms.reduce_only,
        "closePosition": terms.close_position,
        "side": SIDE_NAMES[order.side],
        "positionSide": POSITION_SIDE_NAMES[terms.position_side],
        "stopPrice": "0",
        "workingType": _working_type(terms),
        "priceProtect": False,
        "origType": kind,
        "priceMatch": "NONE",
        "selfTradePreventionMode": SELF_TRADE_NAMES[order.self_trade],
        "goodTillDate": _good_till_date(order),
        "updateTime": milliseconds(order.exchange_time),
    }


def changed(order: ReportRow) -> dict[str, Any]:
    """The response to a new order, an amendment or a cancellation.  As at Binance, it has no average price."""
    body = _body(order)
    body["cumQty"] = body["executedQty"]
    return body


def queried(order: ReportRow) -> dict[str, Any]:
    """The response to a query of an order."""
    body = _body(order)
    body["avgPrice"] = _average_price(order)
    body["cumQuote"] = order.cum_notional or "0"
    body["time"] = milliseconds(order.entry_time)
    return body


def past(order: ReportRow) -> dict[str, Any]:
    """A row of ``allOrders`` or ``forceOrders``.  Binance fills in ``cumBase`` only for coin-margined contracts."""
    return queried(order) | {"pair": futures_name(order.symbol), "cumBase": "0"}


def own_trade(fill: ReportRow) -> dict[str, Any]:
    """A row of ``userTrades``."""
    terms = terms_of(fill)
    return {
        "symbol": futures_name(fill.symbol),
        "pair": futures_name(fill.symbol),
        "id": fill.trade_id,
        "orderId": fill.order_id,
        "side": SIDE_NAMES[fill.side],
        "price": fill.last_px,
        "qty": fill.last_qty,
        "realizedPnl": fixed(terms.amount),
        "quoteQty": plain(amount(fill.last_px, fill.last_qty)),
        "baseQty": "0",
        "commission": fixed(fill.fee),
        "commissionAsset": terms.asset,
        "marginAsset": terms.asset,
        "time": milliseconds(fill.exchange_time),
        "positionSide": POSITION_SIDE_NAMES[terms.position_side],
        "buyer": fill.side == pb.SIDE_BUY,
        "maker": is_maker(fill),
    }


def amendment(before: ReportRow, after: ReportRow, count: int) -> dict[str, Any]:
    """A row of ``orderAmendment``, from the report of an order's ``count``-th amendment and the one before it."""
    name = futures_name(after.symbol)
    return {
        "amendmentId": after.sequence,
        "symbol": name,
        "pair": name,
        "orderId": after.order_id,
        "clientOrderId": client_id(after),
        "time": milliseconds(after.exchange_time),
        "amendment": {
            "price": {"before": before.price, "after": after.price},
            "origQty": {"before": before.order_qty, "after": after.order_qty},
            "count": count,
        },
    }


def _execution(report: ReportRow, status: str) -> str:
    if report.exec_type == ReportType.TRADE:
        return "TRADE"
    if report.exec_type in (ReportType.REPLACED, ReportType.RESTATED):
        return "AMENDMENT"
    return "EXPIRED" if status == "EXPIRED_IN_MATCH" else status


def order_update(report: ReportRow) -> dict[str, Any]:
    """The event of the user data stream for a report about an order in the book."""
    terms = terms_of(report)
    status = _status(report)
    # By REST, Binance shows a liquidation as a limit order.
    kind = "LIQUIDATION" if terms.liquidation else _type(report)
    time_ms = milliseconds(report.exchange_time)
    order = {
        "s": futures_name(report.symbol),
        "c": client_id(report),
        "S": SIDE_NAMES[report.side],
        "o": kind,
        "f": _time_in_force(report),
        "q": report.order_qty,
        "p": report.price or "0",
        "ap": _average_price(report),
        "sp": "0",
        "x": _execution(report, status),
        "X": status,
        "i": report.order_id,
        "l": report.last_qty or "0",
        "z": report.cum_qty or "0",
        "L": report.last_px or "0",
        "n": report.fee or "0",
        "N": terms.asset,
        "T": time_ms,
        "t": report.trade_id,
        "b": "0",
        "a": "0",
        "m": is_maker(report),
        "R": terms.reduce_only,
        "wt": _working_type(terms),
        "ot": kind,
        "ps": POSITION_SIDE_NAMES[terms.position_side],
        "cp": terms.close_position,
        "rp": terms.amount or "0",
        "pP": False,
        "si": 0,
        "ss": 0,
        "V": SELF_TRADE_NAMES[report.self_trade],
        "pm": "NONE",
        "gtd": _good_till_date(report),
        "er": "0" if is_open(report) else EXPIRIES.get(report.reason, "0"),
    }
    return {"e": "ORDER_TRADE_UPDATE", "T": time_ms, "E": time_ms, "o": order}


# --- conditional orders --------------------------------------------------------------------


def _conditional_type(order: ReportRow) -> str:
    if order.trail:
        return "TRAILING_STOP_MARKET"
    kind = "TAKE_PROFIT" if order.take_profit else "STOP"
    return kind if order.ord_type == pb.ORD_TYPE_STOP_LIMIT else f"{kind}_MARKET"


def _conditional_status(order: ReportRow, actual: ReportRow | None) -> str:
    if terms_of(order).linked_order_id:
        return "TRIGGERED" if actual is not None and is_open(actual) else "FINISHED"
    return "REJECTED" if is_rejected(order) else _status(order)


def conditional(order: ReportRow, actual: ReportRow | None = None) -> dict[str, Any]:
    """A conditional order, with the state of the ``actual`` order that it has entered, if that is known."""
    terms = terms_of(order)
    has_triggered = bool(terms.linked_order_id) or is_rejected(order)
    body = {
        "algoId": order.order_id,
        "clientAlgoId": client_id(order),
        "algoType": "CONDITIONAL",
        "orderType": _conditional_type(order),
        "symbol": futures_name(order.symbol),
        "side": SIDE_NAMES[order.side],
        "positionSide": POSITION_SIDE_NAMES[terms.position_side],
        "timeInForce": WITH_POSITION if terms.ends_with_position else _time_in_force(order),
        "quantity": "0" if terms.close_position else order.order_qty,
        "algoStatus": _conditional_status(order, actual),
        "actualOrderId": str(terms.linked_order_id or ""),
        "actualPrice": "0",
        "triggerPrice": order.stop_price or "0",
        "price": order.price or "0",
        "icebergQuantity": None,
        **_NO_ATTACHED_ORDERS,
        "selfTradePreventionMode": SELF_TRADE_NAMES[order.self_trade],
        "workingType": _working_type(terms),
        "priceMatch": "NONE",
        "closePosition": terms.close_position,
        "priceProtect": False,
        "reduceOnly": terms.reduce_only or terms.close_position,
        "createTime": milliseconds(order.entry_time),
        "updateTime": milliseconds(order.exchange_time),
        "triggerTime": milliseconds(order.exchange_time) if has_triggered else 0,
        "goodTillDate": _good_till_date(order),
    }
    if order.trail:
        body["activatePrice"] = order.activation_price or "0"
        body["callbackRate"] = order.trail.removesuffix("%")
    if actual is not None:
        body["actualType"] = _type(actual)
        body["actualPrice"] = _average_price(actual)
        body["updateTime"] = milliseconds(actual.exchange_time)
        if Decimal(actual.cum_qty or 0):
            body["actualQty"] = actual.cum_qty
    return body


#: What the event of a conditional order calls the fields of its response.
_LETTERS: Final = {
    "clientAlgoId": "caid", "algoId": "aid", "algoType": "at", "orderType": "o", "symbol": "s", "side": "S",
    "positionSide": "ps", "timeInForce": "f", "quantity": "q", "algoStatus": "X", "actualOrderId": "ai",
    "triggerPrice": "tp", "price": "p", "selfTradePreventionMode": "V", "workingType": "wt", "priceMatch": "pm",
    "closePosition": "cp", "priceProtect": "pP", "reduceOnly": "R", "triggerTime": "tt", "goodTillDate": "gtd",
}  # fmt: skip


def conditional_update(order: ReportRow, actual: ReportRow | None = None, status: str = "") -> dict[str, Any]:
    """The event of the user data stream for a conditional order, which may be passing through a ``status``."""
    body = conditional(order, actual)
    fields = {letter: body[name] for name, letter in _LETTERS.items()}
    if status:
        fields["X"] = status
    if status == "TRIGGERING":
        fields["ai"] = ""
    if actual is not None:
        fields |= {"ap": body["actualPrice"], "aq": actual.cum_qty, "act": body["actualType"]}
    if fields["X"] == "REJECTED":
        fields["rm"] = rejection(order.reason).text.replace("%s", "the minimum")
    return {"e": "ALGO_UPDATE", "T": body["updateTime"], "E": body["updateTime"], "o": fields}
