# The rules that the current command can break.  Each check returns the Reason of the first broken rule, or 0.
#
# Rules of this file.  The order of the checks is replicated behaviour, and docs/specifications/layout.md lists it.
# No check changes the command: acceptance.pxd fills in its price and quantity between the checks.  Checks have two side
# effects: the rate limiter counts the command, and the check of funds records the paying balance and the amounts.

from libc.stdint cimport INT64_MAX, UINT32_MAX, int32_t, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport book, fee_rates, money, names, pegs, reserve, rules, tally
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *

cdef enum:
    A_SECOND = 1000000000
    # Of a positive number of 64 bits.
    MAX_DIGITS = 19


# --- what a command says ---------------------------------------------------------------------

cdef inline uint8_t ord_type(const Command* command) noexcept:
    return command.how & 15


cdef inline uint8_t time_in_force(const Command* command) noexcept:
    return command.how >> 4


cdef inline uint8_t self_trade(const Command* command) noexcept:
    return (command.flags & SELF_TRADE_BITS) // SELF_TRADE


cdef inline uint8_t setting(const Command* command) noexcept:
    """The Rule of a SET_RULE, or the Limit of a SET_LIMIT.  These commands reuse the fields of an order's record."""
    return command.side


cdef inline int64_t setting_value(const Command* command) noexcept:
    """The new value of the rule or limit."""
    return command.price


cdef inline int64_t step_start(const Command* command) noexcept:
    """The lowest price to which the tick size of a SET_RULE applies."""
    return command.quantity


cdef inline bint is_stop(const Command* command) noexcept:
    return ord_type(command) in (STOP, STOP_LIMIT)


cdef inline bint takes_a_name(const Command* command) noexcept:
    return command.cl_ord_id and command.cl_ord_id != command.orig_cl_ord_id


cdef inline bint has_replace_flag(const State* state, uint8_t flag) noexcept:
    return state.command.type == REPLACE and state.command.how & flag == flag and state.level >= KEPT_CHOICES


cdef inline int64_t leaves_after(const Command* command, const Order* order) noexcept:
    """What a REPLACE leaves open; 0 or less if the order has traded its new quantity."""
    return command.quantity if command.flags & QUANTITY_IS_LEAVES else command.quantity - order.cum


cdef inline int64_t trail_distance(const Attributes* attributes) noexcept:
    return -attributes.stop_price if attributes.trail == TRAIL_PERCENT else attributes.stop_price


cdef inline int64_t min_quantity(const Attributes* attributes) noexcept:
    return 0 if attributes.flags & ACTIVATION else attributes.min_quantity


cdef inline int64_t activation_price(const Attributes* attributes) noexcept:
    return attributes.min_quantity if attributes.flags & ACTIVATION else 0


cdef inline int64_t stop_price(const State* state, const Instrument* instrument) noexcept:
    """That of the new order; 0 if it has none, or finds no trade to follow."""
    cdef const Attributes* given = &state.attributes
    if not given.trail:
        return given.stop_price
    cdef int64_t mark = activation_price(given) or instrument.last_price
    return pegs.trailed(state.command.side, mark, trail_distance(given), state.level)


cdef inline uint8_t hidden_peg(const State* state, const Instrument* instrument) noexcept:
    """What the new order follows or waits for if it will be hidden, or 0."""
    if state.attributes.peg > FLOATING:
        return state.attributes.peg - FLOATING
    if time_in_force(&state.command) == AT_THE_CLOSE and instrument.rules[PHASE] != CLOSING_AUCTION:
        return FOR_CLOSE
    return AT_MARKET if not rules.is_continuous(instrument) and ord_type(&state.command) == MARKET else 0


cdef inline Order* oco_leg(const State* state) noexcept:
    """The order that the new one names, if the two can be legs; or NULL."""
    cdef const Command* command = &state.command
    cdef Order* leg = order_at(state, names.find_order(state, command.account, state.attributes.oco_leg))
    if not _lasts(command) or leg.instrument != command.instrument or leg.side != command.side:
        return NULL
    if leg.cum or leg.auction or terms_of(state, leg).oco_leg:
        return NULL
    return leg if book.can_pair(state, WAITING if is_stop(command) else DISPLAYED, leg.kind) else NULL


cdef inline bint _has_limit(const Command* command) noexcept:
    return ord_type(command) in (LIMIT, STOP_LIMIT)


cdef inline bint _can_rest(const Command* command) noexcept:
    return _has_limit(command) and time_in_force(command) not in (IOC, FOK)


cdef inline bint _lasts(const Command* command) noexcept:
    return ord_type(command) != MARKET and time_in_force(command) in (DAY, GTC, GTD)


# --- new orders ------------------------------------------------------------------------------

