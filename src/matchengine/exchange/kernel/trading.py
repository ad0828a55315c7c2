"""One order trades with the other side of its book: best price first, oldest order first."""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64

from matchengine.exchange.kernel.books import Books
from matchengine.exchange.kernel.codes import (
    AMOUNT_OUT_OF_LIMITS,
    BEYOND_BAND,
    BEYOND_COLLAR,
    CANCEL_BEYOND_BAND,
    CANCEL_NEWEST,
    CANCEL_OLDEST,
    CANCELED,
    DECREMENT,
    MAX_INT64,
    MAX_SHARES,
    MIN_SHARE,
    PRO_RATA,
    RESTATED_NEW,
    RESTATED_PART,
    SELF_TRADE_PREVENTED,
    TOP_BID,
    TRADED,
    TRADED_FULL,
    TRADED_PART,
    UNSEEN,
    VOLATILITY_AUCTION,
)
from matchengine.exchange.kernel.instrument_rules import max_of
from matchengine.exchange.kernel.order_amounts import highest_price

#: A level that a taker reaches counts as many fills: more of the memory behind it is cold.
LEVEL_WORK: Final = 3
#: So many groups of unseen orders that are looked through count as a fill.
GROUPS: Final = 8
#: No account has this number.
NOBODY: Final = 1 << 40


