"""The terms of an order as FIX fields, and whether a request to change or cancel it repeats them.

Rules of this file.  A replacement changes only quantity, price, stop price and post-only.  Any other term that a
request names has to be the order's.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Final, TypeAlias

from matchengine.exchange.types import MAX_INT64
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.orders import (
    BASIS_POINTS,
    DECIMALS,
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
from matchengine.gateways.fix.times import format_time, parse_date, parse_time
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import AnyReport

#: Values by their tags.
FixTerms: TypeAlias = dict[int, str]

#: In the order in which they are checked: a field that names a term says more than the type that follows from it.
_NAMES: Final = {
    37: "OrderID",
    55: "Symbol",
    54: "Side",
    99: "StopPx",
    18: "ExecInst",
    835: "PegMoveType",
    836: "PegOffsetType",
    211: "PegOffsetValue",
    40: "OrdType",
    44: "Price",
    59: "TimeInForce",
    126: "ExpireTime",
    432: "ExpireDate",
    111: "MaxFloor",
    110: "MinQty",
}
#: Which order is meant, beside its ClOrdID.
_IDENTITY: Final = frozenset({37, 55, 54})
#: By the type of a request.  ExecInst and Price are terms only in part.
_TAGS: Final = {"D": frozenset(_NAMES) - {18, 37, 44}, "F": _IDENTITY, "G": frozenset(_NAMES) - {18, 44}}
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
    if terms.get(37) in (NO_ORDER, "0"):
        del terms[37]
    if message.type == "F":
        return terms
    if 18 in values and (peg := peg_of(message)):
        terms[18] = peg
    if 44 in values and values.get(835) == FIXED:
        terms[44] = values[44]  # the limit of the peg, not the price that the order has got
    if 59 not in values and message.type == "D":
        terms[59] = _DAY
    return terms


def reported_terms(order: AnyReport) -> FixTerms:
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
        terms[126] = format_time(order.expire_time)
    if order.peg:
        terms |= {40: PEGGED, 18: _PEGS[order.peg], 211: order.peg_offset or "0", 835: "0" if order.floating else FIXED}
    elif order.trail.endswith("%"):
        terms |= {40: PEGGED, 18: TRAILING, 211: f"{Decimal(order.trail[:-1]).scaleb(2):f}", 836: BASIS_POINTS}
    elif order.trail:
        terms |= {40: PEGGED, 18: TRAILING, 211: order.trail}
    if order.post_only:
        terms[18] = f"{POST_ONLY} {terms.get(18, '')}".strip()
    return {tag: value for tag, value in terms.items() if value}


def new_stop_price(named: FixTerms, terms: FixTerms) -> str:
    """The stop price that a request has ``named`` for an order with these ``terms``, if it has another one."""
    return named[99] if 99 in named and 99 in terms and Decimal(named[99]) != Decimal(terms[99]) else ""


def fault_in(named: FixTerms, terms: FixTerms) -> str:
    """Why a request that has ``named`` some terms does not fit an order with these ``terms``, or ``""``."""
    if named.items() <= terms.items():
        return ""
    for tag, name in _NAMES.items():
        if tag not in named or ((has := _value_in(terms, tag)) and _holds(tag, named[tag], has, terms)):
            continue
        field = f"{name}({tag}) {named[tag]}"
        if tag in _IDENTITY:
            return f"{field} is not the order's {has}"
        if tag == 44:
            return f"{field} is a limit that the order's price {has} breaks; move the order with OrdType(40) 2"
        why = "a term of the order, and a replacement cannot add"
        if has:
            why = f"the order's {has}, and a replacement cannot change"
        return f"{field} is not {why} it; cancel the order and send a new one"
    return ""


def _value_in(terms: FixTerms, tag: int) -> str:
    """What an order has in a field, also by default or in another field; ``""`` if nothing."""
    if tag in (126, 432):
        return next((_expiry(each, terms[each]) for each in (126, 432) if each in terms), "")
    if tag in (211, 835, 836) and terms.get(40) == PEGGED:
        return terms.get(tag, "0")
    return terms.get(tag, "").removeprefix(POST_ONLY).strip() if tag == 18 else terms.get(tag, "")


def _holds(tag: int, value: str, has: str, terms: FixTerms) -> bool:
    """Whether a field says what is true of an order with these ``terms``, which ``has`` a value there."""
    if tag in (126, 432):
        return _expiry(tag, value) == has
    if tag == 54:
        return SIDES.get(value) == SIDES[has]
    if tag == 44:
        return Decimal(has) <= Decimal(value) if SIDES[terms[54]] == pb.SIDE_BUY else Decimal(has) >= Decimal(value)
    if tag == 211 and terms.get(18) == TRAILING:
        return Decimal(value).copy_abs() == Decimal(has).copy_abs()
    return Decimal(value) == Decimal(has) if tag in DECIMALS else value == has


def _expiry(tag: int, value: str) -> str:
    """ExpireTime or ExpireDate as reports have it: in whole milliseconds."""
    return format_time(min((parse_time if tag == 126 else parse_date)(value), MAX_INT64))
