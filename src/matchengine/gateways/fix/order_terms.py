"""The terms of an order as FIX fields, and whether a request to change or cancel it repeats them.

Rules of this file.  A replacement changes only quantity, price, stop price and post-only.  Any other term that a
request names has to be the order's.
"""

from decimal import Decimal
from typing import Final

from matchengine.exchange.types import MAX_INT64
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.messages import CANCEL, DECIMALS, NEW_ORDER, REPLACE
from matchengine.gateways.fix.orders import (
    BASIS_POINTS,
    FIXED,
    IF_TOUCHED,
    NO_ORDER,
    ORD_TYPES,
    PEGGED,
    PEGS,
    POST_ONLY,
    SIDES,
    TIMES_IN_FORCE,
    TRAILING,
    peg_of,
)
from matchengine.gateways.fix.tags import TAG_NAMES, Tag
from matchengine.gateways.fix.times import format_time, parse_date, parse_time
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow

#: Values by their tags.
type FixTerms = dict[int, str]

_EXPIRIES: Final = (Tag.ExpireTime, Tag.ExpireDate)
#: In the order in which they are checked: a field that names a term says more than the type that follows from it.
_TERMS: Final = (
    *(Tag.OrderID, Tag.Symbol, Tag.Side, Tag.StopPx, Tag.ExecInst, Tag.PegMoveType, Tag.PegOffsetType),
    *(Tag.PegOffsetValue, Tag.OrdType, Tag.Price, Tag.TimeInForce, *_EXPIRIES, Tag.MaxFloor, Tag.MinQty),
)
#: Which order is meant, beside its ClOrdID.
_IDENTITY: Final = frozenset({Tag.OrderID, Tag.Symbol, Tag.Side})
#: ExecInst and Price are terms only in part.
_WHOLE_TERMS: Final = frozenset(_TERMS) - {Tag.ExecInst, Tag.Price}
_TAGS: Final = {NEW_ORDER: _WHOLE_TERMS - {Tag.OrderID}, CANCEL: _IDENTITY, REPLACE: _WHOLE_TERMS}
#: OrdType (40) and TimeInForce (59), by the values of the exchange.
_ORD_TYPE_CODES: Final[dict[int, str]] = {value: code for code, value in ORD_TYPES.items()}
TIME_IN_FORCE_CODES: Final[dict[int, str]] = {value: code for code, value in TIMES_IN_FORCE.items() if code}
_PEGS: Final[dict[int, str]] = {value: code for code, value in PEGS.items()}
_DAY: Final = "0"


def terms_of(message: Message) -> FixTerms:
    """The terms that a new order has, or that a request to change or cancel one names."""
    values = message.values
    terms = {tag: values[tag] for tag in _TAGS[message.type].intersection(values)}
    # A client that has not heard of its order yet may fill the field all the same.
    if terms.get(Tag.OrderID) in (NO_ORDER, "0"):
        del terms[Tag.OrderID]
    if message.type == CANCEL:
        return terms
    if Tag.ExecInst in values and (peg := peg_of(message)):
        terms[Tag.ExecInst] = peg
    if Tag.Price in values and values.get(Tag.PegMoveType) == FIXED:
        terms[Tag.Price] = values[Tag.Price]  # the limit of the peg, not the price that the order has got
    if Tag.TimeInForce not in values and message.type == NEW_ORDER:
        terms[Tag.TimeInForce] = _DAY
    return terms


def reported_terms(order: ReportRow) -> FixTerms:
    """The terms of an order as a report has them, with quantity, price and post-only."""
    terms = {
        37: str(order.order_id),
        55: order.symbol,
        54: str(order.side),
        40: IF_TOUCHED if order.take_profit else _ORD_TYPE_CODES.get(order.ord_type, ""),
        59: TIME_IN_FORCE_CODES.get(order.time_in_force, ""),
        38: order.order_qty,
        44: order.price,
        99: order.stop_price,
        110: order.min_quantity,
        111: order.display_quantity,
    }
    if order.time_in_force == pb.TIME_IN_FORCE_GTD:
        terms[Tag.ExpireTime] = format_time(order.expire_time)
    if order.peg:
        terms |= {40: PEGGED, 18: _PEGS[order.peg], 211: order.peg_offset or "0", 835: "0" if order.floating else FIXED}
    elif order.trail.endswith("%"):
        terms |= {40: PEGGED, 18: TRAILING, 211: f"{Decimal(order.trail[:-1]).scaleb(2):f}", 836: BASIS_POINTS}
    elif order.trail:
        terms |= {40: PEGGED, 18: TRAILING, 211: order.trail}
    if order.post_only:
        terms[Tag.ExecInst] = f"{POST_ONLY} {terms.get(Tag.ExecInst, '')}".strip()
    return {tag: value for tag, value in terms.items() if value}


def new_stop_price(named: FixTerms, terms: FixTerms) -> str:
    """The stop price that a request has ``named`` for an order with these ``terms``, if it has another one."""
    new, old = named.get(Tag.StopPx), terms.get(Tag.StopPx)
    return new if new and old and Decimal(new) != Decimal(old) else ""


def fault_in(named: FixTerms, terms: FixTerms) -> str:
    """Why a request that has ``named`` some terms does not fit an order with these ``terms``, or ``""``."""
    if named.items() <= terms.items():
        return ""
    for tag in _TERMS:
        if tag not in named or ((has := _value_in(terms, tag)) and _holds(tag, named[tag], has, terms)):
            continue
        field = f"{TAG_NAMES[tag]}({tag}) {named[tag]}"
        if tag in _IDENTITY:
            return f"{field} is not the order's {has}"
        if tag == Tag.Price:
            return f"{field} is a limit that the order's price {has} breaks; move the order with OrdType(40) 2"
        why = "a term of the order, and a replacement cannot add"
        if has:
            why = f"the order's {has}, and a replacement cannot change"
        return f"{field} is not {why} it; cancel the order and send a new one"
    return ""


def _value_in(terms: FixTerms, tag: int) -> str:
    """What an order has in a field, also by default or in another field; ``""`` if nothing."""
    if tag in _EXPIRIES:
        return next((_expiry(each, terms[each]) for each in _EXPIRIES if each in terms), "")
    if tag in (Tag.PegOffsetValue, Tag.PegMoveType, Tag.PegOffsetType) and terms.get(Tag.OrdType) == PEGGED:
        return terms.get(tag, "0")
    return terms.get(tag, "").removeprefix(POST_ONLY).strip() if tag == Tag.ExecInst else terms.get(tag, "")


def _holds(tag: int, value: str, has: str, terms: FixTerms) -> bool:
    """Whether a field says what is true of an order with these ``terms``, which ``has`` a value there."""
    if tag in _EXPIRIES:
        return _expiry(tag, value) == has
    if tag == Tag.Side:
        return SIDES.get(value) == SIDES[has]
    if tag == Tag.Price:
        is_buy = SIDES[terms[Tag.Side]] == pb.SIDE_BUY
        return Decimal(has) <= Decimal(value) if is_buy else Decimal(has) >= Decimal(value)
    if tag == Tag.PegOffsetValue and terms.get(Tag.ExecInst) == TRAILING:
        return Decimal(value).copy_abs() == Decimal(has).copy_abs()
    return Decimal(value) == Decimal(has) if tag in DECIMALS else value == has


def _expiry(tag: int, value: str) -> str:
    """ExpireTime or ExpireDate as reports have it: in whole milliseconds."""
    return format_time(min((parse_time if tag == Tag.ExpireTime else parse_date)(value), MAX_INT64))
