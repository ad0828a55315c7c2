# The index of a column in memory: its records by key, and in the order of the log.
#
# Rules of this file.  All functions keep the interpreter's lock, so a reader never sees a run that is half changed.
# Records enter their runs only when a run is read, because each run is another cache miss, and most are never read.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, realloc
from libc.string cimport memcpy

from matchengine.exchange.kernel.codes cimport EXEC_NEW
from matchengine.venue.journal.columns cimport *

cdef struct Run:
    int64_t key
    Record* records
    Py_ssize_t count, capacity

cdef struct Index:
    int column
    int64_t first_order_id, first_trade_id, last_trade_id
    # The bytes of all records.
    Py_ssize_t size
    # All records in the order of the log, and the number of each one's run.
    Run log
    uint32_t* log_runs
    # This many records of the log are in their runs.
    Py_ssize_t distributed
    Run* runs
    Py_ssize_t run_count
    # A hash table with open addressing of 2 ** ``bits`` slots, at most half full: the number of a run plus 1, or 0.
    uint32_t* slots
    int bits
    uint64_t multiplier


cdef inline int open_index(Index* index, int column) except -1:
    """Prepare an index that is all zeros."""
    index.column, index.bits, index.log.key = column, 2, ANY
    # It differs from process to process, so that nobody can choose accounts that collide.  No result depends on it.
    index.multiplier = <uint64_t> <int64_t> hash("journal") * 0x9E3779B97F4A7C15ULL | 1
    return _grow(index)


cdef inline void close_index(Index* index) noexcept:
    cdef Py_ssize_t number
    for number in range(index.run_count):
        free(index.runs[number].records)
    free(index.runs)
    free(index.slots)
    free(index.log.records)
    free(index.log_runs)


cdef inline void* _resized(void* memory, size_t size) except NULL:
    cdef void* moved = realloc(memory, size)
    if not moved:
        raise MemoryError
    return moved


cdef inline uint32_t* _slot(const Index* index, int64_t key) noexcept:
    cdef size_t at = <uint64_t> key * index.multiplier >> 64 - index.bits
    while index.slots[at] and index.runs[index.slots[at] - 1].key != key:
        at = at + 1 & (<size_t> 1 << index.bits) - 1
    return &index.slots[at]


cdef inline int _grow(Index* index) except -1:
    cdef Py_ssize_t number
    index.runs = <Run*> _resized(index.runs, sizeof(Run) << index.bits)
    cdef uint32_t* slots = <uint32_t*> calloc(<size_t> 2 << index.bits, sizeof(uint32_t))
    if not slots:
        raise MemoryError
    free(index.slots)
    index.slots = slots
    index.bits += 1
    for number in range(index.run_count):
        _slot(index, index.runs[number].key)[0] = number + 1
    return 0


cdef inline Run* _listed_run(Index* index, int64_t key) except NULL:
    """The run of a key, which is added if it is new."""
    cdef uint32_t* slot = _slot(index, key)
    if not slot[0]:
        if index.run_count == <Py_ssize_t> 1 << index.bits - 1:
            _grow(index)
            slot = _slot(index, key)
        index.runs[index.run_count] = Run(key, NULL, 0, 0)
        index.run_count += 1
        slot[0] = index.run_count
    return &index.runs[slot[0] - 1]


cdef inline int _append(Run* run, Record record) except -1:
    if run.count == run.capacity:
        run.records = <Record*> _resized(run.records, (4 * run.capacity + 4) * sizeof(Record))
        run.capacity = 4 * run.capacity + 4
    run.records[run.count] = record
    run.count += 1
    return 0


cdef inline int add_chunk(Index* index, Record at, Record end) except -1:
    """Add records, which have to stay where they are."""
    cdef int column = index.column
    cdef Py_ssize_t count = index.log.count, capacity = count + (end - at) // min_size(column), size
    if capacity > index.log.capacity:
        index.log.records = <Record*> _resized(index.log.records, 4 * capacity * sizeof(Record))
        index.log_runs = <uint32_t*> _resized(index.log_runs, 4 * capacity * sizeof(uint32_t))
        index.log.capacity = 4 * capacity
    cdef Run* run = NULL
    cdef uint32_t number = 0
    cdef int64_t key, trade_id = index.last_trade_id
    index.size += end - at
    while at < end:
        size = checked_size(at, end, column)
        key = key_of(at, column)
        if not run or run.key != key:
            run = _listed_run(index, key)
            number = run - index.runs
        index.log.records[count], index.log_runs[count] = at, number
        count += 1
        if column == REPORTS and key != UNNUMBERED:
            if not index.first_order_id and report_of(at).exec_type == EXEC_NEW:
                index.first_order_id = report_of(at).order_id
            if not index.first_trade_id:
                index.first_trade_id = trade_id_of(at, REPORTS)
            trade_id = max(trade_id, trade_id_of(at, REPORTS))
        at += size
    index.log.count, index.last_trade_id = count, trade_id
    return 0


cdef inline Run find_run(Index* index, int64_t key) except *:
    """The run of a key, which may be empty; for ANY, all records."""
    if key == ANY:
        return index.log
    while index.distributed < index.log.count:
        _append(&index.runs[index.log_runs[index.distributed]], index.log.records[index.distributed])
        index.distributed += 1
    cdef uint32_t number = _slot(index, key)[0]
    return index.runs[number - 1] if number else Run(key, NULL, 0, 0)


cdef inline Py_ssize_t seek_in(Run run, int column, int64_t sequence, int64_t log_index) noexcept:
    cdef Py_ssize_t low = 0, high = run.count, middle, place
    cdef const Position* position
    while low < high:
        place = middle = (low + high) // 2
        while place > low and not position_of(run.records[place], column):
            place -= 1
        position = position_of(run.records[place], column)
        if position and position.sequence >= sequence and position.index >= log_index:
            high = place
        else:
            low = middle + 1
    return low


cdef inline bytes read_from(Run run, int column, size_t start, size_t stop):
    cdef size_t count = run.count, place, size = 0
    start, stop = min(start, count), min(stop, count)
    if run.key != ANY:
        while start < stop and not position_of(run.records[start], column):
            start += 1
        while start < stop < count and not position_of(run.records[stop], column):
            stop += 1
    for place in range(start, stop):
        size += size_of(run.records[place], column)
    cdef bytes found = blank(size)
    cdef uint8_t* out = start_of(found)
    for place in range(start, stop):
        size = size_of(run.records[place], column)
        memcpy(out, run.records[place], size)
        out += size
    return found


cdef inline set changed_keys(const Index* index, int64_t log_index):
    cdef set found = set()
    cdef Py_ssize_t place
    cdef const Position* position
    cdef int64_t key = ANY
    for place in range(index.log.count - 1, -1, -1):
        position = position_of(index.log.records[place], index.column)
        if position:
            if position.index <= log_index:
                break
            if key_of(index.log.records[place], index.column) != key:
                key = key_of(index.log.records[place], index.column)
                found.add(key)
    return found
