# The C types with which databento.py is compiled.

cimport cython
from libc.stdint cimport int64_t

from matchengine.readers.recordings.databento_rows cimport Recording, Row
from matchengine.readers.recordings.known_orders cimport KnownSide, Level, Order
from matchengine.readers.recordings.order_entry cimport OrderEntry


@cython.final
cdef class _Translator:
    cdef readonly OrderEntry entry
    cdef Recording _recording
    cdef bint _must_be_whole, _is_auction
    cdef KnownSide _held_asks, _held_bids
    cdef dict _orders, _announced
    cdef int64_t _unexplained

    @cython.locals(event=list)
    cpdef void advance(self, Py_ssize_t events)
    @cython.locals(last=Row, row=Row)
    cdef void _translate(self, list event)
    @cython.locals(row=Row)
    cdef list _in_matching_order(self, list event)
    @cython.locals(order=Order)
    cpdef tuple _priority(self, Row row)
    cdef bint _is_execution(self, Row row) noexcept
    @cython.locals(order=Order)
    cdef str _side_of(self, Row fill)

    cdef void _take(self, Row row)
    cdef void _clear(self)
    @cython.locals(order=Order, fills=list)
    cdef void _change(self, Row row)
    @cython.locals(left=int64_t)
    cdef void _cancel(self, KnownSide known, Row row, Order order, list fills)
    @cython.locals(fill=Row, filled=int64_t)
    cdef void _modify(self, KnownSide known, Row row, Order order, list fills)
    @cython.locals(fill=Row, quantity=int64_t)
    cdef void _execute(self, Order order, list fills, int64_t max_quantity)
    cdef bint _is_on_side(self, Row fill, Order order) noexcept
    cdef void _drop_announced(self)

    cdef Order _add(self, KnownSide known, int64_t order_id, int64_t rank, int64_t quantity)
    cdef void _withdraw(self, Order order, int64_t quantity)
    cdef void _forget_if_closed(self, Order order)
    cdef bint _must_wait(self, KnownSide known, int64_t rank) except -1
    cdef bint _would_cross(self, KnownSide known, int64_t rank) except -1
    @cython.locals(level=Level, order=Order)
    cdef void _release(self, KnownSide held, KnownSide known)
    cdef KnownSide _held_of(self, KnownSide known)
    cdef bint _is_held(self, Order order) except -1
    cdef bint _holds_orders(self) except -1


@cython.locals(previous=Row, row=Row)
cdef bint _is_packet_of_messages(list event) except -1