cdef inline uint8_t new_order_as_sent(const State* state, uint32_t account) noexcept:
    """The checks that come before the book supplies a price or a quantity.  ``account`` is a slot, or 0."""
    cdef const Command* command = &state.command
    cdef uint8_t reason = _form_of_new(state)
    if reason:
        return reason
    if names.find_order(state, command.account, command.cl_ord_id):
        return DUPLICATE_CL_ORD_ID
    if is_one_too_many(state, account):
        return TOO_MANY_ACCOUNTS
    cdef const Instrument* instrument = instrument_at(state, command.instrument)
    if not _fits_phase(state, instrument.rules[PHASE]):
        return _fault_of_phase(state, instrument)
    return 0


cdef inline uint8_t _fault_of_phase(const State* state, const Instrument* instrument) noexcept:
    """The reason for an order that does not fit the phase."""
    if instrument.rules[PHASE] == DELISTED:
        return INSTRUMENT_DELISTED
    return PAST_CLOSING_TIME if rules.has_ended(state, instrument) else NOT_IN_THIS_PHASE


cdef inline uint8_t completed_order(State* state, uint32_t account, uint32_t position, bint is_hidden) noexcept:
    """The checks of a new order with its final price and quantity.  ``account`` and ``position`` are slots, or 0."""
    cdef const Command* command = &state.command
    cdef const Instrument* instrument = instrument_at(state, command.instrument)
    cdef uint8_t reason = 0
    cdef int64_t stop = stop_price(state, instrument), valued_at = 0
    if instrument.has_rules or position:
        valued_at = rules.valuation_price(
            state, instrument, command.side, command.price, stop, state.attributes.peg > FLOATING
        )
        reason = _limits_of_instrument(state, instrument, command, valued_at, command.quantity)
        if reason:
            return reason
    if state.attributes.trail and not stop:
        return INVALID_STOP_PRICE
    if state.conditions.type:
        reason = _conditions_of_new(state, instrument)
        if reason:
            return reason
    if state.attributes.oco_leg and not oco_leg(state):
        return INVALID_PARTNER
    if position:
        reason = _limits_of_position(state, position_at(state, position), command.side, valued_at, _added_by_new(state))
    # This counts the command for the account's rate, so it comes behind all that the order can break by itself.
    reason = reason or _limits_of_account(state, account_at(state, account), True)
    if instrument.assets.base and not reason:
        reason = _funds_of_new(state, instrument, account, position, stop)
    return reason or (0 if is_hidden else _post_only(state, instrument, command.side))


cdef inline uint8_t _form_of_new(const State* state) noexcept:
    """What the command breaks, whatever the state of the book is."""
    cdef const Command* command = &state.command
    if command.invalid:
        return _from_gateway(command)
    if command.flags and not _has_flags_of_new(command):
        return INVALID_FLAGS
    if not 0 < command.instrument < state.pools.instruments.used:
        return UNKNOWN_INSTRUMENT
    if not BUY <= command.side <= SELL:
        return INVALID_SIDE
    if not MARKET <= ord_type(command) <= STOP_LIMIT:
        return INVALID_ORD_TYPE
    if not _has_time_in_force(command, state.level):
        return INVALID_TIME_IN_FORCE
    if not _has_limit(command):
        if command.price:
            return PRICE_NOT_ALLOWED
    # A pegged order may have no price of its own.
    elif command.price <= 0 and (command.price or not state.attributes.peg):
        return PRICE_NEGATIVE if command.price else PRICE_ZERO
    if command.quantity <= 0:
        return QUANTITY_NEGATIVE if command.quantity else QUANTITY_ZERO
    if not command.cl_ord_id:
        return INVALID_CL_ORD_ID
    if state.attributes.type or is_stop(command) or time_in_force(command) == GTD:
        return _attributes(command, &state.attributes, state.time, state.level)
    return 0


cdef inline bint _has_flags_of_new(const Command* command) noexcept:
    cdef uint8_t others = command.flags & ~SELF_TRADE_BITS
    if others and not (others == POST_ONLY and ord_type(command) == LIMIT and _can_rest(command)):
        return False
    return self_trade(command) <= DECREMENT


cdef inline bint _has_time_in_force(const Command* command, int level) noexcept:
    if time_in_force(command) in (DAY, GTC, GTD):
        return True
    # A stop order waits, so it cannot be for now.
    if time_in_force(command) in (IOC, FOK):
        return not is_stop(command)
    if time_in_force(command) not in (AT_THE_OPENING, AT_THE_CLOSE):
        return False
    return ord_type(command) == LIMIT or (ord_type(command) == MARKET and level >= MARKET_AUCTIONS)


