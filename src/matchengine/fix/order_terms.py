"""The terms of an order as FIX fields, and whether a replacement repeats them.

Rules of this file.  A replacement changes only quantity, price and post-only.  Any other term that it names has to be
the order's.  The exchange is asked unless the session knows the same fields from an earlier message.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Final, TypeAlias

from matchengine.exchange.types import MAX_INT64
from matchengine.fix.codec import Message
from matchengine.fix.orders import BASIS_POINTS, FIXED, PEGGED, PEGS, TIMES_IN_FORCE, TRAILING, peg_of
from matchengine.fix.times import format_time, parse_date, parse_time
from matchengine.v1 import exchange_pb2 as pb

#: Values by their tags.
FixTerms: TypeAlias = dict[int, str]

#: In the order in which they are checked: a field that names a term says more than the type that follows from it.
_NAMES: Final = {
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
#: All but ExecInst and Price, which are terms only in part.
_TAGS: Final = frozenset(_NAMES) - {18, 44}
_DECIMALS: Final = frozenset({44, 99, 110, 111, 211})
#: The exchange keeps these only while a stop order waits, or a price follows the book.
_OF_TYPE: Final = frozenset({18, 40, 44, 99, 211, 835, 836})
#: Nodes of an older program do not tell these, and every replacement may have them.
_USUAL: Final = frozenset({40, 59})
_TIMES_IN_FORCE: Final = {value: code for code, value in TIMES_IN_FORCE.items() if code}
_PEGS: Final = {value: code for code, value in PEGS.items()}
_DAY: Final = "0"
_GTD: Final = "6"
#: Of so many open orders a session knows the terms.
_MOST_KNOWN: Final = 10_000


def terms_of(message: Message) -> FixTerms:
    """The terms that a new order has, or that a replacement names."""
    values = message.values
    terms = {tag: values[tag] for tag in _TAGS.intersection(values)}
    if 18 in values and (peg := peg_of(message)):
        terms[18] = peg
    if 44 in values and values.get(835) == FIXED:
        terms[44] = values[44]  # the limit of the peg, not the price that the order has got
    if 59 not in values and message.type == "D":
        terms[59] = _DAY
    return terms


def told_terms(order: pb.OrderResponse) -> FixTerms:
    """The terms of an open order, as far as its node tells them."""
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


class SentTerms:
    """The terms with which a session has sent its open orders, by their ClOrdIDs.

    An order is noted before it is executed, because the report of its end may come before the answer.
    """

    def __init__(self) -> None:
        self._known: dict[str, FixTerms] = {}

    def take(self, message: Message) -> bool:
        """Note an order or a replacement; False for a replacement that cannot be judged without the exchange."""
        terms = terms_of(message)
        if message.type == "G":
            sent = self._known.get(message.values[41])
            if sent is None or not terms.items() <= sent.items():
                return False
            terms = sent
        self._note(message.values[11], terms)
        return True

    def check(self, replacement: Message, order: pb.OrderResponse) -> None:
        """Note a replacement of an open order; ValueError if it names a term that the order does not have."""
        terms, sent = terms_of(replacement), self._known.get(replacement.get(41), {})
        told = {**told_terms(order), 54: str(order.side)}
        for tag in _NAMES:
            if tag not in terms or _is_same(tag, terms[tag], sent.get(tag)) or _holds(tag, terms[tag], order, told):
                continue
            has = told.get(tag) or sent.get(tag)
            if has or order.time_in_force or tag not in _USUAL:
                raise ValueError(f"{_NAMES[tag]}({tag}) {terms[tag]} {_rule(tag, has, order)}")
        self._note(replacement.get(11), sent | terms)

    def _note(self, name: str, terms: FixTerms) -> None:
        # If the name is in use, only the exchange knows which of the two orders will have it.
        if self._known.pop(name, None) is None and len(self._known) < _MOST_KNOWN:
            self._known[name] = terms

    def forget(self, name: str) -> None:
        """The order has ended or has another name, or the message with this name was rejected."""
        self._known.pop(name, None)

    def clear(self) -> None:
        """Forget all orders."""
        self._known.clear()


def _is_same(tag: int, value: str, other: str | None) -> bool:
    return other is not None and (Decimal(value) == Decimal(other) if tag in _DECIMALS else value == other)


def _holds(tag: int, value: str, order: pb.OrderResponse, told: FixTerms) -> bool:
    """Whether a field says what is true of the order, of which ``told`` has the fields."""
    if tag in (126, 432):
        time = min((parse_time if tag == 126 else parse_date)(value), MAX_INT64)
        # The status of an order has whole milliseconds.
        return bool(order.expire_time) and (time == order.expire_time or value == told.get(tag))
    if tag == 110:
        # The exchange does not keep the minimum: an order rests only after it has traded that much.
        return 0 < Decimal(value) <= Decimal(order.cum_qty)
    if tag == 59 and value == _GTD:
        # An order until the next midnight is told as a day order.
        return bool(order.expire_time)
    if tag == 211 and order.trail:
        value = value.removeprefix("-")
    return _is_same(tag, value, (order.price or None) if tag == 44 else told.get(tag))


def _rule(tag: int, has: str | None, order: pb.OrderResponse) -> str:
    """Why a field is refused, behind its name and value; ``has`` is the order's value, if one is known."""
    if tag in (126, 432) and order.expire_time:
        has = format_time(order.expire_time)
    if has:
        return f"is not the order's {has}, and a replacement cannot change it; cancel the order and send a new one"
    if not order.time_in_force:
        return "cannot be compared, because a node of an older program does not tell it; leave the field out"
    if tag in _OF_TYPE:
        remedy = f"leave it out, with OrdType(40) {told_terms(order)[40]}"
        return f"is not a term that the order has now, and a replacement cannot add it; {remedy}"
    return "is not a term of the order, and a replacement cannot add it; cancel the order and send a new one"
