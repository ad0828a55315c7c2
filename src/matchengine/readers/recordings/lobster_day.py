"""Translates a day in LOBSTER's own files into order entry.

LOBSTER has neither the incoming order that caused an execution nor the events outside the visible price levels.
Rules of this file:

* Executions with the same time and side become one immediate-or-cancel order, if they follow price-time priority.
  Otherwise they become reductions and cancels of the resting orders.
* After every event the known orders are compared with the recorded book.  Missing orders are added and surplus ones
  removed.  This covers orders from before the start of the file, and events outside the visible levels.
* A side of the book is compared with the exchange only where the known orders agree with it.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right, insort
from collections.abc import Sequence
from itertools import groupby
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.exchange.types import Side
from matchengine.readers.recordings.lobster_files import (
    MAX_ORDER_ID,
    BookLevels,
    LobsterBooks,
    LobsterFiles,
    LobsterMessage,
    MessageKind,
    read_messages,
)
from matchengine.readers.recordings.workload import BookRow, cancel, new_order, reduce

#: Messages between two comparisons of the book, each of which waits for all answers.
_COMPARE_EVERY: Final = 32


class LobsterDay(NamedTuple):
    """A translated day.

    ``sequences`` has the line of the message for each command, and 0 for orders that were added or removed.  ``trades``
    are (line, taker, maker, price, quantity).
    """

    commands: bytes
    sequences: array[int]
    trades: tuple[tuple[int, ...], ...]
    books: tuple[BookRow, ...]


def translate(files: LobsterFiles) -> LobsterDay:
    """Read and translate one day; raises InputError for a malformed file."""
    messages, count = read_messages(files.messages)
    books = LobsterBooks(files.books)
    translator = _Translator(messages, books.levels)
    groups = {events[-1].line: events for events in ([*group] for _, group in groupby(messages, key=_cause))}
    line = 0
    for line, book in enumerate(books, 1):
        if line in groups:
            translator.take(groups[line], book)
    if line != count:
        raise InputError(
            f"{files.messages}: has {count} rows, but {files.books.name} has {line}; "
            "one of them is truncated, or from another day"
        )
    return translator.result()


def _cause(message: LobsterMessage) -> tuple[object, ...]:
    """Equal for all executions that one incoming order has caused."""
    return (message.time, message.side) if message.kind is MessageKind.EXECUTION else (message.line,)


class _KnownSide:
    """The known orders of one side: for each rank a queue of quantities by order id."""

    def __init__(self, side: Side) -> None:
        self.side = side
        self.ranks: list[int] = []
        self.queues: dict[int, dict[int, int]] = {}
        self.totals: dict[int, int] = {}

    def add(self, rank: int, order_id: int, quantity: int) -> None:
        if rank not in self.queues:
            insort(self.ranks, rank)
            self.queues[rank], self.totals[rank] = {}, 0
        self.queues[rank][order_id] = quantity
        self.totals[rank] += quantity

    def take(self, rank: int, order_id: int, quantity: int) -> bool:
        """Subtract ``quantity`` from an order; returns whether the order is still open."""
        queue = self.queues[rank]
        taken = min(quantity, queue[order_id])
        queue[order_id] -= taken
        self.totals[rank] -= taken
        if queue[order_id]:
            return True
        del queue[order_id]
        if not queue:
            del self.queues[rank], self.totals[rank], self.ranks[bisect_left(self.ranks, rank)]
        return False

    def top(self, levels: int) -> BookLevels:
        return [(rank, self.totals[rank]) for rank in self.ranks[:levels]]

    def fills(self, quantity: int) -> list[tuple[int, int, int]]:
        """(rank, order id, quantity) of the fills of an incoming order, by price and time."""
        found: list[tuple[int, int, int]] = []
        for rank in self.ranks:
            for order_id, resting in self.queues[rank].items():
                if not quantity:
                    return found
                part = min(resting, quantity)
                found.append((rank, order_id, part))
                quantity -= part
        return found


class _Translator:
    def __init__(self, messages: Sequence[LobsterMessage], levels: int) -> None:
        self._levels = levels
        self._sides = {side: _KnownSide(side) for side in (Side.SELL, Side.BUY)}
        self._commands: list[bytes] = []
        self._sequences = array("Q")
        self._trades: list[tuple[int, ...]] = []
        self._books: list[BookRow] = []
        self._line = 0
        self._compared = 0
        self._free_id = MAX_ORDER_ID + 1
        #: The last line that names each order.
        self._last_use = {message.order_id: message.line for message in messages}
        submitted = [message.order_id for message in messages if message.kind is MessageKind.SUBMISSION]
        #: The exchange numbers orders in the order of submission, so orders with lower ids have been submitted.
        self._newest = submitted[0] if submitted else MAX_ORDER_ID
        self._unsubmitted = _unsubmitted(messages, frozenset(submitted))

    def take(self, events: Sequence[LobsterMessage], book: Sequence[BookLevels]) -> None:
        """Translate one event, or all executions of one incoming order; ``book`` has asks and bids afterwards."""
        first, self._line = events[0], events[-1].line
        known = self._sides[first.side]
        if first.kind is MessageKind.SUBMISSION:
            self._newest = max(self._newest, first.order_id)
            self._submit(first.line, known, first.rank, first.order_id, first.quantity)
        else:
            for event in events:
                self._require(known, event)
            if first.kind is not MessageKind.EXECUTION or not self._execute(known, events):
                for event in events:
                    self._withdraw(event.line, known, event.rank, event.order_id, event.quantity)
        self._correct(book)
        if self._line - self._compared >= _COMPARE_EVERY:
            self._compared = self._line
            asks, bids = (self._cells(*each) for each in zip(self._sides.values(), book, strict=True))
            self._books.append(BookRow(len(self._commands), self._line, asks, bids))

    def result(self) -> LobsterDay:
        return LobsterDay(b"".join(self._commands), self._sequences, tuple(self._trades), tuple(self._books))

    # --- events ----------------------------------------------------------------------------

    def _emit(self, line: int, command: bytes) -> None:
        self._sequences.append(line)
        self._commands.append(command)

    def _submit(self, line: int, known: _KnownSide, rank: int, order_id: int, quantity: int) -> None:
        known.add(rank, order_id, quantity)
        self._emit(line, new_order(order_id, known.side, abs(rank), quantity, ioc=False))

    def _withdraw(self, line: int, known: _KnownSide, rank: int, order_id: int, quantity: int) -> None:
        if order_id in known.queues.get(rank, ()):
            is_open = known.take(rank, order_id, quantity)
            self._emit(line, reduce(order_id, quantity) if is_open else cancel(order_id))

    def _require(self, known: _KnownSide, event: LobsterMessage) -> None:
        """Add the order of ``event`` if it is not known yet."""
        if event.order_id not in known.queues.get(event.rank, ()):
            waiting = self._unsubmitted.get((known.side, event.rank), {})
            quantity = max(waiting.pop(event.order_id, 0), event.quantity)
            self._submit(0, known, event.rank, event.order_id, quantity)

    def _execute(self, known: _KnownSide, events: Sequence[LobsterMessage]) -> bool:
        """Send the incoming order that causes the executions; returns False if no order can cause them."""
        quantity = sum(event.quantity for event in events)
        if known.fills(quantity) != [(event.rank, event.order_id, event.quantity) for event in events]:
            return False
        line, taker = events[0].line, self._new_id()
        for event in events:
            known.take(event.rank, event.order_id, event.quantity)
            self._trades.append((line, taker, event.order_id, abs(event.rank), event.quantity))
        side = Side.BUY if known.side is Side.SELL else Side.SELL
        self._emit(line, new_order(taker, side, abs(events[-1].rank), quantity, ioc=True))
        return True

    def _new_id(self) -> int:
        self._free_id += 1
        return self._free_id

    # --- the recorded book -----------------------------------------------------------------

    def _correct(self, book: Sequence[BookLevels]) -> None:
        """Make the known orders agree with the visible levels, as far as later messages allow."""
        sides = [*zip(self._sides.values(), book, strict=True)]
        for known, levels in sides:
            if known.top(self._levels) != levels:
                self._remove_surplus(known, levels)
        # Only now, because an added order could trade with a surplus one.
        for known, levels in sides:
            if known.top(self._levels) != levels:
                self._add_missing(known, levels)

    def _remove_surplus(self, known: _KnownSide, levels: BookLevels) -> None:
        recorded = dict(levels)
        is_cut = len(levels) == self._levels
        visible = known.ranks[: bisect_right(known.ranks, levels[-1][0])] if is_cut else [*known.ranks]
        for rank in visible:
            surplus = known.totals[rank] - recorded.get(rank, 0)
            for order_id, quantity in reversed([*known.queues[rank].items()]):
                if surplus > 0 and self._last_use.get(order_id, 0) <= self._line:
                    self._withdraw(0, known, rank, order_id, surplus)
                    surplus -= quantity

    def _add_missing(self, known: _KnownSide, levels: BookLevels) -> None:
        for rank, quantity in levels:
            missing = quantity - known.totals.get(rank, 0)
            waiting = self._unsubmitted.get((known.side, rank), {})
            for order_id in sorted(waiting):
                if order_id < self._newest and waiting[order_id] <= missing:
                    missing -= waiting[order_id]
                    self._submit(0, known, rank, order_id, waiting.pop(order_id))
            if missing > 0:
                self._submit(0, known, rank, self._new_id(), missing)

    def _cells(self, known: _KnownSide, levels: BookLevels) -> tuple[tuple[int | None, int | None], ...]:
        """The levels to compare with the exchange; None where there is nothing to compare."""
        agreed = levels if known.top(self._levels) == levels else []
        cells: list[tuple[int | None, int | None]] = [(abs(rank), quantity) for rank, quantity in agreed]
        return (*cells, *[(None, None)] * (self._levels - len(cells)))


def _unsubmitted(
    messages: Sequence[LobsterMessage], submitted: frozenset[int]
) -> dict[tuple[Side, int], dict[int, int]]:
    """Orders whose submission is not in the file, by side and rank, with the quantity that later messages need."""
    found: dict[tuple[Side, int], dict[int, int]] = {}
    for message in messages:
        if message.order_id not in submitted:
            waiting = found.setdefault((message.side, message.rank), {})
            waiting[message.order_id] = waiting.get(message.order_id, 0) + message.quantity
    return found
