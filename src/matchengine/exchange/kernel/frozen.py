"""A copy of the open orders at one moment, written out as snapshots have it (see :mod:`..snapshot`)."""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i32_le, write_i64_le
from librt.vecs import vec
from mypy_extensions import i32, i64, u8

from matchengine.exchange.kernel.books import Books
from matchengine.exchange.kernel.frozen_queues import FrozenQueues
from matchengine.exchange.kernel.order_pool import ACCOUNT, OrderPool

#: Small enough that writing, hashing or reading one never keeps other threads waiting.
ORDERS_PER_BLOCK: Final = 4096


@final
class FrozenBooks:
    """Copies of the arrays that say which orders stand where, to be read block by block.

    The arrays are copied one at a time, so that other threads can run in between; the books must not change before
    :meth:`copy_next` has returned False.
    """

    def __init__(self, books: Books) -> None:
        self.leaves: vec[i64] = books.orders.leaves
        self.cum: vec[i64] = books.orders.cum
        self.cl_ord_id: vec[i64] = books.orders.cl_ord_id
        self.order_id: vec[i64] = books.orders.order_id
        self.places: vec[i32] = books.orders.places
        self.terms: vec[i32] = books.orders.terms
        self.display: vec[i64] = books.terms.display
        self.hidden: vec[i64] = books.terms.hidden
        self.stop: vec[i64] = books.terms.stop
        self.limit: vec[i64] = books.terms.limit
        self.self_trade: vec[i32] = books.terms.self_trade
        self.partner: vec[i32] = books.terms.partner
        last_side = 2 * books.instruments + 1
        #: The books, the waiting stops, the agenda, and the trailing stops.
        self.queues: Final = [
            FrozenQueues(books.orders, books.levels, last_side),
            # The links of all orders are copied a second time only if there may be stops.
            FrozenQueues(books.orders if books.outside != 0 else OrderPool(), books.stops, last_side),
            FrozenQueues(books.agenda.entries, books.agenda.times, 3),
            FrozenQueues(books.trailing.entries, books.trailing.marks, last_side),
        ]
        #: The slots of the orders in the agenda.
        self.ending: vec[i64] = books.agenda.entries.order_id
        #: Those of the trailing stops, and their distances.
        self.trailing: vec[i64] = books.trailing.entries.order_id
        self.distance: vec[i64] = books.trailing.entries.cl_ord_id
        self.copied: i64 = 0
        self.level: i64 = books.command.level
        #: Which of the queues is being read.
        self.part: i64 = 0

    def size(self) -> i64:
        """The bytes of all copies."""
        size: i64 = 44 * len(self.leaves) + 40 * len(self.display) + 8 * len(self.ending) + 16 * len(self.trailing)
        for queues in self.queues:
            size += 4 * len(queues.links) + 16 * len(queues.key) + 4 * len(queues.best)
        return size

    def copy_next(self) -> bool:
        """Copy one more array; False when all of them are copies."""
        self.copied += 1
        if self.copied == 1:
            self.leaves = self.leaves[:]
        elif self.copied == 2:
            self.cum = self.cum[:]
        elif self.copied == 3:
            self.cl_ord_id = self.cl_ord_id[:]
        elif self.copied == 4:
            self.order_id = self.order_id[:]
        elif self.copied == 5:
            self.places = self.places[:]
        elif self.copied == 6:
            self.terms = self.terms[:]
        else:
            return self._copy_next_terms() or self._copy_next_queues()
        return True

    def _copy_next_terms(self) -> bool:
        """The same for the arrays of terms, which are as long as the others if all orders end with the day."""
        if self.copied == 7:
            self.display = self.display[:]
        elif self.copied == 8:
            self.hidden = self.hidden[:]
        elif self.copied == 9:
            self.stop = self.stop[:]
        elif self.copied == 10:
            self.limit = self.limit[:]
        elif self.copied == 11:
            self.self_trade = self.self_trade[:]
        elif self.copied == 12:
            self.partner = self.partner[:]
        elif self.copied == 13:
            self.ending = self.ending[:]
        elif self.copied == 14:
            self.trailing = self.trailing[:]
        elif self.copied == 15:
            self.distance = self.distance[:]
        else:
            return False
        return True

    def _copy_next_queues(self) -> bool:
        # A loop, because a generator would be slower to compile and to run.
        for queues in self.queues:  # noqa: SIM110
            if queues.copy_next():
                return True
        return False

    def next_block(self) -> bytes | None:
        """The next block of up to 4,096 orders: an instrument ends with one of fewer; None behind the last."""
        queues = self.queues[self.part]
        while queues.is_at_end():
            self.part += 1
            # Level 0 has only the books, and level 1 has no trailing stops.
            if self.part == 4 or (self.part == 3 and self.level == 1) or self.level == 0:
                return None
            queues = self.queues[self.part]
        out, more = BytesWriter(), BytesWriter()
        write_i32_le(out, 0)
        count: i64 = 0
        special: i64 = 0
        while count < ORDERS_PER_BLOCK and queues.order != 0:
            if self.part == 2:
                self._write_end(out, queues)
            elif self.part == 3:
                self._write_trail(out, queues)
            elif self._write(out, more, queues):
                special += 1
            queues.advance()
            count += 1
        # The counts come first in a block, and are known last.
        out[0] = u8(count & 0xFF)
        out[1] = u8(count >> 8)
        out[2] = u8(special & 0xFF)
        out[3] = u8(special >> 8)
        if count < ORDERS_PER_BLOCK:
            queues.open_next_book()
        return out.getvalue() + more.getvalue()

    def _write(self, out: BytesWriter, more: BytesWriter, queues: FrozenQueues) -> bool:
        """Write an order; whether it has terms, which are in ``more``."""
        n = queues.order
        t = i64(self.terms[n])
        partner = i64(self.partner[t])
        # Not if the order only ends by time: that is written with the agenda.
        has_terms = self.display[t] != 0 or self.limit[t] != 0 or self.self_trade[t] != 0 or partner != 0
        key, stop, hidden = queues.key_of_level(), self.stop[t], self.hidden[t]
        if stop != 0 and key != stop and key != -stop:
            # It was reached while orders were collected.  Nothing is hidden while an order waits.
            has_terms = True
            hidden = stop
        account = 2 * n + ACCOUNT
        write_i64_le(out, self.order_id[n])
        write_i64_le(out, self.cl_ord_id[n])
        write_i32_le(out, self.places[account])
        write_i64_le(out, key)
        write_i64_le(out, self.leaves[n])
        write_i64_le(out, -1 - self.cum[n] if has_terms else self.cum[n])
        if has_terms:
            write_i64_le(more, self.display[t])
            write_i64_le(more, hidden)
            write_i64_le(more, self.limit[t])
            write_i32_le(more, self.self_trade[t])
            if self.level > 1:
                write_i64_le(more, self.order_id[partner])
        return has_terms

    def _write_end(self, out: BytesWriter, queues: FrozenQueues) -> None:
        """Write an entry of the agenda."""
        n = self.ending[queues.order]
        write_i64_le(out, self.order_id[n])
        write_i64_le(out, queues.key_of_level())

    def _write_trail(self, out: BytesWriter, queues: FrozenQueues) -> None:
        """Write a trailing stop."""
        n, mark = self.trailing[queues.order], queues.key_of_level()
        write_i64_le(out, self.order_id[n])
        write_i64_le(out, -mark if mark < 0 else mark)
        write_i64_le(out, self.distance[queues.order])
