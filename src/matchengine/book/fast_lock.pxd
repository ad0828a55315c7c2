cimport cython


@cython.final
cdef class Lock:
    cdef bint is_held
    # A lock of the system for each waiting thread, the oldest first.
    cdef list gates

    cdef int acquire(self) except -1
    cdef int release(self) except -1
    cdef int _wait(self) except -1
