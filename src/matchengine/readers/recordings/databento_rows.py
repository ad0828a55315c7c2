"""The rows of Databento's order-by-order files (the schema ``mbo``), and the events that they form.

The rules here hold for CSV and for DBN.  ``databento_rows.pxd`` lets Cython compile the file.
"""

import re
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Final

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64
from matchengine.readers.recordings.order_entry import Part
from matchengine.readers.table_reader import one_of
from matchengine.util.times import EPOCH

#: The record type of the schema ``mbo``.
ORDER_BY_ORDER: Final = 160
#: A raw price counts units of this decimal place.
RAW_DECIMALS: Final = 9
#: Databento's flags: the last row of an event, a row of a snapshot, and a row after a gap in the feed.
_F_LAST: Final = 128
_F_SNAPSHOT: Final = 32
_F_MAYBE_BAD_BOOK: Final = 4
#: F_TOB and F_MBP: the row is a whole price level.
_LEVEL_FLAGS: Final = 64 | 16
_MAX_LISTED_INSTRUMENTS: Final = 100
_PRETTY_TIME: Final = re.compile(
    r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d(?::?\d\d)?)?", re.ASCII | re.IGNORECASE
)


def _letter(letters: str) -> Callable[[str], int]:
    parse = one_of(*letters)
    return lambda text: ord(parse(text))


#: The parsers of the two letters of a row.  They give a letter's code.
parse_action: Final = _letter("ACMRTFN")
parse_side: Final = _letter("BAN")


def parse_time(text: str) -> int:
    """The parser for a pretty or raw time; gives nanoseconds."""
    if text.isascii() and text.isdigit():
        time_ns = int(text)
    elif parts := _PRETTY_TIME.fullmatch(text):
        # A datetime has only microseconds.
        whole, fraction, zone = parts.groups()
        seconds = (datetime.fromisoformat(f"{whole}{zone or 'Z'}".upper()) - EPOCH) // timedelta(seconds=1)
        time_ns = seconds * 10**9 + int((fraction or "").ljust(9, "0"))
    else:
        raise ValueError("is not a time such as 2025-07-17T08:05:03.360842448Z or 1752739503360842448")
    if not 0 <= time_ns <= MAX_INT64:
        raise ValueError("is not a time from 1970 to 2262")
    return time_ns


class Row(Part):
    """One row, at ``position`` in its file.  ``price`` is in ticks once :meth:`Recording.next_event` has given the row.

    Two rows that follow each other have the same ``event_time`` if they have the same time from the exchange.
    """

    __slots__ = ("action", "event_time", "flags", "has_price", "position", "sequence", "side", "time_ns")

    position: int
    time_ns: int
    event_time: int
    sequence: int
    flags: int
    action: str
    side: str
    has_price: bool

    def has_order(self) -> bool:
        """Whether the row gives the side, the price and a quantity of an order."""
        return self.action in "ACM" or (self.action == "F" and self.side != "N")

    def is_snapshot(self) -> bool:
        """Whether the row is part of a snapshot."""
        return self.flags & _F_SNAPSHOT != 0

    def follows_gap(self) -> bool:
        """Whether Databento has missed a part of the feed before the row."""
        return self.flags & _F_MAYBE_BAD_BOOK != 0


