"""Opens a file of candles as a table, whether it is CSV, JSON, Feather or Parquet.

Rules of this file.  The content decides the format, never the name.  The other formats become CSV, so that one reader
judges all values.
"""

import csv
import io
import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.readers.files import read_recording
from matchengine.readers.table_reader import TableReader, TableWithHeader, TableWithoutHeader
from matchengine.readers.table_text import WholeText, decode_table
from matchengine.util.extras import MissingExtraError, needs_extra

#: A year of minutes from Binance has 527,040 lines and about 80 MB.
MAX_LINES: Final = 600_000
MAX_BYTES: Final = 200_000_000
PRICES: Final = ("open", "high", "low", "close")
#: The order of values that have no names.
COLUMNS: Final = ("time", *PRICES, "volume")
#: Binance's candles have these after the close time, and then one that is unused.
SUMS: Final = ("quote_volume", "count", "taker_buy_volume", "taker_buy_quote_volume")
BINANCE_COLUMNS: Final = (*COLUMNS, "close_time", *SUMS, "ignore")
_FEATHER: Final = b"ARROW1"
_PARQUET: Final = b"PAR1"
#: A list of lists or of objects.
_JSON: Final = re.compile(r"\s*\[\s*[\[\]{]")
#: A header that names the columns in the order which they have without one.  Only some of Binance's files have it.
_BINANCE_HEADER: Final = re.compile(r"open_time,open,high,low,close,volume[a-z_,]*")


class _ConvertedTable(TableWithHeader):
    """The user's file has rows, and neither lines nor a header among them."""

    UNIT = "row"

    def position(self, line: int) -> int:
        """See :class:`TableReader`."""
        return max(1, line - 1)


class CsvFile(NamedTuple):
    """A user's file as CSV, to which it may have been converted."""

    path: Path
    text: str
    is_converted: bool

    def with_header(self, required: Sequence[str]) -> TableWithHeader:
        """The table whose header has these columns; raises InputError."""
        text = WholeText(self.path, self.text)
        return _ConvertedTable.find(text, required, ",") if self.is_converted else TableWithHeader.find(text, required)


def read_as_csv(path: Path) -> CsvFile:
    """The file in any of the formats; raises InputError."""
    content = read_recording(path, MAX_BYTES)
    if content.startswith((_FEATHER, _PARQUET)):
        return CsvFile(path, decode_table(path, _from_arrow(path, content)), is_converted=True)
    text = decode_table(path, content)
    if _JSON.match(text):
        return CsvFile(path, _from_json(path, text), is_converted=True)
    return CsvFile(path, text, is_converted=False)


def open_table(path: Path) -> TableReader:
    """A table with a header that has the prices, or without any header; raises InputError."""
    file = read_as_csv(path)
    if file.is_converted:
        return file.with_header(PRICES)
    _check_length(path, max(file.text.count("\n"), file.text.count("\r")), "lines")
    # Whatever stands above the numbers has to be a header: under unknown names, the order of the columns is unknown.
    if _begins_with_candle(file):
        return TableWithoutHeader.find(WholeText(path, _BINANCE_HEADER.sub("", file.text)))
    table = file.with_header(PRICES)
    table.skip_subheaders()
    return table


def _begins_with_candle(file: CsvFile) -> bool:
    _, line, cells = WholeText(file.path, file.text).find_numbers()
    return line == 1 and len(cells) > len(PRICES) and cells[1][:1].isdigit()


def _check_length(path: Path, count: int, unit: str = "rows") -> None:
    if count > MAX_LINES:
        raise InputError(f"{path}: has more than {MAX_LINES:,} {unit}; use a part of it, or longer candles")


def _from_json(path: Path, document: str) -> str:
    try:
        rows = json.loads(document, parse_float=str, parse_int=str)
    except (ValueError, RecursionError) as error:
        raise InputError(f"{path}: is not JSON: {error}") from None
    _check_length(path, len(rows))
    first = rows[0] if rows else COLUMNS
    header = [*first] if isinstance(first, dict) else _names_of_cells(len(first))
    text = io.StringIO()
    writer = csv.writer(text)
    writer.writerow(header)
    for number, row in enumerate(rows, 1):
        if type(row) is not type(first):
            raise InputError(f"{path}: row {number}: {row!r:.40} does not have the form of row 1")
        writer.writerow(map(row.get, header) if isinstance(row, dict) else row[: max(len(header), len(COLUMNS))])
    return text.getvalue()


def _names_of_cells(count: int) -> Sequence[str]:
    return ("open_time", *BINANCE_COLUMNS[1:]) if count == len(BINANCE_COLUMNS) else COLUMNS[:count]


def _from_arrow(path: Path, content: bytes) -> bytes:
    name = "Feather" if content.startswith(_FEATHER) else "Parquet"
    try:
        with needs_extra("data"):
            import pyarrow as pa  # noqa: PLC0415 - an optional package
            from pyarrow import csv as arrow_csv  # noqa: PLC0415
            from pyarrow import parquet  # noqa: PLC0415
    except MissingExtraError as error:
        raise InputError(f"{path}: is a {name} file, and {error}") from None
    text = io.BytesIO()
    try:
        source = pa.BufferReader(content)
        table = pa.ipc.open_file(source).read_all() if name == "Feather" else parquet.ParquetFile(source).read()
        _check_length(path, table.num_rows)
        # Without its zone a time is in UTC, and needs no database of zones, which Windows lacks.
        fields = [
            field.with_type(pa.timestamp(field.type.unit)) if pa.types.is_timestamp(field.type) else field
            for field in table.schema
        ]
        arrow_csv.write_csv(table.cast(pa.schema(fields)), text)
    except (pa.ArrowException, OSError) as error:
        raise InputError(f"{path}: cannot be read as a {name} file of candles: {error}") from None
    return text.getvalue()
