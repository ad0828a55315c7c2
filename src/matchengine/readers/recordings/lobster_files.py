"""LOBSTER's own files: the messages and the order books of one trading day, as downloaded.

A message is an event of a resting order.  The same row of the other file has the book after it.  There are no headers.
"""

import math
import re
from collections.abc import Iterator
from decimal import Decimal
from enum import IntEnum
from functools import partial
from itertools import compress
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64, Side
from matchengine.readers.files import find_file
from matchengine.readers.recordings.order_entry import MAX_ORDER_ID, MAX_SIZE, BookLevels, Part, rank_of
from matchengine.readers.table_reader import CellParser, TableReader, TableWithoutHeader
from matchengine.readers.table_text import TableText
from matchengine.util.times import SECOND_NS

_DIRECTIONS: Final = {1: Side.BUY, -1: Side.SELL}
_LAST_KIND: Final = 7
_KIND_IN_NAME: Final = re.compile("message|orderbook", re.IGNORECASE)
MAX_LEVELS: Final = 1000


class LobsterFiles(NamedTuple):
    """The two files of one day."""

    messages: Path
    books: Path


class MessageKind(IntEnum):
    """Events that change the visible orders.  Hidden executions, auctions and halts (5 to 7) do not."""

    SUBMISSION = 1
    REDUCTION = 2
    DELETION = 3
    EXECUTION = 4


class LobsterMessage(NamedTuple):
    """One event.  ``side`` is that of the resting order, ``line`` counts the rows from 1."""

    line: int
    time_ns: int
    kind: MessageKind
    order_id: int
    quantity: int
    rank: int
    side: Side

    @property
    def part(self) -> Part:
        """The quantity of the order that the event is about."""
        return Part(self.rank, self.order_id, self.quantity)


def find_files(directory: Path) -> LobsterFiles | None:
    """The files in ``directory``, or None unless it has both; raises InputError for several days."""
    messages = find_file(directory, r".*_message_\d+\.csv(\.xz)?", r".*message.*\.csv.*", r".*message.*")
    if messages is None:
        return None
    name = messages.name.lower().replace("message", "orderbook")
    books = find_file(directory, re.escape(name), r".*order.?book.*")
    return LobsterFiles(messages, books) if books else None


def is_lobster_name(path: Path) -> bool:
    """Whether a file is named like one of the two files of a day."""
    return bool(_KIND_IN_NAME.search(path.name))


def find_pair(path: Path) -> LobsterFiles:
    """The files of the day to which the file ``path`` belongs; raises InputError if the other file is missing."""
    *_, kind = _KIND_IN_NAME.finditer(path.name)
    has_messages = kind[0].lower() == "message"
    name = path.name[: kind.start()] + ("orderbook" if has_messages else "message") + path.name[kind.end() :]
    # The directory may have other days, and only one of the two files may be compressed.
    stem = re.split(r"\.csv", name, flags=re.IGNORECASE)[0]
    other = find_file(path.parent, re.escape(name), rf"{re.escape(stem)}\.csv(\.\w+)?")
    if other is None:
        raise InputError(
            f"{path}: is neither a table of orders with the column cl_ord_id, nor a LOBSTER file with {name} beside "
            "it; a day needs both files, because the messages omit what happens beyond the recorded levels"
        )
    return LobsterFiles(path, other) if has_messages else LobsterFiles(other, path)


def parse_seconds(table: TableReader, text: str) -> int:
    """The parser for seconds after midnight; gives nanoseconds."""
    time_ns = round(Decimal(table.decimal(text)) * SECOND_NS)
    if abs(time_ns) > MAX_INT64:
        raise ValueError("is not a time in seconds after midnight")
    return time_ns


def read_messages(path: Path) -> tuple[list[LobsterMessage], int]:
    """The events that change the visible orders, and the number of all; raises InputError for a malformed line."""
    table = TableWithoutHeader.find(TableText.read(path))
    # Some downloads have a seventh column, which is not used.  A halt has the size 0, and a code for a price.
    columns: dict[str, CellParser] = {
        "time": partial(parse_seconds, table),
        "type": table.integer(1, _LAST_KIND),
        "order id": table.integer(-1, MAX_ORDER_ID, is_id=True),
        "size": table.integer(0, MAX_SIZE),
        "price": table.integer(-1, MAX_INT64),
        "direction": table.integer(-1, 1),
    }
    messages, submitted, line = [], set(), 0
    for line, (time, kind, order_id, quantity, price, direction) in enumerate(table.rows(columns), 1):
        if kind > MessageKind.EXECUTION:
            continue
        if not direction or order_id < 0 or quantity < 1 or price < 1:
            raise table.error(
                f"order id {order_id}, size {quantity}, price {price}, direction {direction}: an event of type {kind} "
                "needs an id from 0, a size and a price from 1, and the direction 1 or -1"
            )
        if kind == MessageKind.SUBMISSION:
            if order_id in submitted:
                raise table.error(f"order {order_id} was submitted before")
            submitted.add(order_id)
        side = _DIRECTIONS[direction]
        messages.append(LobsterMessage(line, time, MessageKind(kind), order_id, quantity, rank_of(side, price), side))
    return messages, line


class LobsterBooks:
    """The order book file.  ``levels`` is the depth of its books."""

    def __init__(self, path: Path) -> None:
        self._table = table = TableWithoutHeader.find(TableText.read(path))
        self.levels = max(1, math.ceil(sum(map(bool, table.first)) / 4))
        if self.levels > MAX_LEVELS:
            raise InputError(f"{path}: {self.levels} levels are above the limit of {MAX_LEVELS}")
        # An unused price level has the size 0, and a price that may be negative.
        cells = {"price": table.integer(-MAX_INT64, MAX_INT64), "size": table.integer(0, MAX_SIZE)}
        self._columns = {
            f"{side} {name} {level}": parse
            for level in range(1, self.levels + 1)
            for side in ("ask", "bid")
            for name, parse in cells.items()
        }

    def __iter__(self) -> Iterator[tuple[BookLevels, BookLevels]]:
        """Asks and bids of each book; raises InputError for a malformed line."""
        for row in self._table.rows(self._columns):
            yield self._levels(Side.SELL, row[0::4], row[1::4]), self._levels(Side.BUY, row[2::4], row[3::4])

    def _levels(self, side: Side, prices: tuple[int, ...], sizes: tuple[int, ...]) -> BookLevels:
        sign = rank_of(side, 1)
        if min(compress(prices, sizes), default=1) < 1:
            raise self._table.error(f"price {min(compress(prices, sizes))} of a level with a size is not above 0")
        return [(sign * price, size) for price, size in zip(prices, sizes, strict=True) if size]
