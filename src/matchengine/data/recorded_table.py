"""The commands of a translated recording as a table, without a step in Python for each row."""

from collections.abc import Mapping
from typing import Final

import numpy as np
import pyarrow as pa

from matchengine.book.cells import Array
from matchengine.book.rows import COMMAND
from matchengine.data.tables import DIGITS
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.readers.recordings.order_file import COLUMNS, ORIGINS
from matchengine.readers.recordings.workload import Origins, ReplayWorkload

_ACTIONS: Final = {
    CommandType.NEW.value: "new",
    CommandType.CANCEL.value: "cancel",
    CommandType.CANCEL_ALL.value: "clear",
    CommandType.REDUCE.value: "reduce",
    CommandType.REPLACE.value: "replace",
}
_SIDES: Final = {Side.BUY.value: "buy", Side.SELL.value: "sell"}
#: By the byte that they share with the type of the order.  Recordings have only limit orders.
_TIMES_IN_FORCE: Final = {OrdType.LIMIT | TimeInForce.GTC << 4: "gtc", OrdType.LIMIT | TimeInForce.IOC << 4: "ioc"}
#: The texts of one array have less than 2 GiB.
_ROWS_IN_A_CHUNK: Final = 2**28


def recorded_table(workload: ReplayWorkload, origins: Origins) -> pa.Table:
    """The ``COLUMNS``, and the ``ORIGINS`` that the recording has."""
    commands = np.frombuffer(workload.commands, COMMAND)
    columns = [
        _words(commands["type"], _ACTIONS),
        # A command has at most one of the two.
        _numbers(commands["cl_ord_id"] | commands["orig_cl_ord_id"]),
        _words(commands["side"], _SIDES),
        _decimals(commands["price"], workload.price_decimals),
        _decimals(commands["quantity"], 0),
        _words(commands["how"], _TIMES_IN_FORCE),
    ]
    table = pa.table(columns, names=COLUMNS)
    for name, values in zip(ORIGINS, (origins.times_ns, origins.messages, origins.unexplained), strict=True):
        if len(values) == len(table):
            table = table.append_column(name, _numbers(np.asarray(values)))
    return table


def _numbers(values: Array) -> pa.Array:
    """An array on the same memory."""
    return pa.Array.from_buffers(pa.from_numpy_dtype(values.dtype), len(values), [None, pa.py_buffer(values)])


def _words(codes: Array, words: Mapping[int, str]) -> pa.ChunkedArray:
    """The word of each byte, or null."""
    by_code = pa.array([words.get(code) for code in range(256)], pa.string())
    places = _numbers(codes.copy())
    starts = range(0, len(places) or 1, _ROWS_IN_A_CHUNK)
    return pa.chunked_array([by_code.take(places.slice(start, _ROWS_IN_A_CHUNK)) for start in starts])


def _decimals(units: Array, places: int) -> pa.Array:
    """Decimals from their units, which are not negative.  0 becomes null."""
    halves = np.zeros((len(units), 2), np.int64)
    halves[:, 0] = units
    has_value = np.packbits(halves[:, 0] != 0, bitorder="little")
    buffers = [pa.py_buffer(has_value), pa.py_buffer(halves.reshape(-1))]
    return pa.Array.from_buffers(pa.decimal128(DIGITS, places), len(units), buffers)
