"""The pool of orders: one slot in each of several parallel arrays."""

from __future__ import annotations

from typing import Final, final

from librt.vecs import vec
from mypy_extensions import i32, i64

from matchengine.exchange.kernel.long_arrays import add_i32, add_i64, spare_slots

#: Where the fields of order n are: ``places[2 * n + ACCOUNT]`` and ``links[2 * n + BEFORE]``.
ACCOUNT: Final = 0
LEVEL: Final = 1
BEFORE: Final = 0
BEHIND: Final = 1


@final
class OrderPool:
    """What is known of each order, and the links of the queue that it stands in.

    Slots that are free are linked through BEHIND.
    """

    def __init__(self) -> None:
        #: What is open of the order, but for the hidden part of an iceberg; and what has been executed.
        self.leaves: vec[i64] = vec[i64]([0])
        self.cum: vec[i64] = vec[i64]([0])
        #: The ids that its client and the exchange have given it.  They are unsigned, and stored as signed numbers with
        #: the same bits.
        self.cl_ord_id: vec[i64] = vec[i64]([0])
        self.order_id: vec[i64] = vec[i64]([0])
        self.places: vec[i32] = vec[i32]([0, 0])
        self.links: vec[i32] = vec[i32]([0, 0])
        #: The slot of the order's terms; 0 for an order that has none, and for a free slot.
        self.terms: vec[i32] = vec[i32]([0])
        self.slots: i64 = 1
        self.free: i64 = 0

    def add(self, order_id: i64, account: i64, cl_ord_id: i64, leaves: i64, cum: i64) -> i64:
        """The slot of one more order, which stands in no queue yet."""
        n = self.free
        if n != 0:
            self.free = self.behind(n)
        else:
            n = self._add_slot()
        self.leaves[n] = leaves
        self.cum[n] = cum
        self.cl_ord_id[n] = cl_ord_id
        self.order_id[n] = order_id
        self.places[2 * n + ACCOUNT] = i32(account)
        return n

    def drop(self, n: i64) -> None:
        """Give slot ``n`` back."""
        self.links[2 * n + BEHIND] = i32(self.free)
        self.free = n

    def make_room(self) -> None:
        """Add some free slots if there is none, for the fast path."""
        if self.free != 0:
            return
        first, count = self.slots, spare_slots(self.slots)
        while self.slots < first + count:
            self._add_slot()
        # From the last one, so that orders take them in the order of the memory.
        while count > 0:
            count -= 1
            self.drop(first + count)

    def _add_slot(self) -> i64:
        self.leaves = add_i64(self.leaves, 0)
        self.cum = add_i64(self.cum, 0)
        self.cl_ord_id = add_i64(self.cl_ord_id, 0)
        self.order_id = add_i64(self.order_id, 0)
        self.places = add_i32(add_i32(self.places, 0), 0)
        self.links = add_i32(add_i32(self.links, 0), 0)
        self.terms = add_i32(self.terms, 0)
        n = self.slots
        self.slots = n + 1
        return n

    # --- fields ------------------------------------------------------------------------------
    # The compiler counts no reference to an array that is read at a local variable, so the position is computed first.

    def account(self, n: i64) -> i64:
        """The account."""
        at = 2 * n + ACCOUNT
        return i64(self.places[at])

    def level(self, n: i64) -> i64:
        """The level where the order rests."""
        at = 2 * n + LEVEL
        return i64(self.places[at])

    def before(self, n: i64) -> i64:
        """The order before this one in the queue, or 0."""
        at = 2 * n + BEFORE
        return i64(self.links[at])

    def behind(self, n: i64) -> i64:
        """The order behind this one in the queue, or 0; of a free slot, the next free one."""
        at = 2 * n + BEHIND
        return i64(self.links[at])
