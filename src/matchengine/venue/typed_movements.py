"""Packed movements as messages with decimal strings."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from matchengine.exchange.decimals import format_rare_units
from matchengine.exchange.full_reports import unpack_amount
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.movements import MOVEMENT_ROW
from matchengine.v1 import journal_pb2 as pb
from matchengine.venue.typed_records import Assets

#: The symbol of an instrument by its number, or ``""``.
type FindSymbol = Callable[[int], str]

#: A record as words of 32 bits, of which the second and the third name an asset and an instrument.
_WORDS: Final = MOVEMENT_ROW.size // 4


def symbols_of(instruments: Mapping[int, Instrument]) -> FindSymbol:
    """What finds the symbols of these instruments."""
    return lambda number: instruments[number].symbol if number in instruments else ""


def numbers_in(records: bytes) -> tuple[set[int], set[int]]:
    """The numbers of the assets and of the instruments that packed movements name; 0 stands for no instrument."""
    words = memoryview(records).cast("I")
    return set(words[1::_WORDS]), set(words[2::_WORDS])


def wire_movements(records: bytes, symbol: FindSymbol, assets: Assets) -> list[pb.Movement]:
    """Packed movements as messages; LookupError for a missing asset."""
    return [_message(fields, symbol, assets) for fields in MOVEMENT_ROW.iter_unpack(records)]


def _message(fields: tuple[Any, ...], symbol: FindSymbol, assets: Assets) -> pb.Movement:
    account, asset_number, instrument, other_account, sequence, index, time, order_id, trade_id, number = fields[:10]
    amount, balance, reserved = map(unpack_amount, fields[10:13])
    kind, has_other_account, source_size, source = fields[13:]
    asset = assets[asset_number]
    return pb.Movement(
        account=account,
        asset=asset.symbol,
        kind=kind,
        amount=format_rare_units(amount, asset.decimals),
        balance=format_rare_units(balance, asset.decimals),
        reserved=format_rare_units(reserved, asset.decimals) if reserved else "",
        sequence=sequence,
        index=index,
        exchange_time=time,
        symbol=symbol(instrument),
        order_id=order_id,
        trade_id=trade_id,
        other_account=other_account if has_other_account else None,
        source=source[:source_size].decode(),
        number=number,
    )
