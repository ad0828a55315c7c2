# The C types with which table_cells.py is compiled.

cimport cython
from libc.stdint cimport int64_t

cdef int64_t _MAX_INT64
cdef Py_ssize_t _MAX_INT64_DIGITS, _NANOSECOND_DIGITS

cdef class NumberCells


@cython.final
cdef class CellRows:
    cdef readonly dict places
    cdef object _reader, _judge
    cdef Py_ssize_t _width
    cdef bint _lacks_column
    cdef dict _unknown

    cpdef NumberCells numbers(self, name, parse)
    cpdef int64_t line(self) except? -1
    @cython.locals(cells=list)
    cpdef list next(self)


cdef class NumberCells:
    cdef Py_ssize_t _place
    cdef object _parsed
    cdef int64_t _low, _high, _last_value
    cdef str _last_text

    @cython.locals(text=str)
    cdef int64_t read(self, list cells) except? -1
    cdef int64_t _value(self, str text) except? -1
    @cython.locals(number=int64_t)
    cdef int64_t _digits_or_parsed(self, str text) except? -1


cdef class TimeCells(NumberCells):
    cdef str _before, _after
    cdef int64_t _second_ns

    cdef int64_t _value(self, str text) except? -1


@cython.locals(cell=str, character=Py_UCS4)
cdef bint _has_text(list cells) except -1
cdef int64_t _fraction_ns(str text, Py_ssize_t start, Py_ssize_t end) except? -2
@cython.locals(number=int64_t, digit=int64_t)
cdef int64_t _digits(str text, Py_ssize_t start, Py_ssize_t end) except? -2
