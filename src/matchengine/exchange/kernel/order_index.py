"""Finding orders by what they are called: hash tables that grow by one bucket at a time."""

from __future__ import annotations

from typing import Final, final

from librt.vecs import vec
from mypy_extensions import i32, i64

from matchengine.exchange.kernel.long_arrays import add_i32
from matchengine.exchange.kernel.order_pool import OrderPool

#: Where the fields of order n are: ``entries[2 * n + CODE]``; NEXT is the next order in the chain of its name.
CODE: Final = 0
NEXT: Final = 1
#: A power of two.
_OWNERS: Final = 4096
#: The most buckets that there are beyond one for each order, and the most that are added at once.
_SPARE_BUCKETS: Final = 65536
_SPLITS: Final = 256


@final
class OrderIndex:
    """Linear hashing: chains of order slots, linked through an array beside the orders.

    There are two tables, by the client's name and by the exchange's id.  Every order is in both, so they have the same
    number of buckets.  One order more than there are buckets splits one bucket of each, so there is never a moment at
    which a whole table is built again.  The caller compares names.  The hash codes are stored, because an order that is
    moved or removed needs its code again.
    """

    def __init__(self, orders: OrderPool) -> None:
        self.orders: Final = orders
        self.named: vec[i32] = vec[i32]([0])
        self.numbered: vec[i32] = vec[i32]([0])
        self.entries: vec[i32] = vec[i32]([0, 0])
        self.next_numbered: vec[i32] = vec[i32]([0])
        self.slots: i64 = 1
        self.count: i64 = 0
        #: The number of orders by the lowest bits of their accounts.
        self.owners: vec[i32] = vec[i32]([0] * _OWNERS)
        self.buckets: i64 = 1
        #: The smallest power of two that is not below ``buckets``, less one.
        self.mask: i64 = 0

    def bucket(self, code: i64) -> i64:
        """The bucket of a hash code (0 to 2^30 - 1), or of the lowest bits of an id."""
        at = code & self.mask
        if at >= self.buckets:
            at = code & (self.mask >> 1)
        return at

    def most_of(self, account: i64) -> i64:
        """A number that those of the account do not exceed, together with those of :meth:`is_like`."""
        return i64(self.owners[account & (_OWNERS - 1)])

    def is_like(self, n: i64, account: i64) -> bool:
        """Whether order ``n`` is counted with those of an account."""
        return (self.orders.account(n) ^ account) & (_OWNERS - 1) == 0

    def code(self, n: i64) -> i64:
        """The hash code of the order's name."""
        at = 2 * n + CODE
        return i64(self.entries[at])

    def next_named(self, n: i64) -> i64:
        """The next order in the chain of its name, or 0."""
        at = 2 * n + NEXT
        return i64(self.entries[at])

    def add(self, n: i64, code: i64) -> None:
        """Enter order ``n`` under its id, and under its name with this hash code."""
        # Several may be missing, because orders that are filled at once never get here.
        self._add_slots(n + 1)
        if self.count == self.buckets:
            self._split()
        self.count += 1
        owners, owner = self.owners, self.orders.account(n) & (_OWNERS - 1)
        owners[owner] += 1
        entries = self.entries
        entries[2 * n + CODE] = i32(code)
        link(self.named, self.bucket(code), entries, 2 * n + NEXT, n)
        # Ids are given one after the other: as they are, they fill the buckets evenly.
        link(self.numbered, self.bucket(self.orders.order_id[n]), self.next_numbered, n, n)

    def remove(self, n: i64) -> None:
        """Take order ``n`` out of both tables."""
        self.count -= 1
        owners, owner = self.owners, self.orders.account(n) & (_OWNERS - 1)
        owners[owner] -= 1
        entries = self.entries
        unlink(self.named, self.bucket(self.code(n)), entries, n, 2, NEXT)
        unlink(self.numbered, self.bucket(self.orders.order_id[n]), self.next_numbered, n, 1, 0)

    def rename(self, n: i64, code: i64) -> None:
        """Move order ``n`` to the chain of another name's hash code."""
        entries = self.entries
        unlink(self.named, self.bucket(self.code(n)), entries, n, 2, NEXT)
        entries[2 * n + CODE] = i32(code)
        link(self.named, self.bucket(code), entries, 2 * n + NEXT, n)

    def make_room(self) -> None:
        """Grow with the pool of orders, for the fast path."""
        slots = self.orders.slots
        self._add_slots(slots)
        # With four buckets for an order, most searches end at an empty one, as the processor predicts.  In large tables
        # the time is that of cache misses, and memory matters more.
        missing = (4 * slots if 3 * slots < _SPARE_BUCKETS else slots + _SPARE_BUCKETS) - self.buckets
        if missing > _SPLITS:
            missing = _SPLITS
        while missing > 0:
            self._split()
            missing -= 1

    def _add_slots(self, slots: i64) -> None:
        while self.slots < slots:
            self.entries = add_i32(add_i32(self.entries, 0), 0)
            self.next_numbered = add_i32(self.next_numbered, 0)
            self.slots += 1

    def _split(self) -> None:
        """Move to a new bucket of each table what belongs there by one more bit."""
        new = self.buckets
        if new > self.mask:
            self.mask = 2 * self.mask + 1
        # The bucket whose codes differ from those of the new one in the highest bit only.
        old = new & (self.mask >> 1)
        self.named = add_i32(self.named, 0)
        self.numbered = add_i32(self.numbered, 0)
        self.buckets = new + 1
        n = i64(self.named[old])
        self.named[old] = 0
        while n != 0:
            behind = self.next_named(n)
            link(self.named, self.bucket(self.code(n)), self.entries, 2 * n + NEXT, n)
            n = behind
        n = i64(self.numbered[old])
        self.numbered[old] = 0
        while n != 0:
            behind = i64(self.next_numbered[n])
            link(self.numbered, self.bucket(self.orders.order_id[n]), self.next_numbered, n, n)
            n = behind


def link(heads: vec[i32], bucket: i64, links: vec[i32], at: i64, n: i64) -> None:
    """Put order ``n``, whose link is ``links[at]``, in front of the chain of a bucket."""
    links[at] = heads[bucket]
    heads[bucket] = i32(n)


def unlink(heads: vec[i32], bucket: i64, links: vec[i32], n: i64, width: i64, field: i64) -> None:
    """Take order ``n``, whose link is ``links[width * n + field]``, out of the chain of a bucket."""
    behind = links[width * n + field]
    m = i64(heads[bucket])
    if m == n:
        heads[bucket] = behind
        return
    while i64(links[width * m + field]) != n:
        m = i64(links[width * m + field])
    links[width * m + field] = behind