class Trading(Books):
    """Knows the taker, which may be half-way through the other side between two steps."""

    def __init__(self, seed: i64, is_recorded: bool) -> None:
        super().__init__(seed, is_recorded)
        #: The order that trades, or 0; its side index, its limit price, or 0, and the key of its limit.
        self.taker: i64 = 0
        self.side: i64 = 0
        self.price: i64 = 0
        self.limit: i64 = 0
        #: The key up to which it may trade, which is the limit unless a rule of the instrument is tighter.
        self.reach: i64 = 0
        #: The key beyond which a trade would begin a volatility auction.
        self.band: i64 = 0
        #: The key beyond which a market order to buy could exceed the largest amount.
        self.ceiling: i64 = 0
        #: Whether the best price that it meets is itself outside the band, so that it does not trade.
        self.is_barred: bool = False
        #: The price of its first trade, or 0, until stops have been compared with it; the other trades of a taker are
        #: between this one and the last.
        self.first_price: i64 = 0
        #: The key of the level whose orders have had their shares of the taker, or 0.
        self.shared: i64 = 0
        #: Where sharing has paused, or 0, and what taker and level had when it began.
        self.sharer: i64 = 0
        self.share_of: i64 = 0
        self.share_total: int = 0
        #: Whether the taker has its names already.
        self.is_named: bool = False
        #: Why a remainder may not rest, or 0.
        self.remainder: i64 = 0
        #: What happens where the taker meets an order of its own account.
        self.prevention: i64 = 0

    def start(self, n: i64, side: i64, price: i64, remainder: i64, is_named: bool) -> None:
        """Let order ``n``, which stands in no queue, trade up to ``price`` (0: any); :meth:`trade` goes on with it."""
        self.taker = n
        self.side = side
        self.price = price
        self.limit = key_of(side, price)
        self.reach = self.limit
        if self.rules.is_used or (price == 0 and self.ledger.limits.is_used):
            self.reach = self.reach_of(side, price, self.orders.account(n), self.orders.leaves[n])
        if self.unseen_orders != 0:
            # What the taker does to the best prices does not move the orders that it meets.
            self.look(side >> 1)
        self.remainder = remainder
        self.is_named = is_named
        self.first_price = 0
        self.shared = 0
        self.sharer = 0

    def trade(self, budget: i64) -> i64:
        """Trade the taker, until it has nothing left or meets no order, or ``budget`` is used; what is left of that."""
        levels, orders = self.levels, self.orders
        taker = self.taker
        while orders.leaves[taker] != 0 and not self.is_barred:
            level = levels.meeting(self.side ^ 1, self.reach)
            if self.unseen_orders != 0:
                unseen = self._next_unseen(level)
                if unseen != 0:
                    if budget <= 0:
                        return budget
                    self._meet(taker, unseen, self.unseen.key)
                    budget -= 1 + self.unseen.visited // GROUPS
                    continue
            if level == 0:
                break
            if budget <= 0:
                return budget
            if self.rules.is_used and self._must_share(level):
                budget = self._share(level, taker, budget) - LEVEL_WORK
            else:
                budget = self._trade_at(level, taker, budget) - LEVEL_WORK
        if self.is_barred:
            self._meet_band(taker)
        elif self.reach != self.limit:
            self._stop_at_reach(taker)
        self._settle(taker)
        # Stops are triggered when the taker is done, not between two of its trades.
        self.note_price(self.side >> 1)
        if self.outside == 0:
            self.first_price = 0  # a stop that comes later must not be compared with it
        return budget

    def cancel_taker(self, reason: i64) -> None:
        """End the taker before it has traded."""
        self.remainder = reason
        self._settle(self.taker)
        self.reports.make_room()

    def _next_unseen(self, level: i64) -> i64:
        """The unseen order that trades before those of a level of the book, or of none (0); or 0."""
        n = self.unseen.find(self.side ^ 1)
        key = self.unseen.key
        # At one price, the orders that others can see trade first.
        if n == 0 or key + self.reach > 0 or (level != 0 and key >= self.levels.key[level]):
            return 0
        return n

    def _meet(self, taker: i64, maker: i64, key: i64) -> None:
        """Trade the taker with an unseen order, unless both have one owner."""
        if self.prevention != 0 and self.is_own(taker, maker):
            self._prevent(taker, maker, self.price_of(maker))
        else:
            self._trade_with(taker, maker, -key if key < 0 else key)

    def _trade_at(self, level: i64, taker: i64, budget: i64) -> i64:
        """Trade the taker with the orders of one level; what is left of ``budget``."""
        orders, reports, names = self.orders, self.reports, self.names
        price = self.levels.key[level]
        if price < 0:
            price = -price
        avoided: i64 = NOBODY
        has_groups = False
        if self.prevention != 0:
            avoided = orders.account(taker)
            has_groups = self.ledger.limits.has_groups
        wanted, cum = orders.leaves[taker], orders.cum[taker]
        traded = cum
        filled: i64 = 0
        last: i64 = 0
        n = i64(self.levels.first[level])
        is_plain = self.special == 0 and not has_groups
        while n != 0 and wanted != 0 and budget > 0 and orders.account(n) != avoided:
            # Only plain orders can leave the level together.  This one is dealt with below.
            if not is_plain and (orders.terms[n] != 0 or (has_groups and self.is_own(taker, n))):
                break
            budget -= 1
            quantity = orders.leaves[n]
            if quantity > wanted:
                quantity = wanted
            wanted -= quantity
            cum += quantity
            self._report_trade(taker, n, price, price, quantity, wanted, cum)
            reports.make_room()
            if orders.leaves[n] != quantity:
                orders.leaves[n] -= quantity
                orders.cum[n] += quantity
                break
            names.index.remove(n)
            filled += 1
            last = n
            n = orders.behind(n)
        orders.leaves[taker] = wanted
        orders.cum[taker] = cum
        # All that were filled leave the level together, which is one change instead of thousands.
        self.queues.cut(level, filled, last, cum - traded)
        # At level 0, neither is part of the state, so a snapshot would lose them.
        if cum != traded and self.command.level != 0:
            if self.first_price == 0:
                self.first_price = price
            self.last_price[self.side >> 1] = price
            self.statistics.add(self.side >> 1, price, cum - traded)
        if n != 0 and wanted != 0 and budget > 0:
            budget -= 1
            if orders.account(n) == avoided or (has_groups and self.is_own(taker, n)):
                self._prevent(taker, n, price)
            else:
                self._trade_with(taker, n, price)
        return budget

    def _must_share(self, level: i64) -> bool:
        """Whether the orders of a level have still to get their shares of the taker."""
        return self.levels.key[level] != self.shared and self.rules.get(self.side >> 1, PRO_RATA) != 0

    def _share(self, level: i64, taker: i64, budget: i64) -> i64:
        """Give each order of a level its share of the taker; what is left is for the oldest, as elsewhere.

        The algorithm is CME's C: shares are rounded down, and small ones are left out.  With TOP_ORDER it is A: the
        order that has made the price trades before, by itself.
        """
        orders, levels = self.orders, self.levels
        price = levels.key[level]
        n = self.sharer
        if n == 0:
            n = i64(levels.first[level])
            top = self.rules.get(self.side >> 1, TOP_BID + (self.side & 1 ^ 1))
            if top == orders.order_id[n] and (self.prevention == 0 or not self.is_own(taker, n)):
                self._trade_with(taker, n, -price if price < 0 else price)
                return budget - 1
            self.share_of = orders.leaves[taker]
            self.share_total = self.queues.whole_total(level)
        if int(self.share_of) >= self.share_total:
            n = 0  # all of them will be filled
        while n != 0:
            if budget <= 0:
                self.sharer = n
                return budget
            budget -= 1
            share = self._share_for(n)
            # Read before the trade, because the order may leave the queue with it.
            behind = orders.behind(n)
            if share != 0 and (self.prevention == 0 or not self.is_own(taker, n)):
                self._trade_quantity(taker, n, -price if price < 0 else price, share)
            n = behind
        self.sharer = 0
        self.shared = price
        return budget

    def _share_for(self, n: i64) -> i64:
        """The share of an order, or 0 if it is too small."""
        share = i64(int(self.share_of) * int(self.orders.leaves[n]) // self.share_total)
        # There can be at most MAX_SHARES of this size.
        is_large = share > (self.share_of - 1) // MAX_SHARES
        return share if is_large and share >= self.rules.get(self.side >> 1, MIN_SHARE) else 0

    def _trade_with(self, taker: i64, maker: i64, price: i64) -> None:
        """Trade the taker with one order that has terms and is the first of its level."""
        quantity = self.orders.leaves[maker]
        if quantity > self.orders.leaves[taker]:
            quantity = self.orders.leaves[taker]
        self._trade_quantity(taker, maker, price, quantity)

    def _trade_quantity(self, taker: i64, maker: i64, price: i64, quantity: i64) -> None:
        """Trade the taker with one order, and let that go on as what it is."""
        orders = self.orders
        orders.leaves[taker] -= quantity
        orders.cum[taker] += quantity
        limit = self.price_of(maker)
        self._report_trade(taker, maker, limit, price, quantity, orders.leaves[taker], orders.cum[taker])
        self.reports.make_room()
        if self.first_price == 0:
            self.first_price = price
        self.last_price[self.side >> 1] = price
        self.statistics.add(self.side >> 1, price, quantity)
        # Last of all, because the maker may be gone then.
        self.fill(maker, self.side ^ 1, quantity)

    def _report_trade(
        self, taker: i64, maker: i64, limit: i64, price: i64, quantity: i64, leaves: i64, cum: i64
    ) -> None:
        """Both sides of a trade, the taker's first; ``leaves`` and ``cum`` are those of the taker behind it.

        ``limit`` is the maker's own price, which is another one for an unseen order.
        """
        orders, reports = self.orders, self.reports
        self.last_trade_id += 1
        instrument = self.side >> 1
        way = (self.side & 1) + 1
        word: i64 = TRADED_PART if leaves != 0 else TRADED_FULL
        reports.write(
            word | (way << 16), instrument, orders.account(taker), orders.order_id[taker],
            orders.cl_ord_id[taker], 0, self.last_trade_id, self.price, price, quantity, leaves, cum,
        )  # fmt: skip
        leaves = self.quantity_of(maker) - quantity
        cum = orders.cum[maker] + quantity
        word = TRADED_PART if leaves != 0 else TRADED_FULL
        reports.write(
            word | ((3 - way) << 16), instrument, orders.account(maker), orders.order_id[maker],
            orders.cl_ord_id[maker], 0, self.last_trade_id, limit, price, quantity, leaves, cum,
        )  # fmt: skip
        if self.is_recorded:
            self._tell_trade(maker, price, quantity)

    def _tell_trade(self, maker: i64, price: i64, quantity: i64) -> None:
        """The update for a trade; it does not name an unseen order."""
        if self.unseen_orders != 0 and self.group_of(maker) != 0:
            self.updates.write(UNSEEN, self.side ^ 1, 0, price, quantity, self.last_trade_id)
        else:
            order_id = self.orders.order_id[maker]
            self.updates.write(TRADED, self.side ^ 1, order_id, price, quantity, self.last_trade_id)

    def _settle(self, n: i64) -> None:
        """What becomes of a taker that meets no more orders."""
        self.taker = 0
        # A partner goes as soon as the other order has traded or ended.
        if self.special != 0 and (self.orders.cum[n] != 0 or self.orders.leaves[n] == 0):
            self.cancel_partner(self.part(n))
        # The rest of a market order, or of an immediate one, never waits in the book.
        if self.orders.leaves[n] == 0 or self.remainder != 0:
            partner: i64 = 0
            if self.orders.leaves[n] != 0:
                # One that is cancelled without a trade may still have a partner.
                partner = self.part(n)
                self.report(CANCELED | (self.remainder << 24), n, self.side, self.price, 0, 0)
                self.shift(n, self.side, -self.orders.leaves[n])
            if self.is_named:
                self.names.index.remove(n)
            self.drop(n)
            self.cancel_partner(partner)
        else:
            if not self.is_named:
                self.names.index.add(n, self.names.code(self.orders.account(n), self.orders.cl_ord_id[n]))
            self.rest(n, self.side, self.limit)

    # --- rules of the instrument ---------------------------------------------------------------

    def reach_of(self, side: i64, price: i64, account: i64, quantity: i64) -> i64:
        """The key up to which an order with a limit price, or 0, may trade now."""
        limit, last = key_of(side, price), self.last_price[side >> 1]
        self.band = self.rules.banded(side, limit, last)
        best = self.levels.meeting(side ^ 1, limit)
        # The others of this side are further away from the taker's limit, so only the best one can be too good.
        key = self.levels.key[best]
        self.is_barred = best != 0 and self.command.level > 4 and self.rules.banded(side ^ 1, key, last) != key
        # Collar and ceiling are for orders without a limit of their own.
        if price != 0:
            return self.band
        # An order to sell has been valued at the best bid, and its prices only fall from there.
        self.ceiling = -highest_price(self, account, side >> 1, quantity) if side & 1 == 0 else limit
        reach = max_of(self.band, self.ceiling)
        return max_of(reach, self.rules.collared(side, limit, key)) if best != 0 else reach

    def _stop_at_reach(self, taker: i64) -> None:
        """Where the taker has not been filled only because of a rule, begin an auction, or cancel the rest."""
        if self.orders.leaves[taker] == 0 or self.levels.meeting(self.side ^ 1, self.limit) == 0:
            return
        # The band ends all trading, the collar only this order, so the band is asked first.
        if self.levels.meeting(self.side ^ 1, self.band) == 0:
            self._meet_band(taker)
        elif self.remainder != 0:
            is_too_high = self.levels.meeting(self.side ^ 1, self.ceiling) == 0
            self.remainder = AMOUNT_OUT_OF_LIMITS if is_too_high else BEYOND_COLLAR

    def _meet_band(self, taker: i64) -> None:
        """Begin a volatility auction, or cancel the rest of the taker."""
        if self.command.level < 4 or self._can_be_in_auction(taker):
            self.rules.begin_phase(self.side >> 1, VOLATILITY_AUCTION, self.time)
        elif self.group_of(taker) == 0:
            # An unseen order waits instead: it stays behind the other side of the book.
            self.remainder = BEYOND_BAND

    def _can_be_in_auction(self, taker: i64) -> bool:
        """Whether a volatility auction would have the taker in it; without it, nothing in the book may cross."""
        is_for_book = self.remainder == 0 and self.group_of(taker) == 0
        return is_for_book and self.rules.get(self.side >> 1, CANCEL_BEYOND_BAND) == 0

    # --- orders of one account ---------------------------------------------------------------

    def is_own(self, taker: i64, maker: i64) -> bool:
        """Whether two orders have one owner."""
        return self.is_owner(self.orders.account(taker), maker)

    def is_owner(self, account: i64, n: i64) -> bool:
        """Whether an account is that of an order, or in one group with it."""
        other, limits = self.orders.account(n), self.ledger.limits
        return account == other or (limits.has_groups and limits.owner(account) == limits.owner(other))

    def _prevent(self, taker: i64, maker: i64, price: i64) -> None:
        """The taker has met an order of its own account: one of them or both lose quantity, without a trade."""
        orders = self.orders
        taker_loss, maker_loss = orders.leaves[taker], self.quantity_of(maker)
        # The choice of the newer order counts, as at Binance, Coinbase and CME.
        if self.prevention == CANCEL_NEWEST:
            maker_loss = 0
        elif self.prevention == CANCEL_OLDEST:
            taker_loss = 0
        elif self.prevention == DECREMENT:
            taker_loss = maker_loss = taker_loss if taker_loss < maker_loss else maker_loss
        if taker_loss != 0:
            leaves = orders.leaves[taker] - taker_loss
            orders.leaves[taker] = leaves
            self.shift(taker, self.side, -taker_loss)
            self.report(self._loss(taker), taker, self.side, self.price, leaves, 0)
        leaves = self.quantity_of(maker) - maker_loss
        if leaves == 0:
            self.cancel(maker, SELF_TRADE_PREVENTED, 0)
        elif maker_loss != 0:
            self.lower(maker, self.side ^ 1, price, leaves)
            self.report(self._loss(maker), maker, self.side ^ 1, price, leaves, 0)
        self.reports.make_room()

    def _loss(self, n: i64) -> i64:
        """The kind of report for an order that has lost quantity: CANCELED if nothing is left."""
        word: i64 = CANCELED
        if self.orders.leaves[n] != 0:
            word = RESTATED_PART if self.orders.cum[n] != 0 else RESTATED_NEW
        return word | (SELF_TRADE_PREVENTED << 24)


def key_of(side: i64, price: i64) -> i64:
    """The key of a price on a side; of any price for 0."""
    if price == 0:
        return -MAX_INT64 if side & 1 == 0 else 0
    # Negative for a bid.  Without a branch, because the processor cannot predict the side.
    return price * (2 * (side & 1) - 1)
