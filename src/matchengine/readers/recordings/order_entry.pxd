# The C types with which order_entry.py is compiled.

cimport cython
from libc.stdint cimport int64_t

from matchengine.readers.recordings.known_orders cimport KnownSide, Order

ctypedef (int64_t, int64_t) Kind

cdef Py_ssize_t _BUFFERED_NUMBERS
cdef Kind _BUY, _SELL, _BUY_AT_ONCE, _SELL_AT_ONCE, _CANCEL, _REDUCE, _REENTER, _CLEAR


cdef class Part:
    cdef readonly int64_t order_id, price, quantity


@cython.final
cdef class NumberWriter:
    cdef object _write, _bytes
    cdef int64_t[::1] _numbers
    cdef Py_ssize_t _count

    cdef void add(self, int64_t number)
    cdef void flush(self)


@cython.final
cdef class OrderEntry:
    cdef readonly KnownSide asks, bids
    cdef readonly int64_t count, message, time_ns
    cdef int64_t _latest_ns, _last_id
    cdef bint _is_cleared
    cdef object _packed, _origins
    cdef NumberWriter _commands, _messages, _times
    cdef dict _unexplained

    cdef int64_t new_id(self) noexcept
    cdef Order submit(self, KnownSide known, int64_t order_id, int64_t rank, int64_t quantity)
    cdef void withdraw(self, Order order, int64_t quantity)
    cdef Order move(self, Order order, int64_t rank, int64_t quantity)
    @cython.locals(fill=Part, quantity=int64_t, limit=int64_t)
    cdef int64_t execute(self, KnownSide known, list fills) except -1
    cdef void clear(self)
    cdef void count_unexplained(self, int64_t executions)
    cdef void _emit(self, Kind kind, int64_t cl_ord_id, int64_t orig_cl_ord_id, int64_t rank, int64_t quantity)


@cython.locals(order=Order, fill=Part, left=int64_t)
cdef bint _follow_priority(KnownSide known, list fills) except -1
