"""Databento's order-by-order CSV files (the schema ``mbo``), translated into order entry.

Rules of this file:

* Only the actions A (add), C (cancel), M (modify) and R (clear) change the book, as in Databento's own books.
* A snapshot begins with a clear, whether or not the file has an R there.
* A fill (F) announces that the order's next C or M, in the same event, is an execution.
* The commands never cross the book, because a matching book would invent trades.  An order that would cross is held
  back until the end of the first event after which it no longer does.  Its fills until then are not trades.
"""

import warnings
from collections import Counter
from collections.abc import Sequence

from matchengine.exchange.types import Side
from matchengine.readers.recordings.databento_rows import (
    F_MAYBE_BAD_BOOK,
    F_SNAPSHOT,
    REQUIRED,
    SIDES,
    Row,
    events_of,
    is_packet_of_messages,
    price_ticks,
    read_rows,
)
from matchengine.readers.recordings.order_entry import KnownSide, OrderEntry, Part, rank_of
from matchengine.readers.recordings.workload import Origins, ReplayWorkload
from matchengine.readers.table_reader import TableReader, TableWithHeader
from matchengine.readers.table_text import TableText


def is_databento(text: TableText) -> bool:
    """Whether a file begins as one of Databento's CSV files, of any schema."""
    return text.mentions("ts_event")


def load_databento(text: TableText) -> tuple[ReplayWorkload, Origins]:
    """Read a recording; raises InputError, and warns once of an incomplete recording."""
    path = text.path
    table = TableWithHeader.find(text, REQUIRED)
    rows = read_rows(table)
    decimals, ticks = price_ticks(path, {row.price for row in rows if row.has_order})
    translator = _Translator(table, ticks)
    for event in events_of(rows):
        translator.translate(event)
    if omissions := _omissions(rows, translator.first_unknown):
        warnings.warn(f"{path}: the recording is incomplete, so its books may be wrong: {omissions}", stacklevel=1)
    return ReplayWorkload("DATABENTO", decimals, b"".join(translator.entry.commands)), translator.entry.origins


def _omissions(rows: Sequence[Row], first_unknown: Row | None) -> str:
    """The first signs that rows are missing, or ``""``."""
    gap = next((row for row in rows if row.flags & F_MAYBE_BAD_BOOK), None)
    signs = []
    # After a gap, an unknown order says nothing about the beginning of the file.
    if first_unknown and (gap is None or first_unknown.line < gap.line):
        signs.append(
            f"line {first_unknown.line} changes order {first_unknown.order_id}, which the file has not added; "
            "request the data from midnight UTC, so that it begins with the whole book"
        )
    if gap:
        signs.append(f"line {gap.line} has Databento's flag for a gap in the feed, F_MAYBE_BAD_BOOK")
    return "; ".join(signs)


