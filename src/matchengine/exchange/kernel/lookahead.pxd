# Lets the processor fetch the rows that the next commands will need, so that their cache misses overlap.
#
# Rules of this file.  Nothing is changed, and a wrong guess costs only time.  Each pass reads what the pass before has
# fetched, and fetches what that refers to.  Commands are not checked yet, so none of their fields may index an array.

from libc.stdint cimport uint32_t, uint64_t

from matchengine.exchange.kernel cimport names
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level
from matchengine.exchange.kernel.pool cimport fetch, fetch_bucket, fetch_link, first_with, prefetch
from matchengine.exchange.kernel.records cimport Command
from matchengine.exchange.kernel.state cimport *

cdef struct NewOrder:
    const Command* command
    uint32_t name_code, position_code
    const Position* position

cdef struct Amendment:
    const Command* command
    uint32_t name_code
    const Order* order


cdef inline void fetch_rows(const State* state, const Command* commands, size_t count) noexcept:
    """``count`` is at most WINDOW."""
    cdef NewOrder orders[WINDOW]
    cdef Amendment amendments[WINDOW]
    cdef size_t order_count = 0, amendment_count = 0, at
    # Without a branch, because the processor cannot predict the type.
    for at in range(count):
        orders[order_count].command = amendments[amendment_count].command = &commands[at]
        order_count += commands[at].type == NEW
        amendment_count += (commands[at].type != NEW) & (commands[at].type != TERMS)
    _for_new_orders(state, orders, order_count)
    _for_amendments(state, amendments, amendment_count)


cdef inline void _for_new_orders(const State* state, NewOrder* orders, size_t count) noexcept:
    cdef NewOrder* each
    cdef uint32_t account
    for each in orders[:count]:
        each.name_code = _fetch_buckets(state, each.command.account, each.command.cl_ord_id)
        account = first_with(&state.accounts_by_number, names.code_of(state, 0, each.command.account))
        fetch(account_at(state, account), sizeof(Account))
        each.position_code = names.code_of(state, account, each.command.instrument)
        fetch_bucket(&state.positions_by_owner, each.position_code)
    for each in orders[:count]:
        _fetch_links(state, each.name_code)
        each.position = position_at(state, first_with(&state.positions_by_owner, each.position_code))
        # The checks read no further.
        fetch(each.position, <const char*> each.position.notionals - <const char*> each.position)
    for each in orders[:count]:
        fetch(balance_at(state, each.position.paying[BUY + (each.command.side == SELL)]), sizeof(Balance))


cdef inline void _for_amendments(const State* state, Amendment* amendments, size_t count) noexcept:
    cdef Amendment* each
    cdef uint32_t slot
    for each in amendments[:count]:
        each.name_code = _fetch_buckets(state, each.command.account, each.command.orig_cl_ord_id)
    for each in amendments[:count]:
        _fetch_links(state, each.name_code)
    for each in amendments[:count]:
        slot = first_with(&state.orders_by_name, each.name_code)
        each.order = order_at(state, slot)
        fetch(each.order, sizeof(Order))
        prefetch(&state.orders_by_id.links[slot])
        fetch(text_at(state, first_with(&state.texts_by_name, each.name_code)), sizeof(Text))
    for each in amendments[:count]:
        _around(state, each.order)


cdef inline void _around(const State* state, const Order* order) noexcept:
    """What changes when an order leaves."""
    fetch(account_at(state, order.account), sizeof(Account))
    fetch(balance_at(state, order.balance), sizeof(Balance))
    fetch(level_of(state, &order.place), sizeof(Level))
    prefetch(&position_at(state, order.position).open[order.side])
    prefetch(&order_at(state, order.place.before).place)
    prefetch(&order_at(state, order.place.behind).place)
    prefetch(&order_at(state, order.older).newer)
    prefetch(&order_at(state, order.newer).older)
    fetch_bucket(&state.orders_by_id, <uint32_t> order.order_id)


cdef inline uint32_t _fetch_buckets(const State* state, uint32_t account, uint64_t name) noexcept:
    """Those of an order and of its text, which have one hash code; returns that."""
    cdef uint32_t code = names.code_of(state, account, name)
    fetch_bucket(&state.orders_by_name, code)
    fetch_bucket(&state.texts_by_name, code)
    return code


cdef inline void _fetch_links(const State* state, uint32_t code) noexcept:
    fetch_link(&state.orders_by_name, code)
    fetch_link(&state.texts_by_name, code)
