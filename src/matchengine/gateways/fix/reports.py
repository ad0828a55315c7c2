"""The fields of the FIX messages about orders: ExecutionReport, OrderCancelReject and OrderMassCancelReport.

Rules of this file.  What a message says about an order comes from one full report, so every gateway says the same.
"""

import uuid
from typing import Final, NamedTuple

from matchengine.exchange.full_reports import ReportStatus, ReportType
from matchengine.gateways.fix.codec import Message, pack
from matchengine.gateways.fix.fix_session import BUSINESS_REJECT, business_reject
from matchengine.gateways.fix.messages import CANCEL
from matchengine.gateways.fix.order_terms import TIME_IN_FORCE_CODES, reported_terms
from matchengine.gateways.fix.orders import NO_ORDER
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import format_time
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.order_tracker import client_id, is_open
from matchengine.venue.typed_records import ReportRow

type Body = list[tuple[int, str | int]]

EXECUTION_REPORT: Final = "8"
CANCEL_REJECT: Final = "9"
_MASS_CANCEL_REPORT: Final = "r"
_NEWS: Final = "B"

#: OrdStatus (39) of an order that does not exist.
_NO_STATUS: Final = ReportStatus.REJECTED
_LIMIT: Final = pb.ORD_TYPE_LIMIT
#: ExecRestatementReason (378) of restated and of triggered orders: market option, other.  FIX 4.4 has no ExecType
#: for the latter.
_RESTATEMENTS: Final[dict[str, int]] = {ReportType.RESTATED: 8, ReportType.TRIGGERED: 99}
_FILLS: Final = (ReportType.TRADE, ReportType.TRADE_CANCEL)
#: LastLiquidityInd (851), packed.  FIX 4.4 has no value for an auction, in which both sides pay the fee of makers.
_LIQUIDITIES: Final[dict[int, str]] = {
    pb.LIQUIDITY_MAKER: "851=1\x01",
    pb.LIQUIDITY_TAKER: "851=2\x01",
    pb.LIQUIDITY_AUCTION: "851=1\x01",
}
#: CommType (13): an amount, not a rate.
_ABSOLUTE: Final = "3"

#: Reasons of the exchange.
DUPLICATE: Final = "DUPLICATE_CL_ORD_ID"
UNKNOWN_ORDER: Final = "UNKNOWN_ORDER"
#: The reason for a request that has missed its window.
LATE: Final = "OUTSIDE_RECV_WINDOW"
#: OrdRejReason (103) and CxlRejReason (102); 99 is any other.
_ORDER_REASONS: Final = {
    "UNKNOWN_INSTRUMENT": 1,
    "INSTRUMENT_DELISTED": 1,
    "NOT_IN_THIS_PHASE": 2,
    "PAST_CLOSING_TIME": 2,
    "INSUFFICIENT_FUNDS": 3,
    DUPLICATE: 6,
    LATE: 8,
}
_UNKNOWN_STATUS: Final = 5
_CANCEL_REASONS: Final = {UNKNOWN_ORDER: 1, DUPLICATE: 6}
_TOO_LATE: Final = 0
_OTHER: Final = 99
#: MassCancelRejectReason (532); any other is 0, "not supported".  Clients reject 99, as the field is one character.
_MASS_CANCEL_REASONS: Final = {"UNKNOWN_INSTRUMENT": 1, "INSTRUMENT_DELISTED": 1}
#: OrderID, LeavesQty, CumQty and AvgPx where there is no order.
_NOTHING: Final[Body] = [(37, NO_ORDER), (151, 0), (14, 0), (6, 0)]


class OutgoingMessage(NamedTuple):
    """A message to the client."""

    kind: str
    body: Body
    #: The reason, if the message refuses a request.
    refusal: str = ""


