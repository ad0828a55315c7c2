"""Order flow from files, as tables."""

from array import array
from collections.abc import Collection
from decimal import Decimal
from os import PathLike
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from matchengine.data.tables import DIGITS, decimals
from matchengine.exchange.codec import unpack_commands
from matchengine.exchange.types import CommandType, Side, TimeInForce
from matchengine.readers.files import read_recording
from matchengine.readers.recordings.databento import is_databento, load_databento
from matchengine.readers.recordings.flash import is_flash, load_flash
from matchengine.readers.recordings.lobster import load_lobster, load_lobster_files
from matchengine.readers.recordings.lobster_files import find_pair, is_lobster_name
from matchengine.readers.recordings.order_file import (
    COLUMNS,
    DECIMALS,
    ORIGINS,
    REPLACE_TERMS,
    read_orders,
)
from matchengine.readers.recordings.workload import Origins, ReplayWorkload
from matchengine.readers.table_text import TableText, decode_table
from matchengine.util.user_files import expand_home

_ACTIONS: Final = {
    CommandType.NEW: "new",
    CommandType.CANCEL: "cancel",
    CommandType.CANCEL_ALL: "clear",
    CommandType.REDUCE: "reduce",
    CommandType.REPLACE: "replace",
}
#: Of the columns that have neither text, decimals nor ids.
_TYPES: Final = {
    "account": pa.uint32(),
    "take_profit": pa.bool_(),
    "time": pa.int64(),
    "message": pa.uint64(),
    "unexplained": pa.int64(),
}


def order_flow(path: str | PathLike[str], *, ignore: Collection[str] = ()) -> pa.Table:
    """Read a recording of orders, and return a table with one row per command.

    ``path`` is a day of LOBSTER data (its directory, or one of its two files), Databento's order-by-order CSV file, a
    CSV file with this table's columns, or a recording in the format of ``matchengine replay --format flash``.  Recorded
    order ids are increased by one, because 0 is not a valid id.  A ``replace`` changes an order's price and open
    quantity, and moves it to the back of the queue; ``quantity_is_leaves`` and ``lose_place`` say so in its row.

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
    table = _read(place, ignore)
    is_replace = pc.equal(table["action"], "replace")
    for name in REPLACE_TERMS:
        table = table.append_column(name, is_replace)
    return table


def _read(place: Path, ignore: Collection[str]) -> pa.Table:
    if place.is_dir():
        day = load_lobster(place, ignore)
        return _table_of(day.workload, day.origins)
    if ".csv" in place.suffixes:
        place.stat()  # callers expect FileNotFoundError for a missing table
    content = read_recording(place)
    if is_flash(content):
        flash = load_flash(place, content)
        return _table_of(flash.workload, Origins(flash.sequences, array("q", [0]) * len(flash.sequences)))
    text = TableText(place, decode_table(place, content))
    del content  # a day's recording is large
    if not text.mentions("cl_ord_id"):
        if is_databento(text):
            return _table_of(*load_databento(text))
        if is_lobster_name(place):
            day = load_lobster_files(find_pair(place))
            return _table_of(day.workload, day.origins)
    return pa.table({name: _array(name, values) for name, values in read_orders(text, ignore).items()})


def _table_of(workload: ReplayWorkload, origins: Origins) -> pa.Table:
    places = workload.price_decimals
    rows = [
        (
            _ACTIONS[CommandType(each.type)],
            each.cl_ord_id or each.orig_cl_ord_id,
            Side(each.side).name.lower() if each.side else None,
            Decimal(each.price).scaleb(-places) if each.price else None,
            each.quantity or None,
            ("ioc" if each.time_in_force == TimeInForce.IOC else "gtc") if each.ord_type else None,
        )
        for each in unpack_commands(workload.commands)
    ]
    columns = zip(*rows, strict=True) if rows else [()] * len(COLUMNS)
    types = (
        pa.string(),
        pa.uint64(),
        pa.string(),
        pa.decimal128(DIGITS, places),
        pa.decimal128(DIGITS, 0),
        pa.string(),
    )
    table = pa.table([pa.array(*each) for each in zip(columns, types, strict=True)], names=COLUMNS)
    for name, values in zip(ORIGINS, (origins.times_ns, origins.messages, origins.unexplained), strict=True):
        if len(values) == len(table):
            table = table.append_column(name, pa.array(values, _TYPES[name]))
    return table


def _array(name: str, values: list[Any]) -> pa.Array:
    if name in DECIMALS:
        return decimals(values)
    if name == "cl_ord_id" and not (values and isinstance(values[0], str)):
        return pa.array(values, pa.uint64())
    return pa.array(values, _TYPES.get(name, pa.string()))
