"""The fields of the FIX messages about orders: ExecutionReport, OrderCancelReject and OrderMassCancelReport."""

from __future__ import annotations

import time
import uuid
from functools import lru_cache
from typing import Final, NamedTuple, TypeAlias

from matchengine.gateways.fix.codec import Message, pack
from matchengine.gateways.fix.order_terms import NO_ORDER
from matchengine.gateways.fix.orders import FIXED, PEGS
from matchengine.gateways.fix.times import format_time
from matchengine.gateways.fix.tracked_orders import REJECTED, TRIGGERED, TrackedOrder
from matchengine.venue.typed_records import AnyReport

Body: TypeAlias = list[tuple[int, str | int]]

EXECUTION_REPORT: Final = "8"
_CANCEL_REJECT: Final = "9"
_MASS_CANCEL_REPORT: Final = "r"

#: exec_type of a report that is not about one order.
MASS_CANCELED: Final = "r"
#: ExecType (150).
_RESTATED: Final = "D"
_TRADE: Final = "F"
_STATUS: Final = "I"
#: ExecRestatementReason (378) of restated and of triggered orders: market option, other.
_RESTATEMENTS: Final = {_RESTATED: 8, TRIGGERED: 99}

#: Reasons of the exchange.
DUPLICATE: Final = "DUPLICATE_CL_ORD_ID"
UNKNOWN_ORDER: Final = "UNKNOWN_ORDER"
#: OrdRejReason (103) and CxlRejReason (102); 99 is any other.
_ORDER_REASONS: Final = {"UNKNOWN_INSTRUMENT": 1, "INSTRUMENT_DELISTED": 1, "NOT_IN_THIS_PHASE": 2, DUPLICATE: 6}
_UNKNOWN_STATUS: Final = 5
_CANCEL_REASONS: Final = {UNKNOWN_ORDER: 1, DUPLICATE: 6}
_TOO_LATE: Final = 0
_OTHER: Final = 99
#: MassCancelRejectReason (532); any other is 0, "not supported".  Clients reject 99, as the field is one character.
_MASS_CANCEL_REASONS: Final = {"UNKNOWN_INSTRUMENT": 1, "INSTRUMENT_DELISTED": 1}


class OutgoingMessage(NamedTuple):
    """A message to the client."""

    kind: str
    body: Body


def execution_report(report: AnyReport, position: int, order: TrackedOrder, names: str, account: str) -> str:
    """The packed fields for the report at a position of the account's feed, after which ``order`` is as it is.

    ``names`` is the value of ClOrdID and, if there is one, the field OrigClOrdID.
    """
    # Written as one text, because the gateway makes more of these than of everything else together.
    kind, more = report.exec_type, ""
    if kind == _TRADE:
        more = f"32={report.last_qty}\x0131={report.last_px}\x01527={report.trade_id}\x01{_liquidity(report, order)}"
    elif kind in _RESTATEMENTS:
        kind, more = _RESTATED, f"378={_RESTATEMENTS[kind]}\x01"
    if report.reason:
        more += f"58={report.reason}\x01"
    return (
        f"17={exec_id(report, position)}\x01150={kind}\x0139={order.status}\x0111={names}\x011={account}\x01"
        f"{pack(_terms(order))}{more}"
        f"151={order.leaves}\x0114={order.traded}\x016={order.average}\x0160={_time(report.exchange_time)}\x01"
    )


# All reports of a batch have the same time.
_time = lru_cache(maxsize=64)(format_time)


def _terms(order: TrackedOrder) -> Body:
    """Ids, quantity, price and the other terms, as far as they are known."""
    # Among the terms, Price is the limit of a peg that stays.
    return [field for field in (order.terms | {38: order.quantity, 44: order.price}).items() if field[1]]


def _liquidity(trade: AnyReport, order: TrackedOrder) -> str:
    """LastLiquidityInd (851): an order takes in the command by which it comes to the book, and is taken later."""
    # FIX 4.4 has no value for an auction, which is the only reason that a trade can have.
    if trade.reason:
        return ""
    if order.entry == (trade.index, trade.command):
        return "851=2\x01"
    # An order that follows the book may take whenever that moves.
    return "" if order.terms.get(18) in PEGS and order.terms.get(835) != FIXED else "851=1\x01"


def exec_id(report: AnyReport, position: int) -> str:
    """ExecID (17): the same from every gateway, and never given twice.

    A cluster that was restored from a backup gives positions a second time, but at another time.
    """
    return f"{report.account}-{position}-{report.exchange_time}"