def execution_report(report: ReportRow, names: str, account: str) -> str:
    """The packed fields for a report of the account's feed.

    ``names`` is the value of ClOrdID and, if there is one, the field OrigClOrdID or ExecRefID.
    """
    # Written as one text, because the gateway makes more of these than of everything else together.
    kind, more = report.exec_type, ""
    if kind in _FILLS:
        liquidity = _LIQUIDITIES.get(report.liquidity, "")
        more = f"32={report.last_qty}\x0131={report.last_px}\x01527={report.trade_id}\x01{liquidity}"
        if report.fee:
            more += pack(commission(report))
    elif kind in _RESTATEMENTS:
        kind, more = ReportType.RESTATED, f"378={_RESTATEMENTS[kind]}\x01"
    if report.reason:
        more += f"58={report.reason}\x01"
    return (
        f"17={exec_id(report)}\x01150={kind}\x0139={report.ord_status}\x0111={names}\x011={account}\x01"
        f"{_packed_terms(report)}{more}151={report.leaves_qty}\x0114={report.cum_qty}\x016={report.avg_px or 0}\x01"
        f"60={format_time(report.exchange_time)}\x01"
    )


def commission(fill: ReportRow) -> Body:
    """The fee of a fill, if it has one; below 0 it is a rebate."""
    fields: Body = [(12, fill.fee), (13, _ABSOLUTE), (479, fill.fee_asset)]
    return [field for field in fields if fill.fee and field[1]]


def _packed_terms(order: ReportRow) -> str:
    """:func:`reported_terms`, packed; in a fifth of its time for a limit order without attributes."""
    has_attributes = order.post_only or order.peg or order.expire_time or order.display_quantity or order.min_quantity
    if has_attributes or order.ord_type != _LIMIT:
        return pack(reported_terms(order).items())
    return (
        f"37={order.order_id}\x0155={order.symbol}\x0154={order.side}\x0140=2\x01"
        f"59={TIME_IN_FORCE_CODES[order.time_in_force]}\x0138={order.order_qty}\x0144={order.price}\x01"
    )


def exec_id(report: ReportRow) -> str:
    """ExecID (17): the same from every gateway, and never given twice.

    A cluster that was restored from a backup gives sequences a second time, but at another time.
    """
    return f"{report.account}-{report.sequence}-{report.exchange_time}"


def new_id() -> str:
    """An id for what is not in the feed of an account; no gateway gives it again."""
    return uuid.uuid4().hex


def _state(order: ReportRow) -> Body:
    """The fields of an ExecutionReport that is not in the feed, about an order."""
    quantities: Body = [(151, order.leaves_qty), (14, order.cum_qty), (6, order.avg_px or 0)]
    return [*reported_terms(order).items(), *quantities]


def _as_sent(message: Message) -> Body:
    """The same about an order that the exchange does not have, as a request describes it."""
    terms = [(tag, message.get(tag)) for tag in (55, 54, 40, 99, 38, 152, 44) if message.get(tag)]
    return [*_NOTHING, *terms]


def _answer(exec_type: str, order: ReportRow | None, account: str, body: Body) -> OutgoingMessage:
    """An ExecutionReport that is not in the feed."""
    head: Body = [(17, 0 if exec_type == ReportType.ORDER_STATUS else new_id()), (150, exec_type)]
    head += [(39, _NO_STATUS if order is None else order.ord_status), (1, account)]
    return OutgoingMessage(EXECUTION_REPORT, [*head, *body])


def dated(message: OutgoingMessage, market_ns: int) -> Body:
    """The fields of a message that is not in the feed, with TransactTime if its type has one."""
    has_time = message.kind in (EXECUTION_REPORT, CANCEL_REJECT, _MASS_CANCEL_REPORT)
    return [*message.body, (60, format_time(market_ns))] if has_time else message.body


def name_in(reason: str) -> str:
    """The exchange's name of a reason, with which its Text (58) begins."""
    return reason.partition(":")[0]


def rejected_order(message: Message, namesake: ReportRow | None, reason: str, account: str) -> OutgoingMessage:
    """The rejection of a new order.

    OrdStatus and quantities belong to a ClOrdID, so they are those of a ``namesake`` (FIX, order state change F.1.b).
    """
    state = _as_sent(message) if namesake is None else _state(namesake)
    why: Body = [(103, _ORDER_REASONS.get(name_in(reason), _OTHER)), (58, reason)]
    return _answer(ReportType.REJECTED, namesake, account, [(11, message.get(11)), *state, *why])._replace(
        refusal=reason
    )


