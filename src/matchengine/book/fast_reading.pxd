cimport cython
from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t

from matchengine.book.fast_numbers cimport Values
from matchengine.exchange.kernel.kernel cimport Kernel, Reports
from matchengine.exchange.kernel.records cimport Report
from matchengine.exchange.kernel.state cimport Order as OrderRow, Terms


@cython.final
cdef class Reader:
    cdef Kernel kernel
    cdef Values prices, quantities

    cdef object order(self, Reports reports, tuple trades)
    cdef tuple trades(self, Reports reports, int64_t time)
    cdef int add_reports(self, reporter, Reports reports, tuple trades, int64_t time, int64_t stated_stop) except -1
    cdef object open_order(self, const OrderRow* row)
    cdef object depth(self, uint32_t instrument, int64_t most)
    cdef const Terms* _terms(self, uint64_t order_id) noexcept
    cdef object _order(self, const Report* report, status, reason, uint64_t cl_ord_id, tuple trades, int64_t stop)
    cdef object _trade(self, const Report* taker, const Report* maker, int64_t time)
    cdef object _client_id(self, uint32_t account, uint64_t number)
    cdef list _levels(self, uint32_t instrument, uint8_t side, int64_t most)
