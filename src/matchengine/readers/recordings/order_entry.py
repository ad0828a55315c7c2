"""Turns the events of resting orders, which a feed of market data records, into the commands that cause them.

A feed does not have the incoming order of an execution.  Rule of this file: executions become one immediate-or-cancel
order if they follow price-time priority among the known orders, and otherwise reductions and cancels.
``order_entry.pxd`` lets Cython compile it.
"""

import io
from array import array
from collections.abc import Callable, Sequence
from typing import Final

from matchengine.exchange.types import Side
from matchengine.readers.recordings import workload
from matchengine.readers.recordings.known_orders import KnownSide, Order

#: Above the ids of all exchanges; higher ids are free for orders that a translation adds.
MAX_ORDER_ID: Final = 2**62
#: Shares in one order; the sum of many orders still fits 64 bits.
MAX_SIZE: Final = 2**32
_BUFFERED_NUMBERS: Final = 4096


def _kind(command: bytes) -> tuple[int, int]:
    """The first two of a command's six numbers of 64 bits.  The others are its two ids, its price and its quantity."""
    numbers = array("q", command)
    return numbers[0], numbers[1]


_BUY: Final = _kind(workload.new_order(0, Side.BUY, 1, 1, ioc=False))
_SELL: Final = _kind(workload.new_order(0, Side.SELL, 1, 1, ioc=False))
_BUY_AT_ONCE: Final = _kind(workload.new_order(0, Side.BUY, 1, 1, ioc=True))
_SELL_AT_ONCE: Final = _kind(workload.new_order(0, Side.SELL, 1, 1, ioc=True))
_CANCEL: Final = _kind(workload.cancel(0))
_REDUCE: Final = _kind(workload.reduce(0, 1))
_REENTER: Final = _kind(workload.reenter(0, 1, 1))
_CLEAR: Final = _kind(workload.clear())


class Part:
    """What a row of a recording says about one order."""

    __slots__ = ("order_id", "price", "quantity")

    order_id: int
    price: int
    quantity: int


class NumberWriter:
    """Passes the bytes of signed numbers of 64 bits to ``write``, many at a time."""

    def __init__(self, write: Callable[[memoryview], object]) -> None:
        self._write = write
        self._bytes = memoryview(bytearray(8 * _BUFFERED_NUMBERS))
        self._numbers = self._bytes.cast("q")
        self._count = 0

    def add(self, number: int) -> None:
        """Append a number."""
        self._numbers[self._count] = number
        self._count += 1
        if self._count == _BUFFERED_NUMBERS:
            self.flush()

    def flush(self) -> None:
        """Write what has been added."""
        self._write(self._bytes[: 8 * self._count])
        self._count = 0


class OrderEntry:
    """The ``count`` commands so far, and the ``asks`` and ``bids`` that they leave open.

    Each command stands for the recording's ``message`` at ``time_ns``, which the caller keeps up to date.
    """

    def __init__(self) -> None:
        self.asks = KnownSide(is_buy=False)
        self.bids = KnownSide(is_buy=True)
        self.count = 0
        self.message = 0
        self.time_ns = 0
        self._latest_ns = 0
        self._last_id = MAX_ORDER_ID + 1
        self._is_cleared = False
        self._packed = io.BytesIO()
        self._origins = workload.Origins()
        self._commands = NumberWriter(self._packed.write)
        self._messages = NumberWriter(self._origins.messages.frombytes)
        self._times = NumberWriter(self._origins.times_ns.frombytes)
        #: By the position of a command.
        self._unexplained: dict[int, int] = {}

    def new_id(self) -> int:
        """An id that no recorded order has."""
        self._last_id += 1
        return self._last_id

    def submit(self, known: KnownSide, order_id: int, rank: int, quantity: int) -> Order:
        """Add a resting order."""
        self._emit(_BUY if known.is_buy else _SELL, order_id + 1, 0, rank, quantity)
        return known.add(order_id, rank, quantity)

    def withdraw(self, order: Order, quantity: int) -> None:
        """Reduce or cancel an open order."""
        order.known.take(order, quantity)
        if order.quantity:
            self._emit(_REDUCE, 0, order.order_id + 1, 0, quantity)
        else:
            self._emit(_CANCEL, 0, order.order_id + 1, 0, 0)

    def move(self, order: Order, rank: int, quantity: int) -> Order:
        """Give an open order another price or quantity, at the end of the queue, and return its successor."""
        order.known.take(order, order.quantity)
        self._emit(_REENTER, 0, order.order_id + 1, rank, quantity)
        return order.known.add(order.order_id, rank, quantity)

    def execute(self, known: KnownSide, fills: Sequence[Part]) -> int:
        """Send the incoming order that causes ``fills`` and return its id, or return 0 if no order can."""
        if not _follow_priority(known, fills):
            return 0
        quantity = 0
        limit = 0
        for fill in fills:
            order = known.next_in_turn(None)
            assert order is not None
            known.take(order, fill.quantity)
            quantity += fill.quantity
            limit = fill.price
        taker = self.new_id()
        self._emit(_SELL_AT_ONCE if known.is_buy else _BUY_AT_ONCE, taker + 1, 0, limit, quantity)
        return taker

    def clear(self) -> None:
        """End all orders, also those that an earlier recording has left in a book."""
        self.asks.levels.clear()
        self.bids.levels.clear()
        if not self._is_cleared:
            self._emit(_CLEAR, 0, 0, 0, 0)
            self._is_cleared = True

    def count_unexplained(self, executions: int) -> None:
        """Count executions that have not become trades, at the latest command."""
        position = self.count - 1
        self._unexplained[position] = self._unexplained.get(position, 0) + executions

    def finish(self) -> tuple[bytes, workload.Origins]:
        """The packed commands, and what they stand for."""
        self._commands.flush()
        self._messages.flush()
        self._times.flush()
        self._origins.unexplained.frombytes(bytes(8 * self.count))
        for position, executions in self._unexplained.items():
            self._origins.unexplained[position] = executions
        return self._packed.getvalue(), self._origins

    def _emit(self, kind: tuple[int, int], cl_ord_id: int, orig_cl_ord_id: int, rank: int, quantity: int) -> None:
        self._commands.add(kind[0])
        self._commands.add(kind[1])
        self._commands.add(cl_ord_id)
        self._commands.add(orig_cl_ord_id)
        self._commands.add(abs(rank))
        self._commands.add(quantity)
        self._messages.add(self.message)
        if self.time_ns > self._latest_ns or not self.count:
            self._latest_ns = self.time_ns
        self._times.add(self._latest_ns)
        self.count += 1
        self._is_cleared = False


def _follow_priority(known: KnownSide, fills: Sequence[Part]) -> bool:
    """Whether one incoming order would cause exactly these fills."""
    order = None
    left = 0
    for fill in fills:
        order = known.next_in_turn(order)
        if order is None or left:
            return False
        left = order.quantity - fill.quantity
        if order.order_id != fill.order_id or order.level.rank != known.rank_of(fill.price) or left < 0:
            return False
    return True
