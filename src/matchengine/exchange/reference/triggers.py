"""Match, second part: the orders that prices have reached or brought together trade, one after the other."""

from __future__ import annotations

from collections.abc import Iterator

from matchengine.exchange import levels
from matchengine.exchange.full_reports import WAITS
from matchengine.exchange.reference.matching import Matching
from matchengine.exchange.reference.order_book import OrderBook, PricedOrder
from matchengine.exchange.reference.orders import BUY, SELL, Order, price_key
from matchengine.exchange.reference.reports import Reports
from matchengine.exchange.reference.state import State
from matchengine.exchange.reference.stops import follow_last_price, keep_reached_stops
from matchengine.exchange.types import ExecType, Reason


class Triggers:
    """What a command has caused comes before the next one, so no result depends on where a batch ends."""

    def __init__(self, state: State, reports: Reports, matching: Matching) -> None:
        self._state = state
        self._reports = reports
        self._matching = matching

    def run(self, book: OrderBook) -> Iterator[None]:
        """Go on until nothing is left to trade; each trade may reach more stops, which come before hidden orders."""
        while book.waiting and not self._is_overdue(book):
            yield from self._pass_last_price(book)
            # While orders are collected, all stops wait.
            stop = reached_stop(book) if book.rules.is_continuous else None
            if stop:
                yield from self._trigger(book, stop)
            else:
                taker = self._hidden_taker(book)
                if not taker:
                    return
                yield from self._take_hidden(book, taker.order, taker.price)
            yield

    def _is_overdue(self, book: OrderBook) -> bool:
        """Whether a phase or the day's end is due.  That comes first, so no order trades or begins an auction."""
        return self._state.level >= levels.TRADING_DAYS and 0 < book.rules.due <= self._state.time

    def _take_hidden(self, book: OrderBook, taker: Order, limit: int) -> Iterator[None]:
        book.remove(taker)
        yield from self._matching.take(book, taker, limit, taker.self_trade)
        if taker.leaves:
            self._matching.rest(book, taker)

    def _pass_last_price(self, book: OrderBook) -> Iterator[None]:
        """Move the trailing stops, and keep the stops that the last price has reached."""
        level = self._state.level
        yield from follow_last_price(book, level)
        kept_from = levels.STOPS_KEPT_ALWAYS if book.rules.is_continuous else levels.STOPS_KEPT_IN_AUCTIONS
        if level >= kept_from:
            yield from keep_reached_stops(book)

    def _trigger(self, book: OrderBook, order: Order) -> Iterator[None]:
        state = self._state
        matching = self._matching
        book.remove(order)
        book.trail(order, mark=0, distance=0)
        order.stop = 0
        order.hold_price = 0
        order.is_reached = False
        order.is_take_profit = False
        order.flags &= ~WAITS
        state.hold(order)
        state.outrun_leg(order)
        self._reports.order(order, ExecType.TRIGGERED, order.status)
        matching.end_oco_leg(order)
        yield from matching.cancel_outliers(book, order, order.price)
        # It was valued at its stop price when it came, and the book may be far from that now.
        if book.valued_at(order, state.level) > matching.highest_price(order):
            stopped = Reason.AMOUNT_OUT_OF_LIMITS
        else:
            stopped = yield from matching.take(book, order, order.price, order.self_trade)
        matching.leave(book, order, stopped)

    def _hidden_taker(self, book: OrderBook) -> PricedOrder | None:
        """The later one of two floating pegs that the best prices have brought together."""
        has_both_sides = book.sides[BUY].hidden and book.sides[SELL].hidden
        if not has_both_sides or not book.rules.is_continuous:
            return None
        pegs = {side: book.peg_prices(side, self._state.level) for side in book.sides}
        bid = book.first_hidden(pegs[BUY])
        ask = book.first_hidden(pegs[SELL])
        if not bid or not ask or bid.price < ask.price:
            return None
        # The later one takes, as if it had come just now, unless a band keeps them apart.
        maker, taker = sorted((bid, ask), key=lambda each: each.order.place)
        side = maker.order.side
        if self._matching.is_barred(book, book.first_maker(side, pegs[side], taker.price)):
            return None
        reach = self._matching.reach(book, taker.order, taker.price)
        return taker if maker.key <= reach.last_key else None


def reached_stop(book: OrderBook) -> Order | None:
    """The next stop that the last price has reached; stops to buy come first."""
    if book.last_price:
        for side, orders in book.sides.items():
            if orders.stops and orders.stops.first_key() <= -price_key(side, book.last_price):
                return orders.stops.first()
    return None
