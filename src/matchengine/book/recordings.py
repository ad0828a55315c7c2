"""Keeps a recording of market data on its recorded course, in an ``OrderBook`` that has other orders too.

Rules of this file.  A recorded order has its recorded quantity, less what other orders have taken from it.  It gives
an execution at most its recorded fill, and loses that quantity even if another order gets the fill.  In a book that has
only the recording, every row is executed as it is.  The book remembers the recording's own orders between replays, so
it makes no difference where a table is cut.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import batched
from typing import Final

import numpy as np
from msgspec import structs

from matchengine.book.cells import Array
from matchengine.book.commands import INSTRUMENT
from matchengine.book.plain_rows import DepthWriter, RowRunner
from matchengine.book.recorded_book import Clear, Effect, Execution, Move, RecordedBook, RestingOrder
from matchengine.book.row_loops import loops_for
from matchengine.book.rows import REPORT, Rows
from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import MAX_COMMANDS, CommandRecord
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.types import MAX_INT64, CommandType, Phase, Rule, Side

#: How many rows are copied for a ``RecordedBook`` at a time.
_PART_ROWS: Final = 4 * MAX_COMMANDS


def as_recording(rows: Rows, known: Mapping[int, RecordedBook | None]) -> Rows:
    """The rows with ``is_recorded``, unless their terms show that they are no recording of market data."""
    accounts = rows.commands["account"]
    is_recorded = accounts == accounts[0]
    # A table with several accounts has the user's own rows too.
    if not is_recorded.all():
        is_recorded = accounts == _busiest(accounts, known)
    # No reader of market data gives an order a text id or a further attribute.
    if any(extra is not None and extra[is_recorded].astype(bool).any() for extra in (rows.texts, rows.attributes)):
        return rows
    return structs.replace(rows, is_recorded=is_recorded)


def _busiest(accounts: Array, known: Mapping[int, RecordedBook | None]) -> int:
    """The most frequent account.  Earlier tables count too, because a short part may be mostly the user's."""
    values, counts = np.unique(accounts, return_counts=True)
    for account, book in known.items():
        counts[values == account] += book.orders_so_far if book else 0
    return int(values[counts.argmax()])


@contextmanager
def with_effects(rows: Rows, engine: MatchingEngine, known: dict[int, RecordedBook | None]) -> Iterator[Rows]:
    """Yield the rows with their ``effects``, for ``engine`` to execute.  Then ``known`` has the recording's orders."""
    if rows.is_recorded is None or not rows.is_recorded.any():
        yield rows
        return
    first = rows.commands[rows.is_recorded.argmax()]
    account = int(first["account"])
    if account in known:
        book = known[account]
    else:
        # Before the clear that begins the first recording, all orders are the user's, whatever their account is.
        is_clear = first["type"] == CommandType.CANCEL_ALL.value
        book = RecordedBook.with_orders(account, () if is_clear else _earlier_orders(engine, account))
    # Ctrl-C would leave the two books at different rows.
    known[account] = None
    as_they_are = structs.replace(rows, is_recorded=None, effects=None)
    if book and rows.is_recorded.all() and book.is_twin_of(engine):
        yield as_they_are
        book.catch_up(engine, rows.commands.view(np.uint8).data)
        known[account] = book
        return
    played = _play(rows, book, engine)
    if played is None:
        # The rows do not continue a known recording, as after Ctrl-C, or if the user has cancelled its orders.
        book = RecordedBook.with_orders(account, _earlier_orders(engine, account))
        played = _play(rows, book, engine)
    if played is None:
        yield as_they_are
    else:
        yield played
        known[account] = book


def _play(rows: Rows, book: RecordedBook | None, engine: MatchingEngine) -> Rows | None:
    """The rows with the effects that they have in the book; None if they prove to be no recording of market data."""
    if book is None:
        return None
    # Pro-rata matching gives the fills to other orders on purpose.
    wanted = Clear if engine.rule(INSTRUMENT, Rule.PRO_RATA) else (Clear, Execution, Move)
    is_recorded = rows.is_recorded.copy()
    effects: dict[int, Effect] = {}
    for start in range(0, len(rows), _PART_ROWS):
        places = np.flatnonzero(is_recorded[start : start + _PART_ROWS]) + start
        outcome = book.play(rows.commands.take(places).tobytes())
        if outcome is None:
            return None
        is_recorded[places[outcome.rejected]] = False
        row_at = places.tolist()
        effects |= {row_at[at]: effect for at, effect in outcome.effects.items() if isinstance(effect, wanted)}
    return structs.replace(rows, is_recorded=is_recorded, effects=effects)


def _earlier_orders(engine: MatchingEngine, account: int) -> Iterator[RestingOrder]:
    """The orders that an earlier table of the recording may have left in the book, by priority."""
    for side, levels in zip((Side.BUY, Side.SELL), engine.depth(INSTRUMENT, MAX_INT64), strict=True):
        for price, _, _ in levels:
            for order in engine.orders_at(INSTRUMENT, side, price):
                if _may_be_recorded(order, account):
                    yield RestingOrder(order.cl_ord_id, side, price, order.leaves_qty)


def _may_be_recorded(order: OpenOrder, account: int) -> bool:
    # The user may have left an order in the default account, but rarely with a number as its client id.
    return order.account == account and order.cl_ord_id < FIRST_TEXT


def _cancel(account: int, cl_ord_id: int) -> bytes:
    return CommandRecord(CommandType.CANCEL, account=account, orig_cl_ord_id=cl_ord_id).pack()


