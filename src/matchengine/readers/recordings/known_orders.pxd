# The C types with which known_orders.py is compiled.

cimport cython
from libc.stdint cimport int64_t

cdef class KnownSide
cdef class Level


@cython.final
cdef class Order:
    cdef readonly int64_t order_id, quantity, turn
    cdef readonly KnownSide known
    cdef readonly Level level
    cdef readonly Order ahead, behind


@cython.final
cdef class Level:
    cdef readonly int64_t rank, total
    cdef readonly Order first, last


@cython.final
cdef class KnownSide:
    cdef readonly bint is_buy
    cdef readonly list levels
    cdef int64_t _turn

    cdef int64_t rank_of(self, int64_t price) noexcept
    @cython.locals(low=Py_ssize_t, high=Py_ssize_t, level=Level)
    cdef Py_ssize_t levels_before(self, int64_t rank) except -1
    cdef Level level_at(self, int64_t rank)
    @cython.locals(level=Level)
    cdef Level _level_if(self, Py_ssize_t place, int64_t rank)
    cdef Level best(self)
    @cython.locals(level=Level, order=Order)
    cdef Order add(self, int64_t order_id, int64_t rank, int64_t quantity)
    cdef void take(self, Order order, int64_t quantity)
    @cython.locals(level=Level)
    cdef Order next_in_turn(self, Order order)
