# The rules of an instrument: the prices that orders may have, its bands, its phases, and its day.

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t
from libc.string cimport memcpy

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.pool cimport free_row, row_at, take_blank_row, take_row
from matchengine.exchange.kernel.state cimport *


cdef inline void set_rule(State* state, Instrument* instrument, int rule, int64_t value) noexcept:
    """Set a value, without any effect on orders."""
    if rule == ANONYMOUS:
        state.anonymous_instruments += value - instrument.rules[ANONYMOUS]
    elif rule in (DUE, DAY_END) and value != instrument.rules[rule]:
        state.first_due = -1
    elif rule == PHASE and value == DELISTED:
        _remove_from_listed(state, instrument)
    instrument.rules[rule] = value
    instrument.has_rules = True


cdef inline void delist(State* state, Instrument* instrument) noexcept:
    """Drop all rules; the phase never changes any more."""
    cdef int rule
    # Nothing would ever end this day.
    if _has_sessions(state, instrument):
        clear_statistics(instrument)
    for rule in range(RULES):
        set_rule(state, instrument, rule, 0)
    _remove_from_listed(state, instrument)
    _drop_tick_table(state, instrument)
    if instrument.rule_row > DELISTED_RULES:
        free_row(&state.pools.rules, instrument.rule_row)
    use_rules(state, instrument, DELISTED_RULES)


cdef inline void use_rules(State* state, Instrument* instrument, uint32_t slot) noexcept:
    instrument.rule_row = slot
    instrument.rules = rules_at(state, slot)


cdef inline int own_rules(State* state, uint32_t number) except -1:
    """Give an instrument a copy of the rules that it shares, if it does; outside a batch."""
    make_room(state)
    cdef Instrument* instrument = instrument_at(state, number)
    cdef uint32_t slot
    if instrument.rule_row <= DELISTED_RULES:
        slot = take_row(&state.pools.rules)
        memcpy(rules_at(state, slot), instrument.rules, sizeof(Rules))
        use_rules(state, instrument, slot)
    return 0


cdef inline void add_to_listed(State* state, Instrument* instrument) noexcept:
    instrument.older = state.newest_instrument
    if instrument.older:
        instrument_at(state, instrument.older).newer = instrument.number
    else:
        state.oldest_instrument = instrument.number
    state.newest_instrument = instrument.number


cdef inline void _remove_from_listed(State* state, const Instrument* instrument) noexcept:
    if instrument.older:
        instrument_at(state, instrument.older).newer = instrument.newer
    else:
        state.oldest_instrument = instrument.newer
    if instrument.newer:
        instrument_at(state, instrument.newer).older = instrument.older
    else:
        state.newest_instrument = instrument.older


# --- prices ----------------------------------------------------------------------------------

cdef inline bint add_step(State* state, Instrument* instrument, int64_t start, int64_t step) noexcept:
    """Let a step hold from a price on; 0 from 0 on removes all.  False, and no change, if that cannot be."""
    if not step and not start:
        _drop_tick_table(state, instrument)
        return True
    cdef TickTable* table = tick_table_of(state, instrument)
    cdef PriceStep last = table.steps[table.count - 1] if table.count else PriceStep(-1, 1)
    # Where a range begins, both steps must allow the price.  Otherwise rounding could lead from one into the other.
    if table.count == MAX_RANGES or step <= 0 or start <= last.start or start % step or start % last.step:
        return False
    if not instrument.tick_table:
        instrument.tick_table = take_blank_row(&state.pools.tick_tables)
        table = tick_table_of(state, instrument)
    table.steps[table.count] = PriceStep(start, step)
    table.count += 1
    instrument.has_rules = True
    return True


cdef inline void _drop_tick_table(State* state, Instrument* instrument) noexcept:
    if instrument.tick_table:
        free_row(&state.pools.tick_tables, instrument.tick_table)
        instrument.tick_table = 0


cdef inline int64_t rounded(const State* state, const Instrument* instrument, uint8_t side, int64_t price) noexcept:
    """The next price that is on a step, downwards for a buy; 0 if there is none."""
    if not instrument.tick_table and not instrument.rules[PRICE_DIGITS]:
        return price
    cdef int64_t step = _step_at(state, instrument, price), beyond = price % step
    if not beyond or side == BUY:
        return price - beyond
    return price + (step - beyond) if step - beyond <= INT64_MAX - price else 0


cdef inline int64_t allowed(const State* state, const Instrument* instrument, uint8_t side, int64_t price) noexcept:
    """The next price, no better for the other side, that is on a step and within the limits; 0 if there is none."""
    cdef int64_t low = instrument.rules[LOW_PRICE], high = instrument.rules[HIGH_PRICE] or INT64_MAX
    price = rounded(state, instrument, side, min(price, high) if side == BUY else max(price, low))
    return price if low <= price <= high else 0


cdef inline int64_t banded(const Instrument* instrument, uint8_t side, int64_t key, int64_t last_price) noexcept:
    """The key up to which both bands let an order with the limit ``key`` trade."""
    key = within(side, key, instrument.rules[REFERENCE_PRICE], instrument.rules[STATIC_BAND])
    return within(side, key, last_price, instrument.rules[BAND])


