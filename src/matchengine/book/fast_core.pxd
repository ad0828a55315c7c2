from libc.stdint cimport int64_t, uint64_t

from matchengine.book.fast_commands cimport Commands, Request
from matchengine.book.fast_lock cimport Lock
from matchengine.book.fast_numbers cimport Values
from matchengine.book.fast_reading cimport Reader
from matchengine.exchange.kernel.kernel cimport Kernel, Reports


cdef class CompiledCore:
    # Shared with ``Core``.
    cdef public object engine, reporter
    cdef public Lock bare_lock
    cdef public int64_t time
    cdef public uint64_t last_unnamed

    cdef Kernel kernel
    cdef Commands requests
    cdef Reader reader
    cdef Values midpoints
    cdef object unknown_order

    cdef object send(self, const Request* request, new_cl_ord_id)
    cdef tuple advance(self, int64_t goal)
    cdef tuple read_trades(self, Reports reports, int64_t time, int64_t stated_stop)
