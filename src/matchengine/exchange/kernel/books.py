"""The open orders of all instruments, and what is told about them."""

from __future__ import annotations

from typing import Final

from librt.vecs import append, vec
from mypy_extensions import i32, i64

from matchengine.exchange.kernel.agenda import Agenda
from matchengine.exchange.kernel.book_updates import BookUpdates
from matchengine.exchange.kernel.codes import (
    ADDED,
    AUCTION_ONLY,
    BAND,
    CANCELED,
    DELETED,
    PARTNER_DONE,
    REDUCED,
    REFRESH_SEED,
    REPORTED_ADMISSIONS,
    TRIGGERED,
)
from matchengine.exchange.kernel.day_statistics import DayStatistics
from matchengine.exchange.kernel.hidden_parts import HiddenParts
from matchengine.exchange.kernel.instrument_rules import InstrumentRules
from matchengine.exchange.kernel.ledger import Ledger
from matchengine.exchange.kernel.names import Names
from matchengine.exchange.kernel.order_checks import CurrentCommand
from matchengine.exchange.kernel.order_pool import OrderPool
from matchengine.exchange.kernel.order_terms import Terms, varied_part
from matchengine.exchange.kernel.price_levels import PriceLevels
from matchengine.exchange.kernel.queues import Queues
from matchengine.exchange.kernel.reports import Reports
from matchengine.exchange.kernel.sequences import Sequences
from matchengine.exchange.kernel.trailing_stops import TrailingStops
from matchengine.exchange.kernel.unseen_orders import FOR_CLOSE, UnseenOrders


