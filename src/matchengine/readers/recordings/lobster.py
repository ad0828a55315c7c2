"""Directories with a LOBSTER day: LOBSTER's own files, or the day rearranged as order entry.

A rearranged day has ``commands``, ``trades`` (the real fills) and ``book`` (the real books, with any number of levels).
Prices are in 1/10000 dollar.
"""

import math
import re
from array import array
from bisect import bisect_right
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from matchengine.errors import InputError
from matchengine.exchange.layout import MAX_SYMBOL_BYTES
from matchengine.exchange.types import MAX_INT64, Side
from matchengine.readers.binary_formats import check_file_not_binary
from matchengine.readers.files import find_file
from matchengine.readers.recordings.lobster_day import translate
from matchengine.readers.recordings.lobster_files import MAX_LEVELS, LobsterFiles, find_files, parse_seconds
from matchengine.readers.recordings.workload import (
    MAX_UINT64,
    BookRow,
    Origins,
    ReplayWorkload,
    cancel,
    new_order,
    reduce,
)
from matchengine.readers.table_reader import CellParser, TableReader, TableWithHeader, one_of, optional
from matchengine.readers.table_text import TableText
from matchengine.util.column_names import column_key

PRICE_DECIMALS: Final = 4

_COMMANDS_HEADER: Final = ("seq", "command", "order_id", "side", "price", "qty")
TRADES_HEADER: Final = ("seq", "taker_id", "maker_id", "price", "qty")
_SIDES: Final = {"B": Side.BUY, "S": Side.SELL}
#: At the beginning of a name, before an underscore.
_SYMBOL: Final = re.compile(rf"[A-Z0-9.]{{1,{MAX_SYMBOL_BYTES}}}(?=_|$)")


class LobsterRecording(msgspec.Struct, frozen=True):
    """A loaded day; ``trades`` are (seq, taker, maker, price, quantity) in the order in which they happened."""

    workload: ReplayWorkload
    sequences: array[int]
    trades: tuple[tuple[int, ...], ...]
    origins: Origins


def load_lobster(directory: Path, ignore: Collection[str] = ()) -> LobsterRecording:
    """Read ``directory``, without the columns ``ignore`` of its commands; raises InputError for a malformed file."""
    if not directory.is_dir():
        check_file_not_binary(directory)
        raise InputError(f"{directory}: is not a directory, which the lobster format requires; unpack an archive first")
    if files := find_files(directory):
        return load_lobster_files(files)
    origins, commands = _load_commands(_table(directory, "commands", _COMMANDS_HEADER), ignore)
    sequences = origins.messages
    books = tuple(_load_books(_table(directory, "book", ("seq",)), sequences))
    trades = tuple(_load_trades(_table(directory, "trades", TRADES_HEADER), sequences))
    workload = ReplayWorkload(_symbol(directory.name), PRICE_DECIMALS, commands, books)
    return LobsterRecording(workload, sequences, trades, origins)


def load_lobster_files(files: LobsterFiles) -> LobsterRecording:
    """Read a day in LOBSTER's own files; raises InputError for a malformed file."""
    day = translate(files)
    workload = ReplayWorkload(_symbol(files.messages.stem), PRICE_DECIMALS, day.commands, day.books)
    return LobsterRecording(workload, day.sequences, day.trades, day.origins)


def _symbol(name: str) -> str:
    found = _SYMBOL.match(name.upper())
    return found[0] if found else "LOBSTER"


def _table(directory: Path, stem: str, required: Sequence[str]) -> TableWithHeader:
    path = find_file(directory, rf"{stem}\.csv", rf"{stem}\.csv\.xz", rf"(.*[\W_])?{stem}([\W_].*)?")
    if path is None:
        raise InputError(
            f"{directory}: contains neither a pair of LOBSTER's files, with message and orderbook in their names as in "
            f"AAPL_2012-06-21_34200000_57600000_message_10.csv, nor the {stem}.csv of a rearranged day; "
            "for a recording in another format, name its file"
        )
    return TableWithHeader.find(TableText.read(path), required)


def _load_commands(table: TableReader, ignore: Collection[str]) -> tuple[Origins, bytes]:
    columns: dict[str, CellParser] = {
        "seq": table.integer(0, MAX_UINT64),
        "command": one_of("NEW", "REDUCE", "CANCEL", "IOC"),
        "order_id": table.integer(0, MAX_INT64, is_id=True),
        "side": one_of(*_SIDES),
        "price": optional(table.integer(0, MAX_INT64)),
        "qty": optional(table.integer(0, MAX_INT64)),
        "time": partial(_time_ns, table),
        "origin": str.lower,
    }
    origins = Origins()
    commands = []
    previous = -1
    for seq, kind, order_id, side, price, quantity, time_ns, origin in table.rows(columns, ignore):
        previous = _rising(table, seq, previous)
        origins.add(seq, time_ns, unexplained=int(origin == "unmatched"))
        if kind == "CANCEL":
            commands.append(cancel(order_id))
        elif not quantity:
            raise table.error(f"{kind} needs a qty above 0")
        elif kind == "REDUCE":
            commands.append(reduce(order_id, quantity))
        elif not price:
            raise table.error(f"{kind} needs a price above 0")
        else:
            commands.append(new_order(order_id, _SIDES[side], price, quantity, ioc=kind == "IOC"))
    if len(origins.times_ns) < len(commands):
        del origins.times_ns[:]
    return origins, b"".join(commands)


def _time_ns(table: TableReader, text: str) -> int | None:
    """The column is optional and may have any remark, so a cell that is not in seconds is no error."""
    try:
        return parse_seconds(table, text)
    except ValueError:
        return None


def _load_trades(table: TableReader, sequences: array[int]) -> Iterator[tuple[int, ...]]:
    columns = {name: table.integer(0, MAX_UINT64, is_id=name.endswith("_id")) for name in TRADES_HEADER}
    for trade in table.rows(columns, ignore=table.first):
        _check_reached(table, trade[0], sequences)
        yield trade


def _load_books(table: TableWithHeader, sequences: array[int]) -> Iterator[BookRow]:
    named = sum(column_key(name).startswith(("ask", "bid")) for name in table.first)
    levels = max(1, math.ceil(named / 4))
    if levels > MAX_LEVELS:
        raise table.error(f"{levels} levels are above the limit of {MAX_LEVELS}")
    columns = {"seq": table.integer(0, MAX_UINT64)} | {
        f"{side}_{what}_{level}": optional(table.integer(0, MAX_INT64))
        for level in range(1, levels + 1)
        for side in ("ask", "bid")
        for what in ("price", "qty")
    }
    table.require(columns)
    previous = -1
    for seq, *values in table.rows(columns, ignore=table.first):
        previous = _rising(table, seq, previous)
        _check_reached(table, seq, sequences)
        yield BookRow(
            bisect_right(sequences, seq),
            seq,
            tuple(zip(values[0::4], values[1::4], strict=True)),
            tuple(zip(values[2::4], values[3::4], strict=True)),
        )


def _rising(table: TableReader, seq: int, previous: int) -> int:
    if seq <= previous:
        raise table.error(f"seq {seq} is not above the previous one, {previous}")
    return seq


def _check_reached(table: TableReader, seq: int, sequences: array[int]) -> None:
    if not sequences or seq > sequences[-1]:
        raise table.error(f"seq {seq} comes after the last of the {len(sequences)} commands; their file is truncated")