cdef inline uint8_t _attributes(const Command* command, const Attributes* given, int64_t time, int level) noexcept:
    if given.flags & ~VALID_ATTRIBUTE_FLAGS:
        return TERMS_NOT_ALLOWED if given.flags & BY_AMOUNT else INVALID_STOP_PRICE
    if given.flags & BY_AMOUNT and not _can_be_by_amount(command, given, level):
        return TERMS_NOT_ALLOWED
    if given.stop_price < 0 or is_stop(command) != (given.stop_price > 0):
        return INVALID_STOP_PRICE
    if not _has_valid_stop_flags(command, given, level):
        return INVALID_STOP_PRICE
    if given.trail > TRAIL_PERCENT or (given.trail and not is_stop(command)):
        return INVALID_STOP_PRICE
    if given.trail == TRAIL_PERCENT and given.stop_price >= pegs.WHOLE:
        return INVALID_STOP_PRICE
    if given.display < 0 or (given.display and not _can_rest(command)):
        return INVALID_DISPLAY_QUANTITY
    if _has_too_many_parts(command.quantity, given.display):
        return INVALID_DISPLAY_QUANTITY
    if not 0 <= min_quantity(given) <= command.quantity:
        return INVALID_MIN_QUANTITY
    # The minimum has to trade when the order comes, and neither of these does that.
    if min_quantity(given) and (is_stop(command) or command.flags & POST_ONLY):
        return INVALID_MIN_QUANTITY
    if given.expire_time <= time if time_in_force(command) == GTD else given.expire_time != 0:
        return INVALID_EXPIRE_TIME
    return 0 if _has_valid_peg(command, given) else INVALID_PEG


cdef inline bint _can_be_by_amount(const Command* command, const Attributes* given, int level) noexcept:
    cdef Attributes others = given[0]
    others.flags &= STOP_FLAGS
    if has_any(&others):
        return False
    if ord_type(command) == LIMIT:
        return time_in_force(command) == IOC and level >= LIMITED_AMOUNTS
    return ord_type(command) == MARKET and time_in_force(command) != FOK


cdef inline bint _has_valid_stop_flags(const Command* command, const Attributes* given, int level) noexcept:
    cdef uint8_t stop_flags = given.flags & STOP_FLAGS
    if stop_flags == TAKE_PROFIT:
        return is_stop(command) and not given.trail
    if stop_flags == ACTIVATION or (stop_flags == ACTIVATION | AFTER_LOSS and level >= LOSS_ACTIVATIONS):
        return given.trail and activation_price(given) > 0
    return not stop_flags


cdef inline bint _has_too_many_parts(int64_t quantity, int64_t display) noexcept:
    return display and (quantity - 1) // display >= MAX_PARTS


cdef inline bint _has_valid_peg(const Command* command, const Attributes* given) noexcept:
    if not given.peg:
        return not given.peg_offset
    if ord_type(command) != LIMIT or given.peg <= FLOATING:
        return ord_type(command) == LIMIT and pegs.is_peg(given.peg)
    # A floating order needs nothing for which it would have to be in the book.  Of two that meet, one has to take.
    if given.display or given.min_quantity or given.oco_leg or command.flags & POST_ONLY:
        return False
    return _lasts(command) and pegs.can_float(given.peg - FLOATING, given.peg_offset)


cdef inline bint _fits_phase(const State* state, int64_t phase) noexcept:
    """See matchengine.exchange.phases."""
    cdef uint8_t lasting = time_in_force(&state.command)
    if phase == CONTINUOUS and lasting != AT_THE_CLOSE:
        return lasting != AT_THE_OPENING
    if phase in (CLOSED, HALTED, DELISTED):
        return False
    if ord_type(&state.command) == MARKET:
        if state.level < MARKET_AUCTIONS or state.attributes.flags & BY_AMOUNT:
            return False
        if lasting == AT_THE_CLOSE and phase != CLOSING_AUCTION:
            return False
    # While orders are collected, nothing trades at once, and there are no best prices.
    if min_quantity(&state.attributes) or 0 < state.attributes.peg < FLOATING or lasting in (IOC, FOK):
        return False
    return lasting != AT_THE_OPENING or phase in (PRE_OPEN, OPENING_AUCTION)


# --- commands on open orders -----------------------------------------------------------------

cdef inline uint8_t amendment_as_sent(const State* state, const Order* order) noexcept:
    """A CANCEL, a REDUCE or a REPLACE, whose order has been found.  Only a REPLACE has further checks."""
    cdef const Command* command = &state.command
    if command.invalid:
        return _from_gateway(command)
    if command.orig_cl_ord_id != order.cl_ord_id:
        return ORDER_IDS_DIFFER
    if state.conditions.flags & (ONLY_NEW if order.cum else ONLY_PARTIALLY_FILLED):
        return WRONG_ORDER_STATUS
    if state.attributes.type and not _amends_stop_price(state):
        return TERMS_NOT_ALLOWED
    if command.type == REPLACE:
        return _form_of_replace(state, order)
    if command.flags:
        return INVALID_FLAGS
    if command.type == CANCEL:
        return 0
    if command.quantity <= 0:
        return QUANTITY_NEGATIVE if command.quantity else QUANTITY_ZERO
    return reduction(state, order, order.leaves - command.quantity)


