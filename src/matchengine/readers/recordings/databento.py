"""Databento's order-by-order CSV files (the schema ``mbo``), translated into order entry.

Rules of this file:

* Only the actions A (add), C (cancel), M (modify) and R (clear) change the book, as in Databento's own books.
* A fill (F) announces that the order's next C or M, at the same ``ts_event``, is an execution.
* If the recorded book crosses, a matching book would invent trades, and a book that does not match would reject the
  incoming orders.  So no execution of such a recording becomes an incoming order.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Collection, Sequence
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64, Side
from matchengine.readers.recordings.order_entry import MAX_ORDER_ID, MAX_SIZE, KnownSide, OrderEntry, Part, rank_of
from matchengine.readers.recordings.workload import MAX_UINT64, Origins, ReplayWorkload
from matchengine.readers.table_reader import CellParser, TableReader, mentions, one_of, optional

_REQUIRED: Final = ("ts_recv", "ts_event", "instrument_id", "action", "side", "price", "size", "order_id", "sequence")
_SIDES: Final = {"B": Side.BUY, "A": Side.SELL}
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
_EPOCH: Final = datetime.fromtimestamp(0, UTC)


class _Event(NamedTuple):
    """One row.  ``price`` is as the file has it."""

    line: int
    time_ns: int
    event_time: str
    sequence: int
    action: str
    side: str
    price: str
    size: int
    order_id: int


def is_databento(content: bytes) -> bool:
    """Whether a file begins as one of Databento's CSV files, of any schema."""
    return mentions(content, "ts_event")


def load_databento(path: Path, content: bytes | None = None) -> tuple[ReplayWorkload, Origins]:
    """Read ``path``, unless its ``content`` is given; raises InputError, and warns if the recorded book crosses."""
    table = TableReader(path, _REQUIRED, content)
    events = _read_events(table)
    decimals, ticks = _ticks(path, {event.price for event in events if event.action != "R"})
    translator = _Translator(table, ticks, may_trade=True)
    translator.run(events)
    if translator.crossing_line:
        warnings.warn(
            f"{path}: line {translator.crossing_line}: a bid reaches an ask, so all executions become reductions and "
            'cancels; replay the table in OrderBook(phase="pre-open"), which does not match',
            stacklevel=1,
        )
        translator = _Translator(table, ticks, may_trade=False)
        translator.run(events)
    return ReplayWorkload("DATABENTO", decimals, b"".join(translator.entry.commands)), translator.entry.origins


def _read_events(table: TableReader) -> list[_Event]:
    """The rows that are about resting orders."""
    columns: dict[str, CellParser] = {
        "rtype": optional(partial(_check_schema, table)),
        "flags": optional(table.integer(0, 255)),
        "publisher_id": str,
        "instrument_id": str,
        "ts_recv": _time_ns,
        "ts_event": str,
        "sequence": table.integer(0, MAX_UINT64, is_id=True),
        "action": one_of(*"ACMRTFN"),
        "side": one_of(*_SIDES, "N"),
        "price": lambda text: "" if text in ("", _NO_PRICE) else table.decimal(text),
        "size": table.integer(0, MAX_SIZE),
        "order_id": table.integer(0, MAX_ORDER_ID, is_id=True),
    }
    others = table.other_columns(columns, re.compile(""))
    events = []
    first_book = None
    for _, flags, publisher, instrument, *cells in table.rows(columns, ignore=others):
        event = _Event(table.line, *cells)
        book = f"instrument_id {instrument} of publisher_id {publisher or '?'}"
        first_book = first_book or book
        if book != first_book:
            raise table.error(f"{book} follows {first_book}, but a book has one instrument; keep one in a file")
        if event.action in "TN" or (event.action == "F" and event.side == "N"):
            continue
        if event.action != "R":
            _check_order(table, event, flags or 0)
        events.append(event)
    return events


def _check_schema(table: TableReader, text: str) -> None:
    if table.number(text) != _ORDER_BY_ORDER:
        raise ValueError(f"is not {_ORDER_BY_ORDER}; only the schema mbo has single orders")


def _check_order(table: TableReader, event: _Event, flags: int) -> None:
    if flags & _LEVEL_FLAGS:
        raise table.error(f"flags {flags} mark a price level; this publisher does not send single orders")
    if event.side not in _SIDES or not event.price:
        raise table.error(f"action {event.action} needs a price, and the side A or B")
    if Decimal(event.price) <= 0:
        raise table.error(f"price {event.price} is not above 0; add an offset to all prices of the file")
    if event.action in "AF" and not event.size:
        raise table.error(f"action {event.action} needs a size above 0")


def _time_ns(text: str) -> int:
    if text.isascii() and text.isdigit():
        time_ns = int(text)
    elif parts := _PRETTY_TIME.fullmatch(text):
        # A datetime has only microseconds.
        whole, fraction, zone = parts.groups()
        seconds = (datetime.fromisoformat(f"{whole}{zone or 'Z'}".upper()) - _EPOCH) // timedelta(seconds=1)
        time_ns = seconds * 10**9 + int((fraction or "").ljust(9, "0"))
    else:
        raise ValueError("is not a time such as 2025-07-17T08:05:03.360842448Z or 1752739503360842448")
    if not 0 <= time_ns <= MAX_INT64:
        raise ValueError("is not a time from 1970 to 2262")
    return time_ns


