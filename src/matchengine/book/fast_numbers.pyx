# cython: auto_pickle=False
"""The conversions of ``scales.py``, compiled, with the same results.

Rules of this file.  Only Python's and NumPy's own types are converted, not their subclasses, so none of the caller's
code runs here.  Any other type gives UNCLEAR, and so does every value that plain Python rejects.
"""

cimport cython
from cpython.float cimport PyFloat_AsDouble, PyFloat_CheckExact
from cpython.long cimport PyLong_CheckExact
from cpython.object cimport PyObject, PyTypeObject
from cpython.ref cimport Py_INCREF, Py_XDECREF
from cpython.unicode cimport PyUnicode_AsUTF8AndSize
from libc.float cimport DBL_EPSILON, FLT_EPSILON
from libc.math cimport fabs, rint
from libc.stdint cimport INT64_MAX, int64_t, uint64_t
from libc.string cimport strncmp

from matchengine.exchange.kernel.records cimport integer_of, uint128_t

import sys
from decimal import Decimal

from matchengine.book import scales

cdef enum:
    # The kinds of NumPy's scalars.
    OTHER = 0, WHOLE = 1, DOUBLE = 2, SINGLE = 3, TEXT = 4
    # This many digits fit into 128 bits, even when scaled by the maximum number of decimals.
    MAX_DIGITS = 20

cdef object DECIMAL = Decimal
cdef object multiply = scales.EXACT.multiply
cdef double FLOAT_SLACK = scales.FLOAT_SLACK
cdef double MAX_FLOAT_SLACK = scales.MAX_FLOAT_SLACK
# The kinds of the NumPy types that are converted here, by the type's id.  Empty until the program has imported NumPy.
cdef dict NUMPY_KINDS = {}


@cython.final
cdef class Counts:
    """Converts a caller's value to a number of ticks or lots, which is at least 1, or to UNCLEAR."""

    def __cinit__(self, scale):
        self.scale = scale
        self.units = scale.units
        self.decimals = scale.decimals
        self.units_in_one = int("1" + "0" * scale.decimals)
        self.float_step = scale.float_step

    cdef int64_t of(self, value) except? -2:
        if PyFloat_CheckExact(value):
            return self._of_float(value, DBL_EPSILON)
        if PyLong_CheckExact(value):
            return self._of_whole(whole_of(value))
        if type(value) is str:
            return self._of_text(<str> value)
        if type(value) is DECIMAL:
            return self._of_text(str(value))
        return self._of_rare_type(value)

    cdef int64_t _of_rare_type(self, value) except? -2:
        cdef int kind = _numpy_kind(value)
        if kind == DOUBLE:
            return self._of_float(value, DBL_EPSILON)
        if kind == SINGLE:
            return self._of_float(value, FLT_EPSILON)
        if kind == TEXT:
            return self._of_text(str(value))
        return self._of_whole(whole_of(value))

    cdef int64_t _of_whole(self, int64_t whole) noexcept:
        return self._of_units(<uint128_t> whole * self.units_in_one) if whole > 0 else UNCLEAR

    cdef int64_t _of_float(self, value, double epsilon) except? -2:
        cdef double steps = PyFloat_AsDouble(value) / self.float_step
        cdef double whole = rint(steps)
        cdef double slack = FLOAT_SLACK + 2 * epsilon * fabs(steps)
        if fabs(steps - whole) <= slack <= MAX_FLOAT_SLACK:
            return <int64_t> whole if whole >= 1 else UNCLEAR
        return self._of_text(str(value))

    cdef int64_t _of_text(self, str text) except? -2:
        cdef Py_ssize_t size
        cdef const char* characters
        cdef int64_t count
        try:
            characters = PyUnicode_AsUTF8AndSize(text, &size)
            count = self._of_digits(characters, size)
            # The plain parser decides all other cases, such as an exponent, a sign, spaces or a long text.
            return self.scale.count("", text) if count == UNCLEAR else count
        except ValueError:
            return UNCLEAR

    cdef int64_t _of_digits(self, const char* text, Py_ssize_t size) noexcept:
        """Parse a string of digits with at most one decimal point."""
        cdef uint128_t units = 0
        cdef int missing_decimals = self.decimals
        cdef bint is_after_point = False
        cdef char character
        if size > MAX_DIGITS:
            return UNCLEAR
        # For a loop over a slice, Cython would copy the characters into a bytes object.
        for at in range(size):
            character = text[at]
            if character == c'.' and not is_after_point:
                is_after_point = True
            elif not c'0' <= character <= c'9':
                return UNCLEAR
            elif missing_decimals or not is_after_point:
                units = 10 * units + (character - c'0')
                missing_decimals -= is_after_point
            elif character != c'0':
                return UNCLEAR
        for _ in range(missing_decimals):
            units *= 10
        return self._of_units(units)

    cdef int64_t _of_units(self, uint128_t units) noexcept:
        # A division is slow, and GCC drops a test for exactly 1, because dividing by 1 gives the same.
        cdef uint128_t count = units // <uint64_t> self.units if self.units > 1 else units
        cdef bint is_multiple = count * <uint64_t> self.units == units
        return <int64_t> count if is_multiple and 1 <= count <= <uint128_t> INT64_MAX else UNCLEAR


