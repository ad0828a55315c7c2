cimport cython
from libc.stdint cimport int64_t, uint8_t, uint64_t

from matchengine.book.fast_arguments cimport Arguments
from matchengine.book.fast_numbers cimport Counts
from matchengine.exchange.kernel.records cimport Attributes, Command

# The records of one call.  The attribute record is sent only if its type is set.
cdef packed struct Request:
    Attributes attributes
    Command command

# The order that a call refers to: by ``cl_ord_id`` if it is set, or else by ``order_id``.  Only an Order gives
# ``side``.
cdef struct Target:
    int64_t order_id, account, side
    uint64_t cl_ord_id


@cython.final
cdef class Commands:
    cdef object plain
    cdef Counts ticks, lots

    cdef bint fill_new(self, Request* request, uint8_t ord_type, const Arguments* given) except -1
    cdef bint fill_replace(self, Request* request, const Arguments* given) except -1
    cdef int64_t _size(self, const Arguments* given) except? -2
    cdef bint _fill_attributes(self, Attributes* attributes, const Arguments* given) except -1
    cdef bint _fill_stop(self, Attributes* attributes, const Arguments* given) except -1
    cdef bint _fill_minimum_or_start(self, Attributes* attributes, const Arguments* given) except -1
    cdef bint _fill_peg(self, Attributes* attributes, const Arguments* given) except -1


cdef bint fill_target(Target* target, const Arguments* given) except -1
cdef bint fill_target_by_order(Target* target, order) except -1
cdef int64_t account_in(const Arguments* given) except? -2
cdef int64_t side_of(value) except? -2
cdef int64_t time_of(value) except? -2
