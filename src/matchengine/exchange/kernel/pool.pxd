# Rows of one width in one array, which a snapshot copies at once; and a hash index over their slots.
#
# Rules of this file.  Only the functions that may raise MemoryError allocate, and a failure leaves everything as it
# was.  The others rely on room that was reserved before.

from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.stdint cimport uint32_t
from libc.string cimport memcpy, memset

# Row 0 is all zeros at first, and stands for none.  A free row begins with the slot of the next free one.
cdef struct Pool:
    char* rows
    uint32_t width, capacity
    # The slots below ``used`` have been taken at some time, and ``count`` of them are now.
    uint32_t used, count, free
    # When ``used`` passes ``limit``, the pool sets a flag of its owner.  So the owner need not look at each pool.
    uint32_t limit
    bint* needs_room

cdef struct Link:
    uint32_t code, next

# Linear hashing: the table grows bucket by bucket, so it is never built again as a whole.
cdef struct Index:
    uint32_t* heads
    # By slot.  Most searches end here, without a look at a row.
    Link* links
    uint32_t capacity, buckets, mask

cdef extern from *:
    """
    /* GCC takes a function that only prefetches for one without an effect, and drops its calls. */
    #define PREFETCH(address) do { __builtin_prefetch(address); __asm__ volatile (""); } while (0)
    """
    void prefetch "PREFETCH" (const void*)

cdef enum:
    MAX_ROWS = 1 << 30
    CACHE_LINE = 64
    # A pool asks for room after this many new rows at the latest, so that its indexes grow in small steps.
    ROWS_PER_STEP = 32
    # With four buckets for a row, most searches end at an empty one, as the processor predicts.  In large tables the
    # time is that of cache misses, and memory matters more.
    MAX_SPARE_BUCKETS = 65536


cdef inline void* resized(void* memory, size_t size) except NULL:
    memory = PyMem_Realloc(memory, size)
    if memory == NULL:
        raise MemoryError
    return memory


