cimport cython
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_CheckExact
from cpython.object cimport PyObject
from libc.stdint cimport int64_t

from matchengine.exchange.kernel.records cimport uint128_t

cdef enum:
    # Returned instead of a number if an argument is not clearly valid, so that plain Python must check it.
    UNCLEAR = -1
    # A power of two.
    SHARED_DECIMALS = 1024

# A cache entry: a recently created Decimal, and its number of steps.  The entry owns a reference.
cdef struct Shared:
    int64_t count
    PyObject* decimal


@cython.final
cdef class Counts:
    cdef object scale
    cdef int64_t units
    cdef int decimals
    # 10^decimals.
    cdef int64_t units_in_one
    cdef double float_step

    cdef int64_t of(self, value) except? -2
    cdef int64_t _of_rare_type(self, value) except? -2
    cdef int64_t _of_whole(self, int64_t whole) noexcept
    cdef int64_t _of_float(self, value, double epsilon) except? -2
    cdef int64_t _of_text(self, str text) except? -2
    cdef int64_t _of_digits(self, const char* text, Py_ssize_t size) noexcept
    cdef int64_t _of_units(self, uint128_t units) noexcept


@cython.final
cdef class Values:
    cdef object plain
    cdef bint has_floats
    cdef double units, units_in_one
    # Up to this many steps, a float holds their units exactly.
    cdef int64_t max_exact
    cdef object step
    cdef bint is_step_one
    # A direct-mapped cache, indexed by the low bits of the count.
    cdef Shared shared[SHARED_DECIMALS]

    cdef inline object of(self, int64_t count):
        # With floats, the cache stays empty.
        cdef const Shared* shared = &self.shared[count & (SHARED_DECIMALS - 1)]
        return <object> shared.decimal if shared.decimal and shared.count == count else self._make(count)

    cdef object _make(self, int64_t count)
    cdef object of_sum(self, uint128_t count)
    cdef object _new_decimal(self, int64_t count)
    cdef object _float(self, int64_t count)


cdef bint is_numpy_whole(value) except -1
cdef str text_of(value)


cdef inline int64_t whole_of(value) except? -2:
    """An integer from 0 to INT64_MAX, or UNCLEAR."""
    cdef int overflow
    if not PyLong_CheckExact(value) and (type(value) is str or not is_numpy_whole(value)):
        return UNCLEAR
    # An overflow gives -1.
    return max(PyLong_AsLongLongAndOverflow(value, &overflow), UNCLEAR)
