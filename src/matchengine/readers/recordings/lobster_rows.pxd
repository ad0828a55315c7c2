# The C types with which lobster_rows.py is compiled.

cimport cython
from libc.stdint cimport int64_t

from matchengine.readers.recordings.order_entry cimport Part
from matchengine.readers.table_cells cimport CellRows, NumberCells, TimeCells

cdef int64_t _SUBMISSION, _EXECUTION


@cython.final
cdef class Message(Part):
    cdef readonly int64_t line, time_ns
    cdef readonly bint is_submission, is_execution, is_buy


@cython.final
cdef class Messages:
    cdef readonly list events
    cdef readonly int64_t count
    cdef readonly set submitted

    @cython.locals(times=TimeCells, cells=list, message=Message)
    cdef void _read(self, table, CellRows rows)
    cdef void _add(self, Message message, int64_t kind, int64_t direction)


@cython.final
cdef class RecordedSide:
    cdef readonly Py_ssize_t depth, count
    cdef int64_t[::1] ranks, sizes
    cdef int64_t _sign
    cdef list _price_cells, _size_cells

    @cython.locals(level=Py_ssize_t, prices=NumberCells, sizes=NumberCells)
    cdef void read(self, list cells)
    @cython.locals(level=Py_ssize_t)
    cdef int64_t size_at(self, int64_t rank) except -1
