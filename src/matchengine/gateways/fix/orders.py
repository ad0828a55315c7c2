"""Translates the requests of clients to commands of the exchange.

Rules of this file.  A field that changes what an order means is honoured, or refused by its name; all others are
ignored.  Functions raise ValueError for what the exchange cannot do, with a text for the client.  Everything else is
left to the exchange, which names the first broken rule.
"""

from collections.abc import Callable, Mapping
from decimal import Decimal
from itertools import filterfalse
from typing import Any, Final

from matchengine.exchange.types import MAX_INT64
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.dictionary import LAST_TAG
from matchengine.gateways.fix.messages import CANCEL, DECIMALS, NEW_ORDER, REPLACE
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.tags import TAG_NAMES, Tag
from matchengine.gateways.fix.times import parse_date, parse_time
from matchengine.v1 import exchange_pb2 as pb

#: Fields of a protobuf message by their names.  To make it of these is quicker than to set them one by one.
type _Fields = dict[str, Any]

#: OrderID (37) of an order that has none.
NO_ORDER: Final = "NONE"
#: Side (54).  The exchange does not distinguish a short sale from another one.
SIDES: Final = {"1": pb.SIDE_BUY, "2": pb.SIDE_SELL, "5": pb.SIDE_SELL, "6": pb.SIDE_SELL}
SHORT_SIDES: Final = ("5", "6")
#: MassCancelRequestType (530).
_FOR_SYMBOL: Final = "1"
#: OrdType (40).
ORD_TYPES: Final = {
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
#: OrdType (40): market if touched, a take-profit order.  FIX 4.4 has no type for one with a limit, so this is both.
IF_TOUCHED: Final = "J"
_MARKET: Final = "1"
LIMIT: Final = "2"
#: ExecInst (18), which may have the first of these beside a peg.
POST_ONLY: Final = "6"
PEGS: Final = {"R": pb.PEG_PRIMARY, "P": pb.PEG_MARKET, "M": pb.PEG_MIDPOINT}
TRAILING: Final = "a"
#: PegMoveType (835): the price does not follow the market.
FIXED: Final = "1"
#: PegOffsetType (836): hundredths of a percent.
BASIS_POINTS: Final = "1"
#: ExecInst (18) that asks for nothing, or for what the exchange does anyway: not held, work, held, OK to cross, no
#: change on corporate actions, and to stay through a failure or a halt.
_IDLE_INSTRUCTIONS: Final = frozenset("125BEFHJ")
_INSTRUCTIONS: Final = frozenset({POST_ONLY, TRAILING, *PEGS})

#: The values that are offered, of fields to which FIX gives more.
_OFFERED: Final = {
    54: ("Side", [*SIDES]),
    40: ("OrdType", [*ORD_TYPES, IF_TOUCHED, PEGGED]),
    59: ("TimeInForce", [code for code in TIMES_IN_FORCE if code]),
    121: ("ForexReq", ["N"]),
    423: ("PriceType", ["2"]),
    530: ("MassCancelRequestType", ["1", "7"]),
    836: ("PegOffsetType", ["0", BASIS_POINTS]),
}
#: Fields that would change an order unless they are 0.
_NOT_OFFERED: Final = {
    12: "Commission",
    65: "SymbolSfx",
    168: "EffectiveTime",
    192: "OrderQty2",
    210: "MaxShow",
    218: "Spread",
    232: "NoStipulations",
    236: "Yield",
    388: "DiscretionInst",
    389: "DiscretionOffsetValue",
    516: "OrderPercent",
    625: "TradingSessionSubID",
    640: "Price2",
    837: "PegLimitType",
    838: "PegRoundDirection",
    847: "TargetStrategy",
    849: "ParticipationRate",
}
#: The tags of FIX 4.4 whose values cannot keep a message from being executed as it is.
_HARMLESS: Final = frozenset(range(LAST_TAG + 1)) - {*DECIMALS, *_OFFERED, *_NOT_OFFERED}
#: The types of orders that need a field.  In all others, 0 there stands for "none".
_NEEDED_BY: Final[dict[int, tuple[str, ...]]] = {Tag.Price: ("2", "4"), Tag.StopPx: ("3", "4", IF_TOUCHED)}
_NEVER_ZERO: Final = DECIMALS - {Tag.OrderQty}
#: The fields of a new order that take the value of a tag as it is.
_AMOUNTS: Final = {Tag.StopPx: "stop_price", Tag.MinQty: "min_quantity", Tag.MaxFloor: "display_quantity"}


def check_account(message: Message, settings: SessionSettings) -> None:
    """Refuse a message that names another account."""
    named = message.values.get(Tag.Account)
    if named and named not in (settings.account_name, str(settings.account)):
        raise ValueError(f"Account(1) {named[:40]!r} is not {account_of(settings)}, the account of this session")


def account_of(settings: SessionSettings) -> str:
    """Account (1), as the client of a session knows it."""
    return settings.account_name or str(settings.account)


def is_offered(instrument: pb.Instrument) -> bool:
    """Whether a client of FIX can trade an instrument."""
    return not (instrument.delisted or instrument.contract_asset)


def is_in_contract(order: pb.OrderResponse) -> bool:
    """Whether an order is one in futures, which does not exist for a client of FIX."""
    return order.last_report.HasField("futures")


def id_in(message: Message, tag: int, name: str) -> int:
    """The id of the exchange in the field ``name``; 0 if it has none."""
    text = message.get(tag)
    if text in ("", NO_ORDER):
        return 0
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise ValueError(f"{name}({tag}) {text[:40]} is not an id of this exchange, which are numbers")
    return int(text)


def plain_request(message: Message) -> Message:
    """A checked message of the types D, F, G or q, with numbers as the exchange reads them and no idle values."""
    # Whatever else a request to cancel says, the order is safer without it.
    if message.type == CANCEL:
        return message
    values = dict(message.values)
    for tag in filterfalse(_HARMLESS.__contains__, message.values):
        value = message.values[tag]
        if tag in DECIMALS:
            values[tag] = plain_number(value)
            if tag in _NEVER_ZERO and is_zero(value):
                _drop_zero(values, tag)
        elif tag not in _OFFERED or value not in _OFFERED[tag][1]:
            _check_offered(message, tag)
    if Tag.ExecInst in values and (instructions := set(values.pop(Tag.ExecInst).split()) - _IDLE_INSTRUCTIONS):
        if unknown := instructions - _INSTRUCTIONS:
            raise ValueError(f"ExecInst(18) {min(unknown)} is not one of {', '.join(sorted(_INSTRUCTIONS))}")
        values[Tag.ExecInst] = " ".join(sorted(instructions))
    return Message(message.begin, message.type, values)


def check_values(message: Message, offered: Mapping[int, tuple[str, list[str]]]) -> None:
    """Refuse other values than those ``offered``, which has them by tag, with the name of the field."""
    values = message.values
    for tag, (name, some) in offered.items():
        if tag in values and values[tag] not in some:
            raise ValueError(f"{name}({tag}) {values[tag][:40]} is not one of {', '.join(some)}")


def _drop_zero(values: dict[int, str], tag: int) -> None:
    """Remove a field whose 0 stands for "none"."""
    if tag == Tag.MaxFloor:
        raise ValueError("MaxFloor(111) 0 would hide the whole order; leave the field out, or show a part")
    if values.get(Tag.OrdType) not in _NEEDED_BY.get(tag, ()):
        del values[tag]


def _check_offered(message: Message, tag: int) -> None:
    check_values(message, _OFFERED)
    if tag > LAST_TAG:
        raise ValueError(f"tag {tag} is not a field of FIX 4.4, and could change the order; leave it out")
    if not is_zero(value := message.values[tag]):
        raise ValueError(f"{_NOT_OFFERED[tag]}({tag}) {value[:40]} is not offered; leave the field out")


def plain_number(text: str) -> str:
    """FIX allows ``23.`` and ``.5``."""
    return f"{Decimal(text):f}"


def is_zero(number: str) -> bool:
    """Whether a decimal number is 0."""
    return not number.strip("-0.")


def command_of(message: Message, settings: SessionSettings, make: Callable[..., pb.Command] = pb.Command) -> pb.Command:
    """The command for what :func:`plain_request` has returned; ``make`` makes it of its fields."""
    if settings.is_read_only:
        raise ValueError("this session is read-only: it cannot send, change or cancel orders")
    check_account(message, settings)
    account = settings.account
    if message.type == NEW_ORDER:
        return make(account=account, new_order=_preventing(_order(message), settings))
    symbol = message.get(Tag.Symbol)
    if message.type == CANCEL:
        return make(account=account, symbol=symbol, cancel={"orig_text_id": message.get(Tag.OrigClOrdID)})
    if message.type == REPLACE:
        return make(account=account, symbol=symbol, replace=_preventing(_replacement(message), settings))
    return make(account=account, symbol=symbol, cancel_all=_mass_cancel(message))


def _preventing(order: _Fields, settings: SessionSettings) -> _Fields:
    """An order or a replacement with the session's self-trade prevention."""
    return order | {"self_trade": int(settings.self_trade)} if settings.self_trade else order


def _order(message: Message) -> _Fields:
    values = message.values
    kind, time_in_force = values[Tag.OrdType], TIMES_IN_FORCE[values.get(Tag.TimeInForce, "")]
    order: _Fields = {
        "text_id": values[Tag.ClOrdID],
        "symbol": values[Tag.Symbol],
        "side": SIDES[values[Tag.Side]],
        "price": values.get(Tag.Price, ""),
        "time_in_force": time_in_force,
        **_size(message),
    }
    if kind == PEGGED or values.get(Tag.ExecInst, POST_ONLY) != POST_ONLY or Tag.PegOffsetValue in values:
        order |= _pegged(message)
    else:
        if kind == IF_TOUCHED:
            order |= {"ord_type": _stop_type(message), "take_profit": True}
        else:
            order["ord_type"] = ORD_TYPES[kind]
        for tag, kinds in _NEEDED_BY.items():
            if kind in kinds and tag not in values:
                raise ValueError(f"OrdType(40) {kind} needs a {TAG_NAMES[tag]}({tag})")
    for tag in _AMOUNTS.keys() & values.keys():
        order[_AMOUNTS[tag]] = values[tag]
    if Tag.ExecInst in values:
        order["post_only"] = POST_ONLY in values[Tag.ExecInst]
    if time_in_force == pb.TIME_IN_FORCE_GTD:
        order["expire_time"] = _expire_time(message)
    elif Tag.ExpireTime in values or Tag.ExpireDate in values:
        # The order could live longer than its sender wants.
        raise ValueError("ExpireTime(126) and ExpireDate(432) need a TimeInForce(59) 6")
    return order


def peg_of(message: Message) -> str:
    """ExecInst (18) without post-only."""
    return message.get(Tag.ExecInst).replace(POST_ONLY, "").strip()


def _pegged(message: Message) -> _Fields:
    """An order whose price comes from the best prices, or whose stop price follows the trades."""
    how, offset = peg_of(message), message.get(Tag.PegOffsetValue)
    is_fixed = message.get(Tag.PegMoveType) == FIXED
    is_trailing = how == TRAILING and bool(offset) and not is_fixed
    if message.get(Tag.OrdType) != PEGGED or message.get(Tag.StopPx) or not (is_trailing or how in PEGS):
        raise ValueError(
            "a trailing stop has OrdType(40) P, ExecInst(18) a and PegOffsetValue(211), other pegged orders have "
            "ExecInst(18) R, P or M; neither has a StopPx(99)"
        )
    if not is_trailing:
        if message.get(Tag.PegOffsetType) == BASIS_POINTS:
            raise ValueError("PegOffsetType(836) 1 is only for trailing stops")
        return {"ord_type": pb.ORD_TYPE_LIMIT, "peg": PEGS[how], "peg_offset": offset, "floating": not is_fixed}
    distance = offset.removeprefix("-")
    return {
        "ord_type": _stop_type(message),
        "trail": f"{Decimal(distance) / 100:f}%" if message.get(Tag.PegOffsetType) == BASIS_POINTS else distance,
    }


def _stop_type(message: Message) -> pb.OrdType:
    return pb.ORD_TYPE_STOP_LIMIT if message.get(Tag.Price) else pb.ORD_TYPE_STOP


def _expire_time(message: Message) -> int:
    time, date = message.get(Tag.ExpireTime), message.get(Tag.ExpireDate)
    if time or date:
        return min(parse_time(time) if time else parse_date(date), MAX_INT64)
    raise ValueError("TimeInForce(59) 6 needs an ExpireTime(126) or an ExpireDate(432)")


def _replacement(message: Message) -> _Fields:
    values = message.values
    if values[Tag.ClOrdID] == values[Tag.OrigClOrdID]:
        # Reports about the order could not tell which of the two requests they answer.
        raise ValueError("ClOrdID(11) is unchanged; a replacement needs a new one")
    return {
        "orig_text_id": values[Tag.OrigClOrdID],
        "text_id": values[Tag.ClOrdID],
        # With a peg that stays, Price repeats the limit.  The order has got its price from the book, and keeps it.
        "price": "" if values.get(Tag.PegMoveType) == FIXED else values.get(Tag.Price, ""),
        "post_only": POST_ONLY in values.get(Tag.ExecInst, ""),
        **_size(message),
    }


def _mass_cancel(message: Message) -> pb.CancelAll:
    is_for_symbol = message.get(Tag.MassCancelRequestType) == _FOR_SYMBOL
    if is_for_symbol != bool(message.get(Tag.Symbol)):
        raise ValueError("MassCancelRequestType(530) is 1 with a Symbol(55), and 7 without one")
    return pb.CancelAll(symbol=message.get(Tag.Symbol), side=SIDES.get(message.get(Tag.Side), pb.SIDE_UNSPECIFIED))


def _can_be_by_amount(message: Message) -> bool:
    kind = message.get(Tag.OrdType)
    is_ioc = TIMES_IN_FORCE[message.get(Tag.TimeInForce)] == pb.TIME_IN_FORCE_IOC
    never_rests = kind == _MARKET or (kind == LIMIT and is_ioc)
    return never_rests and is_zero(message.get(Tag.OrderQty))


def _size(message: Message) -> _Fields:
    """The quantity, or the amount to spend or to raise."""
    values = message.values
    if amount := values.get(Tag.CashOrderQty):
        if message.type != NEW_ORDER or not _can_be_by_amount(message):
            raise ValueError(
                f"CashOrderQty(152) {amount} is only for a new market order, or a new limit order with "
                "TimeInForce(59) 3, without an OrderQty(38)"
            )
        return {"amount": amount}
    # An empty quantity would leave that of the order as it is.
    if Tag.OrderQty not in values:
        raise ValueError("OrderQty(38) is missing")
    return {"quantity": values[Tag.OrderQty]}
