"""Reads the rows of files of candles, and remembers where each one stands.

Rules of this file.  The files of one flow are read like one table: a date has the same reading in all of them, and
what has happened to several is noted once.
"""

import math
from array import array
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache, partial
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64
from matchengine.gateways.web.market.recorded_sums import SUM_DECIMALS, CandleSums
from matchengine.readers.table_reader import CellParser, TableReader
from matchengine.readers.table_times import WrittenTime, parse_time, resolve_times
from matchengine.up.flows.candle_columns import CandleColumns, find_columns
from matchengine.up.flows.candle_formats import PRICES, SUMS, open_table
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.venue_file.model import InstrumentEntry

#: Of all files of a flow.  Five years of minutes fit.
MAX_CANDLES: Final = 3_000_000
_PROGRESS_ROWS: Final = 100_000
#: What programs write for a value that is missing.
_MISSING: Final = frozenset(("", "null", "nan", "none", "na", "n/a", "#n/a", "-"))
#: A time in seconds has at least this many digits.
_TIME_DIGITS: Final = 9


class FileRows(NamedTuple):
    """The numbers of a file's rows among those of all files.  ``unit`` is what the user counts in it: line or row."""

    path: Path
    unit: str
    numbers: range


class NotedRows:
    """Counts the rows to which one thing has happened, and remembers the place of the first."""

    def __init__(self) -> None:
        self._count = 0
        self._first = ""

    def add(self, place: str) -> None:
        """Count a row."""
        self._count += 1
        self._first = self._first or place

    def notes(self, verb: str, rest: str) -> list[str]:
        """A note if there is any such row."""
        rows = "1 row" if self._count == 1 else f"{self._count:,} rows"
        return [f"{verb} {rows} {rest}, first {self._first}"] if self._count else []


class _Rounding:
    """Rounds numbers to whole multiples of ``unit``, and remembers the one that has changed most for its size."""

    def __init__(self, unit: str) -> None:
        self._unit = unit
        self._ratio = Decimal(unit).as_integer_ratio()
        self._worst_share = 0.0
        self._worst = ""

    def units(self, number: Decimal) -> int:
        """The nearest number of units; a half is rounded up."""
        numerator, denominator = number.as_integer_ratio()
        numerator *= self._ratio[1]
        denominator *= self._ratio[0]
        units = (2 * numerator + denominator) // (2 * denominator)
        change = abs(units * denominator - numerator)
        if change and change / numerator > self._worst_share:
            self._worst_share = change / numerator
            self._worst = f"{number} to {units * Decimal(self._unit):f}"
        return units

    def notes(self, what: str) -> list[str]:
        """A note if anything was rounded."""
        return [f"rounded {what} {self._unit}, at worst {self._worst}"] if self._worst else []


