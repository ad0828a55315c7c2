"""Databento's order-by-order data (the schema ``mbo``), translated into order entry.

Rules of this file, which ``databento.pxd`` lets Cython compile:

* Only the actions A (add), C (cancel), M (modify) and R (clear) change the book, as in Databento's own books.
* A snapshot begins with a clear, whether or not the file has an R there.
* A fill (F) announces that the order's next C or M, in the same event, is an execution.  A fill has no side if the
  other party is an implied order, or in an auction.  Only the former is a trade.
* The commands never cross the book, because a matching book would invent trades.  An order that would cross is held
  back until the end of the first event after which it no longer does.  Its fills until then are not trades.
* A recording that is known to lack rows is refused, unless the caller accepts a partial book.
"""

from typing import Final

from matchengine.readers.recordings.databento_rows import Recording, Row
from matchengine.readers.recordings.known_orders import KnownSide, Order
from matchengine.readers.recordings.order_entry import OrderEntry
from matchengine.readers.recordings.workload import Origins, ReplayWorkload
from matchengine.readers.slow_progress import progress_if_slow

_EVENTS_IN_A_STEP: Final = 16_384
_ACCEPT: Final = "or pass partial_book=True to accept a partial book"


def translate(recording: Recording, *, partial_book: bool) -> tuple[ReplayWorkload, Origins]:
    """The commands of a recording, whose rows are used up; raises InputError."""
    translator = _Translator(recording, partial_book=partial_book)
    total = len(recording.rows)
    with progress_if_slow(f"Translating {recording.path.name}") as show:
        while recording.rows:
            show(total - len(recording.rows), total)
            translator.advance(_EVENTS_IN_A_STEP)
    commands, origins = translator.entry.finish()
    return ReplayWorkload("DATABENTO", recording.decimals, commands), origins


