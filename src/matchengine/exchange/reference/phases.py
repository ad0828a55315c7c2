"""Match, third part: phase changes, auctions and the end of the trading day.

Orders that are collected outside continuous trading may cross, and some orders are valid for one auction or one day
only.  A phase change may therefore have to uncross the book, expire orders, and admit the orders for the close.
"""

from collections.abc import Generator, Iterator
from itertools import chain, takewhile
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.queries import AuctionResult
from matchengine.exchange.reference.auction_price import allowances, auction_result
from matchengine.exchange.reference.funds import cost
from matchengine.exchange.reference.matching import Matching
from matchengine.exchange.reference.order_book import NO_TRADES, OrderBook
from matchengine.exchange.reference.orders import BUY, NO_REASON, SELL, Order, by_rank
from matchengine.exchange.reference.reports import Reports
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import MAX_CLOSE_DELAY_S, ExecType, Phase, Reason, Rule

#: At-the-opening orders belong to the phases in OPENING, and at-the-close orders to the phase in _CLOSING.
OPENING: Final = (Phase.PRE_OPEN, Phase.OPENING_AUCTION)
_CLOSING: Final = (Phase.CLOSING_AUCTION,)


class Phases:
    """Runs phase changes and auctions, and handles the orders that are valid for one auction only."""

    def __init__(self, state: State, reports: Reports, matching: Matching) -> None:
        self._state = state
        self._reports = reports
        self._matching = matching

    def begin(self, book: OrderBook, phase: Phase) -> Iterator[None]:
        """Begin a phase, which may be the phase that the instrument is already in."""
        level = self._state.level
        before = book.rules[Rule.PHASE]
        is_close = phase == Phase.CLOSED
        # Closing uncrosses the book if the previous phase accepted orders.  From the level SCHEDULED_UNCROSSINGS on,
        # the pre-open is an exception, because it is not an auction yet.
        is_called_off = before == Phase.PRE_OPEN and level >= levels.SCHEDULED_UNCROSSINGS
        ends_auction = is_close and book.rules.accepted.ord_types and not is_called_off
        must_cross = phase == Phase.CONTINUOUS or ends_auction
        ends_collecting = must_cross or is_close
        is_next_day = before == Phase.CLOSING_AUCTION and phase in OPENING
        is_other_auction = level >= levels.SEPARATE_AUCTIONS and phase in (*OPENING, *_CLOSING)
        self._matching.set_phase(book, phase)
        if must_cross:
            yield from self._uncross(book)
        if ends_collecting:
            yield from self._end_market_orders(book)
        if ends_collecting or is_next_day or is_other_auction:
            yield from self._end_auction_orders(book, phase)
        if phase == Phase.CLOSING_AUCTION:
            yield from self._admit(book)
        if is_close and level >= levels.TRADING_DAYS:
            yield from self.end_day(book)

    def pass_time(self, book: OrderBook) -> Iterator[None]:
        """Process the instrument's next timed event.  If a close is due, the day ends after any uncrossing."""
        rules = book.rules
        time = self._state.time
        if self._state.level >= levels.SCHEDULED_UNCROSSINGS and rules.is_close_due(time):
            return self._close(book)
        is_phase_due = 0 < rules[Rule.DUE] <= time
        if not is_phase_due:
            return self.end_day(book)
        phase = rules.due_phase(time)
        has_day_ended = 0 < rules[Rule.DAY_END] <= time
        if has_day_ended and phase != Phase.CLOSED:
            return self.end_day(book)
        return self.begin(book, phase)

    def _close(self, book: OrderBook) -> Iterator[None]:
        """Close as scheduled, but without the uncrossing if that is long overdue."""
        rules = book.rules
        close = rules[Rule.DAY_END]
        if self._state.time - rules.due > MAX_CLOSE_DELAY_S * 10**9:
            # Set the phase to CLOSED first, so that ``begin`` does not uncross the book.
            self._matching.set_phase(book, Phase.CLOSED)
            yield from self.end_day(book)
        yield from self.begin(book, Phase.CLOSED)
        # Other daily phase changes may have become due since the close, so resume the schedule from the close.
        if not rules[Rule.CALENDAR]:
            rules[Rule.DUE] = close

    def end_day(self, book: OrderBook) -> Iterator[None]:
        """Expire the day orders, and reset the statistics unless the instrument is closed."""
        state = self._state
        for order in (yield from by_rank(book.day_orders.values())):
            # An order may have ended already, together with its OCO leg.
            if order.leaves:
                self._matching.expire(book, order, NO_REASON)
            yield
        if book.rules[Rule.PHASE] != Phase.CLOSED:
            book.set_statistics(state.time, NO_TRADES)
        book.plan_day(state.time, state.level)

    def _uncross(self, book: OrderBook) -> Iterator[None]:
        """Uncross the book at the auction price: market orders trade first, then limits in price-time priority."""
        result = yield from auction_result(self._state, book)
        if self._state.level >= levels.PAYABLE_ORDERS:
            yield from self._cut_to_allowances(book, result)
        else:
            # Reducing a market buy lowers the demand and may move the price, so repeat until nothing is reduced.
            while result.price and (yield from self._cut_market_buys(book, result.price)):
                result = yield from auction_result(self._state, book)
        price = result.price
        if not price:
            return
        if book.rules[Rule.STATIC_BAND]:
            book.rules[Rule.REFERENCE_PRICE] = price
        while True:
            bid = book.sides[BUY].first_to_cross(BUY, price)
            ask = book.sides[SELL].first_to_cross(SELL, price)
            if not bid or not ask:
                return
            self._matching.cross(book, bid, ask, price)
            yield

    def _cut_to_allowances(self, book: OrderBook, result: AuctionResult) -> Iterator[None]:
        """Reduce each market buy so that, at the auction price, it stays within its funds and maximum notional."""
        price = result.price
        bids = book.sides[BUY]
        if not price or not bids.at_market():
            return
        # Limit bids above the auction price must fill, or the book would stay crossed.  So a market buy has priority
        # only for the lots that it could also pay for at the lowest of those limits.  Its other lots get the volume
        # that is left after those bids.
        room = result.quantity
        next_limit = price
        for order in takewhile(lambda order: order.price > price, bids.displayed):
            room -= order.leaves
            next_limit = order.price
            yield
        at_price = allowances(self._state, book, price)
        at_limit = allowances(self._state, book, next_limit)
        sure_lots = [min(one.lots, other.lots) for one, other in zip(at_price, at_limit, strict=True)]
        room = max(room - sum(sure_lots), 0)
        for (order, lots), sure in zip(at_price, sure_lots, strict=True):
            leaves = min(lots, sure + room)
            if leaves < lots:
                reason = Reason.AUCTION_REMAINDER
            elif lots < self._state.within_notional(order, price):
                reason = Reason.INSUFFICIENT_FUNDS
            else:
                reason = Reason.AMOUNT_OUT_OF_LIMITS
            room -= leaves - sure
            order.fee_rounding = max(order.fee_rounding, 0)
            self._cut(book, order, price, leaves, reason)
            yield

    def _cut_market_buys(self, book: OrderBook, price: int) -> Generator[None, None, bool]:
        """Reduce each market buy to what it may buy at ``price``; returns whether any shrank.

        Used only below feature level PAYABLE_ORDERS.
        """
        assets = book.assets
        is_cut = False
        for order in list(book.sides[BUY].at_market()):
            leaves = self._state.within_notional(order, price)
            reason = Reason.AMOUNT_OUT_OF_LIMITS
            if assets:
                funds = self._state.funds.spendable(assets, order) + order.held
                payable = funds // cost(assets, assets.max_fee, price)
                if payable < leaves:
                    leaves = payable
                    reason = Reason.INSUFFICIENT_FUNDS
            if leaves < order.leaves:
                is_cut = True
            self._cut(book, order, price, leaves, reason)
            yield
        return is_cut

    def _cut(self, book: OrderBook, order: Order, price: int, leaves: int, reason: Reason) -> None:
        """Reduce a market buy to ``leaves``, and hold funds for that quantity at ``price``."""
        order.hold_price = price if book.assets else 0
        if not leaves:
            self._matching.withdraw(book, order)
            self._matching.cancel(order, reason)
        elif leaves < order.leaves:
            self._matching.lower(book, order, leaves)
            self._reports.order(order, ExecType.RESTATED, order.status, reason)
        else:
            self._state.hold(order)

    def _end_market_orders(self, book: OrderBook) -> Iterator[None]:
        for side in book.sides.values():
            while order := side.at_market().first():
                self._matching.expire(book, order, Reason.AUCTION_REMAINDER)
                yield

    def _end_auction_orders(self, book: OrderBook, phase: Phase) -> Iterator[None]:
        """Expire the auction-only orders that do not belong to ``phase``.

        At-the-close orders that still wait outside the book expire only if ``phase`` is CLOSED.
        """
        waiting = book.for_close() if phase == Phase.CLOSED else ()
        ending = []
        for order in chain(book.sides[BUY].displayed, book.sides[SELL].displayed, waiting):
            own_phases = OPENING if order.is_for_opening else _CLOSING
            if order.is_for_auction and phase not in own_phases:
                ending.append(order)
            yield
        for order in ending:
            self._matching.expire(book, order, Reason.AUCTION_REMAINDER)
            yield

    def _admit(self, book: OrderBook) -> Iterator[None]:
        """Move the orders that have waited for the closing auction into the book, behind the orders at their prices."""
        while order := next(book.for_close(), None):
            book.remove(order)
            order.peg = 0
            if self._state.level < levels.SEPARATE_AUCTIONS:
                self._state.set_expiry(order, 0)
            self._matching.rest(book, order)
            if self._state.level >= levels.REPORTED_ADMISSIONS:
                self._reports.order(order, ExecType.TRIGGERED, order.status)
            yield
