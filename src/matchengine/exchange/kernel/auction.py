"""Ends an auction: all orders that cross trade at one price.  It also lets in those that have waited for one."""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from matchengine.exchange.kernel.auction_price import AuctionPrice
from matchengine.exchange.kernel.books import Books
from matchengine.exchange.kernel.codes import (
    AUCTION,
    AUCTION_ONLY,
    AUCTION_REMAINDER,
    CLOSED,
    CLOSING_AUCTION,
    CROSSED,
    EXPIRED,
    OPENING_AUCTION,
    OPENING_ONLY,
    PHASE,
    PRE_OPEN,
    REDUCED,
    TRADED_FULL,
    TRADED_PART,
)
from matchengine.exchange.kernel.side_walk import SideWalk

#: How many visited orders a trade counts as.
_TRADE_WORK: Final = 4

#: What the auction is doing: it finds the price, then trades, then ends the orders that were only for it.  ADMITTING
#: comes before a closing auction, and puts the orders for the close into the book.
_IDLE: Final = 0
_PRICING: Final = 1
_TRADING: Final = 2
_CLEARING: Final = 3
_ADMITTING: Final = 4


@final
class Auction:
    """May pause at any order."""

    def __init__(self, books: Books) -> None:
        self.books: Final = books
        self.stage: i64 = _IDLE
        self.instrument: i64 = 0
        self.found: Final = AuctionPrice(books)
        self.bids: Final = SideWalk(books)
        self.asks: Final = SideWalk(books)

    def is_running(self) -> bool:
        """Whether there is something to go on with."""
        return self.stage != _IDLE

    def begin(self, instrument: i64) -> None:
        """Begin with an instrument in which orders have been collected."""
        self.books.has_errands = True
        self.stage = _PRICING
        self.instrument = instrument
        self.found.begin(instrument)

    def clear(self, instrument: i64) -> None:
        """Begin to end the orders that were only for an auction that does not come, without one."""
        self.books.has_errands = True
        self.instrument = instrument
        self._begin_clearing()

    def admit(self, instrument: i64) -> None:
        """Begin to put the orders into the book that have waited for this auction."""
        self.books.has_errands = True
        self.instrument = instrument
        self.stage = _ADMITTING

    def go_on(self, budget: i64) -> i64:
        """Look at orders for about ``budget``; what is left of that."""
        while budget > 0 and self.stage != _IDLE:
            if self.stage == _PRICING:
                budget = self.found.go_on(budget)
                if self.found.is_done():
                    self._begin_trades()
            elif self.stage == _TRADING:
                budget = self._trade(budget)
            elif self.stage == _ADMITTING:
                self._admit()
                budget -= _TRADE_WORK
            else:
                budget = self._clear(budget)
        return budget

    def _admit(self) -> None:
        """Put the next one into the book, behind the others at its price."""
        n = self.books.unseen.first_for_close(self.instrument)
        if n != 0:
            self.books.admit(n)
        else:
            self.stage = _IDLE

    # --- trades ------------------------------------------------------------------------------

    def _begin_trades(self) -> None:
        self.stage = _TRADING
        # Without a trade, the last price stays.
        if self.found.price != 0:
            self.books.last_price[self.instrument] = self.found.price
            self.books.rules.note_auction(self.instrument, self.found.price)
            # The static band holds unseen orders back, and it may have moved.
            self.books.unseen.forget(self.instrument)

    def _trade(self, budget: i64) -> i64:
        """Trade the best bid with the best ask as long as they cross."""
        levels = self.books.levels
        side = 2 * self.instrument
        while budget > 0:
            bid, ask = i64(levels.best[side]), i64(levels.best[side + 1])
            if bid == 0 or ask == 0 or levels.key[bid] + levels.key[ask] > 0:
                self._begin_clearing()
                return budget
            self._match(i64(levels.first[bid]), i64(levels.first[ask]))
            budget -= _TRADE_WORK
        return budget

    def _match(self, bid: i64, ask: i64) -> None:
        # Orders of one account trade with each other here, as in auctions at CME.
        books = self.books
        quantity = books.orders.leaves[bid]
        if quantity > books.orders.leaves[ask]:
            quantity = books.orders.leaves[ask]
        books.last_trade_id += 1
        side = 2 * self.instrument
        self._report(bid, side, quantity)
        self._report(ask, side + 1, quantity)
        books.reports.make_room()
        books.statistics.add(self.instrument, self.found.price, quantity)
        if books.is_recorded:
            books.updates.write(CROSSED, side, 0, self.found.price, quantity, books.last_trade_id)
        self._fill(bid, side, quantity)
        self._fill(ask, side + 1, quantity)

    def _report(self, n: i64, side: i64, quantity: i64) -> None:
        """The report of a trade, with the state of the order behind it."""
        books, orders = self.books, self.books.orders
        leaves = books.quantity_of(n) - quantity
        word: i64 = TRADED_PART if leaves != 0 else TRADED_FULL
        books.reports.write(
            word | (((side & 1) + 1) << 16) | (AUCTION << 24), self.instrument, orders.account(n), orders.order_id[n],
            orders.cl_ord_id[n], 0, books.last_trade_id, books.price_of(n), self.found.price, quantity, leaves,
            orders.cum[n] + quantity,
        )  # fmt: skip

    def _fill(self, n: i64, side: i64, quantity: i64) -> None:
        books = self.books
        if books.is_recorded:
            # The update of the trade has the price of the auction, which need not be that of the order.
            books.updates.write(REDUCED, side, books.orders.order_id[n], books.price_of(n), quantity, 0)
        books.fill(n, side, quantity)

    # --- orders that were only for this auction ----------------------------------------------

    def _begin_clearing(self) -> None:
        self.stage = _CLEARING
        self.bids.open(self.books.levels, 2 * self.instrument)
        self.asks.open(self.books.levels, 2 * self.instrument + 1)

    def _clear(self, budget: i64) -> i64:
        """End what is left of them."""
        books = self.books
        while budget > 0:
            walk = self.bids if self.bids.order != 0 else self.asks
            n = walk.order
            budget -= 1
            # Most books have no order that is only for an auction, and a volatility auction may end at any time.
            if n == 0 or books.terms.for_auction == 0:
                n = self._next_too_late()
                if n == 0:
                    # Those for this auction come when those for another one have gone.
                    is_closing = books.rules.get(self.instrument, PHASE) == CLOSING_AUCTION
                    self.stage = _ADMITTING if is_closing else _IDLE
                    # The price may have reached stops.  They trade now that the book is not crossed any more.
                    books.note_price(self.instrument)
                    return budget
                self._expire(n)
                continue
            # Before the order leaves the book, and with it perhaps its level.
            walk.advance()
            if self._is_too_late(n):
                self._expire(n)
        return budget

    def _is_too_late(self, n: i64) -> bool:
        """Whether an order of the book was only for an auction that is over, or will not come."""
        only = i64(self.books.terms.self_trade[i64(self.books.orders.terms[n])])
        phase = self.books.rules.get(self.instrument, PHASE)
        if only == OPENING_ONLY:
            return phase != PRE_OPEN and phase != OPENING_AUCTION
        return only == AUCTION_ONLY and phase != CLOSING_AUCTION

    def name_opening(self) -> None:
        """Let orders be for the opening that came below level 4, when they were called as those for the close."""
        books = self.books
        side: i64 = 2
        while side <= 2 * books.instruments + 1:
            phase = books.rules.get(side >> 1, PHASE)
            # Those for the close come into the book with the closing auction.
            if books.terms.for_auction != 0 and (phase == PRE_OPEN or phase == OPENING_AUCTION):
                self.bids.open(books.levels, side)
                while self.bids.order != 0:
                    t = i64(books.orders.terms[self.bids.order])
                    if books.terms.self_trade[t] == AUCTION_ONLY:
                        books.terms.set_self_trade(t, OPENING_ONLY)
                    self.bids.advance()
            side += 1

    def _next_too_late(self) -> i64:
        """The next order that has waited for a closing auction if the day has ended without one, or 0."""
        books = self.books
        if books.unseen_orders == 0 or books.rules.get(self.instrument, PHASE) != CLOSED:
            return 0
        return books.unseen.first_for_close(self.instrument)

    def _expire(self, n: i64) -> None:
        books = self.books
        side, price = books.side_of(n), books.price_of(n)
        books.report(EXPIRED | (AUCTION_REMAINDER << 24), n, side, price, 0, 0)
        books.reports.make_room()
        books.end(n, side, price)
