"""Order flow from files, as tables."""

from array import array
from collections.abc import Collection
from operator import index
from os import PathLike
from pathlib import Path
from typing import Any, Final, SupportsIndex

import pyarrow as pa
import pyarrow.compute as pc

from matchengine.data.recorded_table import recorded_table
from matchengine.data.tables import decimals
from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64
from matchengine.readers.binary_formats import is_dbn
from matchengine.readers.files import StreamedFile
from matchengine.readers.recordings.databento import translate
from matchengine.readers.recordings.databento_csv import CsvRecording, is_databento
from matchengine.readers.recordings.dbn import DbnRecording
from matchengine.readers.recordings.flash import is_flash, read_flash
from matchengine.readers.recordings.lobster import load_lobster, load_lobster_files
from matchengine.readers.recordings.lobster_files import find_pair, is_lobster_name
from matchengine.readers.recordings.order_file import DECIMALS, REPLACE_TERMS, read_orders
from matchengine.readers.recordings.workload import Origins
from matchengine.readers.table_text import StreamedText
from matchengine.util.user_files import expand_home

#: Of the columns that have neither text, decimals nor ids.
_TYPES: Final = {
    "account": pa.uint32(),
    "take_profit": pa.bool_(),
    "time": pa.int64(),
    "message": pa.uint64(),
    "unexplained": pa.int64(),
}


def order_flow(
    path: str | PathLike[str],
    *,
    ignore: Collection[str] = (),
    instrument_id: int | None = None,
    partial_book: bool = False,
) -> pa.Table:
    """Read a recording of orders, and return a table with one row per command.

    ``path`` is Databento's order-by-order file (DBN or CSV), a day of LOBSTER data (its directory, or one of its two
    files), a CSV file with this table's columns, or a recording in the format of ``matchengine replay --format flash``.
    Recorded order ids are increased by one, because 0 is not a valid id.  A ``replace`` changes an order's price and
    open quantity, and moves it to the back of the queue; ``quantity_is_leaves`` and ``lose_place`` say so in its row.

    ``instrument_id`` chooses one of the instruments in Databento's file.  If there are several, the error lists them.
    A file that begins during the day, or has a gap, cannot give right books, and is refused unless ``partial_book`` is
    true.  Files of any size are read piece by piece, with a progress bar if that takes long and stderr is a terminal.

    The table of a recording also has ``time`` in nanoseconds, if the recording has times; ``message``, the number of
    the message that the row stands for; and ``unexplained``, the number of recorded executions for which the row has no
    trade, because price-time matching does not explain them.

    ``cl_ord_id`` is a string column if a CSV file contains a non-numeric id.  The file's ``symbol``, ``account``,
    ``stop_price``, ``take_profit``, ``trail``, ``activation_price`` and ``amount`` are kept.  Unless listed in
    ``ignore``, an unsupported column such as ``post_only`` is an error, and an unknown column is dropped with a
    warning.  Raises InputError, a ValueError, for a malformed file.
    """
    place = Path(expand_home(path))
    ignore = [ignore] if isinstance(ignore, str) else ignore
    table = _read(place, ignore, _checked_id(instrument_id), partial_book=partial_book)
    is_replace = pc.equal(table["action"], "replace")
    for name in REPLACE_TERMS:
        table = table.append_column(name, is_replace)
    return table


def _checked_id(instrument_id: object) -> int | None:
    if instrument_id is None:
        return None
    if not isinstance(instrument_id, SupportsIndex) or not 0 <= index(instrument_id) <= MAX_INT64:
        raise InputError(
            f"instrument_id {instrument_id!r:.40} is not a whole number from 0; "
            "without the argument, the error lists the numbers and symbols of a file with several"
        )
    return index(instrument_id)


def _read(place: Path, ignore: Collection[str], instrument_id: int | None, *, partial_book: bool) -> pa.Table:
    if place.is_dir():
        _require_no_choice(place, instrument_id)
        day = load_lobster(place, ignore)
        return recorded_table(day.workload, day.origins)
    if ".csv" in place.suffixes:
        place.stat()  # callers expect FileNotFoundError for a missing table
    file = StreamedFile(place)
    if is_dbn(file.head):
        return recorded_table(*translate(DbnRecording(file, instrument_id), partial_book=partial_book))
    if is_flash(file.head):
        _require_no_choice(place, instrument_id)
        flash = read_flash(file)
        return recorded_table(flash.workload, Origins(flash.sequences, array("q", [0]) * len(flash.sequences)))
    text = StreamedText(file)
    has_orders = text.mentions("cl_ord_id")
    if not has_orders and is_databento(text):
        return recorded_table(*translate(CsvRecording(text, instrument_id), partial_book=partial_book))
    _require_no_choice(place, instrument_id)
    if not has_orders and is_lobster_name(place):
        day = load_lobster_files(find_pair(place))
        return recorded_table(day.workload, day.origins)
    return pa.table({name: _array(name, values) for name, values in read_orders(text, ignore).items()})


def _require_no_choice(place: Path, instrument_id: int | None) -> None:
    if instrument_id is not None:
        raise InputError(f"{place}: is not one of Databento's files, which alone have an instrument_id; omit it")


def _array(name: str, values: list[Any]) -> pa.Array:
    if name in DECIMALS:
        return decimals(values)
    if name == "cl_ord_id" and not (values and isinstance(values[0], str)):
        return pa.array(values, pa.uint64())
    return pa.array(values, _TYPES.get(name, pa.string()))
