"""What the rest of the exchange sees of the kernel."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from mypy_extensions import i64

from matchengine.exchange.kernel.auction_price import AuctionPrice
from matchengine.exchange.kernel.book_updates import BookUpdates
from matchengine.exchange.kernel.codes import ADDED, KIND_RULES
from matchengine.exchange.kernel.frozen import FrozenBooks
from matchengine.exchange.kernel.frozen_positions import FrozenPositions
from matchengine.exchange.kernel.frozen_sequences import FrozenSequences
from matchengine.exchange.kernel.frozen_unseen import FrozenUnseen
from matchengine.exchange.kernel.invariants import check_books
from matchengine.exchange.kernel.mass_cancel import EVERYONE
from matchengine.exchange.kernel.matching import Matching
from matchengine.exchange.kernel.own_reports import OwnReports
from matchengine.exchange.kernel.relisting import Relisting
from matchengine.exchange.kernel.restoring import Restoring
from matchengine.exchange.kernel.units import Units

#: A product of two numbers below this fits into 62 bits.
_SMALL: Final = 1 << 31
_LARGE_SUM: Final = 1 << 61
#: With limits or positions of accounts, a step does half: a fill takes up to five times as long, a cancel does not.
_BOOKED: Final = 2


@final
class Kernel:
    """All books of an exchange.

    Numbers that are unsigned in the layout go in and come out as signed ones of the same bits.  An exception out
    of :meth:`open_book`, :meth:`step` or :meth:`finish` (only a failed allocation can cause one) leaves the books
    unusable: every later call raises RuntimeError.  The arguments are those of :class:`Matching`.
    """

    def __init__(self, seed: i64, is_recorded: bool, fast_path: Callable[[Matching], None] | None) -> None:
        self._books: Final = Matching(seed, is_recorded, fast_path)
        self._restoring: Final = Restoring(self._books)
        self._price: Final = AuctionPrice(self._books)
        #: Whether a change has ended in the middle, with an exception.
        self._is_broken: bool = False

    # --- changes -----------------------------------------------------------------------------

    def open_book(self) -> None:
        """Make the book of the next instrument."""
        self._require_sound()
        # Stays True if an allocation fails in between.
        self._is_broken = True
        self._books.open_book()
        self._is_broken = False

    def has_orders(self, instrument: i64) -> bool:
        """Whether any order of an instrument is open."""
        self._require_sound()
        levels, stops, side = self._books.levels, self._books.stops, 2 * instrument
        is_empty = levels.best[side] == 0 and levels.best[side + 1] == 0
        # Stops and unseen orders count as well: they have prices in the units of the instrument.
        is_waiting = stops.best[side] != 0 or stops.best[side + 1] != 0
        return not is_empty or is_waiting or self._books.unseen.first[instrument] != 0

    def delist(self, instrument: i64) -> None:
        """Accept no more orders in an instrument, which has none."""
        self._require_sound()
        self._books.rules.delist(instrument)

    def begin_relisting(self, instrument: i64, ups: list[int], downs: list[int]) -> Relisting:
        """What puts the next instrument in the place of one without orders; see :class:`Units` for the numbers."""
        self._require_sound()
        return Relisting(self._books, instrument, Units(ups, downs))

    def go_on_relisting(self, relisting: Relisting, positions: i64) -> bool | None:
        """Look at so many positions; whether the instrument has been replaced, or None if there is more to do."""
        self._require_sound()
        self._is_broken = True
        is_done = relisting.go_on(positions)
        self._is_broken = False
        return relisting.is_possible if is_done else None

    def set_level(self, level: i64) -> None:
        """Put a feature level in force."""
        if level > 1 and self._books.command.level <= 1:
            # Snapshots of lower levels do not have them, so nodes may have seen different trades.
            self._books.statistics.forget()
        self._books.sequences.is_on = level != 0
        # Until then, open orders did not count for the limits of positions.
        was_below_3, was_below_4 = self._books.command.level < 3, self._books.command.level < 4
        was_below_5 = self._books.command.level < 5
        self._books.command.level = level
        if level > 3 and was_below_4:
            self._books.keep_all_reached()
        if level > 4 and was_below_5:
            self._books.auction.name_opening()
        if level > 2 and was_below_3 and self._books.ledger.positions.has_limits():
            # The next batch begins with the count.
            self._books.open_count.begin_positions(EVERYONE, 0)

    def begin(self, batch: bytes, at: i64, time: i64) -> None:
        """Begin to execute the command records from ``at`` to the end of ``batch``."""
        self._require_sound()
        self._books.begin(batch, at, time)

    def step(self, work: i64) -> bool:
        """Execute commands and fills for about ``work``, counted in fills at one level; whether the batch is done."""
        self._require_sound()
        self._is_broken = True
        if self._books.ledger.is_on:
            # At least 1, because a step without any work would never come to an end.
            is_done = self._books.step(work // _BOOKED + 1)
            self._books.reports.number()
        else:
            is_done = self._books.step(work)
        self._is_broken = False
        return is_done

    def finish(self) -> tuple[bytes, ...]:
        """The answer to a batch that is done, in chunks of at most 1 MiB."""
        self._require_sound()
        self._is_broken = True
        chunks = self._books.reports.finish()
        self._is_broken = False
        return chunks

    def execute(self, batch: bytes, at: i64, time: i64, work: i64) -> tuple[bytes, tuple[bytes, ...]] | None:
        """:meth:`begin` and one :meth:`step`; then the answer and the book updates, if there is nothing else to take.

        Otherwise None, and the caller goes on with steps.  The batch may be done already; a step then does nothing.
        """
        self.begin(batch, at, time)
        if not self.step(work):
            return None
        books = self._books
        if books.reports.chunks or len(books.notices) != 0 or books.rules.begun or books.rules.hides_others:
            return None
        return self.finish()[0], self.take_updates()

    def own_reports(self, at: i64, granted: list[tuple[int, int]] | None = None) -> OwnReports | None:
        """What picks the sender's reports, after a batch whose records begin at ``at``; None if it gets them all."""
        self._require_sound()
        batch = self._books.batch
        # Rules are set by operators, who may see all accounts.
        is_screened = (self._books.rules.hides_others or granted is not None) and batch[1] != KIND_RULES
        return OwnReports(batch, at, self._books.rules, granted) if is_screened else None

    def reasons(self) -> list[int]:
        """How many reports have had each reason."""
        return [int(count) for count in self._books.reports.reasons]

    def take_notices(self) -> tuple[bytes, ...]:
        """Reports about orders that ended before the batch, as an answer of its own; empty if there were none."""
        notices = self._books.notices
        self._books.notices = ()
        return notices

    def take_phases(self) -> list[int]:
        """The instrument and the phase of each change since the last call, in turn; empty unless they are recorded."""
        begun = self._books.rules.begun
        self._books.rules.begun = []
        return begun

    def next_end(self) -> int:
        """When the next order ends, or something else comes about by time, or 0."""
        return self._books.next_end()

    def take_updates(self) -> tuple[bytes, ...]:
        """The book updates since the last call, in chunks of at most 1 MiB; empty unless they are recorded."""
        self._require_sound()
        self._is_broken = True
        chunks = self._books.updates.take()
        self._is_broken = False
        return chunks

    # --- state as a whole --------------------------------------------------------------------

    def counters(self) -> tuple[int, int]:
        """The last order id and the last trade id."""
        return self._books.last_order_id, self._books.last_trade_id

    def open_orders(self) -> int:
        """The number of open orders, with those that wait for a stop price."""
        return self._books.names.index.count

    def set_counters(self, last_order_id: i64, last_trade_id: i64) -> None:
        """Begin a restore."""
        self._books.last_order_id = last_order_id
        self._books.last_trade_id = last_trade_id

    def load(self, instrument: i64, are_stops: bool, block: bytes) -> None:
        """Take in some order records of a snapshot; ValueError for one that cannot be, as with all parts."""
        self._restoring.load(instrument, are_stops, block)

    def load_terms(self, block: bytes) -> None:
        """Take in the terms of the last orders that have some."""
        self._restoring.load_terms(block)

    def load_endings(self, block: bytes) -> None:
        """Take in when orders end."""
        self._restoring.load_endings(block)

    def set_turn(self, last_turn: i64) -> None:
        """Begin with the unseen orders; ``last_turn`` is that of :class:`FrozenUnseen`."""
        self._books.unseen.last_turn = last_turn

    def load_unseen(self, block: bytes) -> None:
        """Take in such orders; ValueError for one that cannot be."""
        self._restoring.load_unseen(block)

    def load_trails(self, block: bytes) -> None:
        """Take in trailing stops."""
        self._restoring.load_trails(block)

    def finish_loading(self, count: i64) -> bool:
        """Go on with the end of a restore, for ``count`` orders; True when it is done, ValueError if it cannot be."""
        return self._restoring.finish(count)

    def freeze(self) -> FrozenBooks:
        """The open orders, to be copied by the caller before anything else changes them."""
        self._require_sound()
        return FrozenBooks(self._books)

    def freeze_unseen(self, orders: FrozenBooks) -> FrozenUnseen:
        """The unseen orders; ``orders`` must be copied already."""
        self._require_sound()
        return FrozenUnseen(self._books, orders)

    def freeze_sequences(self) -> FrozenSequences:
        """The numbers of the last reports."""
        self._require_sound()
        return FrozenSequences(self._books.sequences, self._books.last_price)

    def set_book(self, instrument: i64, sequence: i64, last_price: i64) -> None:
        """Restore the number of the last report about an instrument, and the price of its last trade."""
        self._books.sequences.books[instrument] = sequence
        self._books.last_price[instrument] = last_price

    def rules(self) -> bytes:
        """All rules that are set, as snapshots have them."""
        return self._books.rules.pack()

    def load_rules(self, block: bytes) -> None:
        """Take in the rules of a snapshot; ValueError for one that cannot be."""
        self._restoring.load_rules(block)

    def steps(self) -> bytes:
        """The steps of all prices, as snapshots have them."""
        return self._books.rules.steps.pack()

    def load_steps(self, block: bytes) -> None:
        """Take in the steps of a snapshot; ValueError for one that cannot be."""
        self._restoring.load_steps(block)

    def timers(self) -> bytes:
        """When all orders of which accounts are cancelled, as snapshots have it."""
        return self._books.timers.pack()

    def load_timers(self, block: bytes) -> None:
        """Take in the timers of a snapshot; ValueError for one that cannot be."""
        self._restoring.load_timers(block)

    def limits(self, block: i64) -> bytes | None:
        """The limits that hold for all instruments, of some accounts, as snapshots have them; None behind the last."""
        return self._books.ledger.limits.pack(block)

    def load_limits(self, block: bytes) -> None:
        """Take in the limits of a snapshot; ValueError for one that cannot be."""
        self._restoring.load_limits(block)

    def freeze_positions(self) -> FrozenPositions:
        """What accounts have traded, with their limits there, to be copied by the caller."""
        return FrozenPositions(self._books.ledger.positions, self._books.sequences.accounts)

    def load_position(self, account: i64, instrument: i64, limits: list[int], sums: list[int]) -> None:
        """Take in a position of a snapshot; ValueError for one that cannot be."""
        self._restoring.load_position(account, instrument, limits, sums)

    def position(self, account: i64, instrument: i64) -> tuple[list[int], list[int]] | None:
        """Limits and sums of an account in an instrument, or None."""
        self._require_sound()
        slot = self._books.sequences.accounts.find(account)
        positions = self._books.ledger.positions
        number = positions.find(slot, instrument) if slot != 0 else 0
        return (positions.limits_of(number), positions.sums_of(number)) if number != 0 else None

    def limit(self, account: i64, limit: i64) -> int:
        """The value of an account's limit, or 0."""
        self._require_sound()
        return int(self._books.ledger.limits.get(self._books.sequences.accounts.find(account), limit))

    def statistics(self, instrument: i64, time: i64) -> tuple[int, int, int, int]:
        """The first, highest and lowest price of the day of ``time``, and the quantity; all 0 without a trade."""
        self._require_sound()
        # The day of the last trade may have ended without any batch.
        self._books.statistics.begin(time)
        return self._books.statistics.of_today(instrument)

    def pack_statistics(self, time: i64) -> bytes:
        """Those of all instruments, as snapshots of this time have them."""
        self._books.statistics.begin(time)
        return self._books.statistics.pack()

    def load_statistics(self, block: bytes, time: i64) -> None:
        """Take in the statistics of a snapshot of this time; ValueError for those that cannot be."""
        self._restoring.load_statistics(block, time)

    def rule(self, instrument: i64, rule: i64) -> int:
        """The value of a rule, or 0."""
        self._require_sound()
        return self._books.rules.get(instrument, rule)

    def load_accounts(self, block: bytes) -> None:
        """Take in some accounts of a snapshot; ValueError for one that cannot be."""
        self._restoring.load_accounts(block)

    def check(self) -> None:
        """Walk through everything; AssertionError where something is not as it should be.  For tests."""
        check_books(self._books)

    # --- queries -----------------------------------------------------------------------------

    def levels(self, level: i64, limit: i64) -> tuple[list[tuple[int, int, int]], int]:
        """Up to ``limit`` levels from ``level`` on, as (price, quantity, number of orders), and the one behind them."""
        self._require_sound()
        levels, queues = self._books.levels, self._books.queues
        found: list[tuple[int, int, int]] = []
        while level != 0 and limit > 0:
            key = levels.key[level]
            price = -key if key < 0 else key
            found.append((int(price), queues.whole_total(level), int(queues.count(level))))
            level = i64(levels.worse[level])
            limit -= 1
        return found, int(level)

    def level(self, side: i64, key: i64) -> tuple[int, int]:
        """The quantity and the number of orders at a price of a side index."""
        self._require_sound()
        queues = self._books.queues
        level = queues.levels.find(side, key)
        return (queues.whole_total(level), int(queues.count(level))) if level != 0 else (0, 0)

    def best(self, side: i64) -> i64:
        """The best level of a side index, or 0."""
        self._require_sound()
        return i64(self._books.levels.best[side])

    def first(self, side: i64) -> i64:
        """The order of a side index that trades first, or 0."""
        self._require_sound()
        level = i64(self._books.levels.best[side])
        return i64(self._books.levels.first[level]) if level != 0 else 0

    def queue(self, n: i64, limit: i64) -> tuple[tuple[bytes, ...], int]:
        """Up to ``limit`` orders from ``n`` on as they trade, packed as updates that add them, and the one behind them.

        An iceberg has the quantity that it shows.
        """
        self._require_sound()
        orders, levels = self._books.orders, self._books.levels
        updates = BookUpdates()
        while n != 0 and limit > 0:
            level = orders.level(n)
            key = levels.key[level]
            price = -key if key < 0 else key
            updates.write(ADDED, levels.side(level), orders.order_id[n], price, orders.leaves[n], 0)
            n = orders.behind(n)
            if n == 0:
                level = i64(levels.worse[level])
                n = i64(levels.first[level]) if level != 0 else 0
            limit -= 1
        return updates.take(), int(n)

    def take(self, level: i64, limit: i64, quantity: i64) -> tuple[int, int, int]:
        """What ``quantity`` would cost or bring, from ``level`` on and over at most ``limit`` levels.

        Returns the amount in ticks times lots, the quantity that is missing then, and the level to go on with.
        """
        self._require_sound()
        levels = self._books.levels
        amount: int = 0
        part: i64 = 0
        while level != 0 and quantity > 0 and limit > 0:
            key = levels.key[level]
            price = -key if key < 0 else key
            taken = self._books.queues.total(level)
            if taken > quantity:
                taken = quantity
            quantity -= taken
            limit -= 1
            # Where the product fits into 64 bits, no object is made for it.
            if price < _SMALL and taken < _SMALL:
                part += price * taken
                if part > _LARGE_SUM:
                    amount += int(part)
                    part = 0
            else:
                amount += int(price) * int(taken)
            level = i64(levels.worse[level])
        return amount + int(part), int(quantity), int(level)

    def book_sequence(self, instrument: i64) -> int:
        """The number of the last report about an instrument."""
        self._require_sound()
        return self._books.sequences.books[instrument]

    def last_price(self, instrument: i64) -> int:
        """The price of the last trade, or 0."""
        self._require_sound()
        return self._books.last_price[instrument]

    def account_sequence(self, account: i64) -> int:
        """The number of the account's last report."""
        self._require_sound()
        return self._books.sequences.of_account(account)

    def begin_auction_price(self, instrument: i64) -> None:
        """Begin to look for the price at which an auction would trade now."""
        self._require_sound()
        self._price.begin(instrument)

    def auction_price(self, orders: i64) -> tuple[int, int, int, int] | None:
        """Look at so many orders; (price, volume, surplus, its side) when the price is found, all 0 without trades."""
        price = self._price
        price.go_on(orders)
        if not price.is_done():
            return None
        return int(price.price), price.volume, price.surplus, int(price.surplus_way)

    def find(self, account: i64, cl_ord_id: i64) -> i64:
        """The slot of an account's open order, or 0."""
        self._require_sound()
        names = self._books.names
        return names.find(account, cl_ord_id, names.code(account, cl_ord_id))

    def find_id(self, order_id: i64) -> i64:
        """The slot of the open order with this id, or 0."""
        self._require_sound()
        return self._books.names.find_id(order_id)

    def find_orders(self, account: i64, at: i64, count: i64) -> tuple[list[int], int]:
        """The account's orders in ``count`` buckets of the index from ``at`` on, and where to go on, or 0."""
        self._require_sound()
        # Through the index of all orders, because an account has no list of its own.
        index, orders = self._books.names.index, self._books.orders
        found: list[int] = []
        while at < index.buckets and count > 0:
            n = i64(index.numbered[at])
            while n != 0:
                if orders.account(n) == account:
                    found.append(int(n))
                n = i64(index.next_numbered[n])
            at += 1
            count -= 1
        return found, int(at) if at < index.buckets else 0

    def order(self, n: i64) -> tuple[int, int, int, int, int, int, int, int, int]:
        """The order in a slot: order id, account, ``cl_ord_id``, side index, price, leaves, cum, stop price and group.

        The group is that of :mod:`.unseen_orders`, or 0.
        """
        self._require_sound()
        books = self._books
        return (
            int(books.orders.order_id[n]),
            int(books.orders.account(n)),
            int(books.orders.cl_ord_id[n]),
            int(books.side_of(n)),
            int(books.price_of(n)),
            int(books.quantity_of(n)),
            int(books.orders.cum[n]),
            int(books.terms.stop[i64(books.orders.terms[n])]),
            int(books.group_of(n)),
        )

    def terms(self, n: i64) -> tuple[int, int, int, int, int]:
        """What the order in a slot shows at a time, its end, its trail, its SelfTrade and the id of its partner.

        Each is 0 if it has none; see :mod:`.order_terms` and :mod:`.trailing_stops`.
        """
        self._require_sound()
        books, terms, agenda = self._books, self._books.terms, self._books.agenda
        t = i64(books.orders.terms[n])
        entry, trail, partner = i64(terms.entry[t]), i64(terms.trail[t]), i64(terms.partner[t])
        return (
            int(terms.display[t]),
            int(agenda.times.key[agenda.entries.level(entry)]) if entry != 0 else 0,
            int(books.trailing.entries.cl_ord_id[trail]) if trail != 0 else 0,
            int(i64(terms.self_trade[t])),
            int(books.orders.order_id[partner]) if partner != 0 else 0,
        )

    def _require_sound(self) -> None:
        if self._is_broken:
            raise RuntimeError("the books are not sound: a command ended in the middle")
