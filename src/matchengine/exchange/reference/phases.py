"""Match, third part: what becomes of the orders when a phase begins."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.reference.auction_price import auction_result
from matchengine.exchange.reference.matching import Matching
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL
from matchengine.exchange.reference.reports import Reports
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import ExecType, Phase, Reason, Rule

#: In which phases orders for the opening and those for the close stay in the book.
OPENING: Final = (Phase.PRE_OPEN, Phase.OPENING_AUCTION)
_CLOSING: Final = (Phase.CLOSING_AUCTION,)


class Phases:
    """Auctions, and the orders that are only for one of them."""

    def __init__(self, state: State, reports: Reports, matching: Matching) -> None:
        self._state = state
        self._reports = reports
        self._matching = matching

    def begin(self, book: OrderBook, phase: Phase) -> Iterator[None]:
        """Begin a phase, also one that the instrument is in."""
        # Orders that were collected cross the book.
        must_cross = phase == Phase.CONTINUOUS or (phase == Phase.CLOSED and book.rules.accepted.ord_types)
        is_next_day = book.rules[Rule.PHASE] == Phase.CLOSING_AUCTION and phase in OPENING
        is_other_auction = self._state.level >= levels.SEPARATE_AUCTIONS and phase in (*OPENING, *_CLOSING)
        self._matching.set_phase(book, phase)
        if must_cross:
            yield from self._uncross(book)
        if must_cross or phase == Phase.CLOSED or is_next_day or is_other_auction:
            yield from self._end_auction_orders(book, phase)
        if phase == Phase.CLOSING_AUCTION:
            yield from self._admit(book)

    def _uncross(self, book: OrderBook) -> Iterator[None]:
        """Let all orders that cross trade at one price; who trades is decided by price and time, as always."""
        price = (yield from auction_result(book, self._state.level)).price
        if price and book.rules[Rule.STATIC_BAND]:
            book.rules[Rule.REFERENCE_PRICE] = price
        bids, asks = book.sides[BUY].displayed, book.sides[SELL].displayed
        while (bid := bids.first()) and (ask := asks.first()) and bid.price >= ask.price:
            self._matching.cross(book, bid, ask, price)
            yield

    def _end_auction_orders(self, book: OrderBook, phase: Phase) -> Iterator[None]:
        """End orders that were only for another auction, and at the end of the day those that have waited for one."""
        ending, waiting = [], book.for_close() if phase == Phase.CLOSED else ()
        for order in chain(book.sides[BUY].displayed, book.sides[SELL].displayed, waiting):
            if order.is_for_auction and phase not in (OPENING if order.is_for_opening else _CLOSING):
                ending.append(order)
            yield
        for order in ending:
            self._matching.expire(book, order, Reason.AUCTION_REMAINDER)
            yield

    def _admit(self, book: OrderBook) -> Iterator[None]:
        """Put the orders into the book that have waited for the closing auction, behind the others."""
        while order := next(book.for_close(), None):
            book.remove(order)
            order.peg = 0
            if self._state.level < levels.SEPARATE_AUCTIONS:
                self._state.set_expiry(order, 0)
            self._matching.rest(book, order)
            if self._state.level >= levels.REPORTED_ADMISSIONS:
                self._reports.order(order, ExecType.TRIGGERED, order.status)
            yield
