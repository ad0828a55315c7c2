# Files an account's open orders by id and by instrument, so that a query finds a page without a look at the others.
#
# A query files the orders that have come since the last one, so entering an order costs nothing here.  Each filed order
# stands in two queues of its account: that of its instrument, and that of all instruments.
#
# Rules of this file.  Every queue is in the order of the ids, because an account's unfiled orders are newer than its
# filed ones.  Queries on two threads may file the same orders at once, so other threads run only between two orders.
# Only the pools of filings grow here, and no snapshot copies them.

from cpython.mem cimport PyMem_Free
from libc.stdint cimport int64_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport names
from matchengine.exchange.kernel.ladder cimport Level, dequeue, enqueue, find_level, level_at
from matchengine.exchange.kernel.numbered cimport Numbered, allocate, sort
from matchengine.exchange.kernel.pool cimport free_row, reserve_rows, take_row
from matchengine.exchange.kernel.state cimport *

cdef enum:
    # In the place of an instrument.
    ALL_INSTRUMENTS = 0
    FILINGS_PER_ORDER = 2


cdef inline list page(State* state, uint32_t account, uint32_t instrument, uint64_t after, size_t most):
    """The lowest order ids above ``after``.  ``account`` is a slot."""
    _file_new_orders(state, account)
    cdef uint32_t slot = _first_after(state, account, instrument, after)
    cdef list found = []
    while slot and <size_t> len(found) < most:
        found.append(filing_at(state, slot).order_id)
        slot = filing_at(state, slot).place.behind
    return found


cdef inline uint32_t unfiled_count(const State* state, uint32_t account) noexcept:
    return account_at(state, account).open_orders - _queue(state, account, ALL_INSTRUMENTS).count


cdef inline void remove(State* state, const Order* order) noexcept:
    """Take an order that ends out of its queues, if it is filed."""
    cdef uint32_t slot = order.filing
    cdef Filings* filings = &state.pools.filings
    while slot:
        dequeue(&filings.ladders, &account_at(state, order.account).filings, &filings.rows, slot)
        free_row(&filings.rows, slot)
        # A free row keeps all but its first field.
        slot = filing_at(state, slot).next


cdef inline int64_t _key(uint32_t instrument) noexcept:
    """No ladder has the key 0."""
    return <int64_t> instrument + 1


cdef inline const Level* _queue(const State* state, uint32_t account, uint32_t instrument) noexcept:
    """Row 0 if it is empty."""
    cdef const Filings* filings = &state.pools.filings
    cdef uint32_t slot = find_level(&filings.ladders, &account_at(state, account).filings, _key(instrument))
    return level_at(&filings.ladders, slot)


cdef inline uint32_t _first_after(const State* state, uint32_t account, uint32_t instrument, uint64_t after) noexcept:
    """The filing with the lowest id above ``after``, or 0."""
    cdef const Level* queue = _queue(state, account, instrument)
    if not queue.first or filing_at(state, queue.first).order_id > after:
        return queue.first
    cdef const Order* last_read = order_at(state, names.find_order_id(state, after))
    if last_read.account == account and instrument == last_read.instrument:
        return filing_at(state, last_read.filing).place.behind
    if last_read.account == account and instrument == ALL_INSTRUMENTS:
        return filing_at(state, filing_at(state, last_read.filing).next).place.behind
    # That order has ended.  A walk from the end passes only the orders of this page and of the following ones.
    cdef uint32_t slot = queue.last
    while filing_at(state, slot).order_id > after:
        slot = filing_at(state, slot).place.before
    return filing_at(state, slot).place.behind


cdef inline int _file_new_orders(State* state, uint32_t account) except -1:
    cdef size_t wanted = unfiled_count(state, account)
    if not wanted:
        return 0
    cdef Numbered* unfiled = allocate(wanted)
    cdef size_t at, count
    try:
        count = _find_unfiled(state, account, unfiled, wanted)
        # A snapshot has loaded its orders book by book.
        sort(unfiled, count)
        for at in range(count):
            _file(state, order_at(state, unfiled[at].slot))
            let_others_run(at + 1)
    finally:
        PyMem_Free(unfiled)
    return 0


cdef inline size_t _find_unfiled(const State* state, uint32_t account, Numbered* unfiled, size_t most) noexcept:
    cdef uint32_t slot = account_at(state, account).newest_order
    cdef size_t count = 0
    while slot and count < most:
        if not order_at(state, slot).filing:
            unfiled[count] = Numbered(order_at(state, slot).order_id, slot)
            count += 1
            let_others_run(count)
        slot = order_at(state, slot).older
    return count


cdef inline int _file(State* state, Order* order) except -1:
    if order.filing:
        return 0
    cdef Filings* filings = &state.pools.filings
    reserve_rows(&filings.rows, FILINGS_PER_ORDER)
    reserve_rows(&filings.ladders.levels, FILINGS_PER_ORDER)
    reserve_rows(&filings.ladders.forks, FILINGS_PER_ORDER)
    _enqueue(state, order, ALL_INSTRUMENTS)
    _enqueue(state, order, order.instrument)
    return 0


cdef inline void _enqueue(State* state, Order* order, uint32_t instrument) noexcept:
    cdef Filings* filings = &state.pools.filings
    cdef uint32_t slot = take_row(&filings.rows)
    filing_at(state, slot).order_id = order.order_id
    filing_at(state, slot).next = order.filing
    order.filing = slot
    enqueue(&filings.ladders, &account_at(state, order.account).filings, _key(instrument), &filings.rows, slot)
