"""The order book of one instrument: its queues, and the prices derived from them.

Matching needs the next order in priority without a search.  Each side therefore keeps separate sorted queues for
displayed orders, stops and hidden orders.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Final

import msgspec

from matchengine.exchange import levels
from matchengine.exchange.queries import DaySummary, InstrumentAssets
from matchengine.exchange.recent_trades import MAX_RECENT_TRADES, UNKNOWN_TRADES, RecentTrade
from matchengine.exchange.reference.orders import (
    AT_MARKET,
    BUY,
    FOR_CLOSE,
    SELL,
    Order,
    limited,
    opposite,
    pegged,
    price_key,
)
from matchengine.exchange.reference.queues import Queues
from matchengine.exchange.reference.rules import Rules
from matchengine.exchange.types import A_DAY, MAX_INT64, Rule

#: The queues of floating pegs that currently have a price, each with that price before the orders' own limits apply.
type PegPrices = list[tuple[int, Queues[Order]]]

NO_TRADES: Final = DaySummary(open=0, high=0, low=0, volume=0)


class PricedOrder(msgspec.Struct, gc=False):
    """A resting order, with the :func:`~.orders.price_key` of the price at which it would trade now."""

    key: int
    order: Order

    @property
    def price(self) -> int:
        """The price at which the order would trade."""
        return abs(self.key)


class BookSide:
    """The queues of one side of a book.  All except ``trailing`` are sorted by :attr:`Order.key`."""

    def __init__(self) -> None:
        self.displayed: Queues[Order] = Queues()
        #: The displayed quantity at each price.
        self.depth: dict[int, int] = {}
        #: This side's stop orders and the other side's take-profit orders, which trigger on the same price moves.
        self.stops: Queues[Order] = Queues()
        #: The trailing stops that wait for their activation prices, and whose :attr:`Order.activation_side` is this
        #: side.
        self.inactive: Queues[Order] = Queues()
        #: A second index of the active trailing stops, sorted by :attr:`Order.mark` (the most favourable price since
        #: the stop became active).  The stops that a favourable price move would adjust first come first.
        self.trailing: Queues[Order] = Queues()
        #: The floating pegs and the orders that wait outside the book for an auction, by peg and offset.
        self.hidden: dict[tuple[int, int], Queues[Order]] = {}

    def hidden_orders(self) -> Iterator[Order]:
        """All hidden orders, in snapshot order."""
        for group in sorted(self.hidden):
            yield from self.hidden[group]

    def at_market(self) -> Queues[Order]:
        """The market orders that wait for an auction, the oldest first."""
        return self.hidden.get((AT_MARKET, 0)) or Queues()

    def first_to_cross(self, side: int, price: int) -> Order | None:
        """The next order that trades in an auction at ``price``; market orders come before limit orders."""
        order = self.at_market().first() or self.displayed.first()
        accepts_price = order and order.key <= price_key(side, price)
        return order if accepts_price else None


class OrderBook:
    """The orders of an instrument.  The book only stores them: the stages decide how they trade."""

    def __init__(self, rules: Rules) -> None:
        self.instrument = rules.instrument
        self.rules = rules
        self.assets: InstrumentAssets | None = None
        self.sides = {BUY: BookSide(), SELL: BookSide()}
        #: The open orders that end with the trading day, by their ids.
        self.day_orders: dict[int, Order] = {}
        #: The sequence number of the instrument's last numbered report.
        self.sequence = 0
        #: The price of the last trade.
        self.last_price = 0
        self.recent_trades: list[RecentTrade] = []
        #: How many orders are stops or hidden.
        self.waiting = 0
        self._last_place = 0
        self._day = 0
        self._statistics = NO_TRADES

    def __iter__(self) -> Iterator[Order]:
        for side in self.sides.values():
            yield from side.displayed
            yield from side.stops
            yield from side.inactive
            yield from side.hidden_orders()

    # --- queues ----------------------------------------------------------------------------

    def add(self, order: Order) -> None:
        """Put an order at the back of its queue.  A hidden order must already have its ``place``."""
        side = self.sides[order.side]
        if order.peg:
            queues = side.hidden.setdefault((order.peg, order.peg_offset), Queues())
        else:
            self._last_place += 1
            order.place = self._last_place
            queues = self._stops_of(order) if order.stop else side.displayed
        queues.add(order.key, order.order_id, order)
        if queues is side.displayed:
            side.depth[order.price] = side.depth.get(order.price, 0) + order.shown
        else:
            self.waiting += 1

    def remove(self, order: Order) -> None:
        """Take an order out of its queue."""
        side = self.sides[order.side]
        if order.stop:
            self._stops_of(order).remove(order.key, order.order_id)
            self.waiting -= 1
        elif order.peg:
            group = order.peg, order.peg_offset
            side.hidden[group].remove(order.key, order.order_id)
            if not side.hidden[group]:
                del side.hidden[group]
            self.waiting -= 1
        else:
            key = order.key
            side.displayed.remove(key, order.order_id)
            side.depth[order.price] -= order.shown
            if not side.displayed.at(key):
                del side.depth[order.price]

    def _stops_of(self, order: Order) -> Queues[Order]:
        if order.activation:
            return self.sides[order.activation_side].inactive
        return self.sides[order.stop_side].stops

    def show_less(self, order: Order, quantity: int) -> None:
        """Reduce a resting order's ``shown`` quantity, and the depth if the order is displayed."""
        order.shown -= quantity
        if not order.peg:
            self.sides[order.side].depth[order.price] -= quantity

    def trail(self, order: Order, mark: int, distance: int) -> None:
        """Set a trailing stop's mark and distance, and queue the stop behind others with the same mark.

        A mark of 0 takes the stop out of the ``trailing`` index.
        """
        trailing = self.sides[order.side].trailing
        if order.mark:
            trailing.remove(price_key(order.side, order.mark), order.order_id)
        order.mark = mark
        order.distance = distance
        if mark:
            trailing.add(price_key(order.side, mark), order.order_id, order)

    def stops(self) -> Iterator[Order]:
        """All orders that wait for a stop price, by :attr:`Order.rank`."""
        bids = self.sides[BUY]
        asks = self.sides[SELL]
        return chain(asks.stops, bids.stops, bids.inactive, asks.inactive)

    def for_close(self) -> Iterator[Order]:
        """The limit orders that wait outside the book for the closing auction."""
        for side in self.sides.values():
            yield from side.hidden.get((FOR_CLOSE, 0), ())

    # --- prices ----------------------------------------------------------------------------

    def best(self, side: int) -> int:
        """The best displayed price of a side, or 0."""
        return abs(self.sides[side].displayed.first_key())

    @property
    def is_crossed(self) -> bool:
        """Whether the best bid is at or above the best ask."""
        return 0 < self.best(SELL) <= self.best(BUY)

    def band(self) -> tuple[int, int]:
        """The (low, high) prices within both the dynamic and the static band; low > high if they do not overlap."""
        dynamic = self.last_price, self.rules[Rule.BAND]
        static = self.rules[Rule.REFERENCE_PRICE], self.rules[Rule.STATIC_BAND]
        low = 0
        high = MAX_INT64
        for middle, width in dynamic, static:
            if middle and width:
                low = max(low, middle - width)
                high = min(high, middle + width)
        return low, high

    def lacks_reference(self, level: int) -> bool:
        """Whether a static band has to find its own reference price."""
        is_unanchored = bool(self.rules[Rule.STATIC_BAND]) and not self.rules[Rule.REFERENCE_PRICE]
        return is_unanchored and level >= levels.ADOPTED_REFERENCES

    def adopt_reference(self, level: int) -> None:
        """Give a static band that lacks a reference price the last price, if there is one."""
        if self.lacks_reference(level):
            self.rules[Rule.REFERENCE_PRICE] = self.last_price

    def pegged(self, side: int, peg: int, offset: int) -> int:
        """The current price of a peg with its offset, or 0 if it has none."""
        return pegged(side, peg, offset, self.best(side), self.best(opposite(side)))

    def allowed(self, order: Order, price: int) -> int:
        """A peg's price, capped by the order's limit and fitted to the ticks and price limits; 0 if there is none."""
        if not price:
            return 0
        return self.rules.allowed(limited(order.side, price, order.price), order.side)

    def taking_price(self, order: Order) -> int:
        """A taker's limit price; 0 for a market order, a peg with no price, or an order that waits for the close."""
        if not order.peg:
            return order.price
        return self.allowed(order, self.pegged(order.side, order.peg, order.peg_offset))

    def peg_prices(self, side: int, level: int) -> PegPrices:
        """The current prices of a side's floating pegs, capped so that they do not cross the displayed orders.

        From the level TWO_SIDED_BANDS on, a bid is also capped at the top of the band, and an ask at its bottom.
        """
        found: PegPrices = []
        for (peg, offset), queues in self.sides[side].hidden.items():
            price = self.pegged(side, peg, offset)
            other = self.best(opposite(side))
            if price and other:
                price = min(price, other - 1) if side == BUY else max(price, other + 1)
            if price and level >= levels.TWO_SIDED_BANDS:
                low, high = self.band()
                price = min(price, high) if side == BUY else max(price, low)
            if price:
                found.append((price, queues))
        return found

    def first_hidden(self, pegs: PegPrices) -> PricedOrder | None:
        """The floating peg with the highest priority: by price, then by the more aggressive limit, then by time."""
        firsts = []
        for peg_price, queues in pegs:
            order = queues.first()
            if not order:
                continue
            price = self.allowed(order, peg_price)
            if price:
                firsts.append(PricedOrder(price_key(order.side, price), order))
        return min(firsts, key=lambda each: (each.key, each.order.key, each.order.place), default=None)

    def first_maker(self, side: int, pegs: PegPrices, limit: int, reach: int = MAX_INT64) -> PricedOrder | None:
        """The first maker on ``side`` that a taker with this limit (0: none) would trade with.

        At the same price, displayed orders have priority over hidden orders.  Hidden orders beyond the key ``reach``
        are ignored.
        """
        if not self.rules.is_continuous:
            return None
        displayed = self.sides[side].displayed
        order = displayed.first()
        first = PricedOrder(displayed.first_key(), order) if order else None
        hidden = self.first_hidden(pegs) if pegs else None
        if hidden and hidden.key <= reach:
            is_better = not first or hidden.key < first.key
            if is_better:
                first = hidden
        is_beyond_limit = first and limit and first.key > price_key(side, limit)
        return None if is_beyond_limit else first

    def valued_at(self, order: Order, level: int) -> int:
        """The price at which an order is valued for the check of the maximum notional, or 0."""
        is_limit_buy = order.side == BUY and order.price
        if is_limit_buy or level < levels.MARKET_NOTIONAL:
            return order.price
        if order.stop:
            return max(order.price, order.stop)
        if order.side == BUY and order.is_floating:
            return MAX_INT64  # it would follow the book to any price
        best = self.best(opposite(order.side))
        if order.side == SELL and self.cancels_outliers(level):
            # A bid above the band will be cancelled instead of trading.
            _low, high = self.band()
            best = min(best, high)
        has_nothing_to_follow = not best and order.is_floating
        # Outside continuous trading, the other side's best price may be far from the price at which orders will trade.
        if has_nothing_to_follow or not self.rules.is_continuous:
            return max(order.price, self.last_price)
        return max(order.price, best)

    def cancels_outliers(self, level: int) -> bool:
        """Whether resting bids above the band, and asks below it, are cancelled when a taker meets them."""
        return bool(self.rules[Rule.CANCEL_BEYOND_BAND]) and level >= levels.CANCELLED_OUTLIERS

    def hold_price(self, order: Order) -> int:
        """The stop price of a stop-market buy, at which it holds funds; 0 for other orders, or without assets."""
        is_market_buy = order.side == BUY and not order.price
        return order.stop if is_market_buy and self.assets else 0

    # --- the day ---------------------------------------------------------------------------

    def plan(self, time: int, level: int) -> None:
        """Schedule the next automatic phase change and the end of the day."""
        self.rules.plan(time)
        self.plan_day(time, level)

    def plan_day(self, time: int, level: int) -> None:
        """Schedule the end of the day."""
        if level >= levels.TRADING_DAYS:
            self.rules.plan_day(time, has_day_orders=bool(self.day_orders))

    def statistics(self, time: int, level: int) -> DaySummary:
        """The statistics of the trading day.

        Without a daily close or calendar, or below the level TRADING_DAYS, that is the UTC day of ``time``.
        """
        if self._day == time // A_DAY or self._has_sessions(level):
            return self._statistics
        return NO_TRADES

    def _has_sessions(self, level: int) -> bool:
        return level >= levels.TRADING_DAYS and self.rules.has_sessions

    def set_statistics(self, time: int, statistics: DaySummary) -> None:
        """Replace the statistics, and date them to the UTC day that contains ``time``."""
        self._day = time // A_DAY
        self._statistics = statistics

    def keep_trade(self, trade_id: int, price: int, quantity: int) -> None:
        """Add a trade to the recent trades.  Call this before :meth:`note_trade` changes the last price."""
        if self.last_price and not self.recent_trades:
            self.recent_trades.append((UNKNOWN_TRADES, self.last_price, 1))
        self.recent_trades.append((trade_id, price, quantity))
        del self.recent_trades[:-MAX_RECENT_TRADES]

    def note_trade(self, time: int, level: int, price: int, quantity: int) -> None:
        """Update the last price and the day's statistics.  The volume is capped at what a snapshot can store."""
        self.last_price = price
        before = self.statistics(time, level)
        after = DaySummary(
            open=before.open or price,
            high=max(before.high, price),
            low=min(before.low or price, price),
            volume=min(before.volume + quantity, MAX_INT64),
        )
        self.set_statistics(time, after)

    def delist(self, level: int) -> None:
        """Drop all rules, and clear the statistics if the instrument had a daily close or a calendar.

        Without those rules, the statistics are valid only on the UTC day of their last update.  Snapshots do not store
        that day, so a restored node could disagree with the others.
        """
        if self._has_sessions(level):
            self._statistics = NO_TRADES
        self.rules.delist()