cdef inline bint _amends_stop_price(const State* state) noexcept:
    cdef Attributes others = state.attributes
    others.stop_price = 0
    return state.command.type == REPLACE and state.level >= STOP_AMENDMENTS and not has_any(&others)


cdef inline int64_t _amended_total(const State* state, const Order* order, int64_t leaves) noexcept:
    """The quantity that the minimums hold for, or 0.  What fills have left may be less."""
    return leaves + order.cum if leaves > 0 and state.level >= AMENDED_MINIMUMS else 0


cdef inline uint8_t reduction(const State* state, const Order* order, int64_t leaves) noexcept:
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    cdef int64_t total = _amended_total(state, order, leaves)
    if 0 < total < instrument.rules[MIN_QUANTITY]:
        return QUANTITY_OUT_OF_LIMITS
    return AMOUNT_OUT_OF_LIMITS if 0 < <int128_t> order.price * total < instrument.rules[MIN_AMOUNT] else 0


cdef inline uint8_t _form_of_replace(const State* state, const Order* order) noexcept:
    cdef const Command* command = &state.command
    cdef const Terms* terms = terms_of(state, order)
    if self_trade(command) > DECREMENT:
        return INVALID_FLAGS
    if command.flags & KEEP_PRICE:
        if command.price:
            return PRICE_NOT_ALLOWED
    elif command.price <= 0:
        return PRICE_NEGATIVE if command.price else PRICE_ZERO
    if command.flags & KEEP_QUANTITY:
        if command.quantity:
            return QUANTITY_NOT_ALLOWED
    elif command.quantity <= 0:
        return QUANTITY_NEGATIVE if command.quantity else QUANTITY_ZERO
    elif command.flags & QUANTITY_IS_LEAVES and command.quantity > INT64_MAX - order.cum:
        return QUANTITY_OVERFLOW
    if command.flags & POST_ONLY and order.kind != DISPLAYED and terms.peg != FOR_CLOSE:
        return INVALID_FLAGS
    # Its sender cannot know whether a stop still waits, and has to name the prevention in case it does not.
    if order.kind == WAITING and self_trade(command) and state.level < LENIENT_CHANGES:
        return INVALID_FLAGS
    if takes_a_name(command) and names.find_order(state, command.account, command.cl_ord_id):
        return DUPLICATE_CL_ORD_ID
    # A market order stays one.
    if command.price and not order.price and not _is_floating(state, order):
        return PRICE_NOT_ALLOWED
    if state.attributes.type and (state.attributes.stop_price <= 0 or order.kind != WAITING or terms.distance):
        return INVALID_STOP_PRICE
    # One that has been reached queues at another price.
    return INVALID_STOP_PRICE if state.attributes.type and book.waits_for(state, order) != terms.stop_price else 0


cdef inline uint8_t replacement_terms(const State* state, const Order* order, int64_t leaves) noexcept:
    """Why the order cannot have the new stop price or ``leaves``, even if the REPLACE only reduces it."""
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    cdef const Terms* terms = terms_of(state, order)
    if state.conditions.flags & ONLY_LOWER and leaves >= order.leaves:
        return QUANTITY_INCREASED if leaves > order.leaves else QUANTITY_UNCHANGED
    if _is_refused_as_reached(state, instrument, state.attributes.stop_price, order.side, order.marks & TAKES_PROFIT):
        return STOP_PRICE_REACHED
    # An iceberg of an older level may have too many parts already.
    if _has_too_many_parts(leaves, terms.display) and leaves > order.leaves:
        return INVALID_DISPLAY_QUANTITY
    if terms.oco_leg and leaves > order.leaves and state.level >= MATCHED_LEGS:
        return INVALID_PARTNER
    return 0


cdef inline uint8_t completed_replacement(State* state, const Order* order, int64_t leaves) noexcept:
    """Why the instrument, its book or the account does not take the final price and quantity of a REPLACE."""
    cdef const Command* command = &state.command
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    cdef const Terms* terms = terms_of(state, order)
    cdef int64_t valued_at
    cdef uint8_t reason = 0
    if instrument.has_rules or order.position:
        valued_at = rules.valuation_price(
            state, instrument, order.side, command.price, state.attributes.stop_price or terms.stop_price,
            _is_floating(state, order),
        )
        reason = _limits_of_instrument(state, instrument, command, valued_at, _amended_total(state, order, leaves))
        reason = reason or _limits_of_position(
            state, position_at(state, order.position), order.side, valued_at, <int128_t> leaves - order.leaves
        )
    reason = reason or _limits_of_account(state, account_at(state, order.account), False)
    if order.balance and not reason:
        reason = _funds_of_replace(state, instrument, order, max(leaves, 0))
    return reason or (_post_only(state, instrument, order.side) if order.kind == DISPLAYED else 0)


