"""The names of orders, as in names.py and order_index.py.  The tables do not grow here."""

from libc.stdint cimport int32_t as i32, int64_t as i64, uint32_t as u32

from matchengine.exchange.kernel.fast_state cimport Names, OrderIndex, OrderPool
from matchengine.exchange.kernel.order_index cimport CODE, NEXT, _OWNERS
from matchengine.exchange.kernel.order_pool cimport ACCOUNT

#: The hash code of a name, and its bucket, which stays the same during a run.
ctypedef struct Hashed:
    i64 code
    i32* head


cdef inline Hashed hashed(Names* names, OrderIndex* index, i64 account, i64 cl_ord_id) noexcept:
    cdef i64 low = <u32>(cl_ord_id >> 12) * names.a
    cdef i64 high = <u32>(cl_ord_id >> 44) * names.b
    cdef i64 owner = <u32>account * names.c
    cdef i64 code = (((low + high + owner) >> 33) & 0x3FFF_FFFF) ^ (cl_ord_id & 0xFFF)
    return Hashed(code, &index.named[bucket(index, code)])


cdef inline i64 bucket(OrderIndex* index, i64 code) noexcept:
    cdef i64 at = code & index.mask
    # Without a branch, which the processor could not predict.
    return at & (index.mask >> (at >= index.buckets))


cdef inline i64 find(OrderIndex* index, OrderPool* orders, i64 account, i64 cl_ord_id, Hashed name) noexcept:
    """The open order of this name, or 0."""
    cdef i64 n = name.head[0]
    # Slot 0 is read like an order without a next one.  So an empty chain and one of another name take the same
    # branches, which the processor predicts.
    while True:
        if index.entries[2 * n + CODE] == name.code:
            if orders.cl_ord_id[n] == cl_ord_id and orders.places[2 * n + ACCOUNT] == account:
                return n
        n = index.entries[2 * n + NEXT]
        if n == 0:
            return 0


cdef inline bint covers(OrderIndex* index, OrderPool* orders) noexcept:
    """Whether an order in any slot can be entered without growth; ``OrderIndex.make_room`` sees to that."""
    return index.slots >= orders.slots and index.buckets >= orders.slots


cdef inline void add(OrderIndex* index, OrderPool* orders, i64 n, Hashed name) noexcept:
    """Enter order ``n`` in both tables."""
    index.count += 1
    index.owners[orders.places[2 * n + ACCOUNT] & (_OWNERS - 1)] += 1
    add_name(index, n, name)
    link(&index.numbered[bucket(index, orders.order_id[n])], &index.next_numbered[n], n)


cdef inline void remove(OrderIndex* index, OrderPool* orders, i64 n) noexcept:
    """Take order ``n`` out of both tables."""
    index.count -= 1
    index.owners[orders.places[2 * n + ACCOUNT] & (_OWNERS - 1)] -= 1
    remove_name(index, n)
    unlink(&index.numbered[bucket(index, orders.order_id[n])], index.next_numbered, 1, n)


cdef inline void add_name(OrderIndex* index, i64 n, Hashed name) noexcept:
    index.entries[2 * n + CODE] = <i32>name.code
    link(name.head, &index.entries[2 * n + NEXT], n)


cdef inline void remove_name(OrderIndex* index, i64 n) noexcept:
    unlink(&index.named[bucket(index, index.entries[2 * n + CODE])], &index.entries[NEXT], 2, n)


cdef inline void link(i32* head, i32* behind, i64 n) noexcept:
    behind[0] = head[0]
    head[0] = <i32>n


cdef inline void unlink(i32* place, i32* links, i64 width, i64 n) noexcept:
    """Take order ``n``, whose link is ``links[width * n]``, out of the chain that begins at ``place``."""
    while place[0] != n:
        place = &links[width * place[0]]
    place[0] = links[width * n]
