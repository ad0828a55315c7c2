# Sorts slots by a number.

from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport qsort

from matchengine.exchange.kernel.pool cimport resized

cdef struct Numbered:
    uint64_t number
    uint32_t slot

cdef enum:
    # To sort fewer takes less time than it may take to get the interpreter's lock back.
    MANY = 16384


cdef inline Numbered* allocate(size_t count) except NULL:
    """The caller frees it."""
    return <Numbered*> resized(NULL, (count + 1) * sizeof(Numbered))


cdef inline void sort(Numbered* numbered, size_t count) noexcept:
    """The numbers must differ.  Other threads run during a long sort."""
    if count < MANY:
        qsort(numbered, count, sizeof(Numbered), _by_number)
        return
    with nogil:
        qsort(numbered, count, sizeof(Numbered), _by_number)


cdef inline int _by_number(const void* one, const void* other) noexcept nogil:
    return 1 if (<const Numbered*> one).number > (<const Numbered*> other).number else -1