class _Translator:
    def __init__(self, recording: Recording, *, partial_book: bool) -> None:
        self.entry = OrderEntry()
        self._recording = recording
        self._must_be_whole = not partial_book
        #: The open orders that the commands have not entered, because they would cross.
        self._held_asks = KnownSide(is_buy=False)
        self._held_bids = KnownSide(is_buy=True)
        #: The open orders, whether entered or held.
        self._orders: dict[int, Order] = {}
        #: By order, the fills of the present event that have not changed the book yet.
        self._announced: dict[int, list[Row]] = {}
        #: Whether the book was crossed before the present event, which only an auction allows.
        self._is_auction = False
        #: The executions of the present event that have not become trades.
        self._unexplained = 0

    def advance(self, events: int) -> None:
        """Add the commands of so many events, or of all that are left."""
        for _ in range(events):
            if event := self._recording.next_event():
                self._translate(event)
            else:
                return

    def _translate(self, event: list[Row]) -> None:
        last = event[-1]
        self.entry.time_ns = last.time_ns
        self.entry.message = last.sequence
        if last.is_snapshot():
            self._clear()
        self._is_auction = self._holds_orders()
        has_own_books = _is_packet_of_messages(event)
        for row in event if has_own_books else self._in_matching_order(event):
            if self._holds_orders():
                has_own_books = False
            self.entry.message = row.sequence if has_own_books else last.sequence
            self._take(row)
        if self._announced:
            self._drop_announced()
        if self._holds_orders():
            self._release(self._held_asks, self.entry.asks)
            self._release(self._held_bids, self.entry.bids)
        if self._unexplained:
            self.entry.count_unexplained(self._unexplained)
            self._unexplained = 0

    def _in_matching_order(self, event: list[Row]) -> list[Row]:
        """The rows in an order in which price-time matching can explain their fills.

        An event may list its fills in any order, and may cancel an order ahead of them only afterwards.
        """
        fills = [row for row in event if self._is_execution(row)]
        if not fills or "R" in [row.action for row in event]:
            return event
        if len({self._side_of(row) for row in fills} - {"N"}) > 1:
            # The incoming order's own fill is only the other side of an execution.
            incoming_sides = {row.side for row in event if row.action == "T"}
            if len(incoming_sides) == 1:
                event = [row for row in event if row.action != "F" or self._side_of(row) not in incoming_sides]
        filled = {row.order_id for row in event if row.action == "F"}
        changes: dict[int, int] = {}
        for row in event:
            if row.action in "ACM":
                changes[row.order_id] = changes.get(row.order_id, 0) + 1
        only_changes = [
            row for row in event if row.action in "CM" and changes[row.order_id] == 1 and row.order_id in self._orders
        ]
        cancels = [row for row in only_changes if row.action == "C" and row.order_id not in filled]
        executions = [row for row in only_changes if row.order_id in filled]
        moved = {row.order_id for row in cancels + executions}
        announcements = [row for row in event if row.action == "F" and row.order_id in moved]
        others = [row for row in event if row.order_id not in moved]
        if len(executions) > 1:
            executions.sort(key=self._priority)
        return [*announcements, *cancels, *executions, *others]

    def _priority(self, row: Row) -> tuple[int, int]:
        order = self._orders[row.order_id]
        return order.level.rank, order.turn

    def _is_execution(self, row: Row) -> bool:
        """Whether a row is a fill that an incoming order has caused, also an implied one."""
        return row.action == "F" and row.quantity > 0 and not (row.side == "N" and self._is_auction)

    def _side_of(self, fill: Row) -> str:
        """The side that a fill names, or else that of its open order."""
        order = self._orders.get(fill.order_id)
        if order is None or fill.side != "N" or self._is_auction:
            return fill.side
        return "B" if order.known.is_buy else "A"

    # --- rows ------------------------------------------------------------------------------

    def _take(self, row: Row) -> None:
        if self._must_be_whole and row.follows_gap():
            raise self._recording.error(
                f"flags {row.flags} have F_MAYBE_BAD_BOOK, Databento's mark of a gap in the feed, so the books would "
                f"be wrong; request a day without a gap, {_ACCEPT}",
                row.position,
            )
        if row.action in "ACM":
            self._change(row)
        elif row.action == "R":
            self._clear()
        elif self._is_execution(row):
            self._announced.setdefault(row.order_id, []).append(row)
        elif row.action == "F" and row.order_id in self._orders:
            self._unexplained += 1

    def _clear(self) -> None:
        self._drop_announced()
        self._orders.clear()
        self._held_asks.levels.clear()
        self._held_bids.levels.clear()
        self.entry.clear()

    def _change(self, row: Row) -> None:
        known = self.entry.bids if row.side == "B" else self.entry.asks
        order = self._orders.get(row.order_id)
        # Some exchanges report the fills of an incoming order too, before its rest is added.  Those are dropped here.
        fills = self._announced.pop(row.order_id, None) if self._announced else None
        if row.action == "A":
            if order is not None:
                raise self._recording.error(f"order {row.order_id} is added, but is open already", row.position)
            self._add(known, row.order_id, known.rank_of(row.price), row.quantity)
            return
        if order is None and self._must_be_whole:
            raise self._recording.error(
                f"action {row.action} changes order {row.order_id}, which the file has not added, so the books would "
                f"lack orders; request the data from midnight UTC, so that it begins with the whole book, {_ACCEPT}",
                row.position,
            )
        if row.action == "C":
            self._cancel(known, row, order, fills)
        else:
            self._modify(known, row, order, fills)

    def _cancel(self, known: KnownSide, row: Row, order: Order | None, fills: list[Row] | None) -> None:
        if order is None and fills:
            # The order is older than the file, and only its execution matters.
            order = self._add(known, row.order_id, known.rank_of(row.price), row.quantity)
        if order is None:
            return
        left = max(order.quantity - row.quantity, 0)
        if fills:
            self._execute(order, fills, order.quantity - left)
        if order.quantity > left:
            self._withdraw(order, order.quantity - left)

    def _modify(self, known: KnownSide, row: Row, order: Order | None, fills: list[Row] | None) -> None:
        """Bring an order to the row's side, price and quantity.  Only a smaller quantity keeps its place."""
        rank = known.rank_of(row.price)
        if fills:
            filled = 0
            for fill in fills:
                filled += fill.quantity
            order = order or self._add(known, row.order_id, rank, row.quantity + filled)
            assert order is not None
            self._execute(order, fills, filled)
        if order is not None and order.quantity:
            # The sign of a rank tells the side.
            if order.level.rank == rank and row.quantity <= order.quantity:
                if row.quantity < order.quantity:
                    self._withdraw(order, order.quantity - row.quantity)
                return
            if order.known is known and row.quantity and not self._must_wait(known, rank):
                self._orders[row.order_id] = self.entry.move(order, rank, row.quantity)
                return
            self._withdraw(order, order.quantity)
        self._add(known, row.order_id, rank, row.quantity)

    def _execute(self, order: Order, fills: list[Row], max_quantity: int) -> None:
        """Take the announced fills off an order, as trades where the matching explains them."""
        for fill in fills:
            quantity = min(fill.quantity, order.quantity, max_quantity)
            max_quantity -= quantity
            may_trade = quantity == fill.quantity and not self._is_held(order) and self._is_on_side(fill, order)
            if may_trade and self.entry.execute(order.known, [fill]):
                self._forget_if_closed(order)
                continue
            self._unexplained += 1
            if quantity:
                self._withdraw(order, quantity)

    def _is_on_side(self, fill: Row, order: Order) -> bool:
        return fill.side == "N" or (fill.side == "B") == order.known.is_buy

    def _drop_announced(self) -> None:
        """End the wait of fills that no C or M has followed.  Those of orders outside the book are hidden trades."""
        for order_id, fills in self._announced.items():
            if order_id in self._orders:
                self._unexplained += len(fills)
        self._announced.clear()

    # --- orders ----------------------------------------------------------------------------

    def _add(self, known: KnownSide, order_id: int, rank: int, quantity: int) -> Order | None:
        """Enter or hold an order, unless it has no quantity."""
        if not quantity:
            return None
        if self._must_wait(known, rank):
            order = self._held_of(known).add(order_id, rank, quantity)
        else:
            order = self.entry.submit(known, order_id, rank, quantity)
        self._orders[order_id] = order
        return order

    def _withdraw(self, order: Order, quantity: int) -> None:
        if self._is_held(order):
            order.known.take(order, quantity)
        else:
            self.entry.withdraw(order, quantity)
        self._forget_if_closed(order)

    def _forget_if_closed(self, order: Order) -> None:
        if not order.quantity:
            del self._orders[order.order_id]

    def _must_wait(self, known: KnownSide, rank: int) -> bool:
        # An order must not pass the held orders in the queue of its price.
        return self._held_of(known).level_at(rank) is not None or self._would_cross(known, rank)

    def _would_cross(self, known: KnownSide, rank: int) -> bool:
        opposite = self.entry.asks if known.is_buy else self.entry.bids
        best = opposite.best()
        return best is not None and -rank >= best.rank

    def _release(self, held: KnownSide, known: KnownSide) -> None:
        """Enter the held orders that no longer cross."""
        while held.levels:
            level = held.levels[-1]
            if self._would_cross(known, level.rank):
                return
            while (order := level.first) is not None:
                self._orders[order.order_id] = self.entry.submit(known, order.order_id, level.rank, order.quantity)
                held.take(order, order.quantity)

    def _held_of(self, known: KnownSide) -> KnownSide:
        return self._held_bids if known.is_buy else self._held_asks

    def _is_held(self, order: Order) -> bool:
        return order.known is self._held_of(order.known)

    def _holds_orders(self) -> bool:
        return len(self._held_asks.levels) + len(self._held_bids.levels) > 0


def _is_packet_of_messages(event: list[Row]) -> bool:
    """Whether an event is one packet, whose messages the exchange has numbered one by one, as Nasdaq does.

    Databento's schema ``mbp-10`` has a book for each of these numbers.
    """
    previous = event[0]
    if previous.is_snapshot():
        return False
    for row in event:
        if row.time_ns != previous.time_ns or row.sequence < previous.sequence:
            return False
        previous = row
    return True
