# cython: auto_pickle=False
"""A lock that costs compiled code almost nothing while it is uncontended.

Rules of this file.  The GIL protects the fields, so nothing that can run Python code may come between reading a field
and changing it.  On release, the lock is handed directly to the longest-waiting thread, and is never free in between.
"""

cimport cython

import threading


@cython.final
cdef class Lock:
    """A context manager like ``threading.Lock``.  Ctrl-C interrupts a wait."""

    def __cinit__(self):
        self.gates = []

    def __enter__(self):
        self.acquire()

    def __exit__(self, kind, error, traceback):
        self.release()

    cdef int _hand_over(self) except -1:
        gate = self.gates[0]
        del self.gates[0]
        gate.release()
        return 0

    cdef int _wait(self) except -1:
        gate = threading.Lock()
        gate.acquire()
        # Allocating the gate may have run the garbage collector, and so let the holder run and release the lock.
        if not self.is_held:
            return 0
        self.gates.append(gate)
        try:
            gate.acquire()
        except BaseException:
            try:
                self.gates.remove(gate)
            except ValueError:
                # The lock has passed to this thread in the meantime.
                self.release()
            raise
        return 0
