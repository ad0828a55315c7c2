"""Match, second part: triggered stops, and floating pegs that have come to cross.

Any command can move prices, which may trigger stops or make hidden orders cross.  Their trades can move prices again,
so this module runs the cascade to its end, one order at a time.
"""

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
    """Runs a command's cascade before the next command, so that no result depends on where a batch ends."""

    def __init__(self, state: State, reports: Reports, matching: Matching) -> None:
        self._state = state
        self._reports = reports
        self._matching = matching

    def run(self, book: OrderBook) -> Iterator[None]:
        """Trigger stops and match crossing pegs until none is left, unless a phase change or the end of day is due.

        A reached stop always goes before a peg.
        """
        while book.waiting and not self._is_overdue(book):
            yield from self._pass_last_price(book)
            # No stop is triggered outside continuous trading.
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
        """Whether the cascade must wait for a due phase change or end of day; never below the level TRADING_DAYS."""
        return self._state.level >= levels.TRADING_DAYS and 0 < book.rules.due <= self._state.time

    def _take_hidden(self, book: OrderBook, taker: Order, limit: int) -> Iterator[None]:
        book.remove(taker)
        yield from self._matching.take(book, taker, limit, taker.self_trade)
        if taker.leaves:
            self._matching.rest(book, taker)

    def _pass_last_price(self, book: OrderBook) -> Iterator[None]:
        """Move the trailing stops and, if the feature level allows, mark the stops that the last price has reached."""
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
        # The notional was checked on entry, but the order may now trade at a much higher price.
        if book.valued_at(order, state.level) > matching.highest_price(order):
            stopped = Reason.AMOUNT_OUT_OF_LIMITS
        else:
            stopped = yield from matching.take(book, order, order.price, order.self_trade)
        matching.leave(book, order, stopped)

    def _hidden_taker(self, book: OrderBook) -> PricedOrder | None:
        """The aggressor among two floating pegs that now cross, or None."""
        has_both_sides = book.sides[BUY].hidden and book.sides[SELL].hidden
        if not has_both_sides or not book.rules.is_continuous:
            return None
        pegs = {side: book.peg_prices(side, self._state.level) for side in book.sides}
        bid = book.first_hidden(pegs[BUY])
        ask = book.first_hidden(pegs[SELL])
        if not bid or not ask or bid.price < ask.price:
            return None
        # The later order is the aggressor, as if it had just arrived.  A price band may still prevent the trade.
        maker, taker = sorted((bid, ask), key=lambda each: each.order.place)
        side = maker.order.side
        if self._matching.is_barred(book, book.first_maker(side, pegs[side], taker.price)):
            return None
        reach = self._matching.reach(book, taker.order, taker.price)
        return taker if maker.key <= reach.last_key else None


def reached_stop(book: OrderBook) -> Order | None:
    """The next stop that the last price has reached; buy stops and take-profit sells come first."""
    if book.last_price:
        for side, orders in book.sides.items():
            if orders.stops and orders.stops.first_key() <= -price_key(side, book.last_price):
                return orders.stops.first()
    return None
