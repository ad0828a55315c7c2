"""Keeps a recording of market data on its recorded course, in a book that has other orders too.

A recorded execution is an immediate-or-cancel row, which does not name the orders that it filled.  A replay of the
recorded rows alone, in a book of their own, finds them.

Rules of this file.  A recorded order has its recorded quantity, less what other orders have taken from it.  It gives
an execution at most its recorded fill, and loses that quantity even if another order gets the fill.  In a book that has
only the recording, every row is executed as it is.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

import numpy as np
from msgspec import structs

from matchengine.book.cells import Array
from matchengine.book.commands import INSTRUMENT
from matchengine.book.plain_rows import DepthWriter, RowRunner
from matchengine.book.row_loops import loops_for
from matchengine.book.rows import REPORT, Rows
from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import MAX_COMMANDS, CommandRecord, Definition, pack_definition
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.types import (
    MAX_INT64,
    CommandType,
    ExecType,
    OrderFlag,
    OrdType,
    Phase,
    Rule,
    Side,
    TimeInForce,
)

_IOC_LIMIT: Final = OrdType.LIMIT | TimeInForce.IOC << 4
_MOVE_FLAGS: Final = int(OrderFlag.QUANTITY_IS_LEAVES | OrderFlag.LOSE_PLACE)


class Execution(NamedTuple):
    """A recorded incoming order.  ``fills`` has the lots that it filled, by the client id of the resting order."""

    account: int
    fills: dict[int, int]


class Move(NamedTuple):
    """A recorded replace, and the lots that its order had open before."""

    account: int
    cl_ord_id: int
    side: int
    open_lots: int


def with_recorded_effects(rows: Rows, engine: MatchingEngine) -> Rows:
    """The rows with ``is_recorded`` and ``effects``, or unchanged if they prove to be no recording of market data."""
    accounts = rows.commands["account"]
    # A table with several accounts has the user's own rows too.
    account = _most_frequent(accounts)
    places = np.flatnonzero(accounts == account)
    # No reader of market data gives an order a text id or a further attribute.
    if any(extra is not None and extra[places].astype(bool).any() for extra in (rows.texts, rows.attributes)):
        return rows
    commands = rows.commands.take(places)
    is_incoming = (commands["type"] == CommandType.NEW.value) & (commands["how"] == _IOC_LIMIT)
    is_move = (commands["flags"] == _MOVE_FLAGS) & (commands["cl_ord_id"] == 0)
    # Reading a large book takes long, and only executions and moves depend on it.
    earlier = [*_earlier_orders(engine, account)] if (is_incoming | is_move).any() else []
    reports = _run_alone(np.frombuffer(b"".join(earlier) + commands.tobytes(), commands.dtype))
    positions = reports["command"].astype(np.int64) - len(earlier)
    kinds = reports["exec_type"]
    makers = np.flatnonzero(kinds == ExecType.TRADE.value)[1::2]
    is_book_crossed = (positions[makers] < 0).any()
    if is_book_crossed:
        return rows
    # In order entry, as opposed to market data, orders that may rest trade too.
    if (~is_incoming[positions[makers]] & (reports["order_id"][makers] > len(earlier))).any():
        return rows
    is_recorded = accounts == account
    is_rejected = (kinds == ExecType.REJECTED.value) | (kinds == ExecType.CANCEL_REJECTED.value)
    is_recorded[places[positions[is_rejected]]] = False
    effects = np.full(len(rows), None)
    makers = makers[is_incoming[positions[makers]]]
    for row, name, lots in _cells(places[positions[makers]], reports["cl_ord_id"][makers], reports["last_qty"][makers]):
        effects[row] = effects[row] or Execution(account, {})
        effects[row].fills[name] = lots
    moves = np.flatnonzero(kinds == ExecType.REPLACED.value)
    moves = moves[is_move[positions[moves]]]
    open_lots = _open_before(reports)[moves]
    for row, *order in _cells(places[positions[moves]], reports["cl_ord_id"][moves], reports["side"][moves], open_lots):
        effects[row] = Move(account, *order)
    return structs.replace(rows, is_recorded=is_recorded, effects=effects)


def _most_frequent(accounts: Array) -> int:
    if (accounts == accounts[0]).all():
        return int(accounts[0])
    values, counts = np.unique(accounts, return_counts=True)
    return int(values[counts.argmax()])


def _cells(*columns: Array) -> Iterator[tuple[int, ...]]:
    return zip(*(column.tolist() for column in columns), strict=True)


def _earlier_orders(engine: MatchingEngine, account: int) -> Iterator[bytes]:
    """The commands for the orders that an earlier table of the recording may have left in the book, by priority."""
    for side, levels in zip((Side.BUY, Side.SELL), engine.depth(INSTRUMENT, MAX_INT64), strict=True):
        for price, _, _ in levels:
            for order in engine.orders_at(INSTRUMENT, side, price):
                if _may_be_recorded(order, account):
                    yield _resting(account, order.cl_ord_id, side, price, order.leaves_qty)


def _may_be_recorded(order: OpenOrder, account: int) -> bool:
    # The user may have left an order in the default account, but rarely with a number as its client id.
    return order.account == account and order.cl_ord_id < FIRST_TEXT


def _run_alone(commands: Array) -> Array:
    """The reports of the commands in an empty book without rules."""
    engine = MatchingEngine()
    engine.execute(pack_definition(Definition(b"RECORDING", 0, 0, 1, 1)), 0)
    runner = loops_for(engine).RowRunner(engine, commands, np.zeros(len(commands), np.int64), None, None)
    reports = bytearray()
    for start in range(0, len(commands), MAX_COMMANDS):
        reports += runner.run(start, min(start + MAX_COMMANDS, len(commands)))
    return np.frombuffer(reports, REPORT)


def _open_before(reports: Array) -> Array:
    """For each report but an order's first, the open lots in the order's previous report."""
    by_order = np.argsort(reports["order_id"], kind="stable")
    lots = np.zeros(len(reports), np.int64)
    lots[by_order[1:]] = reports["leaves_qty"][by_order[:-1]]
    return lots


def _resting(account: int, cl_ord_id: int, side: int, price: int, lots: int) -> bytes:
    return CommandRecord(
        CommandType.NEW,
        side=side,
        ord_type=OrdType.LIMIT,
        time_in_force=TimeInForce.GTC,
        instrument=INSTRUMENT,
        account=account,
        cl_ord_id=cl_ord_id,
        price=price,
        quantity=lots,
    ).pack()


def _reduction(account: int, cl_ord_id: int, open_lots: int, kept_lots: int) -> bytes:
    if kept_lots <= 0:
        return CommandRecord(CommandType.CANCEL, account=account, orig_cl_ord_id=cl_ord_id).pack()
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
        self._has_effect = rows.effects.astype(bool)
        self.add_texts = runner.add_texts

    def run(self, start: int, end: int) -> bytearray:
        """See ``RowRunner.run``."""
        reports = bytearray()
        for row in (np.flatnonzero(self._has_effect[start:end]) + start).tolist():
            if start < row:
                reports += self._runner.run(start, row)
            # The clock must reach the row's time even if nothing is left of the row.
            reports += self._runner.advance_to(int(self._rows.times[row]), row)
            effect = self._rows.effects[row]
            reports += self._execute(row, effect) if isinstance(effect, Execution) else self._move(row, effect)
            start = row + 1
        if start < end:
            reports += self._runner.run(start, end)
        return reports

    def _execute(self, row: int, execution: Execution) -> bytearray:
        account, fills = execution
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
        return self._send(row, _resting(move.account, move.cl_ord_id, move.side, int(command["price"]), lots))

    def _open_lots(self, account: int, cl_ord_id: int) -> int:
        order = self._engine.order(account, cl_ord_id)
        return order.leaves_qty if order else 0

    def _with_quantity(self, row: int, lots: int) -> bytes:
        command = self._rows.commands[row : row + 1].copy()
        command["quantity"] = lots
        return bytes(command.tobytes())

    def _send(self, row: int, record: bytes) -> bytearray:
        """Execute a packed command, or none, on behalf of a row, and return its reports."""
        reports = bytearray()
        if record:
            commands = np.frombuffer(record, self._rows.commands.dtype)
            times = self._rows.times[row : row + 1]
            reports = loops_for(self._engine).RowRunner(self._engine, commands, times, None, None).run(0, 1)
            np.frombuffer(reports, REPORT)["command"] = row
        if self._writer is not None:
            self._writer.write(row)
        return reports
