"""The terms of an order as FIX fields, and whether a request to change or cancel it repeats them.

Rules of this file.  A replacement changes only quantity, price and post-only.  Any other term that a request names has
to be the order's.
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
    PEGGED,
    PEGS,
    SIDES,
    TIMES_IN_FORCE,
    TRAILING,
    peg_of,
)
from matchengine.gateways.fix.times import format_time, parse_date, parse_time
from matchengine.v1 import exchange_pb2 as pb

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
#: The exchange keeps these only while a stop order waits, or a price follows the book.
_OF_TYPE: Final = frozenset({18, 40, 44, 99, 211, 835, 836})
#: Nodes of an older version do not report these, and every replacement may have them.
_USUAL: Final = frozenset({40, 59})
_TIMES_IN_FORCE: Final = {value: code for code, value in TIMES_IN_FORCE.items() if code}
_PEGS: Final = {value: code for code, value in PEGS.items()}
_DAY: Final = "0"
_GTD: Final = "6"
#: OrderID (37) of an order that has none.
NO_ORDER: Final = "NONE"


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


def reported_terms(order: pb.OrderResponse) -> FixTerms:
    """The terms of an open order, as far as its node reports them."""
    terms = {40: _ord_type(order)} if order.time_in_force else {}
    if order.stop_price:
        terms[99] = order.stop_price
    if order.peg:
        terms |= {40: PEGGED, 18: _PEGS[order.peg], 211: order.peg_offset or "0", 835: "0", 836: "0"}
    elif order.trail.endswith("%"):
        terms |= {18: TRAILING, 211: f"{Decimal(order.trail[:-1]).scaleb(2):f}", 835: "0", 836: BASIS_POINTS}
    elif order.trail:
        terms |= {18: TRAILING, 211: order.trail, 835: "0", 836: "0"}
    if order.time_in_force:
        terms[59] = _TIMES_IN_FORCE[order.time_in_force]
    if order.time_in_force == pb.TIME_IN_FORCE_GTD:
        terms[126] = format_time(order.expire_time)
    if order.display_quantity:
        terms[111] = order.display_quantity
    return terms


def _ord_type(order: pb.OrderResponse) -> str:
    if order.trail:
        return PEGGED
    if order.stop_price:
        return "4" if order.price else "3"
    return "2" if order.price else "1"


def check_terms(terms: FixTerms, known: FixTerms, order: pb.OrderResponse) -> None:
    """Raise ValueError if a request names ``terms`` that an open order does not have.

    ``known`` has those with which the order was sent, of which the exchange does not keep all.
    """
    reported = {**reported_terms(order), 37: str(order.order_id), 55: order.symbol, 54: str(order.side)}
    for tag in _NAMES:
        if tag not in terms or _is_same(tag, terms[tag], known.get(tag)) or _holds(tag, terms[tag], order, reported):
            continue
        has = reported.get(tag) or known.get(tag)
        if has or order.time_in_force or tag not in _USUAL:
            raise ValueError(f"{_NAMES[tag]}({tag}) {terms[tag]} {_rule(tag, has, order)}")


def _is_same(tag: int, value: str, other: str | None) -> bool:
    return other is not None and (Decimal(value) == Decimal(other) if tag in DECIMALS else value == other)


def _holds(tag: int, value: str, order: pb.OrderResponse, reported: FixTerms) -> bool:
    """Whether a field says what is true of the order, of which ``reported`` has the fields."""
    if tag in (126, 432):
        time = min((parse_time if tag == 126 else parse_date)(value), MAX_INT64)
        # The status of an order has whole milliseconds.
        return bool(order.expire_time) and (time == order.expire_time or value == reported.get(tag))
    if tag == 54:
        return SIDES.get(value) == order.side
    if tag == 110:
        # The exchange does not keep the minimum: an order rests only after it has traded that much.
        return 0 < Decimal(value) <= Decimal(order.cum_qty)
    if tag == 59 and value == _GTD:
        # An order until the next midnight is reported as a day order.
        return bool(order.expire_time)
    if tag == 211 and order.trail:
        value = value.removeprefix("-")
    return _is_same(tag, value, (order.price or None) if tag == 44 else reported.get(tag))


def _rule(tag: int, has: str | None, order: pb.OrderResponse) -> str:
    """Why a field is refused, behind its name and value; ``has`` is the order's value, if one is known."""
    if tag in (126, 432) and order.expire_time:
        has = format_time(order.expire_time)
    if tag in _IDENTITY:
        return f"is not the order's {has}"
    if has:
        return f"is not the order's {has}, and a replacement cannot change it; cancel the order and send a new one"
    if not order.time_in_force:
        return "cannot be compared, because a node of an older version does not report it; leave the field out"
    if tag in _OF_TYPE:
        remedy = f"leave it out, with OrdType(40) {reported_terms(order)[40]}"
        return f"is not a term that the order has now, and a replacement cannot add it; {remedy}"
    return "is not a term of the order, and a replacement cannot add it; cancel the order and send a new one"
