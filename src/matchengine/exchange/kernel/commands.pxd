# Decodes the commands of a batch, and leads each through the stages: check, reserve, match, settle, report.
#
# Rules of this file.  What a command has caused is finished before the next one, so no result depends on where a batch
# or a step ends.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memset

from matchengine.exchange.kernel cimport (
    acceptance, auction, book, check, fee_rates, fill_check, lookahead, mass_cancel, match, names, report, reserve,
    rules, tally, triggers,
)
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level
from matchengine.exchange.kernel.records cimport Attributes, Command, Conditions
from matchengine.exchange.kernel.state cimport *


cdef inline void begin(State* state) noexcept:
    """Begin a batch with what has come about by time, whose reports name no command."""
    memset(&state.command, 0, sizeof(Command))
    _forget_terms(state)
    state.command_position = state.commands_read = state.linked_to = 0
    state.is_expiring = 0 < next_end(state) <= state.time
    state.tasks = EXPIRING if state.is_expiring else 0


cdef inline bint run(State* state) noexcept:
    """Do at most UNITS units of work, while there is room; whether all commands up to ``state.end`` are done."""
    cdef int64_t pause = max(state.work - UNITS, 0)
    while state.work > pause and not state.needs_room:
        state.work -= 1
        if state.tasks & (ACTIVATING | MATCHING) == MATCHING:
            match.go_on(state)
        elif state.tasks:
            _go_on_with_task(state)
        elif state.unread != state.end:
            _decode(state)
        else:
            return True
    return not state.tasks and state.unread == state.end


cdef inline void _go_on_with_task(State* state) noexcept:
    if state.tasks & ACTIVATING:
        triggers.activate(state)
    elif state.tasks & AIMING:
        match.aim(state)
    elif state.tasks & COUNTING:
        reserve.count_next(state)
    elif state.tasks & CHECKING_FILL:
        fill_check.go_on(state)
    elif state.tasks & CANCELING:
        mass_cancel.go_on(state)
    elif state.tasks & AUCTIONING:
        auction.go_on(state)
    elif state.tasks & TRIGGERING:
        triggers.go_on(state)
    elif state.tasks & TALLYING:
        tally.go_on(state)
    else:
        _expire_next(state)


cdef inline void _decode(State* state) noexcept:
    cdef const Command* record = state.unread
    # A lone command has nothing to overlap with.
    if record >= state.unfetched and state.end - record > 1:
        state.unfetched = record + min(state.end - record, WINDOW)
        lookahead.fetch_rows(state, record, state.unfetched - record)
    if record.type == TERMS:
        state.unread += 1
        _read_terms(state, record)
        return
    # The record is read again after the count.
    if state.conditions.type and tally.begin(state, record):
        return
    state.unread += 1
    state.command, state.command_position = record[0], state.commands_read
    state.commands_read += 1
    if not state.conditions.flags & LINKED:
        state.linked_to = state.last_order_id + 1
    if state.conditions.type:
        _conditional(state)
        return
    if record.type == NEW:
        _new(state)
    elif record.type in (CANCEL, REPLACE, REDUCE):
        _amend(state)
    elif record.type == CANCEL_ALL:
        _cancel_all(state)
    elif record.type == SET_RULE and state.is_from_operator:
        _set_rule(state)
    elif record.type == SET_LIMIT and state.is_from_operator:
        _set_limit(state)
    else:
        report.rejected(state, UNKNOWN_COMMAND)
    # Attributes are for one command, even if that was rejected.
    if state.attributes.type:
        _forget_terms(state)


cdef inline void _read_terms(State* state, const Command* record) noexcept:
    if record.side == CONDITIONS_MARK and state.level >= CONDITIONS:
        state.conditions = (<const Conditions*> record)[0]
        if state.level < OPEN_ORDER_LIMITS:
            _forget_limits(state)
        return
    state.attributes = (<const Attributes*> record)[0]
    if state.level < ATTRIBUTE_FLAGS:
        state.attributes.flags = 0


cdef inline void _forget_terms(State* state) noexcept:
    memset(&state.attributes, 0, sizeof(Attributes))
    memset(&state.conditions, 0, sizeof(Conditions))
    memset(&state.tally, 0, sizeof(Tally))


cdef inline void _forget_limits(State* state) noexcept:
    state.conditions.max_orders = state.conditions.max_stop_orders = state.conditions.max_oco_pairs = 0


