# The stage that counts what an account has open, before an order can trade: the limits of the account rest on it.
#
# Rules of this file.  What an order has open changes only here, so the counts are right at every moment.

from libc.stdint cimport int64_t, uint32_t

from matchengine.exchange.kernel.records cimport int128_t
from matchengine.exchange.kernel.state cimport *


cdef inline void hold(State* state, Order* order, uint32_t position) noexcept:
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


cdef inline void resize(State* state, Order* order, int64_t leaves) noexcept:
    if order.position:
        position_at(state, order.position).open[order.side] += <int128_t> (leaves - order.leaves)
    order.leaves = leaves


cdef inline void release(State* state, Order* order) noexcept:
    """Count an order no more."""
    cdef Account* account = account_at(state, order.account)
    resize(state, order, 0)
    order_at(state, order.older).newer = order.newer
    (&order_at(state, order.newer).older if order.newer else &account.newest_order)[0] = order.older
    account.open_orders -= 1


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
