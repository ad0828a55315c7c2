"""Reads a file of candles, as Binance's public data and spreadsheets have them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from decimal import Decimal
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

from matchengine.errors import InputError
from matchengine.exchange.decimals import parse_units
from matchengine.exchange.layout import MAX_DECIMALS
from matchengine.exchange.types import MAX_INT64
from matchengine.gateways.web.candles import INTERVALS, MONTH
from matchengine.tools.replay.files import read_recording
from matchengine.tools.replay.table_reader import CellParser, TableReader, optional
from matchengine.tools.replay.table_times import parse_time, resolve_times
from matchengine.tools.venue_file.model import InstrumentEntry

#: A year of minutes from Binance has 527,040 lines and about 80 MB.
MAX_LINES: Final = 600_000
MAX_BYTES: Final = 200_000_000
_PROGRESS_LINES: Final = 100_000
_PRICES: Final = ("open", "high", "low", "close")
#: Of these names for a column, the first that the header has counts.
_TIMES: Final = ("open_time", "timestamp", "unix", "datetime", "date", "time")
_VOLUMES: Final = ("volume", "vol")
_NAMES: Final = {length_ms: name for name, length_ms in INTERVALS.items() if name != MONTH}


class FileCandle(NamedTuple):
    """Prices are in ticks, and the volume is in lots."""

    time_ms: int
    open: int
    high: int
    low: int
    close: int
    volume: int


class CandleFile(NamedTuple):
    """Candles in the order of their times, which are whole intervals apart.  ``interval`` is a name such as 1m."""

    interval: str
    candles: list[FileCandle]


def read_candles(path: Path, instrument: InstrumentEntry, on_progress: Callable[[str], None]) -> CandleFile:
    """The candles of a file, for an instrument; InputError names the line, the column, the value and the cause."""
    table = _open_table(path)
    lines, times, values = [], [], []
    for time, prices, volume in _rows(table, instrument):
        lines.append(table.line)
        times.append(time)
        values.append((*prices, volume))
        if not len(lines) % _PROGRESS_LINES:
            on_progress(f"reading {path}: {len(lines):,} candles")
    try:
        times_ms = resolve_times(times) if times else []
    except ValueError as error:
        raise InputError(f"{path}: from line {lines[0]} on, {error}") from None
    found: dict[int, tuple[int, FileCandle]] = {}
    for line, time_ms, value in zip(lines, times_ms, values, strict=True):
        candle = FileCandle(time_ms, *value)
        # Downloads that were joined often overlap.
        other, known = found.setdefault(time_ms, (line, candle))
        if known != candle:
            raise InputError(f"{path}: line {line}: this candle has the time of line {other}, but other values")
    order = sorted(found)
    interval = _interval(path, [(time_ms, found[time_ms][0]) for time_ms in order])
    return CandleFile(interval, [found[time_ms][1] for time_ms in order])


def _open_table(path: Path) -> TableReader:
    content = read_recording(path, MAX_BYTES)
    if max(content.count(b"\n"), content.count(b"\r")) > MAX_LINES:
        raise InputError(f"{path}: has more than {MAX_LINES:,} lines; use a part of it, or longer candles")
    table = TableReader(path, (), content)
    # Whatever stands above the numbers has to be a header: under unknown names, the order of the columns is unknown.
    has_no_header = table.line == 0 and len(table.first) > len(_PRICES) and table.first[1][:1].isdigit()
    return table if has_no_header else TableReader(path, _PRICES, content)


def _rows(table: TableReader, instrument: InstrumentEntry) -> Iterator[tuple[Any, list[int], int]]:
    """The time, the four prices and the volume of each row."""
    has_header = table.has_column("open")
    name = next(filter(table.has_column, _TIMES), "" if has_header else "time")
    if not name:
        raise table.error(f"the header has no column for the time; name it one of {', '.join(_TIMES)}")
    is_split = name == "date" and table.has_column("time")
    columns: dict[str, CellParser] = {name: str if is_split else parse_time}
    columns |= dict.fromkeys(_PRICES, partial(_ticks, table, instrument))
    if has_header or len(table.first) > len(columns):
        columns[next(filter(table.has_column, _VOLUMES), "volume")] = optional(partial(_lots, table, instrument.lot))
    if is_split:
        columns["time"] = str
    for time, first, high, low, last, *more in table.rows(columns, judge=lambda *_: None):
        if not low <= min(first, last) <= max(first, last) <= high:
            prices = zip(_PRICES, (first, high, low, last), strict=True)
            shown = (f"{column} {ticks * Decimal(instrument.tick):f}" for column, ticks in prices)
            raise table.error(f"{', '.join(shown)}: the open and the close are not between the low and the high")
        try:
            written = parse_time(f"{time} {more[-1]}") if is_split else time
        except ValueError as error:
            raise table.error(f"date and time {f'{time} {more[-1]}'[:40]!r} {error}") from None
        yield written, [first, high, low, last], (more[0] if more else 0) or 0


def _units(text: str) -> int:
    return parse_units(text, MAX_DECIMALS, MAX_INT64**3)[0]


def _ticks(table: TableReader, instrument: InstrumentEntry, text: str) -> int:
    price = _units(table.decimal(text))
    ticks, rest = divmod(price, _units(instrument.tick))
    if not price:
        raise ValueError("is not above 0")
    if rest:
        raise ValueError(
            f"is not a multiple of the tick {instrument.tick} of {instrument.symbol}; "
            "give the instrument a smaller tick, or round the prices"
        )
    low, high = instrument.rules.get("low_price"), instrument.rules.get("high_price")
    if low and price < _units(low):
        raise ValueError(f"is below the low_price {low} of {instrument.symbol}")
    if ticks > MAX_INT64 or (high and price > _units(high)):
        raise ValueError(f"is above the {f'high_price {high}' if high else 'highest price'} of {instrument.symbol}")
    return ticks


def _lots(table: TableReader, lot: str, text: str) -> int:
    volume = table.decimal(text)
    if volume.startswith("-"):
        raise ValueError("is below 0")
    return (_units(volume) + _units(lot) // 2) // _units(lot)


def _interval(path: Path, times: list[tuple[int, int]]) -> str:
    """The name of the smallest distance between ordered times, each of which comes with its line."""
    if len(times) < 2:
        raise InputError(f"{path}: has {len(times)} candles; at least 2 are needed to determine their interval")
    distances = [(later - earlier, line, other) for (earlier, other), (later, line) in pairwise(times)]
    length_ms = min(distances)[0]
    for distance_ms, line, other in distances:
        if distance_ms == length_ms and length_ms not in _NAMES:
            rule = f"which is not one of the intervals {', '.join(_NAMES.values())}"
        elif length_ms in _NAMES and distance_ms % length_ms:
            rule = f"which is not a multiple of the interval {_NAMES[length_ms]}"
        else:
            continue
        raise InputError(f"{path}: line {line}: the time is {distance_ms / 1000:.15g} s after line {other}, {rule}")
    return _NAMES[length_ms]