cdef inline bint lacks_reference(const State* state, const Instrument* instrument) noexcept:
    """Whether a static band has to find its own reference price."""
    return instrument.rules[STATIC_BAND] and not instrument.rules[REFERENCE_PRICE] and state.level >= ADOPTED_REFERENCES


cdef inline void adopt_reference(const State* state, Instrument* instrument) noexcept:
    """Give such a band the last price, if there is one."""
    if lacks_reference(state, instrument):
        instrument.rules[REFERENCE_PRICE] = instrument.last_price


cdef inline int64_t within(uint8_t side, int64_t key, int64_t middle, int64_t distance) noexcept:
    """The same for one distance from a price; it does not hold if either is 0."""
    if not distance or not middle or (side == BUY and middle > INT64_MAX - distance):
        return key
    return max(key, key_of(side, middle) - distance)


cdef inline bint cancels_outliers(const State* state, const Instrument* instrument) noexcept:
    """Whether a maker beyond the band ends when a taker meets it."""
    return instrument.rules[CANCEL_BEYOND_BAND] and state.level >= CANCELLED_OUTLIERS


cdef inline int64_t valuation_price(
    const State* state, const Instrument* instrument, uint8_t side, int64_t limit, int64_t stop_price, bint is_floating
) noexcept:
    """The price at which an order is held to the largest notionals, or 0.

    Hidden orders never count, or a rejection would tell where they are.
    """
    if side == BUY and limit:
        return limit
    if stop_price:
        return max(limit, stop_price)
    if side == BUY and is_floating:
        return INT64_MAX  # it would follow the book to any price
    cdef int64_t best = best_price(state, instrument, opposite(side))
    # While orders are collected, the best bid may be far from any price that trades.
    if not is_continuous(instrument) or (is_floating and not best):
        return max(limit, instrument.last_price)
    if side == SELL and cancels_outliers(state, instrument):
        best = -banded(instrument, BUY, -best, instrument.last_price)
    return max(limit, best)


cdef inline int64_t largest_notional(const State* state, const Order* order) noexcept:
    """The lower one of the limits of its instrument and its account, or 0."""
    if state.is_unlimited:
        return 0
    cdef int64_t own = position_at(state, order.position).max_order_notional
    return lower_of(instrument_at(state, order.instrument).rules[MAX_AMOUNT], own)