# --- conditions ------------------------------------------------------------------------------

cdef inline void _conditional(State* state) noexcept:
    """Execute a command with conditions.  A linked one takes the order before it with it if it is rejected."""
    cdef bint is_linked = state.conditions.flags & LINKED, is_accepted = False
    cdef uint32_t first = names.find_own_order_id(state, state.command.account, state.linked_to) if is_linked else 0
    cdef uint8_t reason = NOT_ATTEMPTED if is_linked and not first else check.conditions(state)
    if state.command.invalid == ACCOUNT_NOT_GRANTED:
        reason, first = ACCOUNT_NOT_GRANTED, 0
    if reason and state.command.type in (CANCEL, REPLACE, REDUCE):
        report.amendment_rejected(state, NULL, reason)
    elif reason:
        report.rejected(state, reason)
    elif not state.conditions.flags & CANCEL_FIRST:
        is_accepted = _new(state) if state.command.type == NEW else _amend(state)
    elif _cancel_first(state) or state.conditions.flags & ALLOW_CANCEL_FAILURE:
        # What the cancellation has caused comes first.  Then the record is read again, as a new order alone.
        state.unread -= 1
        state.commands_read -= 1
        state.conditions.flags &= REJECT_IF_REACHED
        state.conditions.order_id = state.conditions.orig_cl_ord_id = 0
        _forget_limits(state)
        return
    if first and not is_accepted:
        book.cancel(state, order_at(state, first), PARTNER_DONE, 0)
    _forget_terms(state)


cdef inline bint _cancel_first(State* state) noexcept:
    """Cancel the order that the conditions of a new one name; whether that was accepted."""
    cdef Attributes of_new = state.attributes
    memset(&state.attributes, 0, sizeof(Attributes))
    state.command = Command(
        CANCEL, 0, 0, 0, state.command.instrument, state.command.account, 0, 0, state.conditions.orig_cl_ord_id, 0, 0
    )
    cdef bint is_accepted = _amend(state)
    state.attributes = of_new
    return is_accepted


# --- new orders ------------------------------------------------------------------------------

cdef inline bint _new(State* state) noexcept:
    """Whether the order is accepted."""
    cdef const Command* command = &state.command
    cdef uint32_t account = names.find_account(state, command.account)
    cdef uint32_t position = names.find_position(state, account, command.instrument)
    cdef uint8_t reason = acceptance.new_order(state, account, position)
    if reason:
        report.rejected(state, reason)
        return False
    state.last_order_id += 1
    cdef Order* order = book.open_order(
        state, state.last_order_id, account or names.add_account(state, command.account), command.cl_ord_id,
        command.instrument, command.side, command.price, command.quantity, position,
    )
    order.description, order.entry_time = report.description_of(state), state.time
    cdef uint32_t asset = names.paying_asset(instrument_at(state, order.instrument), order.side)
    if asset:
        order.balance = state.paying or names.add_balance(state, order.account, asset)
    cdef uint8_t lasting = check.time_in_force(command)
    if state.attributes.type or lasting not in (GTC, IOC) or not order.price:
        _give_terms(state, order)
    reserve.lock(state, order)
    # The order is acknowledged before it trades, as in FIX, so that every fill refers to a known order.
    report.changed(state, order, EXEC_NEW, 0, 0)
    if order.kind == DISPLAYED:
        _take(state, order, lasting)
    elif order.kind == HIDDEN:
        _enter(state, order, 0)
    return True


cdef inline void _take(State* state, Order* order, uint8_t lasting) noexcept:
    """Let a new order trade that is for the book."""
    cdef uint8_t remainder = MARKET_REMAINDER if not order.price else IOC_REMAINDER if lasting == IOC else 0
    cdef int64_t min_quantity = order.leaves if lasting == FOK else state.attributes.min_quantity
    if min_quantity:
        match.begin(state, order, order.price, check.self_trade(&state.command), remainder)
        state.taker.min_quantity = min_quantity
        return
    _enter(state, order, remainder)
    if state.attributes.flags & BY_AMOUNT:
        state.taker.budget = state.budget
    elif remainder == MARKET_REMAINDER:
        state.taker.may_wait = lasting != IOC and state.level >= MARKET_AUCTIONS


