# Counts an account's open orders in an instrument, for the conditions of a new order that limit them.
#
# The account's total is known, so it walks through the account's orders only if that total could exceed a limit.  Each
# order is a unit of work.

from libc.stdint cimport int64_t, uint8_t

from matchengine.exchange.kernel cimport names
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport Command, Conditions
from matchengine.exchange.kernel.state cimport *


cdef inline bint begin(State* state, const Command* command) noexcept:
    """Whether the command has to wait for a count, which has then begun."""
    cdef const Conditions* given = &state.conditions
    cdef int64_t lowest = lower_of(given.max_orders, lower_of(given.max_stop_orders, given.max_oco_pairs))
    if not lowest or state.tally.is_begun:
        return False
    cdef const Account* account = account_at(state, names.find_account(state, command.account))
    if not account.open_orders or account.open_orders + _added_orders(given) <= lowest:
        return False
    state.tally.is_begun = True
    state.tally.instrument = command.instrument
    state.tally.next_order = account.newest_order
    state.tasks |= TALLYING
    return True


cdef inline void go_on(State* state) noexcept:
    cdef Tally* task = &state.tally
    cdef const Order* order = order_at(state, task.next_order)
    if order.instrument == task.instrument:
        task.orders += 1
        task.stop_orders += order.description.ord_type in (STOP, STOP_LIMIT)
        task.oco_pairs += terms_of(state, order).sent.oco_leg != 0
    task.next_order = order.older
    if not task.next_order:
        state.tasks &= ~TALLYING


cdef inline uint8_t excess(const State* state, bint is_stop) noexcept:
    """The Reason for the first limit that the new order would exceed, or 0.  Without a walk, the counts are 0."""
    cdef const Conditions* given = &state.conditions
    if 0 < given.max_orders < state.tally.orders + _added_orders(given):
        return MAX_ORDERS_REACHED
    if 0 < given.max_oco_pairs <= state.tally.oco_pairs:
        return MAX_OCO_PAIRS_REACHED
    return MAX_STOP_ORDERS_REACHED if is_stop and 0 < given.max_stop_orders <= state.tally.stop_orders else 0


cdef inline int64_t _added_orders(const Conditions* given) noexcept:
    """An order with a limit of pairs begins a pair, and needs room for both legs."""
    return 2 if given.max_oco_pairs else 1
