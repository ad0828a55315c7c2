# The stage that sets aside what an order needs before it can trade: its hold, and its part in the account's limits.
#
# Rules of this file.  All that a hold depends on changes only here, so counts and balances are right at every moment.

from libc.stdint cimport int32_t, int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport money
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport int128_t, uint128_t
from matchengine.exchange.kernel.state cimport *


cdef inline void count(State* state, Order* order, uint32_t position) noexcept:
    """Count a new order for its account, and for its position unless that is 0."""
    cdef Account* account = account_at(state, order.account)
    order.older, order.newer = account.newest_order, 0
    order_at(state, order.older).newer = account.newest_order = slot_of(state, order)
    account.open_orders += 1
    attach(state, order, position)


cdef inline void attach(State* state, Order* order, uint32_t position) noexcept:
    """Count an order for a position, if it was not counted for any."""
    order.position = position
    if position:
        position_at(state, position).open[order.side] += order.leaves
        count_pair(state, order, 1)


cdef inline void count_pair(State* state, const Order* order, int sign) noexcept:
    """Add what an order and its OCO leg have in common to their position, or take it out."""
    if not order.terms or not order.position:
        return
    cdef const Order* leg = order_at(state, terms_of(state, order).oco_leg)
    if leg.position:
        position_at(state, leg.position).counted_twice[leg.side] += <int128_t> (sign * min(order.leaves, leg.leaves))


cdef inline void resize(State* state, Order* order, int64_t leaves) noexcept:
    resize_after_fee(state, order, leaves, order.fee_rounding)


cdef inline void resize_after_fee(State* state, Order* order, int64_t leaves, int32_t fee_rounding) noexcept:
    if order.position:
        position_at(state, order.position).open[order.side] += <int128_t> (leaves - order.leaves)
    _unlock(state, order)
    count_pair(state, order, -1)
    order.leaves, order.fee_rounding = leaves, fee_rounding
    count_pair(state, order, 1)
    lock(state, order)


cdef inline void release(State* state, Order* order) noexcept:
    """Count an order no more."""
    cdef Account* account = account_at(state, order.account)
    resize(state, order, 0)
    order_at(state, order.older).newer = order.newer
    if order.newer:
        order_at(state, order.newer).older = order.older
    else:
        account.newest_order = order.older
    account.open_orders -= 1


# --- holds -----------------------------------------------------------------------------------

cdef inline uint128_t own_hold(const State* state, const Order* order) noexcept:
    """What an order would hold without an OCO leg; 0 for row 0."""
    if not order.balance or order.marks & HOLDS_NOTHING:
        return 0
    cdef int64_t price = order.price or terms_of(state, order).hold_price
    cdef const Assets* assets = &instrument_at(state, order.instrument).assets
    return money.hold(assets, order.side, price, order.leaves, order.fee_rounding)


cdef inline uint128_t leg_hold(const State* state, const Order* order) noexcept:
    return own_hold(state, order_at(state, terms_of(state, order).oco_leg))


cdef inline void lock(State* state, const Order* order) noexcept:
    """Begin the hold of an order that has all its terms."""
    if order.balance:
        _move(balance_at(state, order.balance), _beyond_leg(state, order))


cdef inline void reprice(State* state, Order* order, int64_t price, int64_t hold_price) noexcept:
    """Only an order with terms can have a hold price."""
    _unlock(state, order)
    order.price = price
    if order.terms:
        terms_of(state, order).hold_price = hold_price
    lock(state, order)


cdef inline void end_hold(State* state, Order* order) noexcept:
    """Free the hold of an order that ends within this command."""
    _unlock(state, order)
    order.marks |= HOLDS_NOTHING


cdef inline void end_hold_of_leg(State* state, const Order* order) noexcept:
    """Its cancel is reported later, but a fill may need the money now."""
    if terms_of(state, order).oco_leg:
        end_hold(state, order_at(state, terms_of(state, order).oco_leg))


cdef inline void _unlock(State* state, const Order* order) noexcept:
    if order.balance:
        _move(balance_at(state, order.balance), -_beyond_leg(state, order))


cdef inline uint128_t _beyond_leg(const State* state, const Order* order) noexcept:
    """Two legs hold the larger of their holds."""
    cdef uint128_t own = own_hold(state, order), leg = leg_hold(state, order)
    return own - leg if own > leg else <uint128_t> 0


cdef inline void _move(Balance* balance, uint128_t amount) noexcept:
    balance.free -= amount
    balance.locked += amount


# --- a position's first limit ----------------------------------------------------------------

cdef inline void begin_count(State* state, uint32_t slot) noexcept:
    """Let a position count the orders that were open before it existed, as its limits need."""
    cdef Position* position = position_at(state, slot)
    if not position.is_complete:
        position.is_complete = True
        state.counted_position, state.counted_order = slot, account_at(state, position.account).newest_order
        state.tasks |= COUNTING


cdef inline void count_next(State* state) noexcept:
    if not state.counted_order:
        state.tasks &= ~COUNTING
        return
    cdef Order* order = order_at(state, state.counted_order)
    if not order.position and order.instrument == position_at(state, state.counted_position).instrument:
        attach(state, order, state.counted_position)
    state.counted_order = order.older