cdef inline void _give_terms(State* state, Order* order) noexcept:
    """Give the new order what most orders do not have."""
    cdef Instrument* instrument = instrument_at(state, order.instrument)
    cdef const Attributes* given = &state.attributes
    cdef uint8_t lasting = check.time_in_force(&state.command), peg = check.hidden_peg(state, instrument)
    if order.description.parts & HAS_ATTRIBUTES:
        book.own_terms(state, order).sent = given[0]
        terms_of(state, order).display = given.display
    # A hold at the limit would be more than the amount, so an account could not spend its whole balance.
    if given.flags & BY_AMOUNT and order.side == BUY:
        order.marks |= HOLDS_NOTHING
    # There may be no closing auction today, and an order for the close is not for that of another day.
    if lasting in (DAY, AT_THE_CLOSE) and state.level >= TRADING_DAYS:
        book.mark_for_the_day(state, order)
        if not instrument.rules[DAY_END]:
            rules.plan_day_end(state, instrument)
    elif lasting in (DAY, AT_THE_CLOSE, GTD):
        book.set_ending(state, order, given.expire_time or rules.next_midnight(state.time))
    if given.oco_leg:
        book.pair(state, order, check.oco_leg(state))
    if peg:
        order.kind, order.self_trade = HIDDEN, check.self_trade(&state.command)
        book.own_terms(state, order).peg = peg
        terms_of(state, order).peg_offset = given.peg_offset
    elif lasting in (AT_THE_OPENING, AT_THE_CLOSE):
        book.set_auction(state, order, OPENING_ONLY if lasting == AT_THE_OPENING else AUCTION_ONLY)
    elif given.stop_price:
        _wait(state, instrument, order)


cdef inline void _wait(State* state, const Instrument* instrument, Order* order) noexcept:
    """Let a new stop order wait."""
    cdef const Attributes* given = &state.attributes
    cdef Terms* terms = terms_of(state, order)
    order.self_trade, terms.stop_price = check.self_trade(&state.command), check.stop_price(state, instrument)
    order.description.flags |= WAITS
    if order.balance and order.side == BUY and not order.price:
        terms.hold_price = terms.stop_price
    if given.flags & TAKE_PROFIT:
        order.marks |= TAKES_PROFIT
    if given.flags & ACTIVATION:
        order.marks |= NOT_ACTIVE | (WAITS_FOR_LOSS if given.flags & AFTER_LOSS else 0)
        terms.distance = check.trail_distance(given)
    elif given.trail:
        book.trail(state, order, instrument.last_price, check.trail_distance(given))
    book.queue_stop(state, order, check.activation_price(given) or terms.stop_price)


cdef inline void _enter(State* state, Order* order, uint8_t remainder) noexcept:
    # A post-only order never takes, and hidden orders give way to it.
    if state.command.flags & POST_ONLY:
        book.rest(state, order)
    else:
        match.enter(state, order, check.self_trade(&state.command), remainder)


# --- commands on open orders -----------------------------------------------------------------

cdef inline bint _amend(State* state) noexcept:
    """Whether the command is accepted."""
    cdef const Command* command = &state.command
    # First of all, because other rejections tell about the order.
    if command.invalid == ACCOUNT_NOT_GRANTED:
        report.amendment_rejected(state, NULL, ACCOUNT_NOT_GRANTED)
        return False
    cdef uint64_t order_id = state.conditions.order_id
    cdef uint32_t slot = (
        names.find_own_order_id(state, command.account, order_id) if order_id
        else names.find_order(state, command.account, command.orig_cl_ord_id)
    )
    cdef Order* order = order_at(state, slot)
    # The instrument is optional, because account and id are enough to find the order.
    if not slot or command.instrument not in (0, order.instrument):
        report.amendment_rejected(state, NULL, UNKNOWN_ORDER)
        return False
    state.command.orig_cl_ord_id = command.orig_cl_ord_id or order.cl_ord_id
    cdef uint8_t kept = SELF_TRADE_BITS if check.has_replace_flag(state, KEEP_SELF_TRADE) else 0
    kept |= POST_ONLY if check.has_replace_flag(state, KEEP_POST_ONLY) else 0
    state.command.flags = command.flags & ~kept | order.description.flags & kept
    cdef uint8_t reason = acceptance.amendment(state, order)
    if reason:
        report.amendment_rejected(state, order, reason)
    elif command.type == REPLACE:
        _replace(state, order)
    elif command.type == REDUCE and command.quantity < order.leaves:
        book.lower(state, order, order.leaves - command.quantity)
        report.changed(state, order, EXEC_REPLACED, 0, command.orig_cl_ord_id)
        book.lower_leg(state, order)
    else:
        book.cancel(state, order, REDUCED_TO_ZERO if command.type == REDUCE else 0, command.orig_cl_ord_id)
    return not reason


