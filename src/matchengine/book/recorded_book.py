"""Finds what the commands of a recording of market data do to the recording's own orders.

A recorded execution is an immediate-or-cancel order, which does not name the orders that it filled, and a clear does
not name the orders that it ends.  In a market with other orders, they would hit the wrong ones.  So the commands are
first executed in a book that has only the recording.  Every way of playing a recording learns their effects here.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple, Self

from matchengine.book.commands import INSTRUMENT
from matchengine.exchange.codec import (
    COMMAND_BYTES,
    MAX_COMMANDS,
    CommandRecord,
    Definition,
    command_at,
    command_types,
    pack_batch,
    pack_definition,
    unpack_answer,
)
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import CommandType, ExecType, OrderFlag, OrdType, Rule, TimeInForce

#: The columns by which the table of a recording of market data is known.
RECORDING_COLUMNS: Final = ("time", "message", "unexplained")
_MOVE_FLAGS: Final = int(OrderFlag.QUANTITY_IS_LEAVES | OrderFlag.LOSE_PLACE)
_BATCH_BYTES: Final = MAX_COMMANDS * COMMAND_BYTES
#: Plain integers, because each report is compared with them.
_TRADE: Final = ExecType.TRADE.value
_REJECTIONS: Final = frozenset({ExecType.REJECTED.value, ExecType.CANCEL_REJECTED.value})


class Execution(NamedTuple):
    """A recorded incoming order.

    By the client id of each resting order, ``fills`` has the lots that were filled, and ``left`` those that stay open.
    """

    account: int
    fills: dict[int, int]
    #: The pickled ``rest`` of a replay of 0.11.0 lacks it.
    left: Mapping[int, int] = {}


class Move(NamedTuple):
    """A recorded replace, and the lots that its order had open before."""

    account: int
    cl_ord_id: int
    side: int
    open_lots: int


class Clear(NamedTuple):
    """A recorded clear or snapshot, and the orders that it ends."""

    account: int
    cl_ord_ids: list[int]


type Effect = Execution | Move | Clear


class Outcome(NamedTuple):
    """The effects of commands, by their positions in rising order, and the positions of those that were rejected."""

    effects: dict[int, Effect]
    rejected: list[int]


class RestingOrder(NamedTuple):
    """A limit order in a book, in ticks and lots."""

    cl_ord_id: int
    side: int
    price: int
    lots: int

    def command(self, account: int) -> bytes:
        """The packed command that enters the order."""
        return CommandRecord(
            CommandType.NEW,
            side=self.side,
            ord_type=OrdType.LIMIT,
            time_in_force=TimeInForce.GTC,
            instrument=INSTRUMENT,
            account=account,
            cl_ord_id=self.cl_ord_id,
            price=self.price,
            quantity=self.lots,
        ).pack()


class RecordedBook:
    """The orders that a recording has open, all of which are in ``account``, in a book without rules."""

    def __init__(self, account: int, engine: MatchingEngine, last_guessed_id: int) -> None:
        self._account = account
        self._engine = engine
        #: Orders with ids up to this one were found in a market, and may be the user's.
        self._last_guessed_id = last_guessed_id

    @classmethod
    def with_orders(cls, account: int, earlier: Iterable[RestingOrder]) -> Self | None:
        """A book with the orders that the recording may have left in a market, by priority; None if they cross."""
        engine = MatchingEngine()
        engine.execute(pack_definition(Definition(b"RECORDING", 0, 0, 1, 1)), 0)
        for batch in _batches(b"".join(order.command(account) for order in earlier)):
            engine.execute(pack_batch(batch), 0)
        _, last_order_id, trades = engine.totals()
        return None if trades else cls(account, engine, last_order_id)

    @property
    def orders_so_far(self) -> int:
        """How many orders the recording has entered."""
        return self._engine.totals()[1]

    def is_twin_of(self, engine: MatchingEngine) -> bool:
        """Whether an engine has no rules, and has executed nothing but the recording."""
        own = self._engine
        if engine.totals() != own.totals() or engine.book_sequence(INSTRUMENT) != own.book_sequence(INSTRUMENT):
            return False
        return all(engine.rule(INSTRUMENT, rule) == own.rule(INSTRUMENT, rule) for rule in Rule)

    def catch_up(self, twin: MatchingEngine, records: memoryview) -> None:
        """Reach the state of an engine that was this book's twin, and has executed these packed commands since."""
        open_orders, _, _ = twin.totals()
        # A copy takes time for each order, and an execution for each command.
        if len(records) // COMMAND_BYTES > open_orders:
            self._engine = twin.clone()
            return
        for batch in _batches(bytes(records)):
            self._engine.execute(pack_batch(batch), 0)

    def play(self, records: bytes) -> Outcome | None:
        """Execute packed commands without attributes, and return what they did.

        Returns None if they are order entry, where orders that may rest trade too.  This book is of no use after that.
        """
        outcome = Outcome({}, [])
        for number, batch in enumerate(_batches(records)):
            if not self._play_batch(batch, number * MAX_COMMANDS, outcome):
                return None
        return outcome

    def _play_batch(self, batch: bytes, first: int, outcome: Outcome) -> bool:
        account = self._account
        clears = {*_positions(batch, CommandType.CANCEL_ALL)}
        moves = dict(_moves(batch))
        moved = (self._engine.order(account, name) for name in moves.values())
        open_lots = {order.order_id: order.leaves_qty for order in moved if order}
        effects: dict[int, Any] = outcome.effects
        reports = unpack_answer(self._engine.execute(pack_batch(batch), 0))
        for report in reports:
            kind = report.exec_type
            at = report.command
            if kind in _REJECTIONS:
                outcome.rejected.append(first + at)
                continue
            if kind == _TRADE:
                maker = next(reports)
                open_lots[maker.order_id] = maker.leaves_qty
                if _is_incoming(command_at(batch, at)):
                    execution = effects.setdefault(first + at, Execution(account, {}, {}))
                    execution.fills[maker.cl_ord_id] = maker.last_qty
                    execution.left[maker.cl_ord_id] = maker.leaves_qty
                elif maker.order_id > self._last_guessed_id:
                    return False
            elif at in moves:
                effects[first + at] = Move(account, report.cl_ord_id, report.side, open_lots[report.order_id])
            elif at in clears:
                clear = effects.setdefault(first + at, Clear(account, []))
                # The last report only counts the orders.
                if kind == ExecType.CANCELED:
                    clear.cl_ord_ids.append(report.cl_ord_id)
            open_lots[report.order_id] = report.leaves_qty
        return True

    def copy(self) -> Self:
        """An independent copy."""
        return type(self)(self._account, self._engine.clone(), self._last_guessed_id)

    def state(self) -> dict[str, Any]:
        """The state for a pickle."""
        return {"snapshot": [*self._engine.snapshot()], "last_guessed_id": self._last_guessed_id}

    @classmethod
    def from_state(cls, account: int, state: Mapping[str, Any]) -> Self:
        """The book whose :meth:`state` this is."""
        engine = MatchingEngine()
        engine.restore(state["snapshot"])
        engine.raise_level(NEWEST_LEVEL)
        return cls(account, engine, state["last_guessed_id"])


def _batches(records: bytes) -> Iterator[bytes]:
    return (records[start : start + _BATCH_BYTES] for start in range(0, len(records), _BATCH_BYTES))


def _is_incoming(command: CommandRecord) -> bool:
    is_limit = command.type == CommandType.NEW and command.ord_type == OrdType.LIMIT
    return is_limit and command.time_in_force == TimeInForce.IOC


def _positions(batch: bytes, kind: CommandType) -> Iterator[int]:
    types = command_types(batch)
    at = -1
    while (at := types.find(kind, at + 1)) >= 0:
        yield at


def _moves(batch: bytes) -> Iterator[tuple[int, int]]:
    """The position and the client id of each replace that sets an order's price and open quantity."""
    for at in _positions(batch, CommandType.REPLACE):
        command = command_at(batch, at)
        if command.flags == _MOVE_FLAGS and not command.cl_ord_id:
            yield at, command.orig_cl_ord_id