cdef inline bint only_reduces(const State* state, const Order* order) noexcept:
    """Whether a REPLACE counts as a reduction: less quantity, and nothing else."""
    cdef const Command* command = &state.command
    if state.level < LENIENT_CHANGES or state.attributes.type or command.flags & LOSE_PLACE:
        return False
    return command.price == order.price and leaves_after(command, order) < order.leaves


cdef inline bint _is_floating(const State* state, const Order* order) noexcept:
    return order.kind == HIDDEN and pegs.is_peg(terms_of(state, order).peg)


# --- conditions ------------------------------------------------------------------------------

cdef inline uint8_t conditions(const State* state) noexcept:
    """Why a command with conditions is rejected before it looks for an order, or cancels one."""
    if not _has_right_conditions(&state.command, &state.conditions):
        return TERMS_NOT_ALLOWED
    cdef uint8_t reason = tally.excess(state, is_stop(&state.command))
    if reason or not state.conditions.flags & CANCEL_FIRST:
        return reason
    cdef const Account* account = account_at(state, names.find_account(state, state.command.account))
    cdef bint must_wait = _has_used_up_rate(account, state.time) and not state.conditions.flags & CANCEL_IF_TOO_FAST
    return _form_of_new(state) or _filters(state) or (TOO_FAST if must_wait else 0)


cdef inline bint _has_right_conditions(const Command* command, const Conditions* given) noexcept:
    """Whether each condition applies to the command."""
    cdef uint32_t statuses = ONLY_NEW | ONLY_PARTIALLY_FILLED, flags = given.flags
    if command.type != NEW and (given.max_orders or given.max_stop_orders or given.max_oco_pairs):
        return False
    if given.other_leg_price and not (command.type == NEW and is_stop(command) and given.other_leg_price > 0):
        return False
    if command.type == NEW and flags & CANCEL_FIRST:
        return not flags & ~(CANCEL_FIRST | ALLOW_CANCEL_FAILURE | CANCEL_IF_TOO_FAST | REJECT_IF_REACHED | statuses)
    if given.orig_cl_ord_id:
        return False
    if command.type == NEW:
        return not (flags & ~(LINKED | REJECT_IF_REACHED) or given.order_id)
    if command.type == REPLACE:
        return not flags & ~(LINKED | statuses | REJECT_IF_REACHED | ONLY_LOWER)
    return command.type in (CANCEL, REDUCE) and not flags & ~(LINKED | statuses)


cdef inline uint8_t _filters(const State* state) noexcept:
    """Why the instrument does not take a new order of a right form, whatever its book and the account have."""
    cdef Command known = state.command
    cdef const Instrument* instrument = instrument_at(state, known.instrument)
    if not _fits_phase(state, instrument.rules[PHASE]):
        return _fault_of_phase(state, instrument)
    # The book gives a pegged order its price, and one with an amount its quantity.
    known.price = 0 if state.attributes.peg else known.price
    known.quantity = 0 if state.attributes.flags & BY_AMOUNT else known.quantity
    return _limits_of_instrument(state, instrument, &known, known.price, known.quantity)


cdef inline uint8_t _conditions_of_new(const State* state, const Instrument* instrument) noexcept:
    """Why the last price, or the price of its other OCO leg, does not allow a new stop order."""
    cdef const Attributes* given = &state.attributes
    cdef int64_t stop = activation_price(given) if given.trail else given.stop_price, last = instrument.last_price
    cdef Command leg = state.command
    cdef uint8_t reason
    leg.price = state.conditions.other_leg_price
    if leg.price:
        reason = _limits_of_instrument(state, instrument, &leg, leg.price, leg.quantity)
        if reason:
            return reason
        if not (_comes_before(leg.side, stop, last) and _comes_before(leg.side, last or stop, leg.price)):
            return INVALID_LEG_PRICES
    cdef bint waits_for_profit = given.flags & STOP_FLAGS in (TAKE_PROFIT, ACTIVATION)
    return STOP_PRICE_REACHED if _is_refused_as_reached(state, instrument, stop, leg.side, waits_for_profit) else 0


cdef inline bint _comes_before(uint8_t side, int64_t price, int64_t other) noexcept:
    """Whether a price is below another one, or above it for a buy.  That also holds if one of them is 0, for none."""
    return not price or not other or key_of(side, price) < key_of(side, other)