@cython.final
cdef class Values:
    """Converts a number of ticks or lots to the caller's type: a Decimal, or the nearest float."""

    def __cinit__(self, scale, bint has_floats):
        self.plain = scale.results(floats=has_floats)
        self.has_floats = has_floats
        self.units = scale.units
        self.units_in_one = int("1" + "0" * scale.decimals)
        self.max_exact = (1 << 53) // scale.units
        self.step = scale.values[1]
        self.is_step_one = scale.units == 1 and scale.decimals == 0

    def __dealloc__(self):
        for place in range(SHARED_DECIMALS):
            Py_XDECREF(self.shared[place].decimal)

    cdef object _make(self, int64_t count):
        return self._float(count) if self.has_floats else self._new_decimal(count)

    cdef object _new_decimal(self, int64_t count):
        value = DECIMAL(count) if self.is_step_one else multiply(self.step, count)
        cdef Shared* shared = &self.shared[count & (SHARED_DECIMALS - 1)]
        cdef PyObject* old = shared.decimal
        Py_INCREF(value)
        shared[0] = Shared(count, <PyObject*> value)
        Py_XDECREF(old)
        return value

    cdef object _float(self, int64_t count):
        # Both sides of the division are exact, so it rounds only once.
        if -self.max_exact <= count <= self.max_exact:
            return count * self.units / self.units_in_one
        return self.plain[count]

    cdef object of_sum(self, uint128_t count):
        if count > <uint128_t> INT64_MAX:
            return self.plain[integer_of(count)]
        return self.of(<int64_t> count)


cdef bint is_numpy_whole(value) except -1:
    return _numpy_kind(value) == WHOLE


cdef str text_of(value):
    """The value as a str, or None if it is not a Python or NumPy string."""
    if type(value) is str:
        return value
    return str(value) if _numpy_kind(value) == TEXT else None


cdef int _numpy_kind(value) except -1:
    kind = type(value)
    # In a program without NumPy, each search for its types would fail anew, and take as long as an order.
    if strncmp((<PyTypeObject*> kind).tp_name, b"numpy.", 6):
        return OTHER
    if not NUMPY_KINDS:
        _learn_numpy()
    # The type is looked up by its address, because a caller's metaclass may define a hash.
    return NUMPY_KINDS.get(<size_t> <void*> kind, OTHER)


cdef _learn_numpy():
    global NUMPY_KINDS
    # Another thread may be in the middle of the import.
    dtype = getattr(sys.modules.get("numpy"), "dtype", None)
    if dtype is None:
        return
    kinds = dict.fromkeys("bhilqBHILQ", WHOLE) | {"d": DOUBLE, "f": SINGLE, "U": TEXT}
    NUMPY_KINDS = {id(dtype(code).type): kind for code, kind in kinds.items()}
