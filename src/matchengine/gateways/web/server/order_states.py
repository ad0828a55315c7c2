"""An order's state for the page, in one form for spot, contracts and conditional orders.

Binance's forms lack the reason for which an order has ended.  Where they have a field, it has the same name here.
"""

from typing import Any, Final

from matchengine.gateways.web.server.binance_ids import shown_report
from matchengine.gateways.web.server.numbers import milliseconds
from matchengine.gateways.web.server.order_terms import SIDE_NAMES, is_rejected
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.order_tracker import changes_order
from matchengine.venue.typed_records import ReportRow, ReportStatus, ReportType, client_id

_NO_TERMS: Final = pb.FuturesReport()
_STATUSES: Final[dict[str, str]] = {status.value: status.name for status in ReportStatus}
_TIMES_IN_FORCE: Final[dict[int, str]] = {
    pb.TIME_IN_FORCE_DAY: "DAY",
    pb.TIME_IN_FORCE_IOC: "IOC",
    pb.TIME_IN_FORCE_FOK: "FOK",
    pb.TIME_IN_FORCE_GTD: "GTD",
    pb.TIME_IN_FORCE_AT_THE_OPENING: "OPG",
    pb.TIME_IN_FORCE_AT_THE_CLOSE: "CLS",
}


def is_about_order(report: ReportRow) -> bool:
    """Whether a report has the state of an order that the exchange has accepted."""
    return bool(report.order_id) and changes_order(report)


def order_state(report: ReportRow, *, as_binance: bool) -> dict[str, Any]:
    """The state of an order after a full report; ``as_binance`` gives it the id that Binance's routes show."""
    order = shown_report(report) if as_binance else report
    terms = _NO_TERMS if order.futures is None else order.futures
    return {
        "market": order.symbol,
        "orderId": order.order_id,
        "clientOrderId": client_id(order),
        "sequence": order.sequence or order.index,
        "time": milliseconds(order.entry_time),
        "side": SIDE_NAMES[order.side],
        "type": "LIQUIDATION" if terms.liquidation else _type(order),
        "timeInForce": _TIMES_IN_FORCE.get(order.time_in_force, "GTC"),
        "price": order.price or "0",
        "stopPrice": order.stop_price or order.activation_price or "0",
        "origQty": order.order_qty or "0",
        "executedQty": order.cum_qty or "0",
        "avgPrice": order.avg_px or "0",
        "reduceOnly": terms.reduce_only,
        "closePosition": terms.conditional and terms.close_position,
        "isWorking": not order.waiting,
        "triggeredBy": 0 if terms.conditional else terms.linked_order_id,
        "report": ReportType(order.exec_type).name,
        "status": _status(order, terms),
        "reason": "" if order.exec_type == ReportType.TRADE else order.reason,
        "isRequested": bool(order.orig_cl_ord_id or order.orig_text_id),
    }


def _type(order: ReportRow) -> str:
    if order.ord_type == pb.ORD_TYPE_MARKET:
        return "MARKET"
    if order.ord_type not in (pb.ORD_TYPE_STOP, pb.ORD_TYPE_STOP_LIMIT):
        return "LIMIT_MAKER" if order.post_only else "LIMIT"
    if order.trail:
        return "TRAILING_STOP"
    kind = "TAKE_PROFIT" if order.take_profit else "STOP_LOSS"
    return f"{kind}_LIMIT" if order.ord_type == pb.ORD_TYPE_STOP_LIMIT else kind


def _status(order: ReportRow, terms: pb.FuturesReport) -> str:
    if terms.conditional and terms.linked_order_id:
        return "TRIGGERED"
    if terms.conditional and is_rejected(order):
        return "REJECTED"
    return _STATUSES.get(order.ord_status, "NEW")
