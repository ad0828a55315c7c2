# Copies a whole state between two batches, so that the copy can go on by itself.

from libc.stdint cimport uint32_t
from libc.string cimport memcpy

from matchengine.exchange.kernel.pool cimport Index, Link, Pool, pool_bytes, reserve_index, resized
from matchengine.exchange.kernel.state cimport *


cdef inline int fill(State* twin, const State* state) except -1:
    """``twin`` is newly opened.  It owns only its own memory at all times, so it can be closed after a failure."""
    cdef size_t number
    for number in range(pool_count()):
        _fill_pool(pool_at(twin, number), pool_at(state, number))
    cdef State whole = state[0]
    whole.pools = twin.pools
    whole.orders_by_name = _filled_index(&twin.orders_by_name, &state.orders_by_name, &twin.pools.orders)
    whole.orders_by_id = _filled_index(&twin.orders_by_id, &state.orders_by_id, &twin.pools.orders)
    whole.accounts_by_number = _filled_index(&twin.accounts_by_number, &state.accounts_by_number, &twin.pools.accounts)
    whole.positions_by_owner = _filled_index(&twin.positions_by_owner, &state.positions_by_owner, &twin.pools.positions)
    whole.balances_by_owner = _filled_index(&twin.balances_by_owner, &state.balances_by_owner, &twin.pools.balances)
    whole.texts_by_name = _filled_index(&twin.texts_by_name, &state.texts_by_name, &twin.pools.texts)
    whole.reports = twin.reports
    whole.full_reports = twin.full_reports
    whole.updates = twin.updates
    twin[0] = whole
    point_to_rules(twin)
    return 0


cdef inline int _fill_pool(Pool* twin, const Pool* pool) except -1:
    # With the same capacity, the twin's next order does not have to move all rows.
    twin.rows = <char*> resized(twin.rows, <size_t> pool.capacity * pool.width)
    cdef Pool filled = pool[0]
    filled.rows = <char*> memcpy(twin.rows, pool.rows, pool_bytes(pool))
    filled.needs_room = twin.needs_room
    twin[0] = filled
    return 0


cdef inline Index _filled_index(Index* twin, const Index* index, const Pool* pool) except *:
    reserve_index(twin, pool)
    memcpy(twin.heads, index.heads, index.buckets * sizeof(uint32_t))
    memcpy(twin.links, index.links, pool.used * sizeof(Link))
    twin.buckets = index.buckets
    twin.mask = index.mask
    return twin[0]
