"""The path of each command through the stages.  Read this file first.

Every replica must produce the same reports from the same batch, so the order of events is fixed here: first the
expiries, timers and phase changes that are due, then each command in turn, followed by the orders that it triggers.
"""

from collections.abc import Generator, Iterable, Iterator
from itertools import islice

from msgspec.structs import replace

from matchengine.exchange import levels
from matchengine.exchange.codec import Attributes, Conditions
from matchengine.exchange.full_reports import CHOICES, SELF_TRADE_BITS, WAITS
from matchengine.exchange.layout import BATCH_HEADER, KIND_RULES
from matchengine.exchange.reference.checks import Checks
from matchengine.exchange.reference.commands import NO_ATTRIBUTES, DecodedCommand, decode
from matchengine.exchange.reference.funds import first_rounding
from matchengine.exchange.reference.matching import Matching
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, FOR_CLOSE, NO_REASON, Order, by_rank, limited, opposite, trailed
from matchengine.exchange.reference.phases import Phases
from matchengine.exchange.reference.reports import Reports
from matchengine.exchange.reference.rules import next_midnight
from matchengine.exchange.reference.state import State
from matchengine.exchange.reference.triggers import Triggers
from matchengine.exchange.types import (
    AMENDMENTS,
    FLOATING,
    AttributeFlag,
    CommandType,
    ConditionFlag,
    ExecType,
    Limit,
    OrderFlag,
    OrdStatus,
    Phase,
    Reason,
    ReplaceFlag,
    Rule,
    TimeInForce,
)


