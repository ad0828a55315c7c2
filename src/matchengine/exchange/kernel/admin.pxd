# What the engine changes between batches: instruments, the feature level, the time, and money.

from cpython.bytes cimport PyBytes_AsString
from libc.stdint cimport INT64_MAX, int64_t, uint32_t

from matchengine.exchange.kernel cimport book, fee_rates, load, names, rules
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport next_member
from matchengine.exchange.kernel.pool cimport take_blank_row
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *


cdef inline uint32_t add_instrument(State* state) except 0:
    """Returns its number.  It has no row for its rules yet."""
    make_room(state)
    cdef uint32_t number = take_blank_row(&state.pools.instruments)
    instrument_at(state, number).number = number
    rules.use_rules(state, instrument_at(state, number), NO_RULES)
    rules.add_to_listed(state, instrument_at(state, number))
    return number


cdef inline int open_book(State* state, uint32_t predecessor) except -1:
    cdef uint32_t number = add_instrument(state)
    rules.own_rules(state, number)
    if predecessor:
        instrument_at(state, number).sequence = names.instrument(state, predecessor).sequence
    return 0


cdef inline int raise_level(State* state, int level, int64_t time) except -1:
    cdef uint32_t number
    cdef int before = state.level
    # Nodes know more or less of the open orders, depending on their last restore.  From now on all know the same.
    if before < RECORDED_ORDERS <= level:
        load.describe_all(state, time)
    if before < TRADING_DAYS <= level:
        _renew_statistics(state, time, time)
    state.level, state.time = level, time
    if before < TRADING_DAYS <= level:
        for number in range(1, state.pools.instruments.used):
            rules.plan_day_end(state, instrument_at(state, number))
    for number in range(1, state.pools.instruments.used):
        rules.adopt_reference(state, instrument_at(state, number))
    return 0


cdef inline void turn_back(State* state, int64_t time, int64_t by) noexcept:
    """Set back the time of the books and the instruments, but not the timers of accounts."""
    cdef Instrument* instrument
    cdef uint32_t number
    state.time = time
    _renew_statistics(state, time + by, time)
    for number in range(1, state.pools.instruments.used):
        instrument = instrument_at(state, number)
        if instrument.rules[AUCTION_END]:
            instrument.rules[AUCTION_END] = max(instrument.rules[AUCTION_END] - by, 1)
        rules.plan(state, instrument)
        # The closing time may not have been carried out yet.  To do so twice changes nothing.
        if rules.has_ended(state, instrument):
            rules.set_rule(state, instrument, DUE, instrument.rules[CLOSES_AT])


cdef inline list earlier_timers(const State* state, int64_t by):
    """The slot of each account with a timer, and the time that it gets."""
    cdef uint32_t slot = best_level(state, &state.timers).first
    timers = []
    while slot:
        timers.append((entry_at(state, slot).subject, max(book.key_of_entry(state, slot) - by, 1)))
        slot = next_member(&state.pools.ladders, &entry_at(state, slot).place)
    return timers


cdef inline void _renew_statistics(State* state, int64_t time, int64_t now) noexcept:
    cdef uint32_t number
    for number in range(1, state.pools.instruments.used):
        rules.renew_statistics(state, instrument_at(state, number), time, now)


# --- money -----------------------------------------------------------------------------------

cdef inline int set_assets(State* state, uint32_t instrument, assets) except -1:
    names.open_asset(state, max(assets.base, assets.quote))
    cdef uint32_t fee_account = names.open_account(state, assets.fee_account)
    names.listed_account(state, fee_account)
    names.instrument(state, instrument).assets = Assets(
        assets.base, assets.quote, fee_account, assets.is_fee_received, assets.max_fee,
        _sum(assets.base_per_lot).low, _sum(assets.quote_per_amount).low,
    )
    return 0


cdef inline int post(State* state, uint32_t account, uint32_t asset, free_change, reserved_change) except -1:
    names.open_asset(state, asset)
    cdef uint32_t slot = names.add_balance(state, names.open_account(state, account), asset)
    cdef uint128_t free = _sum(free_change).low, reserved = _sum(reserved_change).low
    cdef Balance* balance = balance_at(state, slot)
    balance.free += free
    balance.reserved += reserved
    balance.locked += reserved
    return 0


cdef inline int set_position(State* state, uint32_t slot, position) except -1:
    cdef Position* row = position_at(state, slot)
    row.lots[BUY], row.notionals[BUY] = _sum(position.bought), _sum(position.bought_amount)
    row.lots[SELL], row.notionals[SELL] = _sum(position.sold), _sum(position.sold_amount)
    row.fees, row.fee_rounding, row.quote_fees = _sum(position.fees), position.fee_rounding, _sum(position.quote_fees)
    row.max_order_quantity, row.max_order_notional = position.max_order_quantity, position.max_order_amount
    row.max_position = position.max_position
    row.base_fees, row.has_base_fees = _sum(position.base_fees), position.has_base_fees
    fee_rates.set_own(state, row, MAKER_FEE, NO_OWN_RATE if position.maker_fee is None else position.maker_fee)
    fee_rates.set_own(state, row, TAKER_FEE, NO_OWN_RATE if position.taker_fee is None else position.taker_fee)
    return 0


cdef inline Sum _sum(number) except *:
    cdef bytes packed = number.to_bytes(sizeof(Sum), "little", signed=True)
    return (<const Sum*> PyBytes_AsString(packed))[0]


# --- other units -----------------------------------------------------------------------------

cdef inline int replace(State* state, uint32_t old, dict converted, list steps, ticks, lots, int64_t time) except -1:
    """List an instrument in the place of ``old``, with rules and price steps that are in the new units already.

    ``ticks`` and ``lots`` are ratios, as pairs of a numerator and a denominator.
    """
    cdef uint32_t number = state.pools.instruments.used
    cdef int rule
    open_book(state, old)
    cdef Instrument* before = instrument_at(state, old)
    cdef Instrument* new = instrument_at(state, number)
    for rule in range(RULES):
        rules.set_rule(state, new, rule, converted.get(rule, before.rules[rule]))
    for start, step in steps:
        rules.add_step(state, new, start, step)
    cdef Statistics day = rules.statistics_at(state, before, time)
    new.last_price = _near(before.last_price, ticks)
    new.statistics = Statistics(
        time // A_DAY, _near(day.open, ticks), _near(day.high, ticks), _near(day.low, ticks), _near(day.volume, lots)
    )
    new.newest_position, before.newest_position = before.newest_position, 0
    rules.delist(state, before)
    return 0


cdef inline object exact(value, ratio):
    """A number in other units, or -1 if it has a fraction there, or is too large."""
    whole, rest = divmod(value * ratio[0], ratio[1])
    return -1 if rest or whole > INT64_MAX else whole


cdef inline object _near(value, ratio):
    """The nearest number in other units that is possible; only 0 becomes 0."""
    if not value:
        return value
    numerator, denominator = ratio
    nearest = (2 * value * numerator + denominator) // (2 * denominator)
    return min(max(nearest, 1), INT64_MAX)
