# The C types with which dbn.py is compiled.

cimport cython
from libc.stdint cimport int64_t, uint32_t

from matchengine.readers.recordings.databento_rows cimport Recording, Row

cdef Py_ssize_t _WORD_BYTES, _HEADER_WORDS, _ORDER_WORDS
cdef Py_ssize_t _INSTRUMENT_ID, _TS_EVENT, _ORDER_ID, _PRICE, _SIZE, _CODES, _TS_RECV, _SEQUENCE
cdef int64_t _MAGIC_BITS, _NO_PRICE, _MAX_TIME_NS, _SIGN_BIT, _WORD_VALUES


@cython.final
cdef class _Letters:
    cdef object _parsed
    cdef list _known

    @cython.locals(known=str)
    cdef Py_UCS4 letter(self, Py_ssize_t byte) except *


cdef class DbnRecording(Recording):
    cdef int64_t _tick, _order_type, _max_order_id, _records
    cdef bint _has_orders
    cdef list _metadata
    cdef object _times, _order_ids
    cdef _Letters _actions, _sides
    cdef const uint32_t[::1] _words

    @cython.locals(start=Py_ssize_t, header=int64_t, length=Py_ssize_t, row=Row)
    cdef bytes _take_records(self, bytes data)
    @cython.locals(codes=int64_t, row=Row)
    cdef Row _row_at(self, Py_ssize_t start)
    @cython.locals(high=int64_t)
    cdef int64_t _signed_at(self, Py_ssize_t place) except? -1
    @cython.locals(number=int64_t)
    cdef int64_t _unsigned_at(self, Py_ssize_t place, int64_t high, parsed) except -1
    cdef int64_t ticks_of(self, int64_t price) except? -1