def _reduction(account: int, cl_ord_id: int, open_lots: int, kept_lots: int) -> bytes:
    if kept_lots <= 0:
        return _cancel(account, cl_ord_id)
    return CommandRecord(
        CommandType.REDUCE,
        instrument=INSTRUMENT,
        account=account,
        orig_cl_ord_id=cl_ord_id,
        quantity=open_lots - kept_lots,
    ).pack()


class RecordingRunner:
    """A ``RowRunner`` for rows with ``effects``.  It passes the other rows to ``runner``, which uses ``writer`` too."""

    def __init__(self, engine: MatchingEngine, rows: Rows, runner: RowRunner, writer: DepthWriter | None) -> None:
        self._engine = engine
        self._rows = rows
        self._runner = runner
        self._writer = writer
        self._times = memoryview(rows.times)
        self._effect_rows = [*rows.effects]
        self.add_texts = runner.add_texts

    def run(self, start: int, end: int) -> bytearray:
        """See ``RowRunner.run``."""
        reports = bytearray()
        effect_rows = self._effect_rows
        for row in effect_rows[bisect_left(effect_rows, start) : bisect_left(effect_rows, end)]:
            if start < row:
                reports += self._runner.run(start, row)
            # The clock must reach the row's time even if nothing is left of the row.
            reports += self._runner.advance_to(self._times[row], row)
            reports += self._apply(row, self._rows.effects[row])
            start = row + 1
        if start < end:
            reports += self._runner.run(start, end)
        return reports

    def _apply(self, row: int, effect: Effect) -> bytearray:
        if isinstance(effect, Move):
            return self._move(row, effect)
        if isinstance(effect, Execution):
            return self._execute(row, effect)
        return self._clear(row, effect)

    def _clear(self, row: int, clear: Clear) -> bytearray:
        reports = self._send(row, b"")
        for names in batched(clear.cl_ord_ids, MAX_COMMANDS, strict=False):
            reports += self._send(row, b"".join(_cancel(clear.account, name) for name in names))
        return reports

    def _execute(self, row: int, execution: Execution) -> bytearray:
        account = execution.account
        fills = execution.fills
        before = {name: self._open_lots(account, name) for name in fills}
        if self._engine.rule(INSTRUMENT, Rule.PHASE) == Phase.PRE_OPEN:
            # This phase would reject the incoming order.  The reductions below still give the recorded book.
            reports = self._send(row, b"")
        elif all(before[name] >= lots for name, lots in fills.items()):
            reports = self._runner.run(row, row + 1)
        else:
            command = self._rows.commands[row]
            reachable = self._reachable_lots(int(command["side"]), int(command["price"]), execution)
            lots = min(reachable, int(command["quantity"]))
            reports = self._send(row, self._with_quantity(row, lots) if lots else b"")
        for name, lots in fills.items():
            open_lots = self._open_lots(account, name)
            kept_lots = max(before[name] - lots, 0)
            if open_lots > kept_lots:
                reports += self._send(row, _reduction(account, name, open_lots, kept_lots))
        return reports

    def _reachable_lots(self, side: int, limit: int, execution: Execution) -> int:
        """How much an incoming order can trade before it takes more from a recorded order than the recording did."""
        lots = 0
        for queue in self._opposite_queues(side, limit):
            for order in queue:
                fill = execution.fills.get(order.cl_ord_id, 0)
                if _may_be_recorded(order, execution.account) and order.leaves_qty > fill:
                    return lots + (self._engine.quantity_ahead(order) or 0) + fill
            lots += sum(order.leaves_qty for order in queue)
        return lots

    def _opposite_queues(self, side: int, limit: int) -> Iterator[list[OpenOrder]]:
        """The displayed orders at each price at which an incoming order may trade, the best price first."""
        is_buy = side == Side.BUY
        count = 1
        while len(levels := self._engine.depth(INSTRUMENT, count)[is_buy]) == count:
            price, _, _ = levels[-1]
            is_beyond_limit = price > limit if is_buy else price < limit
            if is_beyond_limit:
                return
            yield self._engine.orders_at(INSTRUMENT, Side.SELL if is_buy else Side.BUY, price)
            count += 1

    def _move(self, row: int, move: Move) -> bytearray:
        open_lots = self._open_lots(move.account, move.cl_ord_id)
        if open_lots >= move.open_lots:
            return self._runner.run(row, row + 1)
        command = self._rows.commands[row]
        lots = int(command["quantity"]) - (move.open_lots - open_lots)
        if lots <= 0:
            return self._send(row, _reduction(move.account, move.cl_ord_id, open_lots, 0))
        if open_lots:
            return self._send(row, self._with_quantity(row, lots))
        order = RestingOrder(move.cl_ord_id, move.side, int(command["price"]), lots)
        return self._send(row, order.command(move.account))

    def _open_lots(self, account: int, cl_ord_id: int) -> int:
        order = self._engine.order(account, cl_ord_id)
        return order.leaves_qty if order else 0

    def _with_quantity(self, row: int, lots: int) -> bytes:
        command = self._rows.commands[row : row + 1].copy()
        command["quantity"] = lots
        return bytes(command.tobytes())

    def _send(self, row: int, records: bytes) -> bytearray:
        """Execute packed commands, at most one batch, on behalf of a row, and return their reports."""
        reports = bytearray()
        if records:
            commands = np.frombuffer(records, self._rows.commands.dtype)
            times = self._rows.times[row : row + 1].repeat(len(commands))
            reports = loops_for(self._engine).RowRunner(self._engine, commands, times, None, None).run(0, len(times))
            np.frombuffer(reports, REPORT)["command"] = row
        if self._writer is not None:
            self._writer.write(row)
        return reports
