"""Turns the events of resting orders, which a feed of market data records, into the commands that cause them.

A feed does not have the incoming order of an execution.  Rule of this file: executions become one immediate-or-cancel
order if they follow price-time priority among the known orders, and otherwise reductions and cancels.
"""

from bisect import bisect_left, insort
from collections.abc import Sequence
from typing import Final, NamedTuple

from matchengine.exchange.types import Side
from matchengine.readers.recordings.workload import Origins, cancel, clear, new_order, reduce, reenter

#: Above the ids of all exchanges; higher ids are free for orders that a translation adds.
MAX_ORDER_ID: Final = 2**62
#: Shares in one order; the sum of many orders still fits 64 bits.
MAX_SIZE: Final = 2**32

#: (rank, quantity) of each visible price level, the best first.
type BookLevels = list[tuple[int, int]]


class Part(NamedTuple):
    """A quantity of one resting order."""

    rank: int
    order_id: int
    quantity: int


def rank_of(side: Side, price: int) -> int:
    """The price, negated for bids, so that lower is better on both sides."""
    return price if side is Side.SELL else -price


class KnownSide:
    """The known orders of one side: for each rank a queue of quantities by order id."""

    def __init__(self, side: Side) -> None:
        self.side = side
        self.ranks: list[int] = []
        self.queues: dict[int, dict[int, int]] = {}
        self.totals: dict[int, int] = {}

    def add(self, rank: int, order_id: int, quantity: int) -> None:
        """Put an order at the end of its queue."""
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

    def clear(self) -> None:
        """Forget all orders."""
        self.ranks.clear()
        self.queues.clear()
        self.totals.clear()

    def quantity(self, rank: int, order_id: int) -> int:
        """The open quantity of an order; 0 if it is not known at this rank."""
        return self.queues.get(rank, {}).get(order_id, 0)

    def top(self, levels: int) -> BookLevels:
        """The best price levels."""
        return [(rank, self.totals[rank]) for rank in self.ranks[:levels]]

    def fills(self, quantity: int) -> list[Part]:
        """The fills of an incoming order, by price and time."""
        found: list[Part] = []
        for rank in self.ranks:
            for order_id, resting in self.queues[rank].items():
                if not quantity:
                    return found
                part = min(resting, quantity)
                found.append(Part(rank, order_id, part))
                quantity -= part
        return found


class OrderEntry:
    """The commands so far, and the orders that they leave open.

    Each command stands for the recording's ``message`` at ``time_ns``, which the caller keeps up to date.
    """

    def __init__(self) -> None:
        self.sides = {side: KnownSide(side) for side in (Side.SELL, Side.BUY)}
        self.commands: list[bytes] = []
        self.origins = Origins()
        self.message = 0
        self.time_ns = 0
        self._last_id = MAX_ORDER_ID + 1

    def new_id(self) -> int:
        """An id that no recorded order has."""
        self._last_id += 1
        return self._last_id

    def submit(self, known: KnownSide, order: Part) -> None:
        """Add a resting order."""
        known.add(*order)
        self._emit(new_order(order.order_id, known.side, abs(order.rank), order.quantity, ioc=False))

    def withdraw(self, known: KnownSide, part: Part) -> None:
        """Reduce or cancel a known order."""
        is_open = known.take(*part)
        self._emit(reduce(part.order_id, part.quantity) if is_open else cancel(part.order_id))

    def move(self, known: KnownSide, old: Part, new: Part) -> None:
        """Give a known order another price or quantity, at the end of the queue."""
        known.take(*old)
        known.add(*new)
        self._emit(reenter(new.order_id, abs(new.rank), new.quantity))

    def execute(self, known: KnownSide, fills: Sequence[Part]) -> int | None:
        """Send the incoming order that causes ``fills`` and return its id, or return None if no order can."""
        quantity = sum(fill.quantity for fill in fills)
        if known.fills(quantity) != [*fills]:
            return None
        for fill in fills:
            known.take(*fill)
        taker = self.new_id()
        side = Side.BUY if known.side is Side.SELL else Side.SELL
        self._emit(new_order(taker, side, abs(fills[-1].rank), quantity, ioc=True))
        return taker

    def clear(self) -> None:
        """End all orders, including those of an earlier file."""
        for known in self.sides.values():
            known.clear()
        if self.commands[-1:] != [clear()]:
            self._emit(clear())

    def count_unexplained(self, executions: int = 1) -> None:
        """Count executions that have not become trades, at the latest command."""
        self.origins.unexplained[-1] += executions

    def _emit(self, command: bytes) -> None:
        self.commands.append(command)
        self.origins.add(self.message, self.time_ns)
