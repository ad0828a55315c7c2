"""Whether a new order would get a quantity at once."""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from matchengine.exchange.kernel.codes import CANCEL_OLDEST
from matchengine.exchange.kernel.queues import Queues
from matchengine.exchange.kernel.trading import Trading


@final
class FillCheck:
    """Adds up what the order would trade with: first the unseen orders, then those of the book.

    It adds up whole price levels.  Only if these have enough, and the order must not trade with others of its owner, it
    looks again, and at single orders until the last one of that owner has come.  These may be all orders of an
    instrument, so it may pause at any of them.  Nothing else changes the books meanwhile.
    """

    def __init__(self, books: Trading) -> None:
        self.books: Final = books
        self.is_running: bool = False
        #: The result.
        self.is_enough: bool = False
        self.account: i64 = 0
        #: The side that the order would trade with, and the key up to which it may.
        self.side: i64 = 0
        self.limit: i64 = 0
        #: What is wanted, what single unseen orders have of that, and what the others do not have so far.
        self.wanted: i64 = 0
        self.unseen: i64 = 0
        self.missing: i64 = 0
        #: Whether it looks for orders of the same owner, and how many of them may still come.
        self.is_wary: bool = False
        self.left: i64 = 0
        # where it stands: a group of unseen orders with its price, or none (0); the next level; the next order
        self.group: i64 = 0
        self.price: i64 = 0
        self.level: i64 = 0
        self.order: i64 = 0

    def begin(self, side: i64, limit: i64, account: i64, quantity: i64) -> None:
        """Begin with an order of an account on ``side``; ``limit`` is the key up to which it may trade."""
        self.books.has_errands = True
        self.is_running = True
        self.account = account
        self.side = side ^ 1
        self.limit = limit
        self.wanted = quantity
        self.is_wary = False
        self._start()

    def _start(self) -> None:
        """Go to the first group of unseen orders or, if there are none, to the book."""
        books = self.books
        self.unseen = 0
        self.missing = self.wanted
        self.group = 0
        if books.unseen_orders != 0 and not books.is_barred:
            books.look(self.side >> 1)
            self.group = i64(books.unseen.first[self.side >> 1])
        self._open_group()

    def go_on(self, budget: i64) -> i64:
        """Look at ``budget`` levels and orders, or fewer if the result is found; what is left of that."""
        while budget > 0 and self.is_running:
            budget -= 1
            if self.order != 0:
                self._look_at_order()
            elif self.group != 0:
                self._look_at_group()
            else:
                self._look_at_level()
        return budget

    def _end(self, is_enough: bool) -> None:
        if is_enough and not self.is_wary and self.books.prevention != 0:
            self.left = self._most_of_owner()
            if self.left != 0:
                self.is_wary = True
                self._start()
                return
        self.is_running = False
        self.is_enough = is_enough

    def _most_of_owner(self) -> i64:
        """A number that the open orders of the order's owner do not exceed."""
        index, limits = self.books.names.index, self.books.ledger.limits
        # Orders are not counted for groups of accounts.
        is_alone = not limits.has_groups or limits.owner(self.account) == self.account
        return index.most_of(self.account) if is_alone else index.count + 1

    def _open_group(self) -> None:
        """Go to a group of unseen orders or, behind the last one, to the book."""
        books = self.books
        self.order = 0
        if self.group != 0:
            self.price = books.unseen.price_of(self.group, self.side)
            self.level = i64(books.unseen.limits.best[2 * self.group + (self.side & 1)])
        else:
            self.level = 0 if books.is_barred else i64(books.levels.best[self.side])

    def _look_at_group(self) -> None:
        """Look at the next level of a group, or go to the next group."""
        unseen, level = self.books.unseen, self.level
        if self.missing <= 0:
            self._end(is_enough=True)
        elif level != 0 and unseen.is_within(level, self.price, self.limit):
            self._look_into(unseen.queues, level)
        else:
            self.group = i64(unseen.next[self.group])
            self._open_group()

    def _look_at_level(self) -> None:
        """Look at the next level of the book."""
        books, level = self.books, self.level
        if level == 0 or books.levels.key[level] + self.limit > 0 or self.missing <= 0:
            self._end(self.missing <= self.unseen)
            return
        self._look_into(books.queues, level)
        if self.order == 0 and self.missing > 0:
            self.missing -= books.hidden.at_most(level, self.missing)

    def _look_into(self, queues: Queues, level: i64) -> None:
        """Count what a level shows, or go to its first order if one of the same owner may be there."""
        self.level = i64(queues.levels.worse[level])
        if self.is_wary and self.left != 0:
            self.order = i64(queues.levels.first[level])
        else:
            self.missing -= queues.total(level)

    def _look_at_order(self) -> None:
        books, n = self.books, self.order
        self.order = books.orders.behind(n)
        if books.names.index.is_like(n, self.account):
            self.left -= 1
        if books.is_owner(self.account, n):
            if books.prevention != CANCEL_OLDEST:
                self._end(is_enough=False)  # the order would lose quantity there
        elif self.group != 0:
            # Never more than is wanted, because the sum may exceed 64 bits.
            left, room = books.orders.leaves[n], self.wanted - self.unseen
            self.unseen += left if left < room else room
        else:
            self._count(n)

    def _count(self, n: i64) -> None:
        """Count an order of the book, with the hidden parts that the new order would get, too."""
        books = self.books
        if books.prevention == CANCEL_OLDEST or books.command.level < 4:
            self.missing -= books.quantity_of(n)
        else:
            self.missing -= books.orders.leaves[n]
            # Hidden parts queue behind all orders of their price.  So they count if none of those has the same owner.
            if self.order == 0 and self.missing > 0:
                self.missing -= books.hidden.at_most(books.orders.level(n), self.missing)
        if self.missing <= 0:
            self.order = 0