cdef inline bint _is_refused_as_reached(
    const State* state, const Instrument* instrument, int64_t stop, uint8_t side, bint waits_for_profit
) noexcept:
    if not state.conditions.flags & REJECT_IF_REACHED:
        return False
    return not _comes_before(opposite(side) if waits_for_profit else side, stop, instrument.last_price)


# --- funds -----------------------------------------------------------------------------------

cdef inline uint8_t _funds_of_new(
    State* state, const Instrument* instrument, uint32_t account, uint32_t position, int64_t stop
) noexcept:
    cdef const Command* command = &state.command
    cdef uint128_t needed, leg = reserve.own_hold(state, oco_leg(state)) if state.attributes.oco_leg else <uint128_t> 0
    state.paying = position_at(state, position).paying[command.side]
    if not state.paying:
        state.paying = names.find_balance(state, account, names.paying_asset(instrument, command.side))
        if position:
            position_at(state, position).paying[command.side] = state.paying
    if command.side == SELL or (command.price and not state.attributes.flags & BY_AMOUNT) or stop:
        needed = money.hold(
            &instrument.assets, command.side, command.price or stop, command.quantity, book.first_rounding(state)
        )
    elif state.attributes.peg:
        return PRICE_ZERO  # it would follow the book to any price
    else:
        needed = _first_cost(state, instrument, account, command.quantity, max(book.first_rounding(state), 0))
    return _funds(state, larger(needed, leg), balance_at(state, state.paying).free + leg)


cdef inline uint128_t _first_cost(
    const State* state, const Instrument* instrument, uint32_t account, int64_t lots, int32_t prepaid
) noexcept:
    """A market buy or a buy by amount holds nothing, and buys while the money lasts.  It needs this much at first."""
    cdef int64_t price = instrument.last_price or (1 if state.level >= PAYABLE_ORDERS else 0)
    if rules.is_continuous(instrument):
        price = best_price(state, instrument, SELL)
    cdef uint128_t amount = money.amount_of(&instrument.assets, price, lots)
    return money.cost(&instrument.assets, amount, fee_rates.charged(state, instrument, account, TAKER_FEE), prepaid)


cdef inline int64_t new_hold_price(const State* state, const Order* order) noexcept:
    """That of an order behind a REPLACE that is no reduction."""
    cdef const Terms* terms = terms_of(state, order)
    return terms.hold_price and (state.attributes.stop_price or terms.stop_price)


cdef inline uint8_t _funds_of_replace(
    State* state, const Instrument* instrument, const Order* order, int64_t leaves
) noexcept:
    cdef int64_t price = state.command.price or new_hold_price(state, order)
    cdef uint128_t leg = reserve.leg_hold(state, order), held = larger(reserve.own_hold(state, order), leg)
    cdef uint128_t needed = larger(money.hold(&instrument.assets, order.side, price, leaves, order.fee_rounding), leg)
    if order.side == BUY and not price and leaves > order.leaves and state.level >= PAYABLE_ORDERS:
        needed = _first_cost(state, instrument, order.account, leaves, money.credited_to(state, order))
    return _funds(state, needed, balance_at(state, order.balance).free + held)


cdef inline uint8_t _funds(State* state, uint128_t needed, uint128_t available) noexcept:
    state.needed, state.available = needed, available
    return INSUFFICIENT_FUNDS if needed > available else 0


# --- limits ----------------------------------------------------------------------------------

cdef inline uint8_t _limits_of_instrument(
    const State* state, const Instrument* instrument, const Command* command, int64_t valued_at, int64_t total
) noexcept:
    """The minimums hold for the quantity ``total``, unless that is 0."""
    cdef const int64_t* rule = &instrument.rules[0]
    cdef int64_t price = command.price, quantity = command.quantity
    if rules.rounded(state, instrument, BUY, price) != price:
        return PRICE_OFF_TICK
    if price and (price < rule[LOW_PRICE] or _exceeds(price, rule[HIGH_PRICE])):
        return PRICE_OUT_OF_LIMITS
    if 0 < total < rule[MIN_QUANTITY] or (_exceeds(quantity, rule[MAX_QUANTITY]) and not state.is_unlimited):
        return QUANTITY_OUT_OF_LIMITS
    if 0 < <int128_t> price * total < rule[MIN_AMOUNT]:
        return AMOUNT_OUT_OF_LIMITS
    return AMOUNT_OUT_OF_LIMITS if _exceeds(<int128_t> valued_at * quantity, rule[MAX_AMOUNT]) else 0


cdef inline int64_t _added_by_new(const State* state) noexcept:
    """How much more can trade with the new order; only one of two OCO legs can."""
    if state.attributes.oco_leg and state.level >= LEGS_COUNT_ONCE:
        return max(state.command.quantity - oco_leg(state).leaves, 0)
    return state.command.quantity


