"""The two names of an order: (account, ``cl_ord_id``) among the open ones, and the exchange's ``order_id``."""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from matchengine.exchange.kernel.codes import LOW_32, MAX_INT64
from matchengine.exchange.kernel.order_index import OrderIndex
from matchengine.exchange.kernel.order_pool import OrderPool


@final
class Names:
    """Finds open orders.

    ``seed`` makes the codes of clients' names unpredictable, so that no client can aim at one chain.  Nothing that is
    answered or stored depends on it.
    """

    def __init__(self, orders: OrderPool, seed: i64) -> None:
        self.orders: Final = orders
        self.index: Final = OrderIndex(orders)
        # Four odd multipliers from one seed: steps of a generator of full period (Knuth's MMIX).
        a = (seed * 6364136223846793005 + 1442695040888963407) & MAX_INT64
        b = (a * 6364136223846793005 + 1442695040888963407) & MAX_INT64
        c = (b * 6364136223846793005 + 1442695040888963407) & MAX_INT64
        self.a: i64 = a | 1
        self.b: i64 = b | 1
        self.c: i64 = c | 1

    def code(self, account: i64, cl_ord_id: i64) -> i64:
        """The hash code of a name: multiply-shift hashing, but for the lowest 12 bits of the id, which are kept."""
        low = ((cl_ord_id >> 12) & LOW_32) * self.a
        high = ((cl_ord_id >> 44) & LOW_32) * self.b
        owner = (account & LOW_32) * self.c
        # Clients count their orders.  So orders that came together, and are filled together, are neighbours in the
        # table, which a large sweep would otherwise read in random order.
        return (((low + high + owner) >> 33) & 0x3FFF_FFFF) ^ (cl_ord_id & 0xFFF)

    def find(self, account: i64, cl_ord_id: i64, code: i64) -> i64:
        """The open order of this name, whose code is given, or 0."""
        bucket = self.index.bucket(code)
        n = i64(self.index.named[bucket])
        while n != 0:
            # The code stands beside the link to the next order.  Of other orders, nothing else is read.
            is_like = self.index.code(n) == code
            if is_like and self.orders.cl_ord_id[n] == cl_ord_id and self.orders.account(n) == account:
                return n
            n = self.index.next_named(n)
        return n

    def find_id(self, order_id: i64) -> i64:
        """The open order with the exchange's id, or 0."""
        bucket = self.index.bucket(order_id)
        n = i64(self.index.numbered[bucket])
        while n != 0 and self.orders.order_id[n] != order_id:
            n = i64(self.index.next_numbered[n])
        return n

    def rename(self, n: i64, cl_ord_id: i64, code: i64) -> None:
        """Give order ``n`` another name of its client."""
        self.orders.cl_ord_id[n] = cl_ord_id
        self.index.rename(n, code)
