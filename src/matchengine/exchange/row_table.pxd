# A hash table of rows of one width, by keys of 64 bits.
#
# The rows are in one array, so that a snapshot copies them at once.  The table gains two buckets with each row (linear
# hashing), so no insertion has to look at all rows.  An insertion may move the array, and so ends pointers to rows.

from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcpy, memset

# How every row begins.  A free one has the key 0.
cdef struct Row:
    uint64_t key
    uint32_t next

cdef struct Table:
    char* rows
    uint32_t* first
    size_t width
    uint64_t multiplier
    # Slot 0 stands for no row.  Free slots are linked through ``next``.
    uint32_t slots, capacity, free, count
    uint32_t buckets, mask


cdef inline int table_open(Table* table, size_t width, uint64_t seed) except -1:
    """Make an empty table in memory that is all zeros."""
    table.width = width
    table.multiplier = (seed * 2 + 1) * 0x9E3779B97F4A7C15ULL
    _reserve(table, 64)
    table.slots = table.buckets = 1
    table.first[0] = 0
    memset(table.rows, 0, width)
    return 0


cdef inline void table_close(Table* table) noexcept:
    PyMem_Free(table.rows)
    PyMem_Free(table.first)


cdef inline int table_copy(Table* copy, Table* table) except -1:
    """Make a copy in memory that is all zeros; other threads run meanwhile."""
    copy.width = table.width
    _reserve(copy, table.slots)
    with nogil:
        memcpy(copy.rows, table.rows, table.slots * table.width)
        memcpy(copy.first, table.first, table.buckets * sizeof(uint32_t))
    copy.multiplier, copy.slots, copy.free, copy.count = table.multiplier, table.slots, table.free, table.count
    copy.buckets, copy.mask = table.buckets, table.mask
    return 0


cdef inline size_t table_bytes(Table* table) noexcept:
    """The size of a copy."""
    return table.slots * (table.width + 2 * sizeof(uint32_t))


cdef inline Row* table_row(Table* table, uint32_t slot) noexcept nogil:
    return <Row*> (table.rows + slot * table.width)


cdef inline Row* table_find(Table* table, uint64_t key) noexcept nogil:
    """The row with a key, or NULL."""
    cdef uint32_t slot = table_bucket(table, key)[0]
    cdef Row* row
    while slot:
        row = table_row(table, slot)
        if row.key == key:
            return row
        slot = row.next
    return NULL


cdef inline Row* table_add(Table* table, uint64_t key) except NULL:
    """A row for a key that has none; the caller fills in all that follows its :class:`Row`."""
    cdef uint32_t slot = table.free
    if slot:
        table.free = table_row(table, slot).next
    else:
        if table.slots == table.capacity:
            _reserve(table, 2 * <size_t> table.capacity)
        slot = table.slots
        table.slots += 1
    table.count += 1
    while 2 * table.count > table.buckets:
        _split(table)
    cdef Row* row = table_row(table, slot)
    cdef uint32_t* bucket = table_bucket(table, key)
    row.key, row.next, bucket[0] = key, bucket[0], slot
    return row


cdef inline void table_remove(Table* table, uint64_t key) noexcept:
    """Remove the row with a key, which is there."""
    cdef uint32_t* link = table_bucket(table, key)
    cdef Row* row = table_row(table, link[0])
    while row.key != key:
        link = &row.next
        row = table_row(table, link[0])
    cdef uint32_t slot = link[0]
    link[0] = row.next
    row.key, row.next, table.free = 0, table.free, slot
    table.count -= 1


cdef inline uint32_t* table_bucket(Table* table, uint64_t key) noexcept nogil:
    """Where the slot of the first row is that may have a key."""
    # Keys that follow each other, as order ids do, stay neighbours.  Without the seed nobody can make others collide.
    cdef uint32_t bucket = <uint32_t> (key + ((key >> 8) * table.multiplier >> 32)) & table.mask
    return &table.first[bucket if bucket < table.buckets else bucket & (table.mask >> 1)]


cdef inline void _split(Table* table) noexcept:
    """Add a bucket, which takes its rows from one of the others."""
    cdef uint32_t added = table.buckets
    if added > table.mask:
        table.mask = 2 * table.mask + 1
    cdef uint32_t* bucket = &table.first[added & (table.mask >> 1)]
    cdef uint32_t slot = bucket[0], behind
    cdef Row* row
    bucket[0] = table.first[added] = 0
    table.buckets += 1
    while slot:
        row = table_row(table, slot)
        behind = row.next
        bucket = table_bucket(table, row.key)
        row.next, bucket[0] = bucket[0], slot
        slot = behind


cdef inline int _reserve(Table* table, size_t capacity) except -1:
    """Make room for so many slots; MemoryError leaves the table as it was."""
    cdef void* rows = PyMem_Realloc(table.rows, capacity * table.width) if capacity <= 1U << 30 else NULL
    if rows == NULL:
        raise MemoryError
    table.rows = <char*> rows
    cdef void* first = PyMem_Realloc(table.first, 2 * capacity * sizeof(uint32_t))
    if first == NULL:
        raise MemoryError
    table.first = <uint32_t*> first
    table.capacity = <uint32_t> capacity
    return 0