cdef inline uint8_t _limits_of_position(
    const State* state, const Position* position, uint8_t side, int64_t valued_at, int128_t added
) noexcept:
    """``added`` is how much more the account would have open on the side."""
    cdef const Command* command = &state.command
    if _exceeds(command.quantity, position.max_order_quantity) and not state.is_unlimited:
        return QUANTITY_OUT_OF_LIMITS
    if _exceeds(<int128_t> valued_at * command.quantity, position.max_order_notional) and not state.is_unlimited:
        return AMOUNT_OUT_OF_LIMITS
    if not position.max_position or state.is_cleared:
        return 0
    if state.level >= LEGS_COUNT_ONCE:
        added -= position.counted_twice[side]
    cdef Sum held = difference(&position.lots[side], &position.lots[opposite(side)])
    # Open orders have at most 93 bits.  After changes to smaller lots, a position may have so many more that only its
    # sign counts.
    cdef int64_t top = <int64_t> (held.low >> 64) >> 40
    if top != <int64_t> held.high or not -1 <= top <= 0:
        return 0 if <int64_t> held.high < 0 else POSITION_OUT_OF_LIMITS
    return POSITION_OUT_OF_LIMITS if <int128_t> (held.low + position.open[side]) + added > position.max_position else 0


cdef inline uint8_t _limits_of_account(const State* state, Account* account, bint is_new) noexcept:
    if account.is_blocked:
        return ACCOUNT_BLOCKED
    # In a contract, the clearing house decides what a frozen account may do.
    if account.is_frozen and not state.is_cleared:
        return ACCOUNT_FROZEN
    if state.is_unlimited:
        return 0
    if is_new and _exceeds(account.open_orders + account.outside_orders + 1, account.max_orders):
        return TOO_MANY_ORDERS
    return count_message(account, state.time)


cdef inline uint8_t count_message(Account* account, int64_t time) noexcept:
    if not account.max_rate:
        return 0
    if _has_used_up_rate(account, time):
        return TOO_FAST
    if account.second != time // A_SECOND:
        account.second, account.rate = time // A_SECOND, 0
    account.rate += 1
    return 0


cdef inline bint _has_used_up_rate(const Account* account, int64_t time) noexcept:
    """In whole seconds, because a window that slides would need the time of every command."""
    return 0 < account.max_rate <= account.rate and account.second == time // A_SECOND


cdef inline bint _exceeds(int128_t value, int64_t limit) noexcept:
    """The limit 0 stands for none."""
    return limit and value > limit


cdef inline bint is_one_too_many(const State* state, uint32_t account) noexcept:
    """Accounts are never forgotten, because their reports are numbered without gaps.  So their number has a limit."""
    if state.listed_accounts < MAX_ACCOUNTS:
        return False
    return not 0 < account_at(state, account).rank <= MAX_ACCOUNTS


# --- post-only -------------------------------------------------------------------------------

cdef inline bint would_take(const State* state, const Instrument* instrument, uint8_t side) noexcept:
    """Hidden orders do not count, or the answer would tell where they are.  They give way to the order."""
    return level_met(state, instrument, side, key_of(side, state.command.price)) and rules.is_continuous(instrument)


cdef inline uint8_t _post_only(const State* state, const Instrument* instrument, uint8_t side) noexcept:
    return POST_ONLY_WOULD_TRADE if state.command.flags & POST_ONLY and would_take(state, instrument, side) else 0


# --- other commands --------------------------------------------------------------------------

cdef inline uint8_t cancel_all(const State* state, uint32_t account) noexcept:
    cdef const Command* command = &state.command
    cdef Attributes others = state.attributes
    cdef uint8_t reason = _address(state, True)
    if reason:
        return reason
    if command.side > SELL:
        return INVALID_SIDE
    # With attributes, it takes effect later, and only for a whole account.
    others.expire_time = 0
    if others.type and (command.instrument or command.side or has_any(&others)):
        return TERMS_NOT_ALLOWED
    if not 0 <= state.attributes.expire_time <= INT64_MAX - state.time:
        return INVALID_EXPIRE_TIME
    if _is_delisted(state):
        return INSTRUMENT_DELISTED
    if state.is_from_operator:
        return 0 if command.instrument else UNKNOWN_INSTRUMENT
    # An account beyond the limit, which machine level 1 has let in, can still cancel at once.
    if is_one_too_many(state, account) and (others.type or not account_at(state, account).rank):
        return TOO_MANY_ACCOUNTS
    return 0