class Books:
    """Every change of a book is made here, with the update that tells of it."""

    def __init__(self, seed: i64, is_recorded: bool) -> None:
        self.orders: Final = OrderPool()
        #: The books that others see.  Orders outside them have levels of their own, which follow below.
        self.levels: Final = PriceLevels()
        self.names: Final = Names(self.orders, seed)
        self.queues: Final = Queues(self.orders, self.levels)
        # Names and accounts are hashed with parts of one secret seed.
        self.sequences: Final = Sequences(self.names.c)
        self.rules: Final = InstrumentRules(is_recorded)
        self.ledger: Final = Ledger(self.sequences, self.rules)
        self.reports: Final = Reports(self.sequences, self.ledger)
        self.updates: Final = BookUpdates()
        self.terms: Final = Terms()
        #: The number of orders that have terms.
        self.special: i64 = 0
        self.hidden: Final = HiddenParts()
        #: Orders that wait for a stop price, sorted by it: those to sell stand where the bids are in a book, highest
        #: price first, and those to buy where the asks are.
        self.stops: Final = PriceLevels()
        self.stop_queues: Final = Queues(self.orders, self.stops)
        self.unseen: Final = UnseenOrders(self.orders, self.terms, self.levels, self.rules)
        #: The number of those, and that of all orders outside the book: those and the ones that wait for a stop price.
        self.unseen_orders: i64 = 0
        self.outside: i64 = 0
        self.agenda: Final = Agenda()
        self.trailing: Final = TrailingStops()
        #: The price of the last trade of each instrument, or 0; from feature level 1 on.
        self.last_price: vec[i64] = vec[i64]([0])
        self.statistics: Final = DayStatistics()
        self.command: Final = CurrentCommand()
        #: Whether something comes before the next command.
        self.has_errands: bool = False
        #: The first and the last instrument of those where prices may have moved, so that stops are reached or unseen
        #: orders meet; or 0.
        self.moved: i64 = 0
        self.last_moved: i64 = 0
        #: Exchange time.
        self.time: i64 = 0
        #: Whether book updates are wanted.
        self.is_recorded: bool = is_recorded
        self.instruments: i64 = 0
        self.last_order_id: i64 = 0
        self.last_trade_id: i64 = 0

    def open_book(self) -> None:
        """Make the book of the next instrument."""
        self.levels.open_book()
        self.stops.open_book()
        self.unseen.open_book()
        self.trailing.marks.open_book()
        self.sequences.open_book()
        self.ledger.positions.open_book()
        self.rules.open_book()
        self.statistics.open_book()
        self.last_price = append(self.last_price, 0)
        self.instruments += 1

    # --- open orders -------------------------------------------------------------------------
    # ``special`` and ``outside`` are asked first, so that plain orders cost one comparison.  Where there are others,
    # plain orders are those without terms, and nothing else is read for them.

    def is_outside(self, n: i64) -> bool:
        """Whether an open order stands outside the book."""
        if self.outside == 0:
            return False
        t = i64(self.orders.terms[n])
        return t != 0 and (self.terms.stop[t] != 0 or self.terms.group[t] != 0)

    def is_waiting(self, n: i64) -> bool:
        """Whether an open order waits for its stop price."""
        return self.outside != 0 and self.terms.stop[i64(self.orders.terms[n])] != 0

    def group_of(self, n: i64) -> i64:
        """The code of the group to which an unseen order belongs, or 0."""
        return i64(self.terms.group[i64(self.orders.terms[n])])

    def is_floating(self, n: i64) -> bool:
        """Whether the price of an open order follows the book."""
        return self.unseen_orders != 0 and self.group_of(n) != 0 and self.group_of(n) != FOR_CLOSE

    def side_of(self, n: i64) -> i64:
        """The side index of an open order."""
        if not self.is_outside(n):
            return self.levels.side(self.orders.level(n))
        return self.unseen.side_of(n) if self.group_of(n) != 0 else self.stops.side(self.orders.level(n)) ^ 1

    def price_of(self, n: i64) -> i64:
        """The limit price of an open order, or 0."""
        if self.is_outside(n):
            return self.terms.limit[i64(self.orders.terms[n])]
        level = self.orders.level(n)
        key = self.levels.key[level]
        return -key if key < 0 else key

    def quantity_of(self, n: i64) -> i64:
        """What an order has left, shown or not."""
        leaves = self.orders.leaves[n]
        return leaves if self.special == 0 else leaves + self.terms.hidden[i64(self.orders.terms[n])]

    def rest(self, n: i64, side: i64, key: i64) -> None:
        """Put an order at the end of the queue of its price, an iceberg with the part that it shows.

        An unseen order comes to its own place, and ``key`` does not matter.
        """
        if self.special != 0 and self.orders.terms[n] != 0:
            if self.group_of(n) != 0:
                self.unseen.rest(n, side)
                self.unseen_orders += 1
                self.outside += 1
                self.note_price(side >> 1)
                return
            self._hide(n, side)
        if self.rules.is_used:
            # Before the order is in the queue, where it would be compared with itself.
            best = i64(self.levels.best[side])
            self.rules.note_top(side, self.orders.order_id[n], is_better=best == 0 or key < self.levels.key[best])
        self.queues.rest(n, side, key)
        if self.special != 0:
            self.note_hidden(n, 0)
        self.note_best(side)
        if self.is_recorded:
            price = -key if key < 0 else key
            self.updates.write(ADDED, side, self.orders.order_id[n], price, self.orders.leaves[n], 0)

    def _hide(self, n: i64, side: i64) -> None:
        """Hide what an iceberg does not show."""
        t = i64(self.orders.terms[n])
        shown = self.terms.display[t]
        if shown == 0:
            return
        # The first part is the one that the owner has chosen.  Only later ones vary.
        if self.orders.cum[n] != 0 and self.rules.is_used:
            seed = self.rules.get(side >> 1, REFRESH_SEED)
            shown = varied_part(shown, seed, self.orders.order_id[n], self.orders.cum[n])
        if self.orders.leaves[n] > shown:
            self.terms.hidden[t] = self.orders.leaves[n] - shown
            self.orders.leaves[n] = shown

    def note_hidden(self, n: i64, before: i64) -> None:
        """Add up again what is hidden at the price of an order of the book that has hidden ``before``."""
        hidden = self.terms.hidden[i64(self.orders.terms[n])]
        if hidden != before:
            self.hidden.change(self.orders.level(n), before, hidden)

    def take_hidden(self, n: i64) -> i64:
        """Take away what an order of the book hides, before it leaves its price; how much that was."""
        t = i64(self.orders.terms[n])
        hidden = self.terms.hidden[t]
        self.terms.hidden[t] = 0
        self.note_hidden(n, hidden)
        return hidden

    def shift(self, n: i64, side: i64, quantity: i64) -> None:
        """Note that an order has so much more open, or less, without a trade."""
        if self.ledger.counts_open:
            self.ledger.shift(self.orders.account(n), side, quantity)

    def lower(self, n: i64, side: i64, price: i64, quantity: i64) -> None:
        """Lower what an order has left, where it stands; an iceberg loses its hidden part first."""
        if self.ledger.counts_open:
            self.shift(n, side, quantity - self.quantity_of(n))
        if self.special != 0 and self.terms.hidden[i64(self.orders.terms[n])] != 0:
            hidden, before = quantity - self.orders.leaves[n], self.terms.hidden[i64(self.orders.terms[n])]
            self.terms.hidden[i64(self.orders.terms[n])] = hidden if hidden > 0 else 0
            self.note_hidden(n, before)
            # What is shown stays as it is, and keeps its place.
            if hidden >= 0:
                return
        less = self.orders.leaves[n] - quantity
        if less == 0:
            return
        self.orders.leaves[n] = quantity
        if self.is_outside(n):
            # Others do not see such orders, so no update tells of them.
            queues = self.unseen.queues if self.group_of(n) != 0 else self.stop_queues
            queues.shrink(self.orders.level(n), less)
            return
        self.queues.shrink(self.orders.level(n), less)
        if self.is_recorded:
            self.updates.write(REDUCED, side, self.orders.order_id[n], price, less, 0)

    def leave(self, n: i64, side: i64, price: i64) -> None:
        """Take an order out of its queue, with all that it has left."""
        if self.is_outside(n):
            self._leave_outside(n)
            if self.unseen_orders != 0:
                self.note_price(side >> 1)
            return
        if self.is_recorded:
            self.updates.write(DELETED, side, self.orders.order_id[n], price, self.orders.leaves[n], 0)
        hidden = self.take_hidden(n) if self.special != 0 else 0
        self.queues.remove(n)
        self.note_best(side)
        # The caller needs the whole quantity.  When the order rests again, a part is hidden again.
        self.orders.leaves[n] += hidden

    def admit(self, n: i64) -> None:
        """Put an order that has waited for the closing auction into the book."""
        t = i64(self.orders.terms[n])
        side, price = self.unseen.side_of(n), self.terms.limit[t]
        self._leave_outside(n)
        # Below level 4 it no longer ends at midnight.  Without a leader when the auction ends, it trades next morning.
        if self.command.level < 4 and self.terms.entry[t] != 0:
            self.agenda.remove(i64(self.terms.entry[t]))
            self.terms.entry[t] = 0
        self.terms.group[t] = 0
        self.terms.turn[t] = 0
        # In the book, the level has the price.
        self.terms.limit[t] = 0
        self.terms.set_self_trade(t, AUCTION_ONLY)
        self.rest(n, side, -price if side & 1 == 0 else price)
        # Only reports move the instrument's sequence, so without one its subscribers miss the order.
        if self.command.level >= REPORTED_ADMISSIONS:
            self.report(TRIGGERED, n, side, price, self.quantity_of(n), 0)
            self.reports.make_room()

    def _leave_outside(self, n: i64) -> None:
        self.outside -= 1
        if self.group_of(n) != 0:
            self.unseen.remove(n)
            self.unseen_orders -= 1
        else:
            self.stop_queues.remove(n)

    def fill(self, n: i64, side: i64, quantity: i64) -> None:
        """Take a traded quantity from an order that stood there first; it may be all that the order shows."""
        orders = self.orders
        if self.unseen_orders != 0 and self.group_of(n) != 0:
            self._fill_unseen(n, quantity)
            return
        # Now, because the terms may be gone after the fill.
        partner = self.part(n)
        # Without an update, because that of the trade says what has gone.
        orders.cum[n] += quantity
        if orders.leaves[n] != quantity:
            orders.leaves[n] -= quantity
            self.queues.shrink(orders.level(n), quantity)
        else:
            self._show_next(n, side)
        self.cancel_partner(partner)

    def _fill_unseen(self, n: i64, quantity: i64) -> None:
        orders = self.orders
        orders.cum[n] += quantity
        if orders.leaves[n] != quantity:
            orders.leaves[n] -= quantity
            self.unseen.queues.shrink(orders.level(n), quantity)
        else:
            self._leave_outside(n)
            self.names.index.remove(n)
            self.drop(n)

    def _show_next(self, n: i64, side: i64) -> None:
        """What an order shows has been filled: let it end, or queue again with its next part."""
        orders = self.orders
        key = self.levels.key[orders.level(n)]
        hidden = self.take_hidden(n) if self.special != 0 else 0
        self.queues.remove(n)
        orders.leaves[n] = hidden
        if hidden != 0:
            # The next part queues behind the others, as at TSX and CME.
            self.rest(n, side, key)
        else:
            self.names.index.remove(n)
            self.drop(n)

    def look(self, instrument: i64) -> None:
        """Let the unseen orders of an instrument have the prices of now."""
        # From level 5 on, the band holds them back as well.
        has_band = self.command.level > 4 and self.rules.get(instrument, BAND) != 0
        self.unseen.look(instrument, self.last_price[instrument] if has_band else 0)

    def note_best(self, side: i64) -> None:
        """An order has come into the book or gone: the prices of unseen orders follow the best ones."""
        if self.unseen_orders != 0 and self.unseen.has_moved(side):
            self.note_price(side >> 1)

    def note_rule(self, instrument: i64) -> None:
        """A rule has changed: the prices of unseen orders may be others now, even if the best prices are not."""
        self.unseen.forget(instrument)
        if self.unseen_orders != 0:
            self.note_price(instrument)

    def note_price(self, instrument: i64) -> None:
        """Look, before the next command, for stops that have been reached, and for unseen orders that meet."""
        if self.outside != 0:
            # Two numbers instead of a list: instruments between them are looked at as well.
            if self.moved == 0 or instrument < self.moved:
                self.moved = instrument
            if instrument > self.last_moved:
                self.last_moved = instrument
            self.has_errands = True

    def end(self, n: i64, side: i64, price: i64) -> None:
        """Take an open order out of queue and names for good."""
        # First of all, or the two would cancel each other without end.
        partner = self.part(n)
        if self.ledger.counts_open:
            self.shift(n, side, -self.quantity_of(n))
        self.names.index.remove(n)
        self.leave(n, side, price)
        self.drop(n)
        self.cancel_partner(partner)

    # --- one cancels the other ---------------------------------------------------------------

    def join(self, n: i64, partner: i64) -> None:
        """Let each of two orders, of which the first has terms, cancel the other one."""
        self.terms.partner[i64(self.orders.terms[n])] = i32(partner)
        if self.orders.terms[partner] == 0:
            self.add_terms(partner)
        self.terms.partner[i64(self.orders.terms[partner])] = i32(n)

    def part(self, n: i64) -> i64:
        """Part an order from its partner; returns that, or 0."""
        if self.special == 0 or self.orders.terms[n] == 0:
            return 0
        t = i64(self.orders.terms[n])
        partner = i64(self.terms.partner[t])
        if partner != 0:
            self.terms.partner[t] = 0
            self.terms.partner[i64(self.orders.terms[partner])] = 0
        return partner

    def cancel_partner(self, partner: i64) -> None:
        """Cancel an order that has been parted from its partner, if there is one."""
        if partner != 0:
            self.cancel(partner, PARTNER_DONE, 0)
            self.reports.make_room()

    def drop(self, n: i64) -> None:
        """Forget an order that stands in no queue and has no name."""
        if self.special != 0:
            self.drop_terms(n)
        self.orders.drop(n)

    def add_terms(self, n: i64) -> i64:
        """The slot for the terms of an order that has none."""
        t = self.terms.add()
        self.orders.terms[n] = i32(t)
        self.special += 1
        return t

    def drop_terms(self, n: i64) -> None:
        """Make an order a plain one, if it is not."""
        t = i64(self.orders.terms[n])
        if t == 0:
            return
        if self.terms.entry[t] != 0:
            self.agenda.remove(i64(self.terms.entry[t]))
        self.stop_trailing(t)
        self.terms.drop(t)
        self.orders.terms[n] = 0
        self.special -= 1

    def stop_trailing(self, t: i64) -> None:
        """Let a stop price be as it is."""
        if self.terms.trail[t] != 0:
            self.trailing.remove(i64(self.terms.trail[t]))
            self.terms.trail[t] = 0

    def cancel(self, n: i64, reason: i64, orig_cl_ord_id: i64) -> None:
        """End an open order with a report."""
        side, price = self.side_of(n), self.price_of(n)
        # Before the order ends, because its slot is free after that.
        self.report(CANCELED | (reason << 24), n, side, price, 0, orig_cl_ord_id)
        self.end(n, side, price)

    # --- reports -----------------------------------------------------------------------------

    def report(self, word: i64, n: i64, side: i64, price: i64, leaves: i64, orig_cl_ord_id: i64) -> None:
        """Tell how an order stands; ``word`` is exec_type | ord_status << 8 | reason << 24."""
        orders = self.orders
        self.reports.write(
            word | (((side & 1) + 1) << 16), side >> 1, orders.account(n), orders.order_id[n], orders.cl_ord_id[n],
            orig_cl_ord_id, 0, price, 0, 0, leaves, orders.cum[n],
        )  # fmt: skip