cdef inline void _replace(State* state, Order* order) noexcept:
    cdef const Command* command = &state.command
    # An order that has traded more than its new quantity ends as filled (FIX, order state changes D11 and D12).
    cdef int64_t leaves = max(check.leaves_after(command, order), 0)
    cdef int64_t waited_for = book.waits_for(state, order), stop_price = state.attributes.stop_price or waited_for
    # One that wants more or has another price queues again, as at CME and Binance.  A stop queues by its stop price.
    cdef bint keeps_place = 0 < leaves <= order.leaves and (
        stop_price == waited_for if order.kind == WAITING
        else command.price == order.price and not command.flags & LOSE_PLACE
    )
    cdef bint is_repriced = leaves and not check.only_reduces(state, order)
    if check.takes_a_name(command):
        names.rename_order(state, order, command.cl_ord_id)
    _take_choices(state, order)
    if keeps_place:
        book.lower(state, order, leaves)
    else:
        book.leave(state, order)
        reserve.resize(state, order, leaves)
    if is_repriced:
        reserve.reprice(state, order, command.price, check.new_hold_price(state, order))
    elif not leaves:
        reserve.end_hold_of_leg(state, order)
    if state.attributes.type:
        terms_of(state, order).stop_price = terms_of(state, order).sent.stop_price = stop_price
    report.changed(state, order, EXEC_REPLACED, 0, command.orig_cl_ord_id)
    book.lower_leg(state, order)
    if keeps_place:
        pass
    elif not leaves:
        book.close_order(state, order)
    elif order.kind == WAITING:
        book.queue_stop(state, order, stop_price)
    else:
        _enter(state, order, 0)


cdef inline void _take_choices(State* state, Order* order) noexcept:
    """The choices of a REPLACE hold for what the order takes then.  One that can take nothing changes what it names."""
    cdef uint8_t given = state.command.flags
    cdef bint sets_all = check.has_replace_flag(state, SET_CHOICES)
    if order.kind == HIDDEN or (order.kind == WAITING and (given & SELF_TRADE_BITS or sets_all)):
        order.self_trade = check.self_trade(&state.command)
    if sets_all:
        order.description.flags &= ~report.CHOICES
    elif not given & KEEP_PRICE and not order.description.flags & WAITS:
        order.description.flags = 0
    elif given & SELF_TRADE_BITS or terms_of(state, order).sent.peg > FLOATING:
        order.description.flags &= ~SELF_TRADE_BITS
    order.description.flags |= given & report.CHOICES


cdef inline void _cancel_all(State* state) noexcept:
    cdef const Command* command = &state.command
    cdef int64_t delay = state.attributes.expire_time
    cdef uint8_t reason = check.cancel_all(state, names.find_account(state, command.account))
    if reason:
        report.rejected(state, reason)
        return
    cdef uint32_t account = 0 if state.is_from_operator else names.add_account(state, command.account)
    if state.attributes.type:
        book.set_timer(state, account, delay and state.time + delay)
        report.all_canceled(state, account, 0, 0, 0)
    else:
        mass_cancel.begin(state, account, command.instrument, command.side)


# --- commands of operators -------------------------------------------------------------------

cdef inline void _set_rule(State* state) noexcept:
    cdef uint8_t reason = check.set_rule(state)
    cdef uint8_t rule = check.setting(&state.command)
    cdef int64_t value = check.setting_value(&state.command)
    if reason:
        report.rejected(state, reason)
        return
    cdef Instrument* instrument = instrument_at(state, state.command.instrument)
    if rule == PHASE:
        auction.begin_phase(state, instrument, value)
        return
    if rule == END_DAY:
        mass_cancel.end_day(state, instrument)
        return
    if rule in (CLOSED_AT, CALENDAR):
        rules.renew_statistics(state, instrument, state.time, state.time)
    if rule != PRICE_STEP:
        rules.set_rule(state, instrument, rule, value)
        rules.adopt_reference(state, instrument)
        if rule == TOP_ORDER:
            instrument.rules[TOP_BID] = instrument.rules[TOP_ASK] = 0
        if rule >= CONTINUOUS_AT:
            rules.plan(state, instrument)
        if rule == CLOSES_AT and rules.has_ended(state, instrument):
            mass_cancel.end_trading(state, instrument)
    elif not rules.add_step(state, instrument, check.step_start(&state.command), value):
        report.rejected(state, INVALID_RULE)
    # The prices of hidden orders may be others now.
    if instrument.hidden_orders:
        book.note_move(state, instrument)