cdef inline uint8_t set_rule(const State* state) noexcept:
    """A price step is checked later, against those that there are."""
    cdef uint8_t reason = _address(state, False)
    if reason:
        return reason
    cdef const Instrument* instrument = instrument_at(state, state.command.instrument)
    if not _is_rule(state, instrument):
        return INVALID_RULE
    if _is_delisted(state):
        return INSTRUMENT_DELISTED
    cdef bint ends_halt = setting(&state.command) == PHASE and setting_value(&state.command) != HALTED
    return PAST_CLOSING_TIME if ends_halt and rules.has_ended(state, instrument) else 0


cdef inline uint8_t set_limit(const State* state, uint32_t account) noexcept:
    cdef uint8_t reason = _address(state, True)
    if reason:
        return reason
    if not _is_limit(state):
        return INVALID_LIMIT
    if _is_delisted(state):
        return INSTRUMENT_DELISTED
    return TOO_MANY_ACCOUNTS if is_one_too_many(state, account) else 0


cdef inline bint _is_limit(const State* state) noexcept:
    """Whether the command can set its limit to its value.  An account can have the rates that its instrument could."""
    cdef uint8_t limit = setting(&state.command)
    cdef int64_t value = setting_value(&state.command)
    cdef int64_t most = 1 if limit == BLOCKED else UINT32_MAX if limit == GROUP else INT64_MAX
    cdef int fee = fee_rates.replaced_rule(limit)
    if not state.command.instrument:
        return BLOCKED <= limit <= MAX_RATE and 0 <= value <= most
    if fee and state.level >= ACCOUNT_FEES:
        return value == NO_OWN_RATE or fits_assets(instrument_at(state, state.command.instrument), fee, value)
    return MAX_ORDER_QUANTITY <= limit <= MAX_POSITION and value >= 0


cdef inline bint _is_rule(const State* state, const Instrument* instrument) noexcept:
    cdef uint8_t rule = setting(&state.command)
    cdef int64_t value = setting_value(&state.command)
    if rule in (MAKER_FEE, TAKER_FEE):
        return fits_assets(instrument, rule, value)
    if rule in (CALENDAR, END_DAY):
        return state.level >= TRADING_DAYS and (value == 1 or (value == 0 and rule == CALENDAR))
    if rule == CLOSES_AT:
        return state.level >= CLOSING_TIMES and value >= 0
    if CONTINUOUS_AT <= rule <= CLOSED_AT and value and instrument.rules[CALENDAR]:
        return False
    return rule == PRICE_STEP or 0 <= value <= _max_of(&state.command)


cdef inline bint fits_assets(const Instrument* instrument, int fee, int64_t rate) noexcept:
    """Only fees in the quote asset can be rebates, and holds cover no rate above the highest."""
    if instrument.assets.base and not instrument.assets.is_fee_received:
        return (-money.MILLION if fee == MAKER_FEE else 0) <= rate <= instrument.assets.max_fee
    return 0 <= rate <= money.MILLION


cdef inline int64_t _max_of(const Command* command) noexcept:
    """The highest value of the rule that a command sets, or -1 if it cannot set it so."""
    cdef uint8_t rule = setting(command)
    cdef int64_t phase = setting_value(command)
    if rule == PHASE:
        if phase in (CONTINUOUS, PRE_OPEN, OPENING_AUCTION, CLOSING_AUCTION, CLOSED, HALTED, VOLATILITY_AUCTION):
            return phase
    elif rule in (POSITIONS, PRO_RATA, REPRICE_POST_ONLY, TOP_ORDER, ANONYMOUS, CANCEL_BEYOND_BAND):
        return 1
    elif rule in (CONTINUOUS_AT, PRE_OPEN_AT, OPENING_AUCTION_AT, CLOSING_AUCTION_AT, CLOSED_AT):
        return A_DAY
    elif rule == PRICE_DIGITS:
        return MAX_DIGITS
    elif LOW_PRICE <= rule <= AUCTION_TIME or rule in (MIN_SHARE, REFRESH_SEED, STATIC_BAND, REFERENCE_PRICE):
        return INT64_MAX
    return -1


cdef inline uint8_t _address(const State* state, bint may_be_for_all) noexcept:
    """What these commands have in common; the instrument 0 stands for all."""
    cdef const Command* command = &state.command
    if command.invalid:
        return _from_gateway(command)
    if command.flags:
        return INVALID_FLAGS
    if command.instrument >= state.pools.instruments.used or not (command.instrument or may_be_for_all):
        return UNKNOWN_INSTRUMENT
    return 0


cdef inline bint _is_delisted(const State* state) noexcept:
    return instrument_at(state, state.command.instrument).rules[PHASE] == DELISTED


cdef inline uint8_t _from_gateway(const Command* command) noexcept:
    """Why a gateway has refused the command."""
    if command.invalid == ACCOUNT_NOT_GRANTED or (command.invalid < 64 and GATEWAY_REASONS >> command.invalid & 1):
        return command.invalid
    return UNKNOWN_COMMAND
