cimport cython


@cython.final
cdef class Lock:
    cdef bint is_held
    # One OS-level lock for each waiting thread, the longest-waiting first.
    cdef list gates

    cdef int acquire(self) except -1
    cdef int release(self) except -1
    cdef int _wait(self) except -1