class _Translator:
    def __init__(self, table: TableReader, ticks: dict[str, int]) -> None:
        self.entry = OrderEntry()
        #: The first row that cancels or modifies an order which is not open.
        self.first_unknown: Row | None = None
        self._table = table
        self._ticks = ticks
        #: The open orders that the commands have not entered, because they would cross.
        self._held = {side: KnownSide(side) for side in self.entry.sides}
        #: The side and the rank of each open order.  The side is one of ``_held`` or of ``entry``.
        self._places: dict[int, tuple[KnownSide, int]] = {}
        #: By order, the fills of the present event that have not changed the book yet.
        self._announced: dict[int, list[Part]] = {}
        #: The executions of the present event that have not become trades.
        self._unexplained = 0

    def translate(self, event: Sequence[Row]) -> None:
        """Add the commands of an event."""
        last = event[-1]
        self.entry.time_ns = last.time_ns
        if event[0].flags & F_SNAPSHOT:
            self.entry.message = last.sequence
            self._clear()
        has_own_books = is_packet_of_messages(event)
        for row in event if has_own_books else self._in_matching_order(event):
            if self._held[Side.BUY].ranks or self._held[Side.SELL].ranks:
                has_own_books = False
            self.entry.message = row.sequence if has_own_books else last.sequence
            self._take(row)
        self._drop_announced()
        self._release()
        if self._unexplained:
            self.entry.count_unexplained(self._unexplained)
            self._unexplained = 0

    def _in_matching_order(self, event: Sequence[Row]) -> Sequence[Row]:
        """The rows in an order in which price-time matching can explain their fills.

        An event may list its fills in any order, and may cancel an order ahead of them only afterwards.
        """
        fills = [row for row in event if row.action == "F" and row.has_order]
        if not fills or any(row.action == "R" for row in event):
            return event
        if len({row.side for row in fills}) > 1:
            # The incoming order's own fill is only the other side of an execution.
            incoming_sides = {row.side for row in event if row.action == "T"}
            if len(incoming_sides) == 1:
                event = [row for row in event if row.action != "F" or row.side not in incoming_sides]
        filled = {row.order_id for row in event if row.action == "F"}
        changes = Counter(row.order_id for row in event if row.action in "ACM")

        def is_only_change(row: Row) -> bool:
            return row.action in "CM" and changes[row.order_id] == 1 and row.order_id in self._places

        cancels = [row for row in event if is_only_change(row) and row.action == "C" and row.order_id not in filled]
        executions = [row for row in event if is_only_change(row) and row.order_id in filled]
        moved = {row.order_id for row in (*cancels, *executions)}
        announcements = [row for row in event if row.action == "F" and row.order_id in moved]
        others = [row for row in event if row.order_id not in moved]
        return [*announcements, *cancels, *sorted(executions, key=self._priority), *others]

    def _priority(self, row: Row) -> tuple[int, int]:
        known, rank = self._places[row.order_id]
        return rank, [*known.queues[rank]].index(row.order_id)

    def _take(self, row: Row) -> None:
        if row.has_order:
            self._take_order(row)
        elif row.action == "R":
            self._clear()
        elif row.action == "F" and row.order_id in self._places:
            # The fills of an auction have no side, and no incoming order causes them.
            self._unexplained += 1

    def _clear(self) -> None:
        self._drop_announced()
        self._places.clear()
        for held in self._held.values():
            held.clear()
        self.entry.clear()

    def _take_order(self, row: Row) -> None:
        known = self.entry.sides[SIDES[row.side]]
        part = Part(rank_of(known.side, self._ticks[row.price]), row.order_id, row.size)
        is_open = row.order_id in self._places
        if row.action in "CM" and not is_open:
            self.first_unknown = self.first_unknown or row
        if row.action == "F":
            self._announced.setdefault(row.order_id, []).append(part)
        elif row.action == "A":
            if is_open:
                raise self._table.error(f"order {row.order_id} is added, but is open already", row.line)
            # Some exchanges report the fills of an incoming order too, before its rest is added.
            self._announced.pop(row.order_id, None)
            self._set(known, part)
        elif row.action == "C":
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
            self._set(self.entry.sides[known.side], order._replace(quantity=left))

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
                self._unexplained += 1
                continue
            known, order = self._open(order_id)
            quantity = min(fill.quantity, order.quantity, max_quantity)
            max_quantity -= quantity
            may_trade = quantity == fill.quantity and not self._is_held(known)
            if not (may_trade and self.entry.execute(known, [fill])):
                self._withdraw(known, order._replace(quantity=quantity))
                self._unexplained += 1
            if quantity == order.quantity:
                del self._places[order_id]

    def _drop_announced(self) -> None:
        """End the wait of fills that no C or M has followed.  Those of orders outside the book are hidden trades."""
        for order_id, fills in self._announced.items():
            if order_id in self._places:
                self._unexplained += len(fills)
        self._announced.clear()

    def _set(self, known: KnownSide, order: Part) -> None:
        """Bring an order to this side, price and quantity.  Only a smaller quantity keeps its place in the queue."""
        if order.order_id in self._places:
            old_side, old = self._open(order.order_id)
            is_same_level = old_side.side is known.side and order.rank == old.rank
            if is_same_level and 0 < order.quantity <= old.quantity:
                if order.quantity < old.quantity:
                    self._withdraw(old_side, old._replace(quantity=old.quantity - order.quantity))
                return
            if old_side is known and order.quantity and not self._must_wait(known.side, order.rank):
                self.entry.move(known, old, order)
                self._places[order.order_id] = (known, order.rank)
                return
            self._remove(order.order_id)
        if order.quantity:
            self._add(known, order)

    def _add(self, known: KnownSide, order: Part) -> None:
        if self._must_wait(known.side, order.rank):
            known = self._held[known.side]
            known.add(*order)
        else:
            self.entry.submit(known, order)
        self._places[order.order_id] = (known, order.rank)

    def _must_wait(self, side: Side, rank: int) -> bool:
        # An order must not pass the held orders in the queue of its price.
        return rank in self._held[side].queues or self._would_cross(side, rank)

    def _would_cross(self, side: Side, rank: int) -> bool:
        opposite = self.entry.sides[Side.BUY if side is Side.SELL else Side.SELL].ranks
        return bool(opposite) and -rank >= opposite[0]

    def _release(self) -> None:
        """Enter the held orders that no longer cross."""
        for side, held in self._held.items():
            while held.ranks and not self._would_cross(side, held.ranks[-1]):
                rank = held.ranks[-1]
                for order_id, quantity in [*held.queues[rank].items()]:
                    held.take(rank, order_id, quantity)
                    self.entry.submit(self.entry.sides[side], Part(rank, order_id, quantity))
                    self._places[order_id] = (self.entry.sides[side], rank)

    def _is_held(self, known: KnownSide) -> bool:
        return known is self._held[known.side]

    def _withdraw(self, known: KnownSide, part: Part) -> None:
        if self._is_held(known):
            known.take(*part)
        else:
            self.entry.withdraw(known, part)

    def _remove(self, order_id: int) -> None:
        self._withdraw(*self._open(order_id))
        del self._places[order_id]

    def _open(self, order_id: int) -> tuple[KnownSide, Part]:
        known, rank = self._places[order_id]
        return known, Part(rank, order_id, known.quantity(rank, order_id))
