"""The rows of LOBSTER's own files.  ``lobster_rows.pxd`` lets Cython compile it.

A message is an event of a resting order.  The same row of the other file has the book after it.  There are no headers.
"""

import math
from array import array
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64
from matchengine.readers.recordings.lobster_files import MAX_LEVELS, parse_seconds
from matchengine.readers.recordings.order_entry import MAX_ORDER_ID, MAX_SIZE, Part
from matchengine.readers.table_cells import CellRows, NumberCells, TimeCells
from matchengine.readers.table_reader import TableReader, TableWithoutHeader
from matchengine.readers.table_text import TableText

#: Types 2 and 3 are a reduction and a deletion.  Hidden executions, auctions and halts (5 to 7) are left out.
_SUBMISSION: Final = 1
_EXECUTION: Final = 4
_LAST_TYPE: Final = 7
#: Some downloads have a seventh column, which is not used.
_COLUMNS: Final = ("time", "type", "order id", "size", "price", "direction")


class Message(Part):
    """An event that changes a visible order.  ``is_buy`` is about the resting order; ``line`` counts rows from 1."""

    __slots__ = ("is_buy", "is_execution", "is_submission", "line", "time_ns")

    line: int
    time_ns: int
    is_submission: bool
    is_execution: bool
    is_buy: bool


class Messages:
    """The message file, of whose ``count`` rows the ``events`` change visible orders.  Raises InputError."""

    def __init__(self, path: Path) -> None:
        self.events: list[Message] = []
        self.count = 0
        self.submitted: set[int] = set()
        table = TableWithoutHeader.find(TableText.read(path))
        with table.cells(_COLUMNS) as rows:
            self._read(table, rows)

    def _read(self, table: TableReader, rows: CellRows) -> None:
        times = TimeCells("time", rows.places["time"], partial(parse_seconds, table))
        types = rows.numbers("type", table.integer(1, _LAST_TYPE))
        # A halt has the size 0, and a code for a price.
        order_ids = rows.numbers("order id", table.integer(-1, MAX_ORDER_ID, is_id=True))
        sizes = rows.numbers("size", table.integer(0, MAX_SIZE))
        prices = rows.numbers("price", table.integer(-1, MAX_INT64))
        directions = rows.numbers("direction", table.integer(-1, 1))
        while (cells := rows.next()) is not None:
            self.count += 1
            message = Message.__new__(Message)
            message.line = self.count
            message.time_ns = times.read(cells)
            kind = types.read(cells)
            message.order_id = order_ids.read(cells)
            message.quantity = sizes.read(cells)
            message.price = prices.read(cells)
            direction = directions.read(cells)
            if kind <= _EXECUTION:
                self._add(message, kind, direction)

    def _add(self, message: Message, kind: int, direction: int) -> None:
        if not direction or message.order_id < 0 or message.quantity < 1 or message.price < 1:
            raise ValueError(
                f"order id {message.order_id}, size {message.quantity}, price {message.price}, direction {direction}: "
                f"an event of type {kind} needs an id from 0, a size and a price from 1, and the direction 1 or -1"
            )
        message.is_submission = kind == _SUBMISSION
        message.is_execution = kind == _EXECUTION
        message.is_buy = direction > 0
        if message.is_submission:
            if message.order_id in self.submitted:
                raise ValueError(f"order {message.order_id} was submitted before")
            self.submitted.add(message.order_id)
        self.events.append(message)


def open_books(path: Path) -> tuple[TableReader, int]:
    """The order book file, and the depth of its books; raises InputError."""
    table = TableWithoutHeader.find(TableText.read(path))
    depth = max(1, math.ceil(sum(map(bool, table.first)) / 4))
    if depth > MAX_LEVELS:
        raise InputError(f"{path}: {depth} levels are above the limit of {MAX_LEVELS}")
    return table, depth


def book_columns(depth: int) -> list[str]:
    """The names that errors give the columns of the order book file."""
    levels = range(1, depth + 1)
    return [f"{side} {name} {level}" for level in levels for side in ("ask", "bid") for name in ("price", "size")]


class RecordedSide:
    """One side of the latest recorded book: the ranks and sizes of its ``count`` levels, the best first."""

    def __init__(self, table: TableReader, rows: CellRows, depth: int, *, is_buy: bool) -> None:
        self.depth = depth
        self.count = 0
        self.ranks = array("q", [0]) * depth
        self.sizes = array("q", [0]) * depth
        self._sign = -1 if is_buy else 1
        side = "bid" if is_buy else "ask"
        # An unused price level has the size 0, and a price that may be negative.
        self._price_cells = _columns(rows, f"{side} price", depth, table.integer(-MAX_INT64, MAX_INT64))
        self._size_cells = _columns(rows, f"{side} size", depth, table.integer(0, MAX_SIZE))

    def read(self, cells: list[str]) -> None:
        """Take the levels of a row; raises ValueError."""
        self.count = 0
        for level in range(self.depth):
            prices = self._price_cells[level]
            sizes = self._size_cells[level]
            price = prices.read(cells)
            size = sizes.read(cells)
            if not size:
                continue
            if price < 1:
                raise ValueError(f"price {price} of a level with a size is not above 0")
            self.ranks[self.count] = self._sign * price
            self.sizes[self.count] = size
            self.count += 1

    def size_at(self, rank: int) -> int:
        """The size of the level with this rank, or 0."""
        for level in range(self.count):
            if self.ranks[level] == rank:
                return self.sizes[level]
        return 0


def _columns(rows: CellRows, name: str, depth: int, parse: Callable[[str], int]) -> list[NumberCells]:
    return [rows.numbers(f"{name} {level}", parse) for level in range(1, depth + 1)]
