"""The rows of Databento's order-by-order CSV files (the schema ``mbo``), and the events that they form."""

import re
from collections.abc import Collection, Iterator, Sequence
from datetime import datetime, timedelta
from decimal import Decimal
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64, Side
from matchengine.readers.recordings.order_entry import MAX_ORDER_ID, MAX_SIZE
from matchengine.readers.recordings.workload import MAX_UINT64
from matchengine.readers.table_reader import CellParser, TableReader, TableWithHeader, one_of, optional
from matchengine.util.times import EPOCH

REQUIRED: Final = ("ts_recv", "ts_event", "instrument_id", "action", "side", "price", "size", "order_id", "sequence")
SIDES: Final = {"B": Side.BUY, "A": Side.SELL}
#: Databento's flags: the last row of an event, a row of a snapshot, and a row after a gap in the feed.
F_LAST: Final = 128
F_SNAPSHOT: Final = 32
F_MAYBE_BAD_BOOK: Final = 4
_ORDER_BY_ORDER: Final = 160
#: F_TOB and F_MBP: the row is a whole price level.
_LEVEL_FLAGS: Final = 64 | 16
#: A raw price counts units of this decimal place.
_RAW_DECIMALS: Final = 9
#: Whole prices from here on are raw: this one means 0.001.
_MIN_RAW_PRICE: Final = 10**6
_NO_PRICE: Final = str(MAX_INT64)
_PRETTY_TIME: Final = re.compile(
    r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d(?::?\d\d)?)?", re.ASCII | re.IGNORECASE
)


class Row(NamedTuple):
    """One row.  ``price`` is as the file has it."""

    line: int
    flags: int
    time_ns: int
    event_time: str
    sequence: int
    action: str
    side: str
    price: str
    size: int
    order_id: int

    @property
    def has_order(self) -> bool:
        """Whether the row gives the side, the price and a quantity of an order."""
        return self.action in "ACM" or (self.action == "F" and self.side != "N")


def read_rows(table: TableWithHeader) -> list[Row]:
    """All rows, because even one that changes no order can end an event; raises InputError."""
    columns: dict[str, CellParser] = {
        "rtype": optional(partial(_check_schema, table)),
        "flags": optional(table.integer(0, 255)),
        "publisher_id": str,
        "instrument_id": str,
        "ts_recv": _time_ns,
        "ts_event": str,
        "sequence": table.integer(0, MAX_UINT64, is_id=True),
        "action": one_of(*"ACMRTFN"),
        "side": one_of(*SIDES, "N"),
        "price": lambda text: "" if text in ("", _NO_PRICE) else table.decimal(text),
        "size": table.integer(0, MAX_SIZE),
        "order_id": table.integer(0, MAX_ORDER_ID, is_id=True),
    }
    others = table.other_columns(columns, re.compile(""))
    rows = []
    first_book = None
    for _, flags, publisher, instrument, *cells in table.rows(columns, ignore=others):
        row = Row(table.line, flags or 0, *cells)
        book = f"instrument_id {instrument} of publisher_id {publisher or '?'}"
        first_book = first_book or book
        if book != first_book:
            raise table.error(f"{book} follows {first_book}; keep one instrument and one day in a file")
        if row.has_order:
            _check_order(table, row)
        rows.append(row)
    return rows


def events_of(rows: Sequence[Row]) -> Iterator[Sequence[Row]]:
    """The rows of each event.  A snapshot is one event."""
    has_ends = any(row.flags & F_LAST for row in rows)
    start = 0
    for end, (row, following) in enumerate(pairwise(rows), 1):
        if _is_end(row, following, has_ends=has_ends):
            yield rows[start:end]
            start = end
    if rows:
        yield rows[start:]


def _is_end(row: Row, following: Row, *, has_ends: bool) -> bool:
    if (row.flags | following.flags) & F_SNAPSHOT:
        # Older files have no F_LAST at the end of a snapshot.
        is_inside = row.flags & following.flags & F_SNAPSHOT and following.action != "R"
        return not is_inside
    if not has_ends:
        # The rows of an event share the exchange's time, and those of a snapshot share Databento's.
        return row.event_time != following.event_time and row.time_ns != following.time_ns
    # Nasdaq's files have F_LAST in each of the rows T, F and C that stand for one execution.
    is_unfinished = row.action == "F" or row.sequence == following.sequence
    if is_unfinished and row.event_time == following.event_time:
        return False
    return bool(row.flags & F_LAST)


def is_packet_of_messages(event: Sequence[Row]) -> bool:
    """Whether an event is one packet, whose messages the exchange has numbered one by one, as Nasdaq does.

    Databento's schema ``mbp-10`` has a book for each of these numbers.
    """
    if event[0].flags & F_SNAPSHOT:
        return False
    return all(row.time_ns == after.time_ns and row.sequence <= after.sequence for row, after in pairwise(event))


def _check_schema(table: TableReader, text: str) -> None:
    if table.number(text) != _ORDER_BY_ORDER:
        raise ValueError(f"is not {_ORDER_BY_ORDER}; only the schema mbo has single orders")


def _check_order(table: TableReader, row: Row) -> None:
    if row.flags & _LEVEL_FLAGS:
        raise table.error(f"flags {row.flags} mark a price level; this publisher does not send single orders")
    if row.side not in SIDES or not row.price:
        raise table.error(f"action {row.action} needs a price, and the side A or B")
    if Decimal(row.price) <= 0:
        raise table.error(f"price {row.price} is not above 0; add an offset to all prices of the file")
    if row.action in "AF" and not row.size:
        raise table.error(f"action {row.action} needs a size above 0")


def _time_ns(text: str) -> int:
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


def price_ticks(path: Path, texts: Collection[str]) -> tuple[int, dict[str, int]]:
    """The decimal places that the prices need, and each price in units of the last place."""
    prices = {text: Decimal(text) for text in texts}
    highest = max(prices.values(), default=Decimal(_MIN_RAW_PRICE))
    are_whole = all(price == int(price) for price in prices.values())
    if are_whole and highest >= _MIN_RAW_PRICE:
        prices = {text: price.scaleb(-_RAW_DECIMALS) for text, price in prices.items()}
    elif not any("." in text for text in texts):
        raise InputError(f"{path}: price {highest} may be whole or count billionths; write prices with a decimal point")
    decimals = max((len(f"{price:f}".partition(".")[2].rstrip("0")) for price in prices.values()), default=0)
    ticks = {text: int(price.scaleb(decimals)) for text, price in prices.items()}
    if max(ticks.values(), default=0) > MAX_INT64:
        raise InputError(f"{path}: price {highest} does not fit 64 bits with the column's {decimals} decimal places")
    return decimals, ticks