cdef inline void _set_limit(State* state) noexcept:
    cdef const Command* command = &state.command
    cdef uint8_t reason = check.set_limit(state, names.find_account(state, command.account))
    if reason:
        report.rejected(state, reason)
        return
    cdef uint32_t slot = names.add_account(state, command.account), position
    cdef Account* account = names.listed_account(state, slot)
    cdef uint8_t limit = check.setting(command)
    cdef int64_t value = check.setting_value(command)
    cdef int fee
    if command.instrument:
        position = names.add_position(state, slot, command.instrument)
        fee = fee_rates.replaced_rule(limit)
        if fee:
            fee_rates.set_own(state, position_at(state, position), fee, value)
        else:
            names.position_limit(position_at(state, position), limit)[0] = value
        reserve.begin_count(state, position)
    else:
        names.account_limit(account, limit)[0] = value
        # Otherwise its open orders could still trade.
        if limit == BLOCKED and value:
            mass_cancel.begin(state, slot, 0, 0)


# --- time ------------------------------------------------------------------------------------

cdef inline int64_t next_end(State* state) noexcept:
    """When the next order ends, or something else comes about by time, or 0."""
    cdef int64_t first = lower_of(best_level(state, &state.endings).key, best_level(state, &state.timers).key)
    return lower_of(first, rules.due_time(rules.first_due(state)))


cdef inline void _expire_next(State* state) noexcept:
    cdef const Level* ending = best_level(state, &state.endings)
    cdef const Level* timer = best_level(state, &state.timers)
    cdef Instrument* instrument = rules.first_due(state)
    cdef uint32_t account = entry_at(state, timer.first).subject
    if 0 < ending.key <= state.time:
        book.expire(state, order_at(state, entry_at(state, ending.first).subject), 0)
    elif 0 < timer.key <= state.time:
        book.set_timer(state, account, 0)
        mass_cancel.begin(state, account, 0, 0)
    # Last of all: an order whose time has passed must not trade in an auction that begins now.
    elif 0 < rules.due_time(instrument) <= state.time:
        _go_on_with_day(state, instrument)
    else:
        state.tasks &= ~EXPIRING


cdef inline void _go_on_with_day(State* state, Instrument* instrument) noexcept:
    cdef int64_t phase = rules.due_phase(instrument, state.time) if 0 < instrument.rules[DUE] <= state.time else -1
    # The closing time goes first, or an auction or an opening that an outage has delayed would trade after it.
    if rules.must_end(state, instrument):
        mass_cancel.end_trading(state, instrument)
    elif state.level >= SCHEDULED_UNCROSSINGS and rules.is_close_due(state, instrument):
        _close(state, instrument)
    # The close ends the day by itself, behind its auction.  In no other auction may orders of the day before trade.
    elif 0 < instrument.rules[DAY_END] <= state.time and phase != CLOSED:
        mass_cancel.end_day(state, instrument)
    else:
        auction.begin_phase(state, instrument, phase)


cdef inline void _close(State* state, Instrument* instrument) noexcept:
    """Close as scheduled, but without the uncrossing if that is long overdue."""
    cdef int64_t close = instrument.rules[DAY_END]
    if state.time - rules.due_time(instrument) > MAX_CLOSE_DELAY_S * <int64_t> 1_000_000_000:
        # A book that is closed already does not uncross.  This task comes before that of the phase.
        rules.set_phase(state, instrument, CLOSED)
        mass_cancel.end_day(state, instrument)
    auction.begin_phase(state, instrument, CLOSED)
    # Other daily times may have passed since the close.
    if not instrument.rules[CALENDAR]:
        rules.set_rule(state, instrument, DUE, close)
