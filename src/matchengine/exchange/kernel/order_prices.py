"""Orders whose prices come from the book."""

from __future__ import annotations

from mypy_extensions import i64

from matchengine.exchange.kernel.codes import (
    MAX_INT64,
    POST_ONLY,
    REPRICE_POST_ONLY,
)
from matchengine.exchange.kernel.stop_orders import StopOrders
from matchengine.exchange.kernel.trading import key_of
from matchengine.exchange.kernel.trailing_stops import trailed
from matchengine.exchange.kernel.unseen_orders import offset_of, pegged_price, reference_of


class OrderPrices(StopOrders):
    """Finds the prices of orders that come, and lets unseen ones trade that the book has brought together."""

    def pegged(self, side: i64, reference: i64, offset: i64, limit: i64) -> i64:
        """The price that a pegged order wants when it comes, which its own limit may hold back; 0 if there is none."""
        levels = self.levels
        # The best prices of the book only.  If unseen orders counted, two of them could follow each other.
        price = pegged_price(reference, offset, side, levels.best_price(side), levels.best_price(side ^ 1))
        if price == 0:
            return 0
        if limit != 0 and (price > limit if side & 1 == 0 else price < limit):
            price = limit
        return price

    def avoid_trade(self, side: i64) -> None:
        """Give a POST_ONLY order the next price at which it does not trade, if the instrument wants that."""
        c, rules = self.command, self.rules
        if c.flags & POST_ONLY == 0 or rules.get(side >> 1, REPRICE_POST_ONLY) == 0:
            return
        # A price that the order may not have stays, and is rejected.  Below level 4 it was replaced as well.
        if c.level > 3 and rules.allowed(side >> 1, c.price, side) != c.price:
            return
        if self._would_take(side, c.price):
            price = self._front_price(side ^ 1)
            if side & 1 == 0:
                price -= 1
            else:
                price = price + 1 if price != MAX_INT64 else 0
            price = rules.rounded(side >> 1, price, side)
            # Without such a price the order keeps its own, and is rejected because it would trade.
            c.price = price if price != 0 else c.price

    def _would_take(self, side: i64, price: i64) -> bool:
        """Whether a POST_ONLY order would trade at this price at once."""
        if self.command.level < 4:
            return self.meets(side, key_of(side, price))
        # Unseen orders do not count, or the answer would tell where they are.  They give way to the order.
        return self.levels.meeting(side ^ 1, key_of(side, price)) != 0 and self.rules.is_continuous(side >> 1)

    def _front_price(self, side: i64) -> i64:
        """The price of the order of a side that trades first, as a POST_ONLY order sees it."""
        if self.unseen_orders != 0 and self.command.level < 4:
            level = i64(self.levels.best[side])
            self.look(side >> 1)
            if self.unseen.find(side) != 0 and (level == 0 or self.unseen.key < self.levels.key[level]):
                key = self.unseen.key
                return -key if key < 0 else key
        return self.levels.best_price(side)

    def trailed(self, side: i64) -> i64:
        """The stop price of the new order, which follows the last trade, or 0."""
        last = self.last_price[side >> 1]
        return trailed(side, last, self.command.distance()) if last != 0 else 0

    def meets(self, side: i64, key: i64) -> bool:
        """Whether an order would trade at once."""
        if self.unseen_orders != 0:
            return self._meets_any(side, key)
        return self.levels.meeting(side ^ 1, key) != 0 and self.rules.is_continuous(side >> 1)

    def _meets_any(self, side: i64, key: i64) -> bool:
        """The same where there are unseen orders: apart, so that the compiler inlines what most orders need."""
        is_met = self.levels.meeting(side ^ 1, key) != 0
        own = i64(self.levels.best[side])
        # Unseen orders stay behind the best price of the other side, so only a better one can meet them.
        if not is_met and (own == 0 or key < self.levels.key[own]):
            self.look(side >> 1)
            is_met = self.unseen.find(side ^ 1) != 0 and self.unseen.key + key <= 0
        return is_met and self.rules.is_continuous(side >> 1)

    # --- unseen orders -----------------------------------------------------------------------

    def would_trade(self, side: i64, group: i64) -> bool:
        """Whether a new or changed POST_ONLY order would trade; ``group`` is its code if it is unseen."""
        price = self.command.price
        if group != 0:
            price = self._floating(side, group, price)
        return price != 0 and self._would_take(side, price)

    def enter_unseen(self, n: i64, side: i64) -> None:
        """Let an order that stands nowhere trade at its price of now, and put what is left in its place."""
        group, limit = self.group_of(n), self.terms.limit[i64(self.orders.terms[n])]
        price = self._floating(side, group, limit)
        if price != 0 and self._meets_any(side, key_of(side, price)):
            self._start_unseen(n, side, price)
        else:
            self.rest(n, side, 0)

    def _floating(self, side: i64, group: i64, limit: i64) -> i64:
        """The price up to which an unseen order trades when it comes, or 0."""
        price = self.pegged(side, reference_of(group), offset_of(group), limit)
        return self.rules.allowed(side >> 1, price, side) if price != 0 else 0

    def _start_unseen(self, n: i64, side: i64, price: i64) -> None:
        self.start(n, side, price, 0, is_named=True)
        # Reports have the order's own limit.
        self.price = self.terms.limit[i64(self.orders.terms[n])]

    def match_unseen(self) -> bool:
        """Make the later one of two unseen orders the taker if the best prices have brought them together.

        Whether there were two.  It queues again with what it has left.
        """
        # While orders are collected, those that follow the book wait.
        if self.unseen_orders < 2 or not self.rules.is_continuous(self.moved):
            return False
        unseen, side = self.unseen, 2 * self.moved
        self.look(self.moved)
        bid = unseen.find(side)
        bid_key = unseen.key
        if bid == 0:
            return False
        ask = unseen.find(side + 1)
        ask_key = unseen.key
        if ask == 0 or bid_key + ask_key > 0:
            return False
        n, maker_key = bid, ask_key
        # The later one takes, as if it had come just now.
        if unseen.turn(ask) > unseen.turn(bid):
            n, maker_key = ask, bid_key
            side += 1
        price = -bid_key if n == bid else ask_key
        # Otherwise a rule of the instrument keeps them apart.
        if self.reach_of(side, price, self.orders.account(n), self.orders.leaves[n]) + maker_key > 0:
            return False
        self.prevention = i64(self.terms.self_trade[i64(self.orders.terms[n])])
        self.leave(n, side, 0)
        self._start_unseen(n, side, price)
        return True