def _ticks(path: Path, texts: Collection[str]) -> tuple[int, dict[str, int]]:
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


class _Translator:
    def __init__(self, table: TableReader, ticks: dict[str, int], *, may_trade: bool) -> None:
        self.entry = OrderEntry()
        #: The first line after which the best bid is not below the best ask, or 0.
        self.crossing_line = 0
        self._table = table
        self._ticks = ticks
        self._may_trade = may_trade
        #: The side and the rank of each open order.
        self._places: dict[int, tuple[KnownSide, int]] = {}
        #: By order, the fills at the present ``ts_event`` that have not changed the book yet.
        self._announced: dict[int, list[Part]] = {}

    def run(self, events: Sequence[_Event]) -> None:
        event_time = None
        for event in events:
            if event.event_time != event_time:
                event_time = event.event_time
                self._drop_announced()
            self.entry.message = event.sequence
            self.entry.time_ns = event.time_ns
            self._take(event)
            if not self.crossing_line and self._is_crossed():
                self.crossing_line = event.line
        self._drop_announced()

    def _take(self, event: _Event) -> None:
        if event.action == "R":
            for order_id in [*self._places]:
                self._remove(order_id)
            return
        known = self.entry.sides[_SIDES[event.side]]
        part = Part(rank_of(known.side, self._ticks[event.price]), event.order_id, event.size)
        if event.action == "F":
            self._announced.setdefault(event.order_id, []).append(part)
        elif event.action == "A":
            if event.order_id in self._places:
                raise self._table.error(f"order {event.order_id} is added, but is open already", event.line)
            # Some exchanges report the fills of an incoming order too, before its rest is added.
            self._announced.pop(event.order_id, None)
            self._set(known, part)
        elif event.action == "C":
            self._cancel(known, part)
        else:
            self._modify(known, part)

    def _cancel(self, known: KnownSide, part: Part) -> None:
        if part.order_id not in self._places and part.order_id in self._announced:
            # The order is older than the file, and only its execution matters.
            self._set(known, part)
        if part.order_id in self._places:
            known, order = self._open(part.order_id)
            left = max(order.quantity - part.quantity, 0)
            self._execute(order.order_id, order.quantity - left)
            self._set(known, order._replace(quantity=left))

    def _modify(self, known: KnownSide, order: Part) -> None:
        filled = sum(fill.quantity for fill in self._announced.get(order.order_id, ()))
        if order.order_id not in self._places:
            self._set(known, order._replace(quantity=order.quantity + filled))
        self._execute(order.order_id, filled)
        self._set(known, order)

    def _execute(self, order_id: int, max_quantity: int) -> None:
        """Take the announced fills off an order, as trades where the matching explains them."""
        for fill in self._announced.pop(order_id, ()):
            if order_id not in self._places or not max_quantity:
                self.entry.count_unexplained()
                continue
            known, order = self._open(order_id)
            quantity = min(fill.quantity, order.quantity, max_quantity)
            max_quantity -= quantity
            is_traded = self._may_trade and quantity == fill.quantity and self.entry.execute(known, [fill])
            if not is_traded:
                self.entry.withdraw(known, order._replace(quantity=quantity))
                self.entry.count_unexplained()
            if quantity == order.quantity:
                del self._places[order_id]

    def _drop_announced(self) -> None:
        """End the wait of fills that no C or M has followed.  Those of orders outside the book are hidden trades."""
        for order_id, fills in self._announced.items():
            if order_id in self._places:
                self.entry.count_unexplained(len(fills))
        self._announced.clear()

    def _set(self, known: KnownSide, order: Part) -> None:
        """Bring an order to this side, price and quantity.  Only a smaller quantity keeps its place in the queue."""
        if order.order_id in self._places:
            old_side, old = self._open(order.order_id)
            if old_side is known and order.quantity:
                if order.rank != old.rank or order.quantity > old.quantity:
                    self.entry.move(known, old, order)
                    self._places[order.order_id] = (known, order.rank)
                elif order.quantity < old.quantity:
                    self.entry.withdraw(known, old._replace(quantity=old.quantity - order.quantity))
                return
            self._remove(order.order_id)
        if order.quantity:
            self.entry.submit(known, order)
            self._places[order.order_id] = (known, order.rank)

    def _remove(self, order_id: int) -> None:
        self.entry.withdraw(*self._open(order_id))
        del self._places[order_id]

    def _open(self, order_id: int) -> tuple[KnownSide, Part]:
        known, rank = self._places[order_id]
        return known, Part(rank, order_id, known.quantity(rank, order_id))

    def _is_crossed(self) -> bool:
        asks = self.entry.sides[Side.SELL].ranks
        bids = self.entry.sides[Side.BUY].ranks
        return bool(asks and bids) and -bids[0] >= asks[0]
