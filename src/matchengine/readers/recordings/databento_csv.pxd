# The C types with which databento_csv.py is compiled.

cimport cython
from libc.stdint cimport int64_t

from matchengine.readers.recordings.databento_rows cimport Recording, Row
from matchengine.readers.table_cells cimport CellRows, NumberCells, TimeCells


cdef class CsvRecording(Recording):
    cdef dict _symbols, _codes
    cdef set _codes_of_orders
    cdef list _ticks

    @cython.locals(
        times=TimeCells, cells=list, row=Row, text=str, event_text=str, event_place=Py_ssize_t, event_time=int64_t,
        last_instrument_id=int64_t,
    )
    cdef void _read(self, table, CellRows rows)
    cdef int64_t ticks_of(self, int64_t price) except? -1
