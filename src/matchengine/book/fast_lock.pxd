cimport cython


@cython.final
cdef class Lock:
    cdef bint is_held
    # One OS-level lock for each waiting thread, the longest-waiting first.
    cdef list gates

    cdef int _wait(self) except -1
    cdef int _hand_over(self) except -1

    cdef inline int acquire(self) except -1:
        if self.is_held:
            self._wait()
        self.is_held = True
        return 0

    cdef inline int release(self) except -1:
        if self.gates:
            return self._hand_over()
        self.is_held = False
        return 0

    cdef inline int wait_until_free(self) except -1:
        """For a short read without the lock.  The GIL keeps the next holder from starting until Python code runs."""
        if self.is_held:
            self._wait()
            self.release()
        return 0
