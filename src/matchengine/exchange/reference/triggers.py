"""Match, second part: the orders that prices have reached or brought together trade, one after the other."""

from __future__ import annotations

from collections.abc import Iterator

from matchengine.exchange import levels
from matchengine.exchange.full_reports import WAITS
from matchengine.exchange.reference.matching import Matching
from matchengine.exchange.reference.order_book import OrderBook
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
        # While time passes, what is due comes first: nothing trades behind a close, or begins an auction in its place.
        state = self._state
        while book.waiting and not (state.level >= levels.TRADING_DAYS and 0 < book.rules.due <= state.time):
            yield from self._pass_last_price(book)
            # While orders are collected, all stops wait.
            if book.rules.is_continuous and (stop := reached_stop(book)):
                yield from self._trigger(book, stop)
            elif found := self._hidden_taker(book):
                limit, taker = found
                book.remove(taker)
                yield from self._matching.take(book, taker, limit, taker.self_trade)
                if taker.leaves:
                    self._matching.rest(book, taker)
            else:
                return
            yield

    def _pass_last_price(self, book: OrderBook) -> Iterator[None]:
        """Move the trailing stops, and keep the stops that it has reached."""
        level = self._state.level
        yield from follow_last_price(book, level)
        if level >= (levels.STOPS_KEPT_ALWAYS if book.rules.is_continuous else levels.STOPS_KEPT_IN_AUCTIONS):
            yield from keep_reached_stops(book)

    def _trigger(self, book: OrderBook, order: Order) -> Iterator[None]:
        state, matching = self._state, self._matching
        book.remove(order)
        book.trail(order, 0, 0)
        order.stop, order.hold_price, order.is_reached, order.is_take_profit = 0, 0, False, False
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

    def _hidden_taker(self, book: OrderBook) -> tuple[int, Order] | None:
        """The later one of two floating pegs that the best prices have brought together, behind its price."""
        if not (book.sides[BUY].hidden and book.sides[SELL].hidden and book.rules.is_continuous):
            return None
        pegs = {side: book.peg_prices(side, self._state.level) for side in book.sides}
        bid, ask = book.first_hidden(pegs[BUY]), book.first_hidden(pegs[SELL])
        if not bid or not ask or -bid[0] < ask[0]:
            return None
        # The later one takes, as if it had come just now, unless a band keeps them apart.
        (key, maker), (limit, taker) = (bid, ask) if bid[1].place <= ask[1].place else (ask, bid)
        is_barred = self._matching.is_barred(book, book.first_maker(maker.side, pegs[maker.side], abs(limit)))
        return None if is_barred or key > min(self._matching.reach(book, taker, abs(limit))) else (abs(limit), taker)


def reached_stop(book: OrderBook) -> Order | None:
    """The next stop that the last price has reached: those to buy come first."""
    if book.last_price:
        for side, orders in book.sides.items():
            if orders.stops and orders.stops.first_key() <= -price_key(side, book.last_price):
                return orders.stops.first()
    return None
