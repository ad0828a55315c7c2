# The C types with which lobster_day.py is compiled.

cimport cython
from libc.stdint cimport int64_t

from matchengine.readers.recordings.known_orders cimport KnownSide, Level, Order
from matchengine.readers.recordings.lobster_rows cimport Message, Messages, RecordedSide
from matchengine.readers.recordings.order_entry cimport NumberWriter, OrderEntry
from matchengine.readers.table_cells cimport CellRows


@cython.final
cdef class _Translator:
    cdef list _messages, _trades, _books
    cdef RecordedSide _asks, _bids
    cdef OrderEntry _entry
    cdef dict _orders, _last_use, _unsubmitted
    cdef object _sequences
    cdef NumberWriter _lines
    cdef readonly int64_t line
    cdef int64_t _compare_every, _compared, _newest

    @cython.locals(message=Message)
    cdef void _look_ahead(self, set submitted)
    @cython.locals(cells=list, message=Message)
    cpdef void follow(self, CellRows books)

    @cython.locals(first=Message)
    cdef void _take(self, list events)
    cdef KnownSide _side_of(self, Message message)
    cdef Order _submit(self, int64_t line, KnownSide known, int64_t order_id, int64_t rank, int64_t quantity)
    cdef void _withdraw(self, int64_t line, Order order, int64_t quantity)
    cdef void _forget_if_closed(self, Order order)
    @cython.locals(order=Order)
    cdef Order _require(self, KnownSide known, Message event)
    @cython.locals(first=Message, event=Message, order=Order, taker=int64_t)
    cdef void _execute(self, KnownSide known, list events)
    @cython.locals(first=Message, last=Message, event=Message)
    cdef void _remove_passed(self, KnownSide known, list events)

    cdef void _correct(self)
    @cython.locals(level=Level)
    cdef void _remove_surplus(self, KnownSide known, RecordedSide recorded)
    @cython.locals(place=Py_ssize_t, missing=int64_t)
    cdef void _add_missing(self, KnownSide known, RecordedSide recorded)


cdef bint _share_cause(Message message, Message following) noexcept
@cython.locals(place=Py_ssize_t, level=Level)
cdef bint _agree(KnownSide known, RecordedSide recorded) except -1
@cython.locals(place=Py_ssize_t)
cdef tuple _cells(KnownSide known, RecordedSide recorded)