def new_id() -> str:
    """An id for what is not in the feed of an account; no gateway gives it again."""
    return uuid.uuid4().hex


def _answer(head: Body, order: TrackedOrder, account: str, more: Body) -> OutgoingMessage:
    """An ExecutionReport that is not in the feed."""
    state: Body = [(151, order.leaves), (14, order.traded), (6, order.average), (60, _now())]
    return OutgoingMessage(EXECUTION_REPORT, [*head, (1, account), *_terms(order), *more, *state])


def _now() -> str:
    return format_time(time.time_ns())


def _as_sent(message: Message) -> TrackedOrder:
    """An order that the exchange does not have, as a request describes it."""
    terms = {37: NO_ORDER, **{tag: message.get(tag) for tag in (55, 54, 40, 99)}}
    return TrackedOrder(0, message.get(11), terms, price=message.get(44), quantity=message.get(38))


def rejected_order(message: Message, namesake: TrackedOrder | None, reason: str, account: str) -> OutgoingMessage:
    """The rejection of a new order.

    OrdStatus and quantities belong to a ClOrdID, so they are those of a ``namesake`` (FIX, order state change F.1.b).
    """
    order = namesake or _as_sent(message)
    head: Body = [(17, new_id()), (150, REJECTED), (39, order.status), (11, message.get(11))]
    return _answer(head, order, account, [(103, _ORDER_REASONS.get(reason, _OTHER)), (58, reason)])


def rejected_change(message: Message, order: TrackedOrder | None, reason: str, account: str) -> OutgoingMessage:
    """The OrderCancelReject for a cancel or replace request; ``order`` is the one that it meant, as it is now."""
    code = _CANCEL_REASONS.get(reason, _OTHER)
    if reason == UNKNOWN_ORDER and order is not None:
        code = _OTHER if order.is_open else _TOO_LATE
        if order.is_open and order.name != message.get(41):
            reason = f"OrigClOrdID(41) {message.get(41)} was replaced; the order is open as {order.name}"
    body: Body = [(37, order.order_id if order else NO_ORDER), (39, order.status if order else REJECTED)]
    body += [(11, message.get(11)), (41, message.get(41)), (1, account), (434, 1 if message.type == "F" else 2)]
    return OutgoingMessage(_CANCEL_REJECT, [*body, (102, code), (58, reason), (60, _now())])


def mass_canceled(message: Message, count: int | None, reason: str = "") -> OutgoingMessage:
    """The OrderMassCancelReport, without a count if that is not known; with a ``reason``, the request was rejected."""
    rejection: Body = [(532, _MASS_CANCEL_REASONS.get(reason, 0)), (58, reason)]
    body: Body = [
        (37, new_id()),
        (11, message.get(11)),
        (530, message.get(530)),
        (531, "0" if reason else message.get(530)),
        *(rejection if reason else [] if count is None else [(533, count)]),
        *((tag, message.get(tag)) for tag in (55, 54) if message.get(tag)),
        (60, _now()),
    ]
    return OutgoingMessage(_MASS_CANCEL_REPORT, body)


def order_status(order: TrackedOrder, account: str, request: Message | None = None) -> OutgoingMessage:
    """The state of an order, without a new event; an answer if there is a ``request``."""
    return _answer(_status_head(order, request), order, account, [])


def unknown_order(request: Message, reason: str, account: str) -> OutgoingMessage:
    """The answer about an order that the exchange does not have; it has rejected it if there is a ``reason``."""
    order = _as_sent(request)
    code = _ORDER_REASONS.get(reason, _OTHER) if reason else _UNKNOWN_STATUS
    why: Body = [(103, code), (58, reason or "the exchange does not know this order")]
    return _answer(_status_head(order, request), order, account, why)


def no_order(request: Message, account: str) -> OutgoingMessage:
    """The ExecutionReport which says that no order is open.  Without a side in the request, it has "undisclosed"."""
    order = TrackedOrder(0, "", {37: NO_ORDER, 55: request.get(55) or "[N/A]", 54: request.get(54) or "7"})
    return _answer([(17, 0), (150, _STATUS), (39, order.status)], order, account, [])


def _status_head(order: TrackedOrder, request: Message | None) -> Body:
    head: Body = [(17, 0), (150, _STATUS), (39, order.status)]
    if request is None:
        return [*head, (11, order.name)]
    # A request to change an order has an id of its own.
    return head + [(tag, request.get(tag)) for tag in (11, 41, 790) if request.get(tag)]