class Recording:
    """The rows of one instrument in a file: that with ``instrument_id``, or else the only one.

    A subclass reads one format, whose ``unit`` the user counts to find a row.  Only the whole file tells the unit of
    its prices, and how its events end.  So all rows are added first, and then taken out event by event.
    """

    def __init__(self, path: Path, unit: str, instrument_id: int | None) -> None:
        self.path = path
        self.rows: list[Row] = []
        #: The decimal places of a tick.
        self.decimals = 0
        self._unit = unit
        self._is_chosen = instrument_id is not None
        self._instrument_id = instrument_id or 0
        self._publisher_id = 0
        self._other_rows: dict[int, int] = {}
        self._has_ends = False

    def error(self, cause: str, position: int) -> InputError:
        """The error for a row."""
        return InputError(f"{self.path}: {self._unit} {position}: {cause}")

    # --- adding rows -----------------------------------------------------------------------

    def wants(self, instrument_id: int) -> bool:
        """Whether the file's next row, which is of this instrument, has to be added."""
        if not self._is_chosen and not self.rows:
            self._instrument_id = instrument_id
        if instrument_id == self._instrument_id:
            return True
        may_be_listed = not self._is_chosen or not self.rows
        if may_be_listed:
            self._other_rows[instrument_id] = self._other_rows.get(instrument_id, 0) + 1
        return False

    def add(self, row: Row, publisher_id: int) -> None:
        """Keep a row.  Even one that changes no order can end an event."""
        if not self.rows:
            self._publisher_id = publisher_id
        if publisher_id != self._publisher_id:
            raise self.error(
                f"instrument_id {self._instrument_id} of publisher_id {publisher_id} follows that of publisher_id "
                f"{self._publisher_id}; each publisher has a book of its own, so keep the rows of one",
                row.position,
            )
        if row.flags & _F_LAST:
            self._has_ends = True
        self.rows.append(row)

    def close(self) -> None:
        """End the adding; raises InputError unless it is clear which instrument is meant."""
        if self._is_chosen and not self.rows:
            raise InputError(f"{self.path}: has no instrument_id {self._instrument_id}, but {self._list_instruments()}")
        if not self._is_chosen and self._other_rows:
            raise InputError(
                f"{self.path}: has several instruments, and a book has one; "
                f"choose it with instrument_id= among {self._list_instruments()}"
            )
        # The end of a list is the cheapest place to take rows from.
        self.rows.reverse()

    def symbols(self) -> Mapping[int, str]:
        """The symbols that the file gives its instruments."""
        raise NotImplementedError

    def _list_instruments(self) -> str:
        counts = self._other_rows | ({self._instrument_id: len(self.rows)} if self.rows else {})
        symbols = self.symbols()
        entries = []
        for number in sorted(counts, key=counts.__getitem__, reverse=True)[:_MAX_LISTED_INSTRUMENTS]:
            symbol = f"{symbols[number][:40]!r}, " if symbols.get(number) else ""
            entries.append(f"{number} ({symbol}{counts[number]:,} {'row' if counts[number] == 1 else 'rows'})")
        if len(counts) > len(entries):
            entries.append(f"and {len(counts) - len(entries):,} more with no more rows than these")
        return ", ".join(entries) or "no rows at all"

    # --- taking events ---------------------------------------------------------------------

    def ticks_of(self, price: int) -> int:
        """The ticks of the price that a row was added with.  They may be 0 if no order has that price."""
        raise NotImplementedError

    def next_event(self) -> list[Row]:
        """Take out the rows of the next event, or of a snapshot; none at the end.  Raises InputError."""
        event = []
        while self.rows:
            row = self.rows.pop()
            row.price = self.ticks_of(row.price) if row.has_price else 0
            if row.has_order():
                self._check_order(row)
            event.append(row)
            if self.rows and self._is_end(row, self.rows[-1]):
                break
        return event

    def _check_order(self, row: Row) -> None:
        if row.flags & _LEVEL_FLAGS:
            cause = f"flags {row.flags} mark a price level; this publisher does not send single orders"
        elif row.side == "N" or not row.has_price:
            cause = f"action {row.action} needs a price, and the side A or B"
        elif row.price <= 0:
            price = Decimal(row.price).scaleb(-self.decimals)
            places = max(self.decimals, RAW_DECIMALS)
            cause = f"price {price:.{places}f} is not above 0; add an offset to all prices of the file"
        elif row.action in "AF" and not row.quantity:
            cause = f"action {row.action} needs a size above 0"
        else:
            return
        raise self.error(cause, row.position)

    def _is_end(self, row: Row, following: Row) -> bool:
        if row.is_snapshot() or following.is_snapshot():
            # Older files have no F_LAST at the end of a snapshot.
            is_inside = row.is_snapshot() and following.is_snapshot() and following.action != "R"
            return not is_inside
        if not self._has_ends:
            # The rows of an event share the exchange's time, and those of a snapshot share Databento's.
            return row.event_time != following.event_time and row.time_ns != following.time_ns
        # Nasdaq's files have F_LAST in each of the rows T, F and C that stand for one execution.
        is_unfinished = row.action == "F" or row.sequence == following.sequence
        if is_unfinished and row.event_time == following.event_time:
            return False
        return row.flags & _F_LAST != 0
