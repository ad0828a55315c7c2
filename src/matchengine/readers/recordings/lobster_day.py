"""Translates a day in LOBSTER's own files into order entry.

LOBSTER has neither the incoming order that caused an execution nor the events outside the visible price levels.
Rules of this file:

* The first recorded book is a snapshot, so the commands begin with a clear.
* Executions with the same time and side become one immediate-or-cancel order, if they follow price-time priority.
  Otherwise they become reductions and cancels of the resting orders.
* After every event the known orders are compared with the recorded book.  Missing orders are added and surplus ones
  removed.  This covers orders from before the start of the file, and events outside the visible levels.
* An order that an execution passes, and that no later message names, was not there: it left outside the visible
  levels, or stood for orders that were not known yet.  It is cancelled before the execution.
* A side of the book is compared with the exchange only where the known orders agree with it.
"""

from array import array
from bisect import bisect_right
from collections.abc import Sequence
from itertools import groupby
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.exchange.types import Side
from matchengine.readers.recordings.lobster_files import (
    LobsterBooks,
    LobsterFiles,
    LobsterMessage,
    MessageKind,
    read_messages,
)
from matchengine.readers.recordings.order_entry import MAX_ORDER_ID, BookLevels, KnownSide, OrderEntry, Part
from matchengine.readers.recordings.workload import BookRow, Origins

#: Messages between two comparisons of the book, each of which waits for all answers.
_COMPARE_EVERY: Final = 32


class LobsterDay(NamedTuple):
    """A translated day.

    ``sequences`` has the line of the message for each command, and 0 for orders that were added or removed.  ``trades``
    are (line, taker, maker, price, quantity).  In ``origins``, all commands of an event have the event's last line.
    """

    commands: bytes
    sequences: array[int]
    trades: tuple[tuple[int, ...], ...]
    books: tuple[BookRow, ...]
    origins: Origins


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
    return (message.time_ns, message.side) if message.kind is MessageKind.EXECUTION else (message.line,)


class _Translator:
    def __init__(self, messages: Sequence[LobsterMessage], levels: int) -> None:
        self._levels = levels
        self._entry = OrderEntry()
        self._sides = self._entry.sides
        self._sequences = array("Q")
        self._trades: list[tuple[int, ...]] = []
        self._books: list[BookRow] = []
        self._line = 0
        self._compared = 0
        #: The last line that names each order.
        self._last_use = {message.order_id: message.line for message in messages}
        submitted = [message.order_id for message in messages if message.kind is MessageKind.SUBMISSION]
        #: The exchange numbers orders in the order of submission, so orders with lower ids have been submitted.
        self._newest = submitted[0] if submitted else MAX_ORDER_ID
        self._unsubmitted = _unsubmitted(messages, frozenset(submitted))

    def take(self, events: Sequence[LobsterMessage], book: Sequence[BookLevels]) -> None:
        """Translate one event, or all executions of one incoming order; ``book`` has asks and bids afterwards."""
        first = events[0]
        self._line = events[-1].line
        self._entry.message = self._line
        self._entry.time_ns = first.time_ns
        if not self._sequences:
            self._entry.clear()
            self._sequences.append(0)
        known = self._sides[first.side]
        if first.kind is MessageKind.SUBMISSION:
            self._newest = max(self._newest, first.order_id)
            self._submit(first.line, known, first.part)
        elif first.kind is MessageKind.EXECUTION:
            self._execute(known, events)
        else:
            self._require(known, first)
            self._withdraw(first.line, known, first.part)
        self._correct(book)
        if self._line - self._compared >= _COMPARE_EVERY:
            self._compared = self._line
            asks, bids = (self._cells(*each) for each in zip(self._sides.values(), book, strict=True))
            self._books.append(BookRow(len(self._sequences), self._line, asks, bids))

    def result(self) -> LobsterDay:
        commands = b"".join(self._entry.commands)
        return LobsterDay(commands, self._sequences, tuple(self._trades), tuple(self._books), self._entry.origins)

    # --- events ----------------------------------------------------------------------------

    def _submit(self, line: int, known: KnownSide, order: Part) -> None:
        self._entry.submit(known, order)
        self._sequences.append(line)

    def _withdraw(self, line: int, known: KnownSide, part: Part) -> None:
        if known.quantity(part.rank, part.order_id):
            self._entry.withdraw(known, part)
            self._sequences.append(line)

    def _require(self, known: KnownSide, event: LobsterMessage) -> None:
        """Add the order of ``event`` if it is not known yet."""
        if event.order_id not in known.queues.get(event.rank, ()):
            waiting = self._unsubmitted.get((known.side, event.rank), {})
            quantity = max(waiting.pop(event.order_id, 0), event.quantity)
            self._submit(0, known, Part(event.rank, event.order_id, quantity))

    def _execute(self, known: KnownSide, events: Sequence[LobsterMessage]) -> None:
        """Send the incoming order that causes the executions, or else take their quantities off the orders."""
        for event in events:
            self._require(known, event)
        self._remove_passed(known, events)
        line = events[0].line
        if taker := self._entry.execute(known, [event.part for event in events]):
            self._sequences.append(line)
            self._trades += [(line, taker, event.order_id, abs(event.rank), event.quantity) for event in events]
            return
        for event in events:
            self._withdraw(event.line, known, event.part)
            self._entry.count_unexplained()

    def _remove_passed(self, known: KnownSide, events: Sequence[LobsterMessage]) -> None:
        """Cancel the orders that the executions have passed at their prices, and that no later message names."""
        passed = []
        for rank in dict.fromkeys(event.rank for event in events):
            for order_id, quantity in known.queues[rank].items():
                if order_id == events[-1].order_id:
                    break
                if self._last_use.get(order_id, 0) < events[0].line:
                    passed.append(Part(rank, order_id, quantity))
        for order in passed:
            self._withdraw(0, known, order)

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

    def _remove_surplus(self, known: KnownSide, levels: BookLevels) -> None:
        recorded = dict(levels)
        is_cut = len(levels) == self._levels
        visible = known.ranks[: bisect_right(known.ranks, levels[-1][0])] if is_cut else [*known.ranks]
        for rank in visible:
            surplus = known.totals[rank] - recorded.get(rank, 0)
            for order_id, quantity in reversed([*known.queues[rank].items()]):
                if surplus > 0 and self._last_use.get(order_id, 0) <= self._line:
                    self._withdraw(0, known, Part(rank, order_id, surplus))
                    surplus -= quantity

    def _add_missing(self, known: KnownSide, levels: BookLevels) -> None:
        for rank, quantity in levels:
            missing = quantity - known.totals.get(rank, 0)
            waiting = self._unsubmitted.get((known.side, rank), {})
            for order_id in sorted(waiting):
                if order_id < self._newest and waiting[order_id] <= missing:
                    missing -= waiting[order_id]
                    self._submit(0, known, Part(rank, order_id, waiting.pop(order_id)))
            if missing > 0:
                self._submit(0, known, Part(rank, self._entry.new_id(), missing))

    def _cells(self, known: KnownSide, levels: BookLevels) -> tuple[tuple[int | None, int | None], ...]:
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
