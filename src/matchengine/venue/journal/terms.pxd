# The hashes of the terms by which segments are found.

from libc.stdint cimport int64_t, uint8_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel.codes cimport EXEC_NEW, EXEC_REJECTED, EXEC_REPLACED
from matchengine.exchange.kernel.records cimport Report
from matchengine.venue.journal.columns cimport *

cdef enum:
    ACCOUNT, FILLS, CLIENT_ID, OLD_ORDER, INSTRUMENT, TRADES
    PARTITIONS = 128

# Where the next hash goes, and what is known of the run of the last record.
cdef struct Terms:
    uint64_t* end
    int64_t first_order_id, key
    uint64_t client_ids
    bint has_trades


cdef inline uint64_t _mix(uint64_t value) noexcept nogil:
    value = (value ^ value >> 30) * 0xBF58476D1CE4E5B9ULL
    value = (value ^ value >> 27) * 0x94D049BB133111EBULL
    return value ^ value >> 31


cdef inline uint64_t hashed(uint64_t kind, uint64_t key, uint64_t value) noexcept nogil:
    return _mix(_mix(kind << 40 | key) ^ value)


cdef inline void add_terms(Terms* terms, Record* records, Py_ssize_t count, int column) noexcept nogil:
    """Store the terms of the next records, which are in the order of their keys."""
    cdef Terms at = terms[0]
    cdef Py_ssize_t number
    cdef Record record
    cdef const Report* report
    cdef bint is_old
    for number in range(count):
        record = records[number]
        if key_of(record, column) != at.key:
            at.key, at.has_trades = key_of(record, column), False
            at.client_ids = _mix(<uint64_t> CLIENT_ID << 40 | at.key)
            at.end[0] = hashed(ACCOUNT if column == REPORTS else INSTRUMENT, at.key, 0)
            at.end += 1
        if column == REPORTS:
            report = report_of(record)
            is_old = not 0 < at.first_order_id <= <int64_t> report.order_id and report.order_id and at.key != UNNUMBERED
            if is_old:
                at.end[0] = hashed(OLD_ORDER, 0, report.order_id)
                at.end += 1
            if at.key == UNNUMBERED:
                at.client_ids = _mix(<uint64_t> CLIENT_ID << 40 | report.account)
            # It is stored in any case, and counts or not: that costs less than a branch.
            at.end[0] = _mix(at.client_ids ^ report.cl_ord_id)
            at.end += is_old | (report.exec_type in (EXEC_NEW, EXEC_REPLACED, EXEC_REJECTED))
        if not at.has_trades and trade_id_of(record, column):
            at.end[0] = hashed(FILLS if column == REPORTS else TRADES, at.key, 0)
            at.end, at.has_trades = at.end + 1, True
    terms[0] = at


cdef inline list partitioned(bytes terms):
    cdef Py_ssize_t[PARTITIONS + 1] ends
    cdef Py_ssize_t number, count = len(terms) // 8
    cdef const uint8_t* each = start_of(terms)
    cdef bytes room = blank(4 * count)
    cdef uint8_t* out = start_of(room)
    memset(ends, 0, sizeof(ends))
    for number in range(count):
        ends[each[8 * number] % PARTITIONS + 1] += 4
    for number in range(PARTITIONS):
        ends[number + 1] += ends[number]
    # Each begins where the one before it ends, and is moved to its own end.
    for number in range(count):
        memcpy(out + ends[each[8 * number] % PARTITIONS], each + 8 * number + 4, 4)
        ends[each[8 * number] % PARTITIONS] += 4
    cdef list found = [copy_of(out, ends[0])]
    for number in range(1, PARTITIONS):
        found.append(copy_of(out + ends[number - 1], ends[number] - ends[number - 1]))
    return found