def rejected_change(message: Message, order: ReportRow | None, reason: str, account: str) -> OutgoingMessage:
    """The OrderCancelReject for a cancel or replace request; ``order`` is the one that it meant, as it is now."""
    code, name = _CANCEL_REASONS.get(name_in(reason), _OTHER), message.get(Tag.OrigClOrdID)
    if name_in(reason) == UNKNOWN_ORDER and order is not None:
        code = _OTHER if is_open(order) else _TOO_LATE
        if is_open(order) and client_id(order) != name:
            reason = f"OrigClOrdID(41) {name} was replaced; the order is open as {client_id(order)}"
    body: Body = [(37, order.order_id), (39, order.ord_status)] if order else [(37, NO_ORDER), (39, _NO_STATUS)]
    body += [(11, message.get(11)), (41, name), (1, account), (434, 1 if message.type == CANCEL else 2)]
    return OutgoingMessage(CANCEL_REJECT, [*body, (102, code), (58, reason)], reason)


def mass_canceled(message: Message, count: int, reason: str = "") -> OutgoingMessage:
    """The OrderMassCancelReport; with a ``reason``, the request was rejected."""
    rejection: Body = [(532, _MASS_CANCEL_REASONS.get(name_in(reason), 0)), (58, reason)]
    body: Body = [
        (37, new_id()),
        (11, message.get(11)),
        (530, message.get(530)),
        (531, "0" if reason else message.get(Tag.MassCancelRequestType)),
        *(rejection if reason else [(533, count)]),
        *((tag, message.get(tag)) for tag in (55, 54) if message.get(tag)),
    ]
    return OutgoingMessage(_MASS_CANCEL_REPORT, body, reason)


def order_status(order: ReportRow, account: str, request: Message | None = None, stop_px: str = "") -> OutgoingMessage:
    """The state of an order, without a new event; an answer if there is a ``request``.

    ``stop_px`` is where a trailing stop stands, which moves without a report.
    """
    names: Body = [] if request is None else _names_in(request)
    if request is None or not request.get(Tag.ClOrdID):
        names.insert(0, (11, client_id(order)))
    moving: Body = [(99, stop_px)] if stop_px and order.trail else []
    return _answer(ReportType.ORDER_STATUS, order, account, [*names, *_state(order), *moving])


def unknown_order(request: Message, account: str) -> OutgoingMessage:
    """The answer about an order that the exchange has never accepted."""
    why: Body = [(103, _UNKNOWN_STATUS), (58, "the exchange has accepted no such order")]
    return _answer(ReportType.ORDER_STATUS, None, account, [*_names_in(request), *_as_sent(request), *why])


def no_order(request: Message, account: str) -> OutgoingMessage:
    """The ExecutionReport which says that no order is open.  Without a side in the request, it has "undisclosed"."""
    named: Body = [(55, request.get(55) or "[N/A]"), (54, request.get(54) or "7")]
    return _answer(ReportType.ORDER_STATUS, None, account, [*_NOTHING, *named])


def _names_in(request: Message) -> Body:
    # A request to change an order has an id of its own.
    return [(tag, request.get(tag)) for tag in (11, 41, 790) if request.get(tag)]


def flag(is_set: bool) -> str:
    """A value of FIX's type Boolean."""
    return "Y" if is_set else "N"


def news(headline: str, text: str) -> OutgoingMessage:
    """What a person has to read, and no request has asked for."""
    return OutgoingMessage(_NEWS, [(148, headline), (61, 1), (33, 1), (58, text)])


def refusal(request: Message, text: str) -> OutgoingMessage:
    """The BusinessMessageReject for a request that has no other answer."""
    return OutgoingMessage(BUSINESS_REJECT, business_reject(request, 0, text), text)
