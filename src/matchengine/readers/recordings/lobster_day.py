"""Translates a day in LOBSTER's own files into order entry.

LOBSTER has neither the incoming order that caused an execution nor the events outside the visible price levels.
Rules of this file, which ``lobster_day.pxd`` lets Cython compile:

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
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.readers.recordings.known_orders import KnownSide, Order
from matchengine.readers.recordings.lobster_files import LobsterFiles
from matchengine.readers.recordings.lobster_rows import Message, Messages, RecordedSide, book_columns, open_books
from matchengine.readers.recordings.order_entry import MAX_ORDER_ID, NumberWriter, OrderEntry
from matchengine.readers.recordings.workload import BookRow, Origins
from matchengine.readers.table_cells import CellRows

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
    messages = Messages(files.messages)
    table, depth = open_books(files.books)
    with table.cells(book_columns(depth)) as rows:
        asks = RecordedSide(table, rows, depth, is_buy=False)
        bids = RecordedSide(table, rows, depth, is_buy=True)
        translator = _Translator(messages, asks, bids)
        translator.follow(rows)
    count = translator.line
    if count != messages.count:
        raise InputError(
            f"{files.messages}: has {messages.count} rows, but {files.books.name} has {count}; "
            "one of them is truncated, or from another day"
        )
    return translator.result()


def _share_cause(message: Message, following: Message) -> bool:
    """Whether two messages are executions that one incoming order has caused."""
    are_executions = message.is_execution and following.is_execution
    return are_executions and message.time_ns == following.time_ns and message.is_buy == following.is_buy


class _Translator:
    def __init__(self, messages: Messages, asks: RecordedSide, bids: RecordedSide) -> None:
        self._messages = messages.events
        self._asks = asks
        self._bids = bids
        self._entry = OrderEntry()
        #: The open orders, by rank and id.
        self._orders: dict[tuple[int, int], Order] = {}
        self._sequences = array("Q")
        self._lines = NumberWriter(self._sequences.frombytes)
        self._trades: list[tuple[int, ...]] = []
        self._books: list[BookRow] = []
        #: The latest row of the order book file.
        self.line = 0
        self._compare_every = _COMPARE_EVERY
        self._compared = 0
        #: The last line that names each order.
        self._last_use: dict[int, int] = {}
        #: The exchange numbers orders in the order of submission, so orders with lower ids have been submitted.
        self._newest = next((each.order_id for each in messages.events if each.is_submission), MAX_ORDER_ID)
        #: Orders whose submission is not in the file, by rank, with the quantity that later messages need.
        self._unsubmitted: dict[int, dict[int, int]] = {}
        self._look_ahead(messages.submitted)

    def _look_ahead(self, submitted: set[int]) -> None:
        for message in self._messages:
            self._last_use[message.order_id] = message.line
            if message.order_id not in submitted:
                waiting = self._unsubmitted.setdefault(self._side_of(message).rank_of(message.price), {})
                waiting[message.order_id] = waiting.get(message.order_id, 0) + message.quantity

    def follow(self, books: CellRows) -> None:
        """Translate the messages along the rows of the order book file."""
        events = []
        # The end of a list is the cheapest place to take messages from.
        self._messages.reverse()
        while (cells := books.next()) is not None:
            self.line += 1
            self._asks.read(cells)
            self._bids.read(cells)
            if not self._messages:
                continue
            message = self._messages[-1]
            if message.line == self.line:
                events.append(self._messages.pop())
                if not self._messages or not _share_cause(message, self._messages[-1]):
                    self._take(events)
                    events = []

    def result(self) -> LobsterDay:
        commands, origins = self._entry.finish()
        self._lines.flush()
        return LobsterDay(commands, self._sequences, tuple(self._trades), tuple(self._books), origins)

    # --- events ----------------------------------------------------------------------------

    def _take(self, events: list[Message]) -> None:
        """Translate one event, or all executions of one incoming order.  The recorded sides are those afterwards."""
        first = events[0]
        self._entry.message = self.line
        self._entry.time_ns = first.time_ns
        if not self._entry.count:
            self._entry.clear()
            self._lines.add(0)
        known = self._side_of(first)
        if first.is_submission:
            self._newest = max(self._newest, first.order_id)
            self._submit(first.line, known, first.order_id, known.rank_of(first.price), first.quantity)
        elif first.is_execution:
            self._execute(known, events)
        else:
            self._withdraw(first.line, self._require(known, first), first.quantity)
        self._correct()
        if self.line - self._compared >= self._compare_every:
            self._compared = self.line
            asks = _cells(self._entry.asks, self._asks)
            bids = _cells(self._entry.bids, self._bids)
            self._books.append(BookRow(self._entry.count, self.line, asks, bids))

    def _side_of(self, message: Message) -> KnownSide:
        return self._entry.bids if message.is_buy else self._entry.asks

    def _submit(self, line: int, known: KnownSide, order_id: int, rank: int, quantity: int) -> Order:
        order = self._entry.submit(known, order_id, rank, quantity)
        self._orders[rank, order_id] = order
        self._lines.add(line)
        return order

    def _withdraw(self, line: int, order: Order, quantity: int) -> None:
        if order.quantity:
            self._entry.withdraw(order, quantity)
            self._lines.add(line)
            self._forget_if_closed(order)

    def _forget_if_closed(self, order: Order) -> None:
        if not order.quantity:
            self._orders.pop((order.level.rank, order.order_id), None)

    def _require(self, known: KnownSide, event: Message) -> Order:
        """The order of ``event``, which is added if it is not known yet."""
        rank = known.rank_of(event.price)
        order = self._orders.get((rank, event.order_id))
        if order is None:
            needed = self._unsubmitted.get(rank, {}).pop(event.order_id, 0)
            order = self._submit(0, known, event.order_id, rank, max(needed, event.quantity))
        return order

    def _execute(self, known: KnownSide, events: list[Message]) -> None:
        """Send the incoming order that causes the executions, or else take their quantities off the orders."""
        orders = [self._require(known, event) for event in events]
        self._remove_passed(known, events)
        first = events[0]
        if taker := self._entry.execute(known, events):
            self._lines.add(first.line)
            self._trades += [(first.line, taker, event.order_id, event.price, event.quantity) for event in events]
            for order in orders:
                self._forget_if_closed(order)
            return
        for event, order in zip(events, orders, strict=True):
            self._withdraw(event.line, order, event.quantity)
            self._entry.count_unexplained(1)

    def _remove_passed(self, known: KnownSide, events: list[Message]) -> None:
        """Cancel the orders that the executions have passed at their prices, and that no later message names."""
        first = events[0]
        last = events[-1]
        for price in dict.fromkeys([event.price for event in events]):
            level = known.level_at(known.rank_of(price))
            assert level is not None
            order = level.first
            while order is not None and order.order_id != last.order_id:
                behind = order.behind
                if self._last_use.get(order.order_id, 0) < first.line:
                    self._withdraw(0, order, order.quantity)
                order = behind

    # --- the recorded book -----------------------------------------------------------------

    def _correct(self) -> None:
        """Make the known orders agree with the visible levels, as far as later messages allow."""
        are_asks_off = not _agree(self._entry.asks, self._asks)
        are_bids_off = not _agree(self._entry.bids, self._bids)
        if are_asks_off:
            self._remove_surplus(self._entry.asks, self._asks)
        if are_bids_off:
            self._remove_surplus(self._entry.bids, self._bids)
        # Only now, because an added order could trade with a surplus one.
        if are_asks_off:
            self._add_missing(self._entry.asks, self._asks)
        if are_bids_off:
            self._add_missing(self._entry.bids, self._bids)

    def _remove_surplus(self, known: KnownSide, recorded: RecordedSide) -> None:
        visible = len(known.levels)
        if recorded.count == recorded.depth:
            last_rank = recorded.ranks[recorded.count - 1]
            visible = known.levels_before(last_rank) + (known.level_at(last_rank) is not None)
        for level in known.levels[:visible]:
            surplus = level.total - recorded.size_at(level.rank)
            order = level.last
            while order is not None and surplus > 0:
                ahead = order.ahead
                if self._last_use.get(order.order_id, 0) <= self.line:
                    quantity = min(surplus, order.quantity)
                    self._withdraw(0, order, quantity)
                    surplus -= quantity
                order = ahead

    def _add_missing(self, known: KnownSide, recorded: RecordedSide) -> None:
        for place in range(recorded.count):
            rank = recorded.ranks[place]
            level = known.level_at(rank)
            missing = recorded.sizes[place] - (0 if level is None else level.total)
            if missing <= 0:
                continue
            waiting = self._unsubmitted.get(rank, {})
            for order_id in sorted(waiting):
                if order_id < self._newest and waiting[order_id] <= missing:
                    missing -= waiting[order_id]
                    self._submit(0, known, order_id, rank, waiting.pop(order_id))
            if missing > 0:
                self._submit(0, known, self._entry.new_id(), rank, missing)


def _agree(known: KnownSide, recorded: RecordedSide) -> bool:
    """Whether the best known levels are the recorded ones."""
    if min(len(known.levels), recorded.depth) != recorded.count:
        return False
    for place in range(recorded.count):
        level = known.levels[place]
        if level.rank != recorded.ranks[place] or level.total != recorded.sizes[place]:
            return False
    return True


def _cells(known: KnownSide, recorded: RecordedSide) -> tuple[tuple[int | None, int | None], ...]:
    """The levels to compare with the exchange; None where there is nothing to compare."""
    count = recorded.count if _agree(known, recorded) else 0
    agreed = [(abs(recorded.ranks[place]), recorded.sizes[place]) for place in range(count)]
    return (*agreed, *[(None, None)] * (recorded.depth - count))
