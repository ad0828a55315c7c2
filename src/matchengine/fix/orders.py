"""Translates the requests of clients to commands of the exchange.

Functions raise ValueError for what the exchange cannot do, with a text for the client.  Everything else is left to the
exchange, which names the first broken rule.
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final, TypeAlias

from matchengine.exchange.types import MAX_INT64
from matchengine.fix.codec import Message
from matchengine.fix.times import parse_date, parse_time
from matchengine.v1 import exchange_pb2 as pb

#: Fields of a protobuf message by their names.  To make it of these is quicker than to set them one by one.
_Fields: TypeAlias = dict[str, Any]

#: OrdType (40).
_ORD_TYPES: Final = {
    "1": pb.ORD_TYPE_MARKET,
    "2": pb.ORD_TYPE_LIMIT,
    "3": pb.ORD_TYPE_STOP,
    "4": pb.ORD_TYPE_STOP_LIMIT,
}
#: TimeInForce (59).
TIMES_IN_FORCE: Final = {
    "": pb.TIME_IN_FORCE_DAY,
    "0": pb.TIME_IN_FORCE_DAY,
    "1": pb.TIME_IN_FORCE_GTC,
    "2": pb.TIME_IN_FORCE_AT_THE_OPENING,
    "3": pb.TIME_IN_FORCE_IOC,
    "4": pb.TIME_IN_FORCE_FOK,
    "6": pb.TIME_IN_FORCE_GTD,
    "7": pb.TIME_IN_FORCE_AT_THE_CLOSE,
}
#: OrdType (40): an order whose price follows another one.
PEGGED: Final = "P"
#: ExecInst (18), which may have the first of these beside a peg.
_POST_ONLY: Final = "6"
PEGS: Final = {"R": pb.PEG_PRIMARY, "P": pb.PEG_MARKET, "M": pb.PEG_MIDPOINT}
TRAILING: Final = "a"
#: PegMoveType (835): the price does not follow the market.
FIXED: Final = "1"
#: PegOffsetType (836): hundredths of a percent.
BASIS_POINTS: Final = "1"


def check_account(message: Message, account: int) -> None:
    """Refuse a message that names another account."""
    named = message.get(1)
    if named and named != str(account):
        raise ValueError(f"Account(1) {named[:40]!r} is not {account}, the account of this session")


def command_of(message: Message, account: int, make: Callable[..., pb.Command] = pb.Command) -> pb.Command:
    """The command for a checked message of the types D, F, G or q; ``make`` makes it of its fields."""
    if 1 in message.values:
        check_account(message, account)
    if message.type == "D":
        return make(account=account, new_order=_order(message))
    symbol = message.get(55)
    if message.type == "F":
        return make(account=account, symbol=symbol, cancel={"orig_text_id": message.get(41)})
    if message.type == "G":
        return make(account=account, symbol=symbol, replace=_replacement(message))
    return make(account=account, symbol=symbol, cancel_all=_mass_cancel(message))


def _order(message: Message) -> _Fields:
    values = message.values
    time_in_force = TIMES_IN_FORCE[values.get(59, "")]
    order: _Fields = {
        "text_id": values[11],
        "symbol": values[55],
        "side": _side(message),
        "quantity": _quantity(message),
        "price": values.get(44, ""),
        "time_in_force": time_in_force,
    }
    if values[40] == PEGGED or values.get(18, _POST_ONLY) != _POST_ONLY or 211 in values:
        order |= _pegged(message)
    else:
        order["ord_type"] = _ORD_TYPES[values[40]]
    if 99 in values:
        order["stop_price"] = values[99]
    if 18 in values:
        order["post_only"] = _POST_ONLY in values[18]
    if 110 in values:
        order["min_quantity"] = values[110]
    if 111 in values:
        order["display_quantity"] = values[111]
    if time_in_force == pb.TIME_IN_FORCE_GTD:
        order["expire_time"] = _expire_time(message)
    elif 126 in values or 432 in values:
        # The order could live longer than its sender wants.
        raise ValueError("ExpireTime(126) and ExpireDate(432) need a TimeInForce(59) 6")
    return order


def peg_of(message: Message) -> str:
    """ExecInst (18) without post-only."""
    return message.get(18).replace(_POST_ONLY, "").strip()


def _pegged(message: Message) -> _Fields:
    """An order whose price comes from the best prices, or whose stop price follows the trades."""
    how, offset = peg_of(message), message.get(211)
    is_fixed = message.get(835) == FIXED
    is_trailing = how == TRAILING and bool(offset) and not is_fixed
    if message.get(40) != PEGGED or message.get(99) or not (is_trailing or how in PEGS):
        raise ValueError(
            "a trailing stop has OrdType(40) P, ExecInst(18) a and PegOffsetValue(211), other pegged orders have "
            "ExecInst(18) R, P or M; neither has a StopPx(99)"
        )
    if not is_trailing:
        if message.get(836) == BASIS_POINTS:
            raise ValueError("PegOffsetType(836) 1 is only for trailing stops")
        return {"ord_type": pb.ORD_TYPE_LIMIT, "peg": PEGS[how], "peg_offset": offset, "floating": not is_fixed}
    distance = offset.removeprefix("-")
    return {
        "ord_type": pb.ORD_TYPE_STOP_LIMIT if message.get(44) else pb.ORD_TYPE_STOP,
        "trail": f"{Decimal(distance) / 100:f}%" if message.get(836) == BASIS_POINTS else distance,
    }


def _expire_time(message: Message) -> int:
    if message.get(126) or message.get(432):
        time = parse_time(message.get(126)) if message.get(126) else parse_date(message.get(432))
        return min(time, MAX_INT64)
    raise ValueError("TimeInForce(59) 6 needs an ExpireTime(126) or an ExpireDate(432)")


def _replacement(message: Message) -> _Fields:
    values = message.values
    if values[11] == values[41]:
        # Reports about the order could not tell which of the two requests they answer.
        raise ValueError("ClOrdID(11) is that of the order; a replacement needs a new one")
    return {
        "orig_text_id": values[41],
        "text_id": values[11],
        # With a peg that stays, Price repeats the limit.  The order has got its price from the book, and keeps it.
        "price": "" if values.get(835) == FIXED else values.get(44, ""),
        "quantity": _quantity(message),
        "post_only": _POST_ONLY in values.get(18, ""),
    }


def _mass_cancel(message: Message) -> pb.CancelAll:
    is_for_symbol = message.get(530) == "1"
    if is_for_symbol != bool(message.get(55)):
        raise ValueError("MassCancelRequestType(530) is 1 with a Symbol(55), and 7 without one")
    return pb.CancelAll(symbol=message.get(55), side=_side(message) if message.get(54) else pb.SIDE_UNSPECIFIED)


def _side(message: Message) -> pb.Side:
    return pb.SIDE_BUY if message.values[54] == "1" else pb.SIDE_SELL


def _quantity(message: Message) -> str:
    quantity = message.values.get(38)
    # An empty quantity would leave that of the order as it is.
    if not quantity:
        raise ValueError("OrderQty(38) is missing")
    return quantity
