# Lets the processor fetch the rows that the next commands will need, so that their cache misses overlap.
#
# Rules of this file.  Nothing is changed, and a wrong guess costs only time.  Each pass reads what the pass before has
# fetched, and fetches what that refers to.  Commands are not checked yet, so a field of a command may index an array
# only after its range has been tested here.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport names
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Branch, Fork, Ladders, Level, level_at
from matchengine.exchange.kernel.pool cimport fetch, fetch_bucket, fetch_link, first_with, prefetch
from matchengine.exchange.kernel.records cimport Command
from matchengine.exchange.kernel.state cimport *

cdef enum:
    # Most rows are orders and texts, and this many take about 300 KB.  That fits into a core's own cache, so nothing
    # misses, and the passes would only repeat the searches.
    MIN_ROWS = 2048
    # This many orders take almost 5 MB, which is several times that cache.  With fewer, the levels and the ends of
    # their queues tend to stay in it, so a second search of the trees has few misses to save.
    MIN_ORDERS_OF_DEEP_BOOKS = 32768

cdef struct NewOrder:
    const Command* command
    uint32_t name_code, position_code
    const Account* account
    const Position* position

cdef struct Amendment:
    const Command* command
    uint32_t name_code
    const Order* order

# An order on its way to a price.  It meets the order in the slot ``maker``, or else searches the tree of its own side
# for ``key``, and has come to ``branch``.
cdef struct Arrival:
    int64_t key
    Branch branch
    uint32_t maker


cdef inline void fetch_rows(const State* state, const Command* commands, size_t count) noexcept:
    """``count`` is at most WINDOW."""
    cdef NewOrder orders[WINDOW]
    cdef Amendment amendments[WINDOW]
    cdef size_t order_count = 0, amendment_count = 0, at
    if _rows_in_use(&state.pools) < MIN_ROWS:
        return
    # Without a branch, because the processor cannot predict the type.
    for at in range(count):
        orders[order_count].command = amendments[amendment_count].command = &commands[at]
        order_count += commands[at].type == NEW
        amendment_count += (commands[at].type != NEW) & (commands[at].type != TERMS)
    _for_new_orders(state, orders, order_count)
    _for_amendments(state, amendments, amendment_count)
    if state.pools.orders.count >= MIN_ORDERS_OF_DEEP_BOOKS:
        _for_deep_books(state, orders, order_count, amendments, amendment_count)


cdef inline size_t _rows_in_use(const Pools* pools) noexcept:
    """Free rows count too, because they lie between the others."""
    return <size_t> pools.orders.used + pools.texts.used + pools.accounts.used + pools.positions.used


cdef inline void _for_new_orders(const State* state, NewOrder* orders, size_t count) noexcept:
    cdef NewOrder* each
    cdef uint32_t account
    for each in orders[:count]:
        each.name_code = _fetch_buckets(state, each.command.account, each.command.cl_ord_id)
        account = first_with(&state.accounts_by_number, names.code_of(state, 0, each.command.account))
        each.account = account_at(state, account)
        fetch(each.account, sizeof(Account))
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


cdef inline void _for_deep_books(
    const State* state, const NewOrder* orders, size_t order_count, const Amendment* amendments, size_t amendment_count
) noexcept:
    """The queues that new and replaced orders will join, or the makers that they will meet."""
    cdef Arrival arrivals[WINDOW]
    cdef size_t count = 0, at
    cdef const Command* command
    cdef const Order* order
    for at in range(order_count):
        command = orders[at].command
        prefetch(&order_at(state, orders[at].account.newest_order).newer)
        if _names_a_book(state, command):
            arrivals[count] = _arrival(state, command.instrument, command.side, command.price)
            count += 1
    for at in range(amendment_count):
        command = amendments[at].command
        order = amendments[at].order
        if command.type == REPLACE and order != order_at(state, 0):
            arrivals[count] = _arrival(state, order.instrument, order.side, command.price)
            count += 1
    while _descend(&state.pools.ladders, arrivals, count):
        pass
    for at in range(count):
        if arrivals[at].maker:
            _for_maker(state, arrivals[at].maker)
        else:
            _for_queue(state, level_at(&state.pools.ladders, -arrivals[at].branch))


cdef inline bint _names_a_book(const State* state, const Command* command) noexcept:
    return 0 < command.instrument < state.pools.instruments.used and BUY <= command.side <= SELL


cdef inline Arrival _arrival(const State* state, uint32_t number, uint8_t side, int64_t price) noexcept:
    """The instrument and the side must exist.  Any price will do, because a search ends at a level for every key."""
    cdef const Instrument* instrument = instrument_at(state, number)
    cdef int64_t key = key_of(side, price)
    cdef const Level* met = level_met(state, instrument, side, key)
    if met == NULL:
        return Arrival(key=key, branch=instrument.book[side].root, maker=0)
    fetch(order_at(state, met.first), sizeof(Order))
    return Arrival(key=key, branch=0, maker=met.first)


cdef inline bint _descend(const Ladders* ladders, Arrival* arrivals, size_t count) noexcept:
    """Take every search past one fork; returns whether any search was still at a fork."""
    cdef Arrival* each
    cdef const Fork* forks = <const Fork*> ladders.forks.rows
    cdef const Fork* fork
    cdef bint has_moved = False
    for each in arrivals[:count]:
        if each.branch <= 0:
            continue
        fork = &forks[each.branch]
        each.branch = fork.below[each.key >> fork.bit & 1]
        if each.branch > 0:
            prefetch(&forks[each.branch])
        else:
            fetch(level_at(ladders, -each.branch), sizeof(Level))
        has_moved = True
    return has_moved


cdef inline void _for_queue(const State* state, const Level* level) noexcept:
    """An order that joins a queue is linked to its last order."""
    prefetch(&order_at(state, level.last).place)


cdef inline void _for_maker(const State* state, uint32_t slot) noexcept:
    """What changes when a maker is filled, and the maker behind it."""
    cdef const Order* maker = order_at(state, slot)
    _around(state, maker)
    fetch(position_at(state, maker.position), sizeof(Position))
    fetch(order_at(state, maker.place.behind), sizeof(Order))
    _fetch_buckets(state, account_at(state, maker.account).number, maker.cl_ord_id)
    prefetch(&state.orders_by_name.links[slot])
    prefetch(&state.orders_by_id.links[slot])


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
