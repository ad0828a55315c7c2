# The C types with which databento_rows.py is compiled.

cimport cython
from libc.stdint cimport int64_t, uint8_t

from matchengine.readers.recordings.order_entry cimport Part

cdef uint8_t _F_LAST, _F_SNAPSHOT, _F_MAYBE_BAD_BOOK, _LEVEL_FLAGS


@cython.final
cdef class Row(Part):
    cdef readonly int64_t position, time_ns, event_time, sequence
    cdef readonly Py_UCS4 action, side
    cdef readonly bint has_price
    cdef readonly uint8_t flags

    cdef bint has_order(self) noexcept
    cdef bint is_snapshot(self) noexcept
    cdef bint follows_gap(self) noexcept


cdef class Recording:
    cdef readonly object path
    cdef readonly list rows
    cdef readonly int decimals
    cdef str _unit
    cdef bint _is_chosen, _has_ends
    cdef int64_t _instrument_id, _publisher_id
    cdef dict _other_rows

    cdef bint wants(self, int64_t instrument_id) except -1
    cdef void add(self, Row row, int64_t publisher_id)
    cdef int64_t ticks_of(self, int64_t price) except? -1
    @cython.locals(row=Row)
    cdef list next_event(self)
    cdef void _check_order(self, Row row)
    cdef bint _is_end(self, Row row, Row following) noexcept
