"""Orders that wait until the last trade of their instrument has reached a stop price."""

from __future__ import annotations

from mypy_extensions import i32, i64

from matchengine.exchange.kernel.codes import AMOUNT_OUT_OF_LIMITS, MARKET_REMAINDER, MAX_INT64, TRIGGERED
from matchengine.exchange.kernel.order_amounts import highest_price, valuation_price
from matchengine.exchange.kernel.trading import Trading
from matchengine.exchange.kernel.trailing_stops import trailed


class StopOrders(Trading):
    """After each taker, the stops that its trades have reached become takers themselves, one after the other.

    Those to buy come first, the lowest stop price and the oldest order first; then those to sell, the highest first.
    """

    def wait(self, n: i64, side: i64, stop: i64, limit: i64, self_trade: i64) -> None:
        """Let a new order with terms wait for its stop price."""
        t = i64(self.orders.terms[n])
        self.terms.stop[t] = stop
        self.terms.limit[t] = limit
        self.terms.self_trade[t] = i32(self_trade)
        self.queue_stop(n, side, stop)

    def queue_stop(self, n: i64, side: i64, stop: i64) -> None:
        """Put an order behind those with the same stop price."""
        self.stop_queues.rest(n, side ^ 1, stop if side & 1 == 0 else -stop)
        self.outside += 1
        # The price may have been reached already.
        self.note_price(side >> 1)

    def trail(self, n: i64, side: i64, distance: i64) -> None:
        """Let the stop price of an order follow the last trade."""
        t = i64(self.orders.terms[n])
        self.terms.trail[t] = i32(self.trailing.add(n, side, self.last_price[side >> 1], distance))

    def follow(self) -> bool:
        """Move the next stop price that the last trade has left behind; whether there was one.

        This costs time for each trailing order, whenever the price goes on in its direction.
        """
        last = self.last_price[self.moved]
        entry = self.trailing.next(self.moved, last)
        if entry == 0 or last == 0:
            return False
        n, distance = self.trailing.entries.order_id[entry], self.trailing.entries.cl_ord_id[entry]
        t = i64(self.orders.terms[n])
        side = self.side_of(n)
        # It queues again: stops with one price are triggered in the order in which they have come to it.
        self.leave(n, side, 0)
        self.stop_trailing(t)
        self.terms.stop[t] = trailed(side, last, distance)
        self.queue_stop(n, side, self.terms.stop[t])
        self.trail(n, side, distance)
        return True

    def keep_passed(self) -> bool:
        """Keep the next stop that the first trade of the taker has reached; whether there was one.

        This comes before stop prices follow the last trade, because those trades came before that.
        """
        if self.first_price == 0:
            return False
        if self.command.level > 4 and self._keep_reached(self.moved, self.first_price):
            return True
        self.first_price = 0
        return False

    def trigger(self) -> bool:
        """Make the next stop that was reached the taker; whether there was one."""
        last = self.last_price[self.moved]
        n: i64 = 0
        is_collecting = not self.rules.is_continuous(self.moved)
        # The first stop may bring the price back before the next one is triggered.
        if (
            (self.command.level > 4 or is_collecting)
            and self.command.level > 3
            and self._keep_reached(self.moved, last)
        ):
            return True
        # While orders are collected, stops wait.  The price of the auction may reach them.
        if last != 0 and self.outside != 0 and not is_collecting:
            # Those to buy come first.  They stand where the asks are in a book, lowest price first.
            level = self.stops.meeting(2 * self.moved + 1, -last)
            if level == 0:
                level = self.stops.meeting(2 * self.moved, last)
            n = i64(self.stops.first[level]) if level != 0 else 0
        if n == 0:
            return False
        t = i64(self.orders.terms[n])
        side, limit = self.side_of(n), self.terms.limit[t]
        # Parted while the order still has terms.  The report that says why comes before the partner's end.
        partner = self.part(n)
        self.leave(n, side, limit)
        self.prevention = i64(self.terms.self_trade[t])
        self.stop_trailing(t)
        self.terms.stop[t] = 0
        self.terms.limit[t] = 0
        self.terms.self_trade[t] = 0
        # Nothing else is special about the order, so from now on it costs no more than a plain one.
        if self.terms.display[t] == 0 and self.terms.entry[t] == 0:
            self.drop_terms(n)
        self.report(TRIGGERED, n, side, limit, self.orders.leaves[n], 0)
        self.reports.make_room()
        self.cancel_partner(partner)
        self.start(n, side, limit, MARKET_REMAINDER if limit == 0 else 0, is_named=True)
        # It was valued at its stop price when it came, and the book may be far from that now.
        highest = highest_price(self, self.orders.account(n), side >> 1, self.orders.leaves[n])
        if valuation_price(self, side, limit, 0, is_floating=False) > highest:
            self.cancel_taker(AMOUNT_OUT_OF_LIMITS)
        return True

    # --- stops that were reached ---------------------------------------------------------------

    def _keep_reached(self, instrument: i64, last: i64) -> bool:
        """Let the next stop that a trade at the price ``last`` has reached be triggered by any price.

        Whether there was one.  The price may have gone back when the order can trade, and it must not be forgotten.  It
        queues where every price reaches it, and keeps its stop price in its terms.
        """
        if last == 0 or self.outside == 0:
            return False
        side = 2 * instrument + 1
        while side >= 2 * instrument:
            first: i64 = 1 if side & 1 != 0 else -MAX_INT64
            level = i64(self.stops.best[side])
            if level != 0 and self.stops.key[level] == first:
                level = i64(self.stops.worse[level])
            if level != 0 and self.stops.key[level] + (-last if side & 1 != 0 else last) <= 0:
                n = i64(self.stops.first[level])
                self.stop_trailing(i64(self.orders.terms[n]))
                self.stop_queues.remove(n)
                self.stop_queues.rest(n, side, first)
                return True
            side -= 1
        return False

    def keep_all_reached(self) -> None:
        """The same for all stops that level 3 has left waiting."""
        instrument: i64 = 1
        while instrument <= self.instruments:
            last = self.last_price[instrument]
            while not self.rules.is_continuous(instrument) and self._keep_reached(instrument, last):
                pass
            instrument += 1
