"""Executes commands, in steps of bounded work.

Checks are made in a fixed order, and the first that fails names the reason:

* NEW: ``invalid``, flags, instrument, side, order type, time in force, price, quantity, ``cl_ord_id``
  (not 0, then not open), the number of accounts, the instrument's phase and limits, POST_ONLY.
* CANCEL, REDUCE, REPLACE: the sender may act for the account; the target is open and, if the command names an
  instrument, of that one; then ``invalid``, flags, and what the command carries: price, quantity, the new ``cl_ord_id``
  not open, phase and limits, POST_ONLY.
* CANCEL_ALL: ``invalid``, flags, instrument, side.
* SET_RULE: ``invalid``, flags, instrument, the rule and its value.
* In a delisted instrument, all of them but for commands on orders, of which there are none, are rejected then.

Side, order type and time in force of the amendments are ignored: the order's own count.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from mypy_extensions import i32, i64

from matchengine.exchange.kernel.account_checks import fault_of_account
from matchengine.exchange.kernel.account_timers import AccountTimers
from matchengine.exchange.kernel.auction import Auction
from matchengine.exchange.kernel.codes import (
    ACCEPTED,
    ACCOUNT_NOT_GRANTED,
    AMEND_REJECTED,
    AMEND_REJECTED_NEW,
    AMEND_REJECTED_PART,
    AUCTION_ONLY,
    BLOCKED,
    CANCEL,
    CANCEL_ALL,
    CANCELED,
    CLOSED,
    CLOSING_AUCTION,
    COMMAND_SIZE,
    CONTINUOUS,
    CONTINUOUS_AT,
    DAY,
    DELISTED,
    DUPLICATE_CL_ORD_ID,
    EXPIRED,
    FOK,
    FOK_UNFILLED,
    INSTRUMENT_DELISTED,
    INVALID_DISPLAY_QUANTITY,
    INVALID_FLAGS,
    INVALID_PARTNER,
    INVALID_RULE,
    INVALID_STOP_PRICE,
    KEEP_PRICE,
    KEEP_QUANTITY,
    KIND_RULES,
    LENIENT_CHANGES,
    LOSE_PLACE,
    MAX_ORDER_QUANTITY,
    MAX_ORDERS,
    MAX_POSITION,
    MIN_QUANTITY_UNFILLED,
    NEW,
    NO_PRICE_FOR_PEG,
    NOT_IN_THIS_PHASE,
    OPENING_AUCTION,
    ORDERS,
    PHASE,
    POSITIONS,
    POST_ONLY,
    POST_ONLY_WOULD_TRADE,
    PRE_OPEN,
    PRICE_NOT_ALLOWED,
    PRICE_STEP,
    QUANTITY_IS_LEAVES,
    REDUCE,
    REDUCED_TO_ZERO,
    REJECTED,
    REPLACE,
    REPLACED_FULL,
    REPLACED_NEW,
    REPLACED_PART,
    SELF_TRADES,
    SET_LIMIT,
    SET_RULE,
    TERMS,
    TOO_MANY_ACCOUNTS,
    TOP_ASK,
    TOP_BID,
    TOP_ORDER,
    UNKNOWN_COMMAND,
    UNKNOWN_INSTRUMENT,
    UNKNOWN_ORDER,
)
from matchengine.exchange.kernel.fill_check import FillCheck
from matchengine.exchange.kernel.mass_cancel import EVERYONE, MassCancel
from matchengine.exchange.kernel.open_count import OpenCount
from matchengine.exchange.kernel.order_amounts import valuation_price
from matchengine.exchange.kernel.order_checks import has_too_many_parts, next_midnight
from matchengine.exchange.kernel.order_prices import OrderPrices
from matchengine.exchange.kernel.sequences import MAX_ACCOUNTS
from matchengine.exchange.kernel.trading import key_of
from matchengine.exchange.kernel.unseen_orders import FOR_CLOSE

#: How many fills a command counts as.
COMMAND_WORK: Final = 4
#: Each call in which the fast path can do nothing makes the pause before the next one longer, up to so many commands.
_MAX_PAUSE: Final = 16


@final
class Matching(OrderPrices):
    """Executes the commands of a batch one after the other.

    ``fast_path`` is the function ``run`` of fast_path.pyx, or None.  Results are the same with and without it.
    """

    def __init__(self, seed: i64, is_recorded: bool, fast_path: Callable[[Matching], None] | None) -> None:
        super().__init__(seed, is_recorded)
        self.fast_path: Final = fast_path
        #: The work that is left for the fast path, and how many commands are executed here before it is called again.
        self.budget: i64 = 0
        self.pause: i64 = 0
        #: How many of its last calls have done nothing.
        self.misses: i64 = 0
        #: The batch, where its next record begins, where it ends, and the position of the next command.
        self.batch: bytes = b""
        self.at: i64 = 0
        self.end_of_batch: i64 = 0
        self.position: i64 = 0
        #: Whether so many accounts trade that a new one may be too many.
        self.is_crowded: bool = False
        #: Whether what has come about by time is being done, and the reports about that.
        self.is_expiring: bool = False
        self.notices: tuple[bytes, ...] = ()
        # Behind everything else: the compiler checks attributes that may be missing when others get the object.
        self.timers: Final = AccountTimers(self.sequences.accounts)
        self.mass_cancel: Final = MassCancel(self)
        self.auction: Final = Auction(self)
        self.fill_check: Final = FillCheck(self)
        self.open_count: Final = OpenCount(self)

    def begin(self, batch: bytes, at: i64, time: i64) -> None:
        """Begin a batch whose records stand from ``at`` to its end."""
        self.batch = batch
        self.at = at
        self.end_of_batch = len(batch)
        self.position = 0
        self.pause = 0
        self.time = time
        self.statistics.begin(time)
        # The last batch may have ended with terms for a command that never came.
        self.command.forget_terms()
        self.reports.command = 0
        self.reports.begin(time)
        self.is_expiring = 0 < self.next_end() <= time
        # A restore or a new feature level may have begun a count.
        self.has_errands = self.is_expiring or self.open_count.is_running
        if self.is_expiring:
            # Cancellations report the ids of the command, and what comes about by time has none.
            self.command.cl_ord_id = 0
            self.command.orig_cl_ord_id = 0
        # A batch cannot bring in more accounts than it has records.
        self.is_crowded = self.sequences.accounts.slots + (self.end_of_batch - at) // COMMAND_SIZE > MAX_ACCOUNTS
        self.notices = ()

    def next_end(self) -> i64:
        """When the next order ends, or something else comes about by time, or 0."""
        first = self.agenda.next_time()
        timer, phase = self.timers.agenda.next_time(), self.rules.next_due
        if timer != 0 and (first == 0 or timer < first):
            first = timer
        return phase if phase != 0 and (first == 0 or phase < first) else first

    def step(self, budget: i64) -> bool:
        """Execute commands and fills for about ``budget``, counted in fills; True when the batch is done."""
        while True:
            # The last step may have ended in the middle of a taker's trades.
            if self.taker != 0:
                budget = self.trade(budget)
                if self.taker != 0:
                    return False
            # What a command has caused comes before the next one, so no result depends on where a batch ends.
            if self.has_errands:
                if budget <= 0:
                    return False
                budget = self._run_errand(budget)
                continue
            if self.at == self.end_of_batch:
                return True
            if budget <= 0:
                return False
            if self.pause <= 0 and self._allows_fast_path():
                budget = self._run_fast_path(budget)
                continue
            self.pause -= 1
            budget -= COMMAND_WORK
            self.command.read(self.batch, self.at)
            self.reports.command = self.position << 32
            self.at += COMMAND_SIZE
            self.position += 1
            self._execute()
            self.reports.make_room()

    def _allows_fast_path(self) -> bool:
        """Whether a plain command has no effect but on its book.  The fast path checks the command and its book."""
        if self.outside != 0 or self.ledger.limits.is_used or self.ledger.is_on or self.is_crowded:
            return False
        return not self.command.has_terms and self.command.level != 0 and self.fast_path is not None

    def _run_fast_path(self, budget: i64) -> i64:
        """Let the fast path execute commands as long as it can; what is left of the budget."""
        assert self.fast_path is not None
        # It allocates nothing, and stops where it would have to.
        self.orders.make_room()
        self.names.index.make_room()
        self.levels.make_room()
        # It numbers its own reports, so those before them have to be numbered.
        self.reports.number()
        self.budget = budget
        self.fast_path(self)
        # At least 1, because it has stopped at a command that it cannot execute.
        self.misses = self.misses + 1 if self.budget == budget else 0
        self.pause = 1 + (self.misses if self.misses < _MAX_PAUSE else _MAX_PAUSE)
        self.reports.make_room()
        if self.taker != 0:
            self.prevention = 0
            self.start(self.taker, self.side, self.price, self.remainder, self.is_named)
        return self.budget

    def _run_errand(self, budget: i64) -> i64:
        """Go on with what comes before the next command; what is left of the budget."""
        # An errand may cause those above it, which are then finished before it goes on.
        if self.open_count.is_running:
            return self.open_count.go_on(budget)
        if self.fill_check.is_running:
            return self._check_fill(budget)
        if self.mass_cancel.is_running:
            return self.mass_cancel.go_on(budget)
        if self.auction.is_running():
            return self.auction.go_on(budget)
        if self.moved != 0:
            # Stop prices follow the last trade before they are compared with it, and every stop that was reached comes
            # before unseen orders that meet.
            if not (self.keep_passed() or self.follow() or self.trigger() or self.match_unseen()):
                self.moved = self.moved + 1 if self.moved < self.last_moved else 0
                self.last_moved = self.last_moved if self.moved != 0 else 0
            return budget - COMMAND_WORK
        if self.is_expiring:
            return self._expire(budget)
        self.has_errands = False
        return budget

    def _expire(self, budget: i64) -> i64:
        """End the orders and begin the phases whose time has come; what is left of the budget."""
        while budget > 0:
            n = self.agenda.due(self.time)
            if n == 0:
                # What follows from these comes before the next one.
                slot = self.timers.take_due(self.time)
                if slot != 0:
                    self.mass_cancel.begin(i64(self.sequences.accounts.numbers[slot]), 0, 0)
                    return budget - COMMAND_WORK
                # Last of all: an order whose time has passed must not trade in an auction that begins now.
                instrument = self.rules.due(self.time)
                if instrument != 0:
                    self._begin_phase(instrument, self.rules.due_phase(instrument, self.time))
                    return budget - COMMAND_WORK
                self.is_expiring = False
                # Not in the answer, because the sender of the batch has nothing to do with it.
                self.notices = self.reports.finish()
                self.reports.begin(self.time)
                return budget
            side, price = self.side_of(n), self.price_of(n)
            self.report(EXPIRED, n, side, price, 0, 0)
            self.reports.make_room()
            self.end(n, side, price)
            budget -= COMMAND_WORK
            if self.moved != 0:
                return budget  # unseen orders may meet now
        return budget

    def _execute(self) -> None:
        kind = self.command.type
        if kind == NEW:
            self._new()
        elif kind == CANCEL or kind == REPLACE or kind == REDUCE:
            self._amend()
        else:
            self._execute_other()
        # Terms are for one command, even if that was rejected.
        # The check of a fill needs them until it has ended.
        if self.command.has_terms and kind != TERMS and not self.fill_check.is_running:
            self.command.forget_terms()

    def _execute_other(self) -> None:
        c = self.command
        if c.type == TERMS and c.level != 0:
            c.read_terms(self.batch, self.at - COMMAND_SIZE)
            # Reports count commands, and this record only belongs to one.
            self.position -= 1
        elif c.type == CANCEL_ALL and c.level != 0:
            self._cancel_all()
        elif c.type == SET_RULE and self.batch[1] == KIND_RULES:
            self._set_rule()
        elif c.type == SET_LIMIT and self.batch[1] == KIND_RULES:
            self._set_limit()
        else:
            self._reject(UNKNOWN_COMMAND)

    def _cancel_all(self) -> None:
        c = self.command
        reason = c.fault_of_cancel_all(self.instruments, self.time)
        if reason == 0 and self.rules.is_delisted(c.instrument):
            reason = INSTRUMENT_DELISTED
        # Only operators send batches of this kind.
        if self.batch[1] == KIND_RULES:
            self._cancel_for_all(reason)
            return
        if reason == 0 and c.level > 1 and self.is_crowded and self._is_one_too_many():
            # An account beyond the limit, which level 1 has let in, can still cancel at once.
            is_known = self.sequences.accounts.find(c.account) != 0
            reason = 0 if is_known and not c.is_timer() else TOO_MANY_ACCOUNTS
        if reason != 0:
            self._reject(reason)
        elif c.is_timer():
            self.reports.number()  # it enters those that had their first report in this batch
            self.timers.set(self._slot(c.account), self.time + c.expire_time if c.expire_time != 0 else 0)
            self.mass_cancel.report(c.account, 0, 0, 0)
        else:
            self.mass_cancel.begin(c.account, c.instrument, c.way)

    def _cancel_for_all(self, reason: i64) -> None:
        """An operator cancels the orders of all accounts in an instrument."""
        c = self.command
        if reason == 0 and c.instrument == 0:
            reason = UNKNOWN_INSTRUMENT
        if reason != 0:
            self._reject(reason)
        else:
            self.mass_cancel.begin(EVERYONE, c.instrument, c.way)

    def _slot(self, account: i64) -> i64:
        """The slot of an account, which may be new."""
        slot = self.sequences.accounts.find(account)
        return slot if slot != 0 else self.sequences.add_account(account, 0)

    # --- rules of an instrument --------------------------------------------------------------

    def _set_rule(self) -> None:
        """The rule stands in the place of the side, and its value in that of the price."""
        c, rules = self.command, self.rules
        reason = c.fault_of_rule(self.instruments)
        if reason == 0 and rules.is_delisted(c.instrument):
            reason = INSTRUMENT_DELISTED
        if reason != 0:
            self._reject(reason)
        elif c.way == PHASE:
            self._begin_phase(c.instrument, c.price)
        elif c.way == PRICE_STEP:
            # The quantity is the price from which on the step holds.
            if rules.steps.add(c.instrument, c.quantity, c.price):
                rules.is_used = True
                # Unseen orders round their prices to the steps, so two of them may meet now.
                self.note_rule(c.instrument)
            else:
                self._reject(INVALID_RULE)
        else:
            self.reports.number()  # this books what has traded before by the rules before
            rules.set(c.instrument, c.way, c.price)
            self.note_rule(c.instrument)
            if c.way == TOP_ORDER:
                rules.set(c.instrument, TOP_BID, 0)
                rules.set(c.instrument, TOP_ASK, 0)
            if c.way >= CONTINUOUS_AT:
                rules.plan(c.instrument, self.time)
            elif c.way == POSITIONS:
                self.ledger.is_on = True

    def _begin_phase(self, instrument: i64, phase: i64) -> None:
        """Begin a phase; if orders may have been collected before, those that cross trade now."""
        # The day may end with an auction, but not if trading was halted before.
        must_cross = phase == CONTINUOUS or (phase == CLOSED and not self.rules.is_shut(instrument))
        is_next_day = self.rules.get(instrument, PHASE) == CLOSING_AUCTION and PRE_OPEN <= phase <= OPENING_AUCTION
        # From level 4 on, orders for the opening are never in a closing auction, and the other way round.
        is_other_auction = self.command.level > 3 and PRE_OPEN <= phase <= CLOSING_AUCTION
        self.rules.begin_phase(instrument, phase, self.time)
        if must_cross:
            self.auction.begin(instrument)
        elif phase == CLOSED or is_next_day or is_other_auction:
            # Behind a halt, or when no leader was there at the end of the day: orders for the close are not for the
            # next opening.
            self.auction.clear(instrument)
        elif phase == CLOSING_AUCTION and self.unseen_orders != 0:
            self.auction.admit(instrument)

    # --- limits of an account ----------------------------------------------------------------

    def _set_limit(self) -> None:
        """The limit stands in the place of the side, and its value in that of the price."""
        c, ledger = self.command, self.ledger
        reason = c.fault_of_limit(self.instruments)
        if reason == 0 and self.rules.is_delisted(c.instrument):
            reason = INSTRUMENT_DELISTED
        if reason == 0 and self.is_crowded and self._is_one_too_many():
            reason = TOO_MANY_ACCOUNTS
        if reason != 0:
            self._reject(reason)
            return
        self.reports.number()  # it enters those that had their first report in this batch
        slot = self._slot(c.account)
        ledger.limits.is_used = True
        if c.way >= MAX_ORDER_QUANTITY:
            ledger.positions.set_limit(ledger.positions.slot(slot, c.instrument), c.way, c.price)
            if c.way == MAX_POSITION and c.price != 0 and c.level > 2:
                self.open_count.begin_positions(c.account, c.instrument)
            return
        ledger.limits.set(slot, c.way, c.price)
        if c.way == MAX_ORDERS:
            ledger.is_on = True
            # Open orders are only counted for accounts with this limit, so the count begins here.
            ledger.limits.set(slot, ORDERS, 0)
            if c.price != 0:
                self.open_count.begin_orders(c.account)
        elif c.way == BLOCKED and c.price != 0:
            self.mass_cancel.begin(c.account, 0, 0)

    # --- new orders --------------------------------------------------------------------------

    def _new(self) -> None:
        c = self.command
        reason = c.fault_of_new(self.instruments, self.time)
        code: i64 = 0
        if reason == 0:
            code = self.names.code(c.account, c.cl_ord_id)
            if self.names.find(c.account, c.cl_ord_id, code) != 0:
                reason = DUPLICATE_CL_ORD_ID
        # Accounts are never forgotten, because their reports are numbered without gaps.  So there can only be so many.
        if reason == 0 and self.is_crowded and self._is_one_too_many():
            reason = TOO_MANY_ACCOUNTS
        side = 2 * c.instrument + c.way - 1
        # The state of the book matters only for these.  Plain orders without any rule or limit are the fast path.
        if reason == 0 and (self.has_settings() or c.has_terms or c.flags & POST_ONLY != 0 or c.is_for_auction()):
            reason = self._fault_at_present(side)
        if reason != 0:
            self._reject(reason)
            return
        self._enter(side, key_of(side, c.price), code)

    def has_settings(self) -> bool:
        """Whether any instrument or account has a rule or limit; plain orders then need no more checks."""
        return self.rules.is_used or self.ledger.limits.is_used

    def _fault_at_present(self, side: i64) -> i64:
        """Why the instrument, its book or the account does not take a new order now, or 0."""
        c, rules = self.command, self.rules
        phase = rules.get(c.instrument, PHASE)
        if not c.fits_phase(phase):
            return INSTRUMENT_DELISTED if phase == DELISTED else NOT_IN_THIS_PHASE
        group = c.group(phase)
        if c.peg != 0 and group == 0:
            price = rules.rounded(c.instrument, self.pegged(side, c.peg, c.peg_offset, c.price), side)
            if price == 0:
                return NO_PRICE_FOR_PEG
            # From here on the order has this price, so the limits below are checked against it.
            c.price = price
        if group == 0:
            self.avoid_trade(side)
        stop = self.trailed(side) if c.trail != 0 else c.stop_price
        valued_at = valuation_price(self, side, c.price, stop, is_floating=c.is_floating())
        reason = rules.fault_of_amounts(c.instrument, c.price, valued_at, c.quantity, is_new=True)
        if reason != 0:
            return reason
        if c.trail != 0 and stop == 0:
            return INVALID_STOP_PRICE
        if c.partner != 0 and self._partner() == 0:
            return INVALID_PARTNER
        # This counts the command for the account's rate, so it comes behind all that the order can break by itself.
        if self.ledger.limits.is_used:
            reason = fault_of_account(self, side, valued_at, 0, 0, is_new=True)
            if reason != 0:
                return reason
        return POST_ONLY_WOULD_TRADE if c.flags & POST_ONLY != 0 and self.would_trade(side, group) else 0

    def _partner(self) -> i64:
        """The order that a new one names as its partner, if the two can be partners, or 0."""
        c, orders = self.command, self.orders
        n = self.names.find(c.account, c.partner, self.names.code(c.account, c.partner))
        if n == 0 or not c.lasts() or self.group_of(n) != 0 or self.side_of(n) != 2 * c.instrument + c.way - 1:
            return 0
        t = i64(orders.terms[n])
        if orders.cum[n] != 0 or self.terms.partner[t] != 0 or self.terms.self_trade[t] >= AUCTION_ONLY:
            return 0
        # One is in the book and the other one waits: two in the book could both be part of one fill.
        return n if self.is_waiting(n) != c.is_stop() else 0

    def _enter(self, side: i64, key: i64, code: i64) -> None:
        """Accept a new order: it trades, rests, waits, or ends at once."""
        c = self.command
        # Also for an order that ends at once: it is acknowledged before it trades, as in FIX, so that every fill refers
        # to a known order.
        self.last_order_id += 1
        self.reports.write(
            ACCEPTED | (c.way << 16), c.instrument, c.account, self.last_order_id, c.cl_ord_id, 0,
            0, c.price, 0, 0, c.quantity, 0,
        )  # fmt: skip
        self.prevention = c.self_trade()
        end = c.remainder()
        # FOK, until a time, or for the close.
        if c.has_terms or c.time_in_force >= FOK:
            group = c.group(self.rules.get(c.instrument, PHASE))
            if group != 0:
                self._enter_unseen(side, code, group)
                return
            if c.time_in_force == FOK or c.min_quantity != 0:
                least = c.quantity if c.time_in_force == FOK else c.min_quantity
                self.fill_check.begin(side, self.reach_of(side, c.price, c.account, c.quantity), c.account, least)
                return
        if c.is_stop():
            n = self._take_new()
            self.names.index.add(n, code)
            if c.trail == 0:
                self.wait(n, side, c.stop_price, c.price, c.self_trade())
            else:
                self.wait(n, side, self.trailed(side), c.price, c.self_trade())
                self.trail(n, side, c.distance())
        elif c.flags & POST_ONLY == 0 and self.meets(side, key):
            # Most takers are filled at once.  Only one that has something left gets its names in the index.
            self.start(self._take_new(), side, c.price, end, is_named=False)
        elif end != 0:
            self._cancel_new(end)
        else:
            n = self._take_new()
            self.names.index.add(n, code)
            self.rest(n, side, key)

    def _enter_unseen(self, side: i64, code: i64, group: i64) -> None:
        """Let a new order in that will not be in the book."""
        c = self.command
        n = self._take_new()
        t = i64(self.orders.terms[n])
        if t == 0:
            t = self.add_terms(n)
        if group == FOR_CLOSE and self.terms.entry[t] == 0:
            # There may be no auction today, and the order is not for that of another day.
            self.terms.entry[t] = i32(self.agenda.add(n, next_midnight(self.time)))
        self.terms.group[t] = i32(group)
        self.terms.limit[t] = c.price
        self.terms.set_self_trade(t, c.self_trade())
        self.names.index.add(n, code)
        self.enter_unseen(n, side)

    def _check_fill(self, budget: i64) -> i64:
        """Go on to find out whether the new order gets enough at once; it trades then, or ends."""
        budget = self.fill_check.go_on(budget)
        if self.fill_check.is_running:
            return budget
        c = self.command
        if self.fill_check.is_enough:
            self.start(self._take_new(), 2 * c.instrument + c.way - 1, c.price, c.remainder(), is_named=False)
        else:
            self._cancel_new(FOK_UNFILLED if c.time_in_force == FOK else MIN_QUANTITY_UNFILLED)
            self.reports.make_room()
            if c.partner != 0 and c.level > 3:
                self.cancel_partner(self._partner())
        c.forget_terms()
        return budget

    def _is_one_too_many(self) -> bool:
        """Whether the account may not be added, or is one beyond the limit: CANCEL_ALL adds them at level 1."""
        accounts = self.sequences.accounts
        self.reports.number()  # it enters those that had their first report in this batch
        slot = accounts.find(self.command.account)
        return accounts.slots > MAX_ACCOUNTS if slot == 0 else slot > MAX_ACCOUNTS and self.command.level > 1

    def _take_new(self) -> i64:
        """A slot with the new order in it."""
        c = self.command
        n = self.orders.add(self.last_order_id, c.account, c.cl_ord_id, c.quantity, 0)
        if c.has_terms or c.time_in_force == DAY or c.is_for_auction():
            self._give_terms(n)
        return n

    def _give_terms(self, n: i64) -> None:
        c = self.command
        time = c.end_time(self.time)
        if time != 0 or c.display != 0 or c.is_stop() or c.is_for_auction() or c.partner != 0:
            t = self.add_terms(n)
            self.terms.display[t] = c.display
            # An order in the book never takes, so nothing else needs this place.
            self.terms.set_self_trade(t, c.auction_code() if c.is_for_auction() else 0)
            if time != 0:
                self.terms.entry[t] = i32(self.agenda.add(n, time))
            if c.partner != 0:
                self.join(n, self._partner())

    def _reject(self, reason: i64) -> None:
        """REJECTED, with the ids and the price as they came."""
        c = self.command
        self.reports.write(
            REJECTED | (c.known_way() << 16) | (reason << 24), c.instrument, c.account, 0, c.cl_ord_id,
            c.orig_cl_ord_id, 0, c.price, 0, 0, 0, 0,
        )  # fmt: skip

    def _cancel_new(self, reason: i64) -> None:
        """End a new order that has not traded."""
        c = self.command
        # Its acceptance has counted it as open.
        if self.ledger.counts_open:
            self.ledger.shift(c.account, 2 * c.instrument + c.way - 1, -c.quantity)
        self.reports.write(
            CANCELED | (c.way << 16) | (reason << 24), c.instrument, c.account, self.last_order_id, c.cl_ord_id,
            0, 0, c.price, 0, 0, 0, 0,
        )  # fmt: skip

    # --- commands on open orders -------------------------------------------------------------

    def _amend(self) -> None:
        c = self.command
        if c.is_refused():
            self._reject_unseen(ACCOUNT_NOT_GRANTED)  # first of all, because other rejections tell about the order
            return
        n = self.names.find(c.account, c.orig_cl_ord_id, self.names.code(c.account, c.orig_cl_ord_id))
        # The instrument is optional, because account and id are enough to find the order.
        if n == 0 or (c.instrument != 0 and c.instrument != self.side_of(n) >> 1):
            self._reject_unseen(UNKNOWN_ORDER)
            return
        reason = c.fault_of_amend(self.orders.cum[n])
        if reason == 0 and c.type == REPLACE:
            reason = self._fault_of_replace(n)
        if reason != 0:
            self._reject_amend(n, reason)
        elif c.type == CANCEL:
            self.cancel(n, 0, c.orig_cl_ord_id)
        elif c.type == REPLACE:
            self._replace(n)
        elif c.quantity < self.quantity_of(n):
            self._keep_place(n, self.quantity_of(n) - c.quantity)
        else:
            self.cancel(n, REDUCED_TO_ZERO, c.orig_cl_ord_id)

    def _fault_of_replace(self, n: i64) -> i64:
        """The rules that depend on other orders; fills in what the command leaves as it is."""
        c = self.command
        if c.level > 3 and c.flags & (POST_ONLY | SELF_TRADES) != 0 and not self._can_choose(n):
            return INVALID_FLAGS
        if c.takes_a_name():
            code = self.names.code(c.account, c.cl_ord_id)
            if self.names.find(c.account, c.cl_ord_id, code) != 0:
                return DUPLICATE_CL_ORD_ID
        if c.flags & KEEP_PRICE != 0:
            c.price = self.price_of(n)
        elif self.is_waiting(n) and self.price_of(n) == 0:
            # It becomes a market order when its stop price is reached.
            return PRICE_NOT_ALLOWED
        if c.flags & KEEP_QUANTITY != 0:
            # The open quantity stays, so what has been executed must not be taken off.
            c.flags |= QUANTITY_IS_LEAVES
            c.quantity = self.quantity_of(n)
        elif c.level > 1 and self._grows_in_parts(n):
            return INVALID_DISPLAY_QUANTITY
        if c.only_reduces(self.price_of(n), self.quantity_of(n), self.orders.cum[n]):
            return 0
        return self._fault_of_change(n, self.side_of(n))

    def _can_choose(self, n: i64) -> bool:
        """Whether a REPLACE of this order may be POST_ONLY, or prevent trades, as it does."""
        c = self.command
        if self.is_waiting(n):
            # Its sender cannot know whether it still waits, and has to name the prevention in case it does not.
            return c.level >= LENIENT_CHANGES and c.flags & POST_ONLY == 0
        return c.flags & POST_ONLY == 0 or not self.is_floating(n)

    def _grows_in_parts(self, n: i64) -> bool:
        """Whether a REPLACE would make an iceberg larger than its parts allow; one of an older level may be so."""
        leaves = self.command.leaves_after(self.orders.cum[n])
        display = self.terms.display[i64(self.orders.terms[n])]
        return leaves > self.quantity_of(n) and has_too_many_parts(leaves, display)

    def _fault_of_change(self, n: i64, side: i64) -> i64:
        """Why the instrument, its book or the account does not take the new price and quantity now, or 0."""
        c = self.command
        if self.rules.is_used:
            if self.rules.is_shut(side >> 1):
                return NOT_IN_THIS_PHASE
            # Orders outside the book do not trade at this price now.
            if not self.is_outside(n):
                self.avoid_trade(side)
            reason = self.rules.fault_of_amounts(side >> 1, c.price, self._valued_at(n, side), c.quantity, is_new=False)
            if reason != 0:
                return reason
        if self.ledger.limits.is_used:
            # A total contains what has been executed, and that is in the account's position already.
            cum = self.orders.cum[n] if c.flags & QUANTITY_IS_LEAVES == 0 else 0
            own = self.quantity_of(n)
            reason = fault_of_account(self, side, self._valued_at(n, side), cum, own, is_new=False)
            if reason != 0:
                return reason
        if c.flags & POST_ONLY != 0 and not self.is_waiting(n) and self.would_trade(side, self.group_of(n)):
            return POST_ONLY_WOULD_TRADE
        return 0

    def _valued_at(self, n: i64, side: i64) -> i64:
        """The price at which the order of a REPLACE is held to the largest amounts, or 0."""
        stop = self.terms.stop[i64(self.orders.terms[n])]
        return valuation_price(self, side, self.command.price, stop, is_floating=self.is_floating(n))

    def _reject_unseen(self, reason: i64) -> None:
        """CANCEL_REJECTED, without an order."""
        c = self.command
        self.reports.write(
            AMEND_REJECTED | (reason << 24), c.instrument, c.account, 0, c.cl_ord_id, c.orig_cl_ord_id,
            0, 0, 0, 0, 0, 0,
        )  # fmt: skip

    def _reject_amend(self, n: i64, reason: i64) -> None:
        """CANCEL_REJECTED, with the state of the order."""
        c, orders = self.command, self.orders
        side = self.side_of(n)
        word: i64 = AMEND_REJECTED_PART if orders.cum[n] != 0 else AMEND_REJECTED_NEW
        self.reports.write(
            word | (((side & 1) + 1) << 16) | (reason << 24), side >> 1, c.account, orders.order_id[n], c.cl_ord_id,
            c.orig_cl_ord_id, 0, self.price_of(n), 0, 0, self.quantity_of(n), orders.cum[n],
        )  # fmt: skip

    def _replace(self, n: i64) -> None:
        c, orders = self.command, self.orders
        if c.takes_a_name():
            self.names.rename(n, c.cl_ord_id, self.names.code(c.account, c.cl_ord_id))
        leaves = c.leaves_after(orders.cum[n])
        if c.level > 4 and self.unseen_orders != 0 and self.group_of(n) != 0:
            # It may take later, and then it does what its owner has said last.
            self.terms.set_self_trade(i64(orders.terms[n]), c.self_trade())
        side, price = self.side_of(n), self.price_of(n)
        # It has been filled beyond its new quantity, and ends as filled (FIX, order state changes D11 and D12).
        if leaves <= 0:
            self._report_replaced(n, side, price, 0)
            self.end(n, side, price)
        elif self.is_waiting(n):
            self._replace_waiting(n, side, leaves)
        elif c.price == price and leaves <= self.quantity_of(n) and c.flags & LOSE_PLACE == 0:
            self._keep_place(n, leaves)
        else:
            # An order that wants more or has another price queues again, as at CME and Binance.
            self.leave(n, side, price)
            self.shift(n, side, leaves - orders.leaves[n])
            orders.leaves[n] = leaves
            self._report_replaced(n, side, c.price, leaves)
            self._enter_again(n, side)

    def _enter_again(self, n: i64, side: i64) -> None:
        """Let an order that was changed trade and rest as a new one would."""
        c = self.command
        self.prevention = c.self_trade()
        group = self.group_of(n)
        if group != 0:
            self.terms.limit[i64(self.orders.terms[n])] = c.price
        # A POST_ONLY order has met nothing.  It might now, because the price of an unseen order may follow its own.
        if c.flags & POST_ONLY != 0 or not self.rules.is_continuous(side >> 1):
            self.rest(n, side, key_of(side, c.price))
        elif group != 0:
            self.enter_unseen(n, side)
        else:
            self.start(n, side, c.price, 0, is_named=True)

    def _replace_waiting(self, n: i64, side: i64, quantity: i64) -> None:
        """Change an order that waits for its stop price; it stays in its place unless it wants more."""
        t = i64(self.orders.terms[n])
        self.terms.limit[t] = self.command.price
        if self.command.level >= LENIENT_CHANGES and self.command.self_trade() != 0:
            self.terms.set_self_trade(t, self.command.self_trade())
        if quantity > self.orders.leaves[n]:
            # By the price at which it queues, which is another one if its stop price was reached in an auction.
            stop = self.stops.key[self.orders.level(n)]
            stop = -stop if stop < 0 else stop
            self.leave(n, side, 0)
            self.shift(n, side, quantity - self.orders.leaves[n])
            self.orders.leaves[n] = quantity
            self.queue_stop(n, side, stop)
        else:
            self.lower(n, side, 0, quantity)
        self._report_replaced(n, side, self.command.price, quantity)

    def _keep_place(self, n: i64, leaves: i64) -> None:
        side, price = self.side_of(n), self.price_of(n)
        self.lower(n, side, price, leaves)
        self._report_replaced(n, side, price, leaves)

    def _report_replaced(self, n: i64, side: i64, price: i64, leaves: i64) -> None:
        """REPLACED, with what is left before any trade that follows."""
        word: i64 = REPLACED_FULL
        if leaves != 0:
            word = REPLACED_PART if self.orders.cum[n] != 0 else REPLACED_NEW
        self.report(word, n, side, price, leaves, self.command.orig_cl_ord_id)
