"""Finds the time and the volume among the columns of a file of candles.

Rules of this file.  A column whose name looks like a time, a price or a volume is read, or the user is told its name.
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from matchengine.readers.table_reader import TableReader, TableWithHeader
from matchengine.up.flows.candle_formats import BINANCE_COLUMNS, COLUMNS, PRICES, SUMS
from matchengine.util.column_names import column_key

#: Of these names for a column, the first that the header has counts.
_TIMES: Final = ("open_time", "timestamp", "unix", "datetime", "date", "time", "unix_timestamp", "gmt_time")
_VOLUMES: Final = ("volume", "vol")
#: What pandas and yfinance write above the index of a table.  These and the patterns are spelled as by ``column_key``.
_INDEXES: Final = ("", "price", "index", "unnamed0", "indexlevel0")
_VOLUME_IN: Final = re.compile(r"vol(?:ume)?(?!atil)(?:in)?(.+)|(.+?)vol(?:ume)?")
#: Binance has "base asset volume", and CryptoCompare "volumefrom".
_BASES: Final = ("base", "baseasset", "from")
_USUAL_QUOTE: Final = re.compile(r".*usd.?|eur|gbp|jpy|quote|quoteasset|to|currency")
#: Binance's own files have these beside "open_time" and "volume", where they leave no doubt.
_BINANCE_EXTRAS: Final = ("close_time", "quote_volume", "taker_buy_volume", "taker_buy_quote_volume")
#: How programs spell the columns of ``SUMS`` when they save Binance's candles.
_SUM_NAMES: Final = (
    re.compile(r"quote(asset)?vol(ume)?"),
    re.compile(r"(trades?)?count|(n|num|numberof)?trades"),
    re.compile(r"takerbuy(base)?(asset)?(vol(ume)?)?"),
    re.compile(r"takerbuyquote(asset)?(vol(ume)?)?"),
)
_LOOKS_NEEDED: Final = re.compile(r"open|high|low|close|vol|qty|quantity|amount|size|time|date|unix|^[tohlcv]$")


class CandleColumns(NamedTuple):
    """Names as the header has them; ``notes`` are for the user."""

    #: One column, or a date and a time of day.
    times: list[str]
    #: Whether the time is only presumed to be in its column, which may have the numbers of the rows instead.
    is_index: bool
    volume: str | None
    notes: list[str]
    #: The columns to read after the volume, which end with those of ``SUMS``; empty unless the file has all of them.
    sums: Sequence[str] = ()


def find_columns(table: TableReader, symbol: str) -> CandleColumns:
    """The columns for the instrument ``symbol``; raises InputError if none has the time."""
    if not isinstance(table, TableWithHeader):
        volume = "volume" if len(table.first) >= len(COLUMNS) else None
        sums: Sequence[str] = ("close_time", *SUMS) if len(table.first) == len(BINANCE_COLUMNS) else ()
        return CandleColumns(["time"], is_index=False, volume=volume, notes=_volume_notes(volume), sums=sums)
    times = [*filter(table.has_column, _TIMES)][:1]
    if times == ["date"] and table.has_column("time"):
        times.append("time")
    is_index = not times
    if is_index:
        index = next((at for at, name in enumerate(table.first) if column_key(name) in _INDEXES), None)
        if index is None:
            raise table.error(f"the header has no column for the time; name it one of {', '.join(_TIMES)}")
        table.first[index] = "time"
        times = ["time"]
    volume = next(filter(table.has_column, _VOLUMES), None) or _base_volume(table.first, symbol)
    notes = _volume_notes(volume)
    sums = _sum_columns(table.first) if volume else ()
    known = [*times, *PRICES, volume or "volume", *sums]
    is_binances = bool(sums) or (times == ["open_time"] and volume == "volume")
    if is_binances:
        known += _BINANCE_EXTRAS
    if ignored := table.other_columns(known, _LOOKS_NEEDED):
        notes.append(f"ignored the columns {', '.join(ignored)}")
    return CandleColumns(times, is_index, volume, notes, sums)


def _sum_columns(header: list[str]) -> Sequence[str]:
    found = [[name for name in header if pattern.fullmatch(column_key(name))] for pattern in _SUM_NAMES]
    return [name for (name,) in found] if all(len(names) == 1 for names in found) else ()


def _base_volume(header: list[str], symbol: str) -> str | None:
    """Of columns such as Volume BTC and Volume USDT, the one that counts the base asset."""
    units = {name: found[1] or found[2] for name in header if (found := _VOLUME_IN.fullmatch(column_key(name)))}
    for name, unit in units.items():
        if unit in _BASES or (len(unit) > 1 and column_key(symbol).startswith(unit)):
            return name
    # The file is of another pair.  Of two volumes, one beside the quote asset's has to be the base asset's.
    others = [name for name, unit in units.items() if not _USUAL_QUOTE.fullmatch(unit)]
    return others[0] if len(units) == 2 and len(others) == 1 else None


def _volume_notes(volume: str | None) -> list[str]:
    if volume is None:
        return ["found no column volume, so each trade has the minimum size"]
    return [] if volume in _VOLUMES else [f"read the volume from {volume}"]