class CandleRows:
    """The rows with prices of the files ``paths``, numbered from 0 in the order of reading; raises InputError."""

    def __init__(
        self, paths: Sequence[Path], instrument: InstrumentEntry, on_event: OnEvent, *, has_volumes: bool = True
    ) -> None:
        self._has_volumes = has_volumes
        self._instrument = instrument
        self._on_event = on_event
        self._file_count = len(paths)
        self._prices = _Rounding(instrument.tick)
        self._volumes = _Rounding(instrument.lot)
        tick = Fraction(instrument.tick)
        self._min_ticks = math.ceil(Fraction(instrument.rules.get("low_price") or 0) / tick)
        self._max_ticks = Fraction(instrument.rules.get("high_price") or 0) // tick
        self._times: list[WrittenTime] = []
        #: What the user counts for each row, in the ``unit`` of its file.
        self._positions = array("I")
        #: The files about whose columns each note is.
        self._column_notes: dict[str, list[Path]] = {}
        self._skipped = NotedRows()
        self._without_volume = NotedRows()
        self.files: list[FileRows] = []
        #: The open, high, low and close of each row in ticks, and its volume in lots.
        self.columns: tuple[list[int], ...] = ([], [], [], [], [])
        #: The packed sums of each row, apart from its volume; empty for a row that lacks them.
        self.sums: list[bytes] = []
        for path in paths:
            self._read(open_table(path))
        self.times_ms = self._resolved_times()

    def place(self, number: int) -> str:
        """Where the user finds a row."""
        file = self._file_of(number)
        return self._among_files(f"{file.unit} {self._positions[number]}", file.path)

    def error(self, number: int, cause: str) -> InputError:
        """The error about a row."""
        file = self._file_of(number)
        return InputError(f"{file.path}: {file.unit} {self._positions[number]}: {cause}")

    def notes(self) -> list[str]:
        """What was ignored, skipped or rounded."""
        notes = [
            note if len(paths) == self._file_count else f"{note} (first in {paths[0]})"
            for note, paths in self._column_notes.items()
        ]
        notes += self._skipped.notes("skipped", "without prices")
        notes += self._without_volume.notes("found", "without a volume")
        notes += self._prices.notes("prices to the tick")
        return notes + self._volumes.notes("volumes to the lot")

    def _file_of(self, number: int) -> FileRows:
        return self.files[bisect_right(self.files, number, key=lambda file: file.numbers.stop)]

    def _among_files(self, place: str, path: Path) -> str:
        return f"{place} of {path}" if self._file_count > 1 else place

    def _resolved_times(self) -> list[int]:
        written, self._times = self._times, []
        try:
            return resolve_times(written) if written else []
        except ValueError as error:
            first = next(number for number, time in enumerate(written) if time.day_first != time.month_first)
            raise self.error(first, f"from here on, {error}") from None

    # --- rows ------------------------------------------------------------------------------

    def _read(self, table: TableReader) -> None:
        columns = find_columns(table, self._instrument.symbol)
        if not self._has_volumes:
            columns = columns._replace(volume=None, notes=[], sums=())
        for note in columns.notes:
            self._column_notes.setdefault(note, []).append(table.path)
        first = count = len(self._times)
        for time, values, sums in self._rows(table, columns):
            self._times.append(time)
            self.sums.append(sums)
            self._positions.append(table.position(table.line))
            for column, value in zip(self.columns, values, strict=True):
                column.append(value)
            count += 1
            if count > MAX_CANDLES:
                raise table.error(f"the files have more than {MAX_CANDLES:,} candles; use fewer, or longer candles")
            if not count % _PROGRESS_ROWS:
                self._on_event(VenueEvent("starting", f"reading {table.path}: {count:,} candles"))
        self.files.append(FileRows(table.path, table.UNIT, range(first, count)))

    def _rows(self, table: TableReader, columns: CandleColumns) -> Iterator[tuple[WrittenTime, tuple[int, ...], bytes]]:
        """The time of each row that has prices, with the four prices and the volume, and its packed sums."""
        time_name, *clock_name = columns.times
        read_time = _index_time if columns.is_index else parse_time
        parsers: dict[str, CellParser] = {time_name: str if clock_name else read_time}
        # An open is usually the close before it, and is then neither parsed nor stored again.
        parsers |= dict.fromkeys(PRICES, lru_cache(partial(self._ticks, table)))
        if columns.volume:
            parsers[columns.volume] = partial(self._lots, table)
        parsers |= dict.fromkeys([*columns.sums, *clock_name], str)
        for time, first, high, low, last, *more in table.rows(parsers, judge=lambda *_: None):
            written = _joined_time(table, f"{time} {more.pop()}") if clock_name else time
            if not (0 < low <= first <= high and low <= last <= high):
                self._require_no_prices(table, (first, high, low, last))
                self._skipped.add(self._among_files(table.place(table.line), table.path))
                continue
            volume = more[0] if more else 0
            if volume is None:
                self._without_volume.add(self._among_files(table.place(table.line), table.path))
            sums = _packed_sums(table, more[-len(SUMS) :], volume or 0) if columns.sums else b""
            yield written, (first, high, low, last, volume or 0), sums

    def _require_no_prices(self, table: TableReader, prices: tuple[int, int, int, int]) -> None:
        """Raise InputError for prices that make no candle, unless all are missing."""
        if all(prices):
            tick = Decimal(self._instrument.tick)
            shown = ", ".join(f"{name} {ticks * tick:f}" for name, ticks in zip(PRICES, prices, strict=True))
            raise table.error(f"{shown}: the open and the close are not between the low and the high")
        if any(prices):
            raise table.error(f"{PRICES[prices.index(0)]} is missing, although the row has other prices")

    # --- cells -----------------------------------------------------------------------------

    def _ticks(self, table: TableReader, text: str) -> int:
        """0 for a price that is missing."""
        if text.lower() in _MISSING:
            return 0
        instrument = self._instrument
        symbol = instrument.symbol
        price = table.number(text)
        if price <= 0:
            raise ValueError("is not above 0")
        ticks = self._prices.units(price)
        if not ticks:
            raise ValueError(f"is below half the tick {instrument.tick} of {symbol}; give it a smaller tick")
        if ticks < self._min_ticks:
            raise ValueError(f"is below the low_price {instrument.rules['low_price']} of {symbol}")
        if 0 < self._max_ticks < ticks:
            raise ValueError(f"is above the high_price {instrument.rules['high_price']} of {symbol}")
        if ticks > MAX_INT64:
            raise ValueError(f"is above the highest price of {symbol}")
        return ticks

    def _lots(self, table: TableReader, text: str) -> int | None:
        if text.lower() in _MISSING:
            return None
        volume = table.number(text)
        if volume < 0:
            raise ValueError("is below 0")
        return self._volumes.units(volume)


def _packed_sums(table: TableReader, cells: Sequence[str], volume: int) -> bytes:
    """Empty unless the cells could be Binance's.  That is no error, because the candle can be played without them."""
    try:
        notional, trades, bought, bought_notional = map(table.number, cells)
    except ValueError:
        return b""
    is_count = trades % 1 == 0 and trades >= (1 if volume else 0)
    if not (is_count and bought >= 0 and 0 <= bought_notional <= notional):
        return b""
    unit = 10**SUM_DECIMALS
    return CandleSums(
        0, round(notional * unit), int(trades), round(bought * unit), round(bought_notional * unit)
    ).pack()


def _index_time(text: str) -> WrittenTime:
    if len(text) < _TIME_DIGITS and text.replace(".", "", 1).isdigit():
        raise ValueError("may be the number of a row; give the column of the times the name time")
    return parse_time(text)


def _joined_time(table: TableReader, text: str) -> WrittenTime:
    try:
        return parse_time(text)
    except ValueError as error:
        raise table.error(f"date and time {text[:40]!r} {error}") from None
