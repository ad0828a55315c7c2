# The records of the two columns, as ``records.py`` describes them.  The exchange declares its own.
#
# Rules of this file.  No length is trusted before it is compared with the bytes that are there.  Ids and sequences are
# compared as signed numbers.

from cpython.bytes cimport PyBytes_AsString, PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel.codes cimport CROSSED, EXEC_TRADE, TRADED, UNSEEN
from matchengine.exchange.kernel.records cimport BookUpdate, FullReport, Report

ctypedef const uint8_t* Record

cdef extern from *:
    const int64_t UNNUMBERED "(1LL << 32)"

cdef enum:
    REPORTS = 0, BOOKS = 1, ANY = -1
    # Of the longest record.
    MAX_WORDS = 64

cdef packed struct Position:
    int64_t sequence, index, time

cdef packed struct Mark:
    uint32_t zero, instrument
    int64_t previous
    Position position


cdef inline uint8_t* start_of(bytes data) noexcept:
    return <uint8_t*> PyBytes_AsString(data)


cdef inline bytes copy_of(const void* start, Py_ssize_t size):
    return PyBytes_FromStringAndSize(<const char*> start, size)


cdef inline bytes blank(Py_ssize_t size):
    """New bytes, which the caller fills in."""
    return copy_of(NULL, size)


cdef inline int require_whole(bint is_whole) except -1:
    if not is_whole:
        raise ValueError("the bytes are not whole records")
    return 0


cdef inline const Report* report_of(Record record) noexcept nogil:
    return <const Report*> record


cdef inline const BookUpdate* update_of(Record record) noexcept nogil:
    return <const BookUpdate*> record


cdef inline Py_ssize_t min_size(int column) noexcept nogil:
    return sizeof(FullReport) if column == REPORTS else sizeof(BookUpdate)


cdef inline Py_ssize_t size_of(Record record, int column) noexcept nogil:
    """The size of a record that has been checked."""
    return (<const FullReport*> record).size if column == REPORTS else sizeof(BookUpdate)


cdef inline bint is_report_size(size_t size) noexcept nogil:
    return size % 8 == 0 and sizeof(FullReport) <= size <= 8 * MAX_WORDS


cdef inline Py_ssize_t whole_size(Record record, Record end, int column) noexcept nogil:
    """The size of a record that is whole before ``end``, otherwise 0."""
    if end - record < min_size(column):
        return 0
    cdef Py_ssize_t size = size_of(record, column)
    return size if column != REPORTS or (is_report_size(size) and size <= end - record) else 0


cdef inline Py_ssize_t checked_size(Record record, Record end, int column) except 0:
    cdef Py_ssize_t size = whole_size(record, end, column)
    require_whole(size != 0)
    return size


cdef inline int64_t key_of(Record record, int column) noexcept nogil:
    if column != REPORTS:
        return update_of(record).instrument
    return report_of(record).account if (<const FullReport*> record).sequence else UNNUMBERED


cdef inline const Position* position_of(Record record, int column) noexcept nogil:
    """The position of a report or a mark; NULL for a book update."""
    if column == REPORTS:
        return <const Position*> &(<const FullReport*> record).sequence
    return NULL if update_of(record).action else &(<Mark*> record).position


cdef inline bint is_trade(Record update) noexcept nogil:
    return update_of(update).action in (TRADED, CROSSED, UNSEEN)


cdef inline int64_t trade_id_of(Record record, int column) noexcept nogil:
    """The trade id of a fill, or of the book update of a trade; otherwise 0."""
    if column == REPORTS:
        return report_of(record).trade_id & -<int64_t> (report_of(record).exec_type == EXEC_TRADE)
    return update_of(record).trade_id & -<int64_t> is_trade(record)