cdef inline void fetch(const void* start, size_t size) noexcept:
    """Let the processor fetch memory while it does something else."""
    cdef size_t line
    for line in range((size + CACHE_LINE - 1) // CACHE_LINE):
        prefetch(<const char*> start + line * CACHE_LINE)
    prefetch(<const char*> start + size - 1)


# --- pools -----------------------------------------------------------------------------------

cdef inline int open_pool(Pool* pool, size_t width) except -1:
    pool.rows = <char*> memset(resized(NULL, width), 0, width)
    pool.width, pool.capacity, pool.used = width, 1, 1
    return 0


cdef inline int reserve_rows(Pool* pool, uint32_t more) except -1:
    """Make room for this many further rows."""
    if pool.used + more <= pool.capacity:
        return 0
    if pool.used > pool.capacity:
        raise AssertionError("kernel: more rows were taken than reserved")
    # It doubles, because with only the room that is asked for, a pool would be copied at each new row.
    cdef size_t capacity = 2 * <size_t> pool.used + more
    if capacity > MAX_ROWS:
        raise MemoryError
    pool.rows = <char*> resized(pool.rows, capacity * pool.width)
    pool.capacity = capacity
    return 0


cdef inline int keep_spare_rows(Pool* pool, uint32_t spare) except -1:
    """Make room for this many further rows, which the pool then has until it sets ``needs_room``."""
    reserve_rows(pool, spare)
    pool.limit = min(pool.capacity - spare, pool.used + ROWS_PER_STEP)
    return 0


cdef inline size_t pool_bytes(const Pool* pool) noexcept nogil:
    return <size_t> pool.used * pool.width


cdef inline int copy_pool(Pool* copy, const Pool* pool) except -1:
    """A copy that is only read.  Other threads run meanwhile."""
    cdef char* rows = <char*> resized(NULL, pool_bytes(pool))
    with nogil:
        memcpy(rows, pool.rows, pool_bytes(pool))
    copy[0] = pool[0]
    copy.rows, copy.needs_room = rows, NULL
    return 0


cdef inline void* row_at(const Pool* pool, uint32_t slot) noexcept:
    return pool.rows + <size_t> slot * pool.width


cdef inline uint32_t take_row(Pool* pool) noexcept:
    """The slot of a row whose content is left over."""
    cdef uint32_t slot = pool.free
    pool.count += 1
    if slot:
        pool.free = (<uint32_t*> row_at(pool, slot))[0]
        return slot
    pool.used += 1
    if pool.used > pool.limit:
        pool.needs_room[0] = True
    return pool.used - 1


cdef inline uint32_t take_blank_row(Pool* pool) noexcept:
    cdef uint32_t slot = take_row(pool)
    memset(row_at(pool, slot), 0, pool.width)
    return slot


cdef inline void free_row(Pool* pool, uint32_t slot) noexcept:
    (<uint32_t*> row_at(pool, slot))[0] = pool.free
    pool.free = slot
    pool.count -= 1


cdef inline void clear_pool(Pool* pool) noexcept:
    pool.used, pool.count, pool.free = 1, 0, 0


# --- indexes ---------------------------------------------------------------------------------

cdef inline int reserve_index(Index* index, const Pool* pool) except -1:
    """Make room for all rows that a pool has room for."""
    if index.capacity < pool.capacity:
        index.links = <Link*> resized(index.links, pool.capacity * sizeof(Link))
        index.heads = <uint32_t*> resized(index.heads, _buckets_for(pool.capacity) * sizeof(uint32_t))
        index.capacity = pool.capacity
        if not index.buckets:
            index.heads[0], index.buckets = 0, 1
    return 0


cdef inline int grow_index(Index* index, const Pool* pool) except -1:
    """Follow the growth of a pool."""
    reserve_index(index, pool)
    cdef size_t wanted = _buckets_for(pool.used)
    while index.buckets < wanted:
        _split(index)
    return 0


cdef inline void close_index(Index* index) noexcept:
    PyMem_Free(index.heads)
    PyMem_Free(index.links)


cdef inline uint32_t first_with(const Index* index, uint32_t code) noexcept:
    """The first slot with a hash code, or 0; the caller compares the rows."""
    return _skip_to(index, _head(index, code)[0], code)


cdef inline void fetch_bucket(const Index* index, uint32_t code) noexcept:
    """Let the processor fetch what a search reads first, while it does something else."""
    prefetch(_head(index, code))


cdef inline void fetch_link(const Index* index, uint32_t code) noexcept:
    """The same for what it reads second."""
    prefetch(&index.links[_head(index, code)[0]])


cdef inline uint32_t next_with(const Index* index, uint32_t slot) noexcept:
    """The next one with the same code."""
    return _skip_to(index, index.links[slot].next, index.links[slot].code)


cdef inline void add_to_index(Index* index, uint32_t slot, uint32_t code) noexcept:
    cdef uint32_t* head = _head(index, code)
    index.links[slot] = Link(code, head[0])
    head[0] = slot


cdef inline void remove_from_index(Index* index, uint32_t slot) noexcept:
    cdef uint32_t* link = _head(index, index.links[slot].code)
    while link[0] != slot:
        link = &index.links[link[0]].next
    link[0] = index.links[slot].next


cdef inline size_t _buckets_for(size_t rows) noexcept:
    return rows + min(3 * rows, <size_t> MAX_SPARE_BUCKETS)


cdef inline uint32_t* _head(const Index* index, uint32_t code) noexcept:
    # A bucket that does not exist yet is still part of the one without its highest bit.
    return &index.heads[code & (index.mask >> ((code & index.mask) >= index.buckets))]


cdef inline uint32_t _skip_to(const Index* index, uint32_t slot, uint32_t code) noexcept:
    while slot and index.links[slot].code != code:
        slot = index.links[slot].next
    return slot


cdef inline void _split(Index* index) noexcept:
    """Add a bucket, which takes its slots from one of the others."""
    cdef uint32_t added = index.buckets, slot, moved = 0
    if added > index.mask:
        index.mask = 2 * index.mask + 1
    cdef uint32_t* link = &index.heads[added & index.mask >> 1]
    while link[0]:
        slot = link[0]
        if index.links[slot].code & index.mask == added:
            link[0] = index.links[slot].next
            index.links[slot].next = moved
            moved = slot
        else:
            link = &index.links[slot].next
    index.heads[added] = moved
    index.buckets = added + 1
