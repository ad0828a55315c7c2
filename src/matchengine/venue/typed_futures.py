"""The futures terms of commands and the futures part of reports, between decimal strings and packed records."""

from typing import Final, cast

from matchengine.exchange.codec import AMOUNT_DECIMALS, FuturesTerms, amount_fields
from matchengine.exchange.decimals import (
    format_entry_price,
    format_mark,
    format_quantity,
    format_rare_units,
    parse_units,
)
from matchengine.exchange.full_reports import FullReport, FuturesPart
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import MAX_INT64, ExecType, FuturesFlag, Reason
from matchengine.v1 import exchange_pb2 as pb

_SCOPES: Final = {
    pb.ORDER_SCOPE_ALL: 0,
    pb.ORDER_SCOPE_BOOK: FuturesFlag.ONLY_BOOK,
    pb.ORDER_SCOPE_CONDITIONAL: FuturesFlag.ONLY_CONDITIONAL,
}
#: The exchange rejects these two, which stand for values that this version does not know.
_UNKNOWN_SCOPE: Final = FuturesFlag.ONLY_BOOK | FuturesFlag.ONLY_CONDITIONAL
_UNKNOWN_POSITION_SIDE: Final = 255

#: The flags that have a field of their own, by its name.
_TERMS: Final = {
    "reduce_only": int(FuturesFlag.REDUCE_ONLY),
    "close_position": int(FuturesFlag.CLOSE_POSITION),
    "by_mark": int(FuturesFlag.BY_MARK),
    "ends_with_position": int(FuturesFlag.ENDS_WITH_POSITION),
}
_REPORTED: Final = _TERMS | {
    "conditional": int(FuturesFlag.CONDITIONAL),
    "liquidation": int(FuturesFlag.LIQUIDATION),
    "isolated": int(FuturesFlag.ISOLATED),
    "hedge_mode": int(FuturesFlag.HEDGE_MODE),
}


def packed_terms(given: pb.FuturesTerms) -> FuturesTerms | None:
    """The terms of a command, or None if they say nothing."""
    flags = _SCOPES.get(given.scope, _UNKNOWN_SCOPE)
    for field, flag in _TERMS.items():
        if getattr(given, field):
            flags |= flag
    position_side = packed_position_side(given.position_side)
    return FuturesTerms(flags, position_side) if flags or position_side else None


def packed_position_side(side: int) -> int:
    """The value of an open enum, as a record can hold it."""
    return side if 0 <= side < _UNKNOWN_POSITION_SIDE else _UNKNOWN_POSITION_SIDE


def packed_amount(text: str) -> dict[str, int]:
    """The fields of a command that moves an amount, which may be below 0."""
    units, reason = parse_units(text.removeprefix("-"), AMOUNT_DECIMALS, MAX_INT64 * 10**AMOUNT_DECIMALS)
    if reason not in (Reason.NONE, Reason.QUANTITY_ZERO):
        return {"invalid": reason}
    return amount_fields(-units if text.startswith("-") else units)


def write_futures(
    message: pb.FuturesReport, report: FullReport, instrument: Instrument | None, asset: str, decimals: int
) -> None:
    """Write the futures part of a report into an empty message; the asset has this many ``decimals``."""
    part = report.futures
    assert part is not None
    if report.exec_type == ExecType.MOVEMENT:
        message.event = cast("pb.FuturesEvent", report.ord_status)
    message.asset = asset
    message.amount = format_rare_units(part.amount, decimals)
    message.wallet = format_rare_units(part.wallet, decimals)
    message.cross_wallet = format_rare_units(part.cross_wallet, decimals)
    if part.flags:
        for field, flag in _REPORTED.items():
            if part.flags & flag:
                setattr(message, field, True)
    if instrument is not None:
        _write_position(message, part, instrument, decimals)


def _write_position(message: pb.FuturesReport, part: FuturesPart, instrument: Instrument, decimals: int) -> None:
    message.leverage = part.leverage
    message.linked_order_id = part.linked_order_id
    message.mark_price = format_mark(instrument, part.mark)
    message.position_side = cast("pb.PositionSide", part.position_side)
    message.position = format_quantity(instrument, part.position)
    message.entry_price = format_entry_price(instrument, part.cost, decimals, part.position)
    message.break_even_price = format_entry_price(instrument, part.break_even_cost, decimals, part.position)
    message.unrealized_profit = format_rare_units(part.unrealized_profit, decimals)
    message.realized_profit = format_rare_units(part.realized_profit, decimals)
    message.isolated_wallet = format_rare_units(part.isolated_wallet, decimals)