class CommandFlow:
    """Executes batches.  ``senders`` has the account of each command in the last batch, unless an operator sent it."""

    def __init__(self, state: State, reports: Reports) -> None:
        self._state = state
        self._reports = reports
        self._checks = Checks(state)
        self._matching = Matching(state, reports)
        self._triggers = Triggers(state, reports, self._matching)
        self._phases = Phases(state, reports, self._matching)
        self.senders: list[int] = []

    def execute(self, batch: bytes) -> Iterator[None]:
        """Process the timed events that are due, then execute the commands."""
        self.senders = []
        if 0 < self._state.next_end() <= self._state.time:
            yield from self._pass_time()
            self._reports.end_notices()
        _version, kind, _reserved, _count = BATCH_HEADER.unpack_from(batch)
        is_of_operator = kind == KIND_RULES
        # A linked command depends on the order that the last unlinked command entered, if any.  This is its order id.
        linked_to = 0
        for position, command in enumerate(decode(batch, self._state.level)):
            self._reports.position = position
            if is_of_operator:
                yield from self._operate(command)
            else:
                self.senders.append(command.account)
                is_linked = command.conditions and command.has_condition(ConditionFlag.LINKED)
                if not is_linked:
                    linked_to = self._state.last_order_id + 1
                if command.conditions:
                    yield from self._conditional(command, command.conditions, linked_to)
                else:
                    yield from self._execute(command)
            yield

    def _execute(self, command: DecodedCommand) -> Iterable[None]:
        if command.type == CommandType.NEW:
            return self._new(command)
        if command.type in AMENDMENTS:
            return self._amend(command)
        if command.type == CommandType.CANCEL_ALL and self._state.level >= levels.MASS_CANCEL:
            return self._mass_cancel(command)
        self._reports.reject(command, Reason.UNKNOWN_COMMAND)
        return ()

    def _pass_time(self) -> Iterator[None]:
        """Expire orders, then fire the accounts' cancel timers, then begin phases and end days, as they are due."""
        state = self._state
        while order := state.expiries.first():
            if order.expire_time > state.time:
                break
            book = state.books[order.instrument]
            self._matching.expire(book, order, NO_REASON)
            yield from self._triggers.run(book)
            yield
        for account in _due_accounts(state):
            state.accounts.set_timer(account, 0)
            yield from self._cancel_for_account(DecodedCommand(type=CommandType.CANCEL_ALL, account=account))
            yield
        # Phases come last, because an expired order must not trade in an auction that uncrosses now.
        while rules := state.schedule.first():
            if rules.due > state.time:
                break
            book = state.books[rules.instrument]
            # The closing time goes first, or an auction or an opening that an outage has delayed would trade after it.
            if rules.must_end(state.time):
                yield from self._end_trading(DecodedCommand(type=CommandType.CANCEL_ALL), book)
            else:
                yield from self._phases.pass_time(book)
            yield from self._triggers.run(book)
            yield

    # --- conditions ------------------------------------------------------------------------

    def _conditional(self, command: DecodedCommand, given: Conditions, linked_to: int) -> Iterator[None]:
        """Execute a command that has conditions.

        If a linked command is rejected, the order ``linked_to`` is cancelled, unless the reason is ACCOUNT_NOT_GRANTED.
        """
        is_linked = command.has_condition(ConditionFlag.LINKED)
        first = self._state.find_id(command.account, linked_to) if is_linked else None
        if self._checks.gateway(command) == Reason.ACCOUNT_NOT_GRANTED:
            self._refuse(command, Reason.ACCOUNT_NOT_GRANTED)
            return
        if is_linked and not first:
            self._refuse(command, Reason.NOT_ATTEMPTED)
            return
        is_accepted = yield from self._attempt(command, given)
        if first and not is_accepted:
            book = self._state.books[first.instrument]
            self._matching.withdraw(book, first)
            self._matching.cancel(first, Reason.PARTNER_DONE)
            yield from self._triggers.run(book)

    def _attempt(self, command: DecodedCommand, given: Conditions) -> Generator[None, None, bool]:
        """Execute a command if its conditions hold; returns whether it was accepted."""
        reason = self._checks.conditions(command, given)
        if reason:
            self._refuse(command, reason)
            return False
        if command.has_condition(ConditionFlag.CANCEL_FIRST):
            cancel = DecodedCommand(
                type=CommandType.CANCEL,
                instrument=command.instrument,
                account=command.account,
                orig_cl_ord_id=given.orig_cl_ord_id,
                conditions=given,
            )
            is_cancelled = yield from self._amend(cancel)
            if not is_cancelled and not command.has_condition(ConditionFlag.ALLOW_CANCEL_FAILURE):
                return False
        if command.type == CommandType.NEW:
            return (yield from self._new(command))
        return (yield from self._amend(command))

    def _refuse(self, command: DecodedCommand, reason: Reason) -> None:
        if command.type in AMENDMENTS:
            self._reports.reject_amendment(command, None, reason)
        else:
            self._reports.reject(command, reason)

    # --- new orders ------------------------------------------------------------------------

    def _new(self, command: DecodedCommand) -> Generator[None, None, bool]:
        """Execute a NEW; returns whether the order was accepted."""
        state = self._state
        reason = self._checks.new_order(command)
        if reason:
            self._reports.reject(command, reason)
            return False
        book = state.books[command.instrument]
        order = self._order_of(command, book)
        reason = self._find_price(command, book, order)
        if reason:
            self._reports.reject(command, reason)
            return False
        reason = self._checks.priced_order(command, book, order)
        if reason:
            priced = replace(command, price=order.price, quantity=order.leaves)
            self._reports.reject(priced, reason, self._checks.shortfall)
            return False
        state.last_order_id += 1
        order.order_id = state.last_order_id
        state.open(order)
        leg = self._checks.oco_leg(command)
        if leg:
            order.oco_leg = leg.order_id
            leg.oco_leg = order.order_id
        state.hold(order)
        if order.is_for_day and not book.rules[Rule.DAY_END]:
            book.plan_day(state.time, state.level)
        # The order is acknowledged before it trades, as in FIX, so that a fill refers to a known order.
        self._reports.order(order, ExecType.NEW, OrdStatus.NEW)
        yield from self._enter(command, book, order)
        yield from self._triggers.run(book)
        return True

    def _order_of(self, command: DecodedCommand, book: OrderBook) -> Order:
        """Build the order that a command describes; it gets its id once it is accepted."""
        order = Order(
            order_id=0,
            account=command.account,
            cl_ord_id=command.cl_ord_id,
            instrument=command.instrument,
            side=command.side,
            price=command.price,
            leaves=command.quantity,
            self_trade=command.self_trade,
            entry_time=self._state.time,
            ord_type=command.ord_type,
            time_in_force=command.time_in_force,
            flags=command.flags & CHOICES,
            fee_rounding=first_rounding(self._state.level),
        )
        given = command.stated_attributes
        if given:
            self._apply_attributes(command, given, book, order)
        if command.time_in_force != TimeInForce.GTC:
            self._limit_in_time(command, book, order)
        # A market order never waits for an auction if it has a minimum quantity or is an order by amount.
        needs_trade = order.least or order.budget
        if needs_trade and not command.has_limit:
            order.is_immediate = True
        return order

    def _apply_attributes(self, command: DecodedCommand, given: Attributes, book: OrderBook, order: Order) -> None:
        """Copy a command's attributes to its new order, and derive the stop price and the hold price."""
        order.attributes = given
        order.display = given.display_quantity
        order.least = command.min_quantity
        order.expire_time = given.expire_time
        order.activation = command.activation
        order.is_take_profit = command.has(AttributeFlag.TAKE_PROFIT)
        order.waits_for_loss = command.has(AttributeFlag.AFTER_LOSS)
        if given.trail:
            mark = order.activation or book.last_price
            order.stop = trailed(order.side, mark, command.distance, self._state.level)
        else:
            order.stop = given.stop_price
        if given.stop_price:
            order.flags |= WAITS
        order.hold_price = book.hold_price(order)
        if command.has(AttributeFlag.BY_AMOUNT):
            order.budget = command.quantity
        if command.floating_peg:
            order.peg = given.peg
            order.peg_offset = given.peg_offset

    def _limit_in_time(self, command: DecodedCommand, book: OrderBook, order: Order) -> None:
        """Apply a new order's time in force.

        Only limit orders get ``is_for_auction``: a market order waits for whichever auction comes next.
        """
        level = self._state.level
        time_in_force = command.time_in_force
        order.is_immediate = time_in_force == TimeInForce.IOC
        is_for_today = time_in_force in (TimeInForce.DAY, TimeInForce.AT_THE_CLOSE)
        if time_in_force == TimeInForce.FOK:
            order.least = order.leaves
        elif time_in_force == TimeInForce.AT_THE_OPENING and command.has_limit:
            order.is_for_auction = True
            order.is_for_opening = level >= levels.SEPARATE_AUCTIONS
        elif time_in_force == TimeInForce.AT_THE_CLOSE and command.has_limit:
            must_wait = book.rules[Rule.PHASE] != Phase.CLOSING_AUCTION
            order.is_for_auction = True
            order.peg = FOR_CLOSE if must_wait else 0
            # There may be no closing auction today, and the order must not carry over to another day's auction.
            is_for_today = must_wait or level >= levels.SEPARATE_AUCTIONS
        if is_for_today and level >= levels.TRADING_DAYS:
            order.is_for_day = True
        elif is_for_today:
            order.expire_time = next_midnight(self._state.time)

    def _find_price(self, command: DecodedCommand, book: OrderBook, order: Order) -> Reason:
        """Derive a new order's price or quantity from the book where needed; returns the reason if that fails."""
        if order.peg:
            return NO_REASON
        if order.budget:
            best = book.best(opposite(order.side))
            if not best:
                return Reason.NO_LIQUIDITY
            order.budget = self._less_fee(book, order, order.budget, best)
            order.leaves = order.budget // best
            return NO_REASON if order.leaves else Reason.QUANTITY_ZERO
        given = command.attributes
        if given and given.peg:
            price = book.pegged(order.side, given.peg, given.peg_offset)
            if not price:
                return Reason.NO_PRICE_FOR_PEG
            order.price = book.rules.rounded(limited(order.side, price, command.price), order.side)
            if not order.price:
                return Reason.NO_PRICE_FOR_PEG
        if command.is_post_only:
            order.price = self._passive_price(book, order.side, order.price)
        return NO_REASON

    def _less_fee(self, book: OrderBook, order: Order, budget: int, best: int) -> int:
        """The budget of a buy by amount, less the fee if the account can pay the amount but not the fee on top.

        The budget is unchanged below the level PAYABLE_ORDERS, or if the account could not pay for one lot at ``best``.
        """
        state = self._state
        assets = book.assets
        if state.level < levels.PAYABLE_ORDERS or not assets:
            return budget
        payable = state.buying_power(order)
        if payable is None:
            return budget
        has_amount = budget * assets.quote_per_amount <= state.funds.spendable(assets, order)
        lacks_only_fee = has_amount and best <= payable < budget
        return payable if lacks_only_fee else budget

    def _passive_price(self, book: OrderBook, side: int, price: int) -> int:
        """Move a post-only price that would trade to the nearest passive price, if REPRICE_POST_ONLY is set."""
        rules = book.rules
        if not rules[Rule.REPRICE_POST_ONLY]:
            return price
        met = self._checks.would_take(book, side, price)
        if not met:
            return price
        # Repricing must not rescue an invalid price: leave the price as it is, so that the order is rejected.
        if self._state.level >= levels.STRICT_POST_ONLY and rules.allowed(price, side) != price:
            return price
        next_price = met - 1 if side == BUY else met + 1
        return rules.rounded(next_price, side) or price

    def _enter(self, command: DecodedCommand, book: OrderBook, order: Order) -> Iterator[None]:
        """Enter an accepted order: cancel it if its minimum quantity cannot be filled, and otherwise match it."""
        matching = self._matching
        if order.least and not (yield from matching.can_fill(book, order)):
            if self._state.level < levels.UNFILLED_LEGS:
                matching.unlink(order)
            is_fok = command.time_in_force == TimeInForce.FOK
            reason = Reason.FOK_UNFILLED if is_fok else Reason.MIN_QUANTITY_UNFILLED
            matching.cancel(order, reason)
            return
        if command.distance:
            # A trailing stop has no mark (its high or low watermark) until its activation price is reached.
            mark = 0 if order.activation else book.last_price
            book.trail(order, mark, command.distance)
        yield from self._take(command, book, order)

    def _take(self, command: DecodedCommand, book: OrderBook, order: Order) -> Iterator[None]:
        """Match an order, then rest or cancel its remainder.

        Post-only orders, untriggered stops and hidden orders that have no current price skip matching.
        """
        limit = book.taking_price(order)
        lacks_peg_price = order.peg and not limit
        must_wait = order.stop or lacks_peg_price or command.is_post_only
        stopped = NO_REASON
        if not must_wait:
            stopped = yield from self._matching.take(book, order, limit, command.self_trade)
        self._matching.leave(book, order, stopped)

    # --- amendments ------------------------------------------------------------------------

    def _amend(self, command: DecodedCommand) -> Generator[None, None, bool]:
        """Execute a CANCEL, REDUCE or REPLACE; returns whether it was accepted."""
        # A sender who may not act for an account learns nothing about its orders.
        if command.invalid and self._checks.gateway(command) == Reason.ACCOUNT_NOT_GRANTED:
            self._reports.reject_amendment(command, None, Reason.ACCOUNT_NOT_GRANTED)
            return False
        order = self._named_order(command)
        if order is None:
            self._reports.reject_amendment(command, None, Reason.UNKNOWN_ORDER)
            return False
        book = self._state.books[order.instrument]
        command = self._completed(command, order)
        reason = self._checks.amendment(command, order)
        if not reason and command.type == CommandType.REDUCE:
            reason = self._checks.reduction(book, order, order.leaves - command.quantity)
        elif not reason and command.type == CommandType.REPLACE:
            if self._checks.only_reduces(command, order):
                reason = self._checks.reduction(book, order, command.new_leaves(order))
            else:
                command = self._repriced(command, book, order)
                reason = self._checks.replacement(command, book, order)
        if reason:
            self._reports.reject_amendment(command, order, reason, self._checks.shortfall)
            return False
        if command.type == CommandType.REPLACE:
            yield from self._replace(command, book, order)
        elif command.type == CommandType.REDUCE:
            self._reduce(command, book, order)
        else:
            self._cancel(command, book, order, NO_REASON)
        yield from self._triggers.run(book)
        return True

    def _named_order(self, command: DecodedCommand) -> Order | None:
        """The open order that an amendment refers to: by OrderID if one is given, and otherwise by OrigClOrdID."""
        if command.conditions and command.conditions.order_id:
            order = self._state.find_id(command.account, command.conditions.order_id)
        else:
            order = self._state.find(command.account, command.orig_cl_ord_id)
        # The instrument is optional, because account and id are enough to find the order.
        if order and command.instrument in (0, order.instrument):
            return order
        return None

    def _completed(self, command: DecodedCommand, order: Order) -> DecodedCommand:
        """Fill in an amendment's OrigClOrdID, and the flags that it inherits, from its order."""
        if not command.orig_cl_ord_id:
            command = replace(command, orig_cl_ord_id=order.cl_ord_id)
        kept = command.kept_choices(self._state.level)
        if kept:
            command = replace(command, flags=(command.flags & ~kept) | (order.flags & kept))
        return command

    def _repriced(self, command: DecodedCommand, book: OrderBook, order: Order) -> DecodedCommand:
        """Reprice a post-only REPLACE so that it does not trade, if the instrument allows repricing."""
        is_displayed = not order.stop and not order.peg
        may_be_repriced = command.is_post_only and command.price and is_displayed
        if not may_be_repriced:
            return command
        return replace(command, price=self._passive_price(book, order.side, command.price))

    def _cancel(self, command: DecodedCommand, book: OrderBook, order: Order, reason: Reason) -> None:
        self._matching.withdraw(book, order)
        self._matching.cancel(order, reason, named=command.orig_cl_ord_id)

    def _reduce(self, command: DecodedCommand, book: OrderBook, order: Order) -> None:
        if command.quantity >= order.leaves:
            self._cancel(command, book, order, Reason.REDUCED_TO_ZERO)
            return
        # A reduced order keeps its time priority, as at CME, because the orders behind it lose nothing.
        self._matching.lower(book, order, order.leaves - command.quantity)
        self._reports.order(order, ExecType.REPLACED, order.status, named=command.orig_cl_ord_id)
        self._matching.lower_oco_leg(order)

    def _replace(self, command: DecodedCommand, book: OrderBook, order: Order) -> Iterator[None]:
        state = self._state
        matching = self._matching
        named = command.orig_cl_ord_id
        price = command.new_price(order)
        leaves = command.new_leaves(order)
        stop = command.new_stop(order)
        is_reduction = self._checks.only_reduces(command, order)
        # Price-time priority: a larger quantity or a new price sends the order to the back of the queue.  A stop order
        # queues by its stop price, so a new limit price does not move it.
        if order.stop:
            stays_in_queue = stop == order.stop
        else:
            stays_in_queue = price == order.price and not command.flags & OrderFlag.LOSE_PLACE
        keeps_place = stays_in_queue and 0 < leaves <= order.leaves
        state.rename(order, command.cl_ord_id or order.cl_ord_id)
        self._take_choices(command, order)
        if keeps_place:
            matching.lower(book, order, leaves)
        else:
            matching.withdraw(book, order)
            state.set_leaves(order, max(leaves, 0))
        # Fills reached the new quantity before the command arrived, so nothing is left open.
        if not order.leaves:
            self._reports.order(order, ExecType.REPLACED, OrdStatus.FILLED, named=named)
            matching.end_oco_leg(order)
            return
        if stop != order.stop:
            order.stop = stop
            order.attributes = replace(order.attributes or NO_ATTRIBUTES, stop_price=stop)
        order.price = price
        if not is_reduction:
            order.hold_price = book.hold_price(order)
            state.hold(order)
        self._reports.order(order, ExecType.REPLACED, order.status, named=named)
        matching.lower_oco_leg(order)
        # An order that keeps its priority has its old price, or is an untriggered stop, so it cannot trade now.
        if not keeps_place:
            yield from self._take(command, book, order)

    def _take_choices(self, command: DecodedCommand, order: Order) -> None:
        """Give an order the self-trade prevention and the post-only flag of a REPLACE.

        A REPLACE normally overwrites both settings in the order's ``flags``.  If it has KEEP_PRICE, or the order is an
        untriggered stop, the flags keep any setting that the REPLACE leaves unset.  There are two exceptions:
        SET_CHOICES always overwrites both settings, and a floating peg's self-trade prevention is always overwritten.
        """
        level = self._state.level
        sets_all = command.has_replace_flag(ReplaceFlag.SET_CHOICES, level)
        names_prevention = command.self_trade or sets_all
        # A hidden order or a stop can become the aggressor later, so the REPLACE's self-trade prevention is stored in
        # the order for that time.
        changes_hidden_order = order.peg and level >= levels.AMENDED_PREVENTION
        changes_stop = order.stop and names_prevention and level >= levels.LENIENT_CHANGES
        if changes_hidden_order or changes_stop:
            order.self_trade = command.self_trade
        cannot_take = command.flags & OrderFlag.KEEP_PRICE or order.flags & WAITS
        has_floating_peg = order.attributes and order.attributes.peg > FLOATING
        if sets_all:
            order.flags &= ~CHOICES
        elif not cannot_take:
            order.flags = 0
        elif command.self_trade or has_floating_peg:
            order.flags &= ~SELF_TRADE_BITS
        order.flags |= command.flags & CHOICES

    # --- mass cancellations ----------------------------------------------------------------

    def _mass_cancel(self, command: DecodedCommand) -> Iterator[None]:
        state = self._state
        timer = command.attributes if state.level >= levels.CANCEL_TIMERS else None
        reason = self._checks.mass_cancel(command, is_timed=timer is not None)
        if reason:
            self._reports.reject(command, reason)
        elif timer:
            # Here the expire time is a delay, and 0 stops the timer.
            delay = timer.expire_time
            state.accounts.set_timer(command.account, state.time + delay if delay else 0)
            self._reports.all_canceled(command, count=0)
        else:
            yield from self._cancel_for_account(command)

    def _cancel_for_account(self, command: DecodedCommand) -> Iterator[None]:
        orders = self._state.orders_of(command.account)
        counts = yield from self._cancel_many(command, orders, self._state.cancel_reason)
        self._reports.all_canceled(command, sum(counts.values()))
        for instrument in sorted(counts):
            yield from self._triggers.run(self._state.books[instrument])

    def _end_trading(self, command: DecodedCommand, book: OrderBook) -> Iterator[None]:
        """Carry out the closing time.  It halts, because CLOSED would uncross the book, and schedules would end it."""
        self._matching.set_phase(book, Phase.HALTED)
        yield from self._cancel_many(replace(command, side=0), book, Reason.CLOSING_TIME)

    def _cancel_many(
        self, command: DecodedCommand, orders: Iterable[Order], reason: Reason
    ) -> Generator[None, None, dict[int, int]]:
        """Cancel the orders that match the command's instrument and side; returns their count for each instrument.

        Displayed orders are cancelled first, then stops, then hidden orders; see :attr:`~.orders.Order.rank`.
        """
        wanted = []
        for order in orders:
            is_in_instrument = command.instrument in (0, order.instrument)
            is_on_side = command.side in (0, order.side)
            if is_in_instrument and is_on_side:
                wanted.append(order)
            yield
        counts: dict[int, int] = {}
        most = self._state.max_cancels
        still_open = (order for order in (yield from by_rank(wanted)) if order.order_id in self._state.orders)
        for order in islice(still_open, most or None):
            # The other OCO leg has the same instrument and side.  Unlink it, so that this loop cancels it in its turn,
            # unless the loop may stop before that.
            if not most:
                self._matching.unlink(order)
            self._cancel(command, self._state.books[order.instrument], order, reason)
            counts[order.instrument] = counts.get(order.instrument, 0) + 1
            yield
        return counts

    # --- operators -------------------------------------------------------------------------

    def _operate(self, command: DecodedCommand) -> Iterator[None]:
        if command.type == CommandType.SET_LIMIT:
            yield from self._set_limit(command)
            return
        is_cancel = command.type == CommandType.CANCEL_ALL
        reason = self._checks.operator_cancel(command) if is_cancel else self._checks.rule(command)
        if reason:
            self._reports.reject(command, reason)
            return
        book = self._state.books[command.instrument]
        if is_cancel:
            yield from self._cancel_many(command, book, self._state.cancel_reason)
        else:
            yield from self._set_rule(command, book)
        yield from self._triggers.run(book)

    def _set_rule(self, command: DecodedCommand, book: OrderBook) -> Iterator[None]:
        rules = book.rules
        rule = command.setting
        value = command.value
        if rule == Rule.PHASE:
            yield from self._phases.begin(book, Phase(value))
        elif rule == Rule.END_DAY:
            yield from self._phases.end_day(book)
        elif rule == Rule.PRICE_STEP:
            if not rules.add_step(start=command.step_start, step=value):
                self._reports.reject(command, Reason.INVALID_RULE)
        else:
            time = self._state.time
            level = self._state.level
            # These rules determine when the day's statistics are reset.  Evaluate the statistics under the old rule
            # first, so that statistics that have already lapsed do not reappear.
            if rule in (Rule.CLOSED_AT, Rule.CALENDAR):
                book.set_statistics(time, book.statistics(time, level))
            rules[rule] = value
            book.adopt_reference(level)
            if rule == Rule.TOP_ORDER:
                rules[Rule.TOP_BID] = 0
                rules[Rule.TOP_ASK] = 0
            if rule >= Rule.CONTINUOUS_AT:
                book.plan(time, level)
            if rule == Rule.CLOSES_AT and rules.has_ended(time):
                yield from self._end_trading(command, book)

    def _set_limit(self, command: DecodedCommand) -> Iterator[None]:
        reason = self._checks.limit(command)
        if reason:
            self._reports.reject(command, reason)
            return
        self._state.accounts.set_limit(command.account, command.instrument, command.setting, command.value)
        # Cancel a blocked account's open orders, which could otherwise still trade.
        if command.setting == Limit.BLOCKED and command.value:
            yield from self._cancel_for_account(replace(command, side=0))


def _due_accounts(state: State) -> Iterator[int]:
    """The accounts whose cancel timers are due, earliest first.  The caller must clear each timer as it iterates."""
    timers = state.accounts.timers
    while True:
        account = timers.first()
        if account is None or timers.first_key() > state.time:
            return
        yield account
