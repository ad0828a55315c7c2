# cython: auto_pickle=False
"""``plain_rows.py``, compiled.  The classes are for an engine whose orders are in the kernel.

Rules of this file.  Ctrl-C cannot take effect within a row.  When ``RowRunner.run`` ends, even with an exception, the
engine has the time of the last row that was executed.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytearray cimport PyByteArray_AsString, PyByteArray_Resize
from cpython.bytes cimport PyBytes_AsString
from libc.math cimport NAN
from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy

from matchengine.book.fast_numbers cimport Counts
from matchengine.exchange.kernel cimport names
from matchengine.exchange.kernel.codes cimport BUY, SELL
from matchengine.exchange.kernel.kernel cimport Kernel, Reports
from matchengine.exchange.kernel.ladder cimport Level, level_at
from matchengine.exchange.kernel.records cimport AnswerHeader, Command, Report, integer_of, uint128_t
from matchengine.exchange.kernel.state cimport State, key_of

from matchengine.book.commands import INSTRUMENT as BOOK_INSTRUMENT

cdef uint32_t INSTRUMENT = BOOK_INSTRUMENT
#: A float represents every integer up to this exactly.
cdef uint64_t MAX_EXACT_FLOAT = 1ULL << 53

# The step of a scale is units / divisor.  The divisor is at most 10^18, which a float holds exactly.
cdef struct Step:
    uint64_t units, divisor

cdef struct SideArrays:
    Py_buffer prices, quantities, orders


def counts_of(scale, list values not None):
    cdef Counts counts = Counts(scale)
    return [max(counts.of(value), 0) for value in values]


@cython.final
cdef class DepthWriter:
    cdef Kernel kernel
    cdef Step tick, lot
    cdef SideArrays bids, asks
    cdef Py_ssize_t levels, row_count

    def __cinit__(self, engine, prices, quantities, dict depth not None, Py_ssize_t levels):
        self.kernel = <Kernel?> engine.kernel
        self.tick = _step_of(prices)
        self.lot = _step_of(quantities)
        self.levels = levels
        PyObject_GetBuffer(depth["bid_price"], &self.bids.prices, PyBUF_WRITABLE)
        PyObject_GetBuffer(depth["bid_quantity"], &self.bids.quantities, PyBUF_WRITABLE)
        PyObject_GetBuffer(depth["bid_orders"], &self.bids.orders, PyBUF_WRITABLE)
        PyObject_GetBuffer(depth["ask_price"], &self.asks.prices, PyBUF_WRITABLE)
        PyObject_GetBuffer(depth["ask_quantity"], &self.asks.quantities, PyBUF_WRITABLE)
        PyObject_GetBuffer(depth["ask_orders"], &self.asks.orders, PyBUF_WRITABLE)
        self.row_count = self.bids.prices.len // sizeof(double) // max(levels, 1)

    def __dealloc__(self):
        _release(&self.bids)
        _release(&self.asks)

    cpdef int write(self, Py_ssize_t row) except -1:
        if not 0 <= row < self.row_count:
            raise IndexError(f"row: {row} is not one of the {self.row_count} rows of the arrays")
        self._write_side(BUY, &self.bids, row * self.levels)
        self._write_side(SELL, &self.asks, row * self.levels)
        return 0

    cdef int _write_side(self, uint8_t side, const SideArrays* arrays, Py_ssize_t first_cell) except -1:
        cdef const State* state = &self.kernel.state
        cdef double* prices = <double*> arrays.prices.buf
        cdef double* quantities = <double*> arrays.quantities.buf
        cdef int64_t* orders = <int64_t*> arrays.orders.buf
        cdef uint32_t slot = names.instrument(state, INSTRUMENT).book[side].best
        cdef const Level* level
        cdef Py_ssize_t cell
        for cell in range(first_cell, first_cell + self.levels):
            if slot:
                level = level_at(&state.pools.ladders, slot)
                prices[cell] = _nearest_float(key_of(side, level.key), self.tick)
                quantities[cell] = _nearest_float(level.shown, self.lot)
                orders[cell] = level.count
                slot = level.worse
            else:
                prices[cell] = NAN
                quantities[cell] = 0
                orders[cell] = 0
        return 0


cdef Step _step_of(scale) except *:
    cdef Step step = Step(scale.units, 1)
    for _ in range(<int> scale.decimals):
        step.divisor *= 10
    return step


cdef void _release(SideArrays* arrays) noexcept:
    PyBuffer_Release(&arrays.prices)
    PyBuffer_Release(&arrays.quantities)
    PyBuffer_Release(&arrays.orders)


cdef inline double _nearest_float(uint128_t count, Step step) except -1:
    """Round only once, by dividing either two exact floats or two Python integers."""
    if count <= MAX_EXACT_FLOAT and count * step.units <= MAX_EXACT_FLOAT:
        return <double> <int64_t> (count * step.units) / <double> step.divisor
    return integer_of(count) * <object> step.units / <object> step.divisor


@cython.final
cdef class RowRunner:
    cdef object engine
    cdef Kernel kernel
    cdef DepthWriter writer
    cdef Py_buffer commands, times
    cdef Py_ssize_t row_count
    # For each row, the attribute record that precedes its command; None if no row has one.
    cdef list attributes
    cdef int64_t time

    def __cinit__(self, engine, commands, times, attributes, DepthWriter writer):
        self.engine = engine
        self.kernel = <Kernel?> engine.kernel
        self.writer = writer
        self.time = engine.time
        PyObject_GetBuffer(commands, &self.commands, PyBUF_SIMPLE)
        PyObject_GetBuffer(times, &self.times, PyBUF_SIMPLE)
        self.row_count = min(self.commands.len // sizeof(Command), self.times.len // sizeof(int64_t))
        self.attributes = None if attributes is None else attributes.tolist()

    def __dealloc__(self):
        PyBuffer_Release(&self.commands)
        PyBuffer_Release(&self.times)

    def add_texts(self, bytes records not None):
        self.kernel.add_texts(records)

    def advance_to(self, int64_t time, Py_ssize_t next_row):
        cdef bytearray reports = bytearray()
        self._execute(NULL, 0, time, next_row, reports)
        self._pass_on_time()
        return reports

    def run(self, Py_ssize_t start, Py_ssize_t end):
        if not 0 <= start < end <= self.row_count:
            raise IndexError(f"rows: {start} to {end} are not among the {self.row_count} rows")
        cdef bytearray reports = bytearray()
        cdef Py_ssize_t after
        try:
            while start < end:
                after = self._end_of_group(start, end)
                self._execute_group(start, after, reports)
                if self.writer is not None:
                    self.writer.write(start)
                start = after
        finally:
            self._pass_on_time()
        return reports

    cdef int _pass_on_time(self) except -1:
        # Set the field directly: Ctrl-C could interrupt a method, and leave the engine's clock behind the kernel's.
        self.engine._time = self.time
        return 0

    cdef Py_ssize_t _end_of_group(self, Py_ssize_t start, Py_ssize_t end) noexcept:
        """Group rows with the same time, because the kernel prefetches the orders of the commands in one call."""
        cdef const int64_t* times = <const int64_t*> self.times.buf
        cdef Py_ssize_t after = start + 1
        if self.writer is None and self.attributes is None:
            while after < end and times[after] == times[start]:
                after += 1
        return after

    cdef int _execute_group(self, Py_ssize_t start, Py_ssize_t end, bytearray reports) except -1:
        cdef const Command* first = <const Command*> self.commands.buf + start
        cdef int64_t time = (<const int64_t*> self.times.buf)[start]
        if self.attributes is None:
            return self._execute(first, end - start, time, start, reports)
        cdef bytes records = self.attributes[start] + (<const char*> first)[:sizeof(Command)]
        first = <const Command*> PyBytes_AsString(records)
        return self._execute(first, len(records) // sizeof(Command), time, start, reports)

    cdef int _execute(
        self, const Command* first, size_t count, int64_t time, uint32_t first_row, bytearray reports
    ) except -1:
        cdef Reports answer
        cdef bytes notices
        self.time = time
        self.kernel.run(first, count, time, &answer)
        if self.kernel.notices:
            notices = b"".join(self.kernel.notices)[sizeof(AnswerHeader):]
            _append(reports, <const Report*> PyBytes_AsString(notices), len(notices) // sizeof(Report), first_row)
        return _append(reports, answer.first, answer.count, first_row)


cdef int _append(bytearray reports, const Report* first, size_t count, uint32_t first_row) except -1:
    cdef Py_ssize_t size = len(reports)
    PyByteArray_Resize(reports, size + count * sizeof(Report))
    cdef Report* copies = <Report*> (PyByteArray_AsString(reports) + size)
    memcpy(copies, first, count * sizeof(Report))
    cdef size_t at
    for at in range(count):
        copies[at].command += first_row
    return 0