cdef inline int64_t within_notional(const State* state, const Order* order, int64_t price) noexcept:
    """How much of an order that allows at a price."""
    cdef int64_t most = largest_notional(state, order)
    return min(most // price, order.leaves) if most else order.leaves


cdef inline int64_t highest_price(const State* state, const Order* order) noexcept:
    """The highest price at which an order is within that."""
    cdef int64_t most = largest_notional(state, order)
    return most // order.leaves if most else INT64_MAX


cdef inline int64_t _step_at(const State* state, const Instrument* instrument, int64_t price) noexcept:
    """A tick table counts before a number of digits."""
    cdef int64_t step = 1, digits = instrument.rules[PRICE_DIGITS]
    cdef const TickTable* table = tick_table_of(state, instrument)
    cdef uint32_t at
    for at in range(table.count):
        if table.steps[at].start <= price:
            step = table.steps[at].step
    while price and not table.count:
        price //= 10
        digits -= 1
        if digits < 0:
            step *= 10
    return step


# --- phases ----------------------------------------------------------------------------------

cdef inline bint is_continuous(const Instrument* instrument) noexcept:
    return instrument.rules[PHASE] == CONTINUOUS


cdef inline bint is_shut(const Instrument* instrument) noexcept:
    """Whether orders can only be canceled or reduced."""
    return instrument.rules[PHASE] in (CLOSED, HALTED, DELISTED)


cdef inline void set_phase(State* state, Instrument* instrument, int64_t phase) noexcept:
    """Note the new phase, and when it ends if it does so by itself."""
    if state.is_recorded and phase != instrument.rules[PHASE]:
        (<Change*> row_at(&state.pools.phases, take_row(&state.pools.phases)))[0] = Change(instrument.number, phase)
    if instrument.rules[PHASE] == CLOSED != phase and state.level >= TRADING_DAYS:
        clear_statistics(instrument)
    set_rule(state, instrument, PHASE, phase)
    # Without a time, the auction lasts until a command ends it.
    cdef int64_t lasts = instrument.rules[AUCTION_TIME] if phase == VOLATILITY_AUCTION else 0
    set_rule(state, instrument, AUCTION_END, state.time + lasts if 0 < lasts <= INT64_MAX - state.time else 0)
    plan(state, instrument)


cdef inline void plan(State* state, Instrument* instrument) noexcept:
    """Note when the phase changes next by itself, and when the day ends."""
    cdef int64_t due = instrument.rules[AUCTION_END]
    cdef int rule
    for rule in range(CONTINUOUS_AT, CLOSED_AT + 1):
        due = lower_of(due, _next_time(instrument.rules[rule], state.time))
    if not has_ended(state, instrument):
        due = lower_of(due, instrument.rules[CLOSES_AT])
    set_rule(state, instrument, DUE, due)
    plan_day_end(state, instrument)


cdef inline bint has_ended(const State* state, const Instrument* instrument) noexcept:
    """Whether the closing time has come."""
    return 0 < instrument.rules[CLOSES_AT] <= state.time


cdef inline bint must_end(const State* state, const Instrument* instrument) noexcept:
    """Whether it is also still to be carried out: after that, DUE is later, or 0."""
    return has_ended(state, instrument) and 0 < instrument.rules[DUE] <= instrument.rules[CLOSES_AT]


cdef inline int64_t due_time(const Instrument* instrument) noexcept:
    return lower_of(instrument.rules[DUE], instrument.rules[DAY_END])


cdef inline Instrument* first_due(State* state) noexcept:
    """The instrument whose phase or day ends next, of several the one with the lowest number; or row 0."""
    cdef uint32_t number = state.oldest_instrument, visited = 0
    cdef int64_t due
    # A search is enough, because phases change only a few times a day.
    if state.first_due < 0:
        state.first_due = 0
        while number:
            due = due_time(instrument_at(state, number))
            if due and (not state.first_due or due < due_time(instrument_at(state, state.first_due))):
                state.first_due = number
            number = instrument_at(state, number).newer
            visited += 1
        state.work -= visited // 16
    return instrument_at(state, state.first_due)


cdef inline int64_t due_phase(const Instrument* instrument, int64_t time) noexcept:
    """The latest phase that should have begun; earlier ones have passed while there was no leader."""
    if instrument.rules[PHASE] == HALTED:
        return HALTED  # only a command ends it
    cdef int64_t phase = CONTINUOUS, at
    cdef int64_t latest = instrument.rules[AUCTION_END] if instrument.rules[AUCTION_END] <= time else 0
    cdef int rule
    for rule in range(CONTINUOUS_AT, CLOSED_AT + 1):
        at = _last_time(instrument.rules[rule], time)
        if instrument.rules[rule] and at >= instrument.rules[DUE] and at >= latest:
            latest, phase = at, rule - CONTINUOUS_AT
    return phase


cdef inline int64_t _next_time(int64_t of_day, int64_t time) noexcept:
    """0 for none.  If a leader's clock is far ahead, the next day may exceed 64 bits."""
    return _last_time(of_day, time) + A_DAY if of_day and time <= INT64_MAX - 2 * A_DAY else 0


cdef inline int64_t _last_time(int64_t of_day, int64_t time) noexcept:
    """The last time up to ``time`` at which it was so long after midnight."""
    cdef int64_t since = time % A_DAY - of_day
    return time - (since if since >= 0 else since + A_DAY)


# --- the trading day -------------------------------------------------------------------------

cdef inline int64_t next_midnight(int64_t time) noexcept:
    return (time // A_DAY + 1) * A_DAY if time <= INT64_MAX - A_DAY else INT64_MAX


cdef inline void plan_day_end(State* state, Instrument* instrument) noexcept:
    cdef int64_t end = 0
    if state.level < TRADING_DAYS:
        return
    if not _has_sessions(state, instrument):
        # Nothing has to happen at midnight but to orders.
        end = next_midnight(state.time) if instrument.day_orders and state.time < INT64_MAX else 0
    elif not instrument.rules[CALENDAR]:
        end = _next_time(instrument.rules[CLOSED_AT], state.time)
    if end != instrument.rules[DAY_END]:
        set_rule(state, instrument, DAY_END, end)


cdef inline bint is_close_due(const State* state, const Instrument* instrument) noexcept:
    """Nothing but a command ends a halt."""
    cdef bint closes = instrument.is_closing if instrument.rules[CALENDAR] else instrument.rules[CLOSED_AT] != 0
    return closes and 0 < instrument.rules[DAY_END] <= state.time and instrument.rules[PHASE] != HALTED


cdef inline Statistics statistics_at(const State* state, const Instrument* instrument, int64_t time) noexcept:
    """Without sessions, they end at midnight."""
    if _has_sessions(state, instrument) or instrument.statistics.day == time // A_DAY:
        return instrument.statistics
    return Statistics(0, 0, 0, 0, 0)


cdef inline void renew_statistics(const State* state, Instrument* instrument, int64_t time, int64_t now) noexcept:
    """Let the statistics of one time be those of another."""
    instrument.statistics = statistics_at(state, instrument, time)
    instrument.statistics.day = now // A_DAY


cdef inline void clear_statistics(Instrument* instrument) noexcept:
    instrument.statistics = Statistics(0, 0, 0, 0, 0)


cdef inline bint _has_sessions(const State* state, const Instrument* instrument) noexcept:
    return (instrument.rules[CLOSED_AT] or instrument.rules[CALENDAR]) and state.level >= TRADING_DAYS
