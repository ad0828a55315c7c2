"""The queues of orders at a level: first come, first served.

Rules of this file.  A level has a tally exactly while it has two or more orders.  The tally has their last one, their
number and their total quantity, which a single order knows itself.  It takes a slot in the pool of levels.  So no order
needs more than one slot there, however the orders are spread over prices.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i32, i64

from matchengine.exchange.kernel.codes import HALF, MAX_INT64
from matchengine.exchange.kernel.order_pool import BEFORE, BEHIND, LEVEL, OrderPool
from matchengine.exchange.kernel.price_levels import TALLY, PriceLevels

#: Where the fields of a tally are: ``levels.links[4 * tally + LAST]``.  SIDE stays 0, so it is never taken for a level.
LAST: Final = 0
COUNT: Final = 2
#: The orders may hold more than 2^63 - 1 together: their total is ``levels.key[tally]`` plus 2^63 times CARRY.
CARRY: Final = 3


@final
class Queues:
    """Links orders into levels; a level goes with its last order."""

    def __init__(self, orders: OrderPool, levels: PriceLevels) -> None:
        self.orders: Final = orders
        self.levels: Final = levels

    # --- what stands at a level --------------------------------------------------------------

    def count(self, level: i64) -> i64:
        """The number of orders."""
        tally = self.levels.tally(level)
        return i64(self.levels.links[4 * tally + COUNT]) if tally != 0 else 1

    def total(self, level: i64) -> i64:
        """The quantity that the orders have left together, but at most 2^63 - 1."""
        levels = self.levels
        tally = levels.tally(level)
        if tally == 0:
            first = i64(levels.first[level])
            return self.orders.leaves[first]
        at = 4 * tally + CARRY
        return levels.key[tally] if levels.links[at] == 0 else MAX_INT64

    def whole_total(self, level: i64) -> int:
        """The quantity that the orders have left together."""
        tally = self.levels.tally(level)
        if tally == 0:
            return int(self.total(level))
        carry: int = i64(self.levels.links[4 * tally + CARRY])
        total: int = self.levels.key[tally]
        return carry * 9223372036854775808 + total

    # --- changes -----------------------------------------------------------------------------

    def rest(self, n: i64, side: i64, key: i64) -> None:
        """Put order ``n`` behind all others at its price."""
        level = self.levels.at(side, key)
        tally = self.levels.tally(level)
        if tally == 0 and self.levels.first[level] != 0:
            tally = self._make_tally(level)
        links = self.orders.links
        if tally != 0:
            counts = self.levels.links
            last = counts[4 * tally + LAST]
            counts[4 * tally + LAST] = i32(n)
            counts[4 * tally + COUNT] += 1
            links[2 * i64(last) + BEHIND] = i32(n)
            links[2 * n + BEFORE] = last
            self._add(tally, self.orders.leaves[n])
        else:
            self.levels.first[level] = i32(n)
            links[2 * n + BEFORE] = 0
        self.orders.places[2 * n + LEVEL] = i32(level)
        links[2 * n + BEHIND] = 0

    def remove(self, n: i64) -> None:
        """Take order ``n`` out, wherever it stands; what it has left goes from its level's total."""
        level = self.orders.level(n)
        tally = self.levels.tally(level)
        if tally == 0:
            self.levels.drop(level)
            return
        links = self.orders.links
        before, behind = links[2 * n + BEFORE], links[2 * n + BEHIND]
        if before != 0:
            links[2 * i64(before) + BEHIND] = behind
        else:
            self.levels.first[level] = behind
        if behind != 0:
            links[2 * i64(behind) + BEFORE] = before
        else:
            self.levels.links[4 * tally + LAST] = before
        self._count_out(level, tally, 1, self.orders.leaves[n])

    def cut(self, level: i64, count: i64, last: i64, quantity: i64) -> None:
        """Free the first ``count`` orders of a level, which end with ``last``; it has lost ``quantity`` in all."""
        orders, levels = self.orders, self.levels
        if count == 0:
            self.shrink(level, quantity)
            return
        first = i64(levels.first[level])
        behind = orders.behind(last)
        # The slots are linked already.
        orders.links[2 * last + BEHIND] = i32(orders.free)
        orders.free = first
        tally = levels.tally(level)
        if tally != 0:
            self._count_out(level, tally, count, quantity)
        if behind == 0:
            levels.drop(level)
            return
        levels.first[level] = i32(behind)
        orders.links[2 * behind + BEFORE] = 0

    def shrink(self, level: i64, quantity: i64) -> None:
        """Note that the orders of a level have lost a quantity."""
        tally = self.levels.tally(level)
        if tally != 0:
            self._subtract(tally, quantity)

    # --- tallies -----------------------------------------------------------------------------

    def _make_tally(self, level: i64) -> i64:
        """A tally for a level with one order."""
        levels = self.levels
        first = i64(levels.first[level])
        tally = levels.take(self.orders.leaves[first])
        links = levels.links
        links[4 * tally + LAST] = i32(first)
        links[4 * tally + COUNT] = 1
        links[4 * level + TALLY] = i32(tally)
        return tally

    def _count_out(self, level: i64, tally: i64, count: i64, quantity: i64) -> None:
        """Note that a level has lost orders and a quantity."""
        links = self.levels.links
        left = i64(links[4 * tally + COUNT]) - count
        if left > 1:
            links[4 * tally + COUNT] = i32(left)
            self._subtract(tally, quantity)
        else:
            links[4 * tally + CARRY] = 0
            links[4 * level + TALLY] = 0
            self.levels.give_back(tally)

    def _add(self, tally: i64, quantity: i64) -> None:
        totals = self.levels.key
        total = totals[tally]
        if total < HALF and quantity < HALF:
            totals[tally] = total + quantity
            return
        room = MAX_INT64 - total
        if quantity <= room:
            totals[tally] = total + quantity
        else:
            totals[tally] = quantity - room - 1
            self.levels.links[4 * tally + CARRY] += 1

    def _subtract(self, tally: i64, quantity: i64) -> None:
        totals = self.levels.key
        total = totals[tally] - quantity
        if total < 0:
            # The mask adds 2^63, which comes from the carry.
            total &= MAX_INT64
            self.levels.links[4 * tally + CARRY] -= 1
        totals[tally] = total
