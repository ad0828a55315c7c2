# cython: auto_pickle=False
"""A lock that costs compiled code next to nothing while no thread waits.

Rules of this file.  The interpreter's lock guards the fields, so nothing that can run Python code stands between a
look at them and the change that follows.  The lock passes to the oldest waiting thread without being free in between.
"""

cimport cython

import threading


@cython.final
cdef class Lock:
    """For ``with``, as ``threading.Lock``.  Ctrl-C ends a wait."""

    def __cinit__(self):
        self.gates = []

    def __enter__(self):
        self.acquire()

    def __exit__(self, kind, error, traceback):
        self.release()

    cdef int acquire(self) except -1:
        if self.is_held:
            self._wait()
        self.is_held = True
        return 0

    cdef int release(self) except -1:
        if self.gates:
            gate = self.gates[0]
            del self.gates[0]
            gate.release()
        else:
            self.is_held = False
        return 0

    cdef int _wait(self) except -1:
        gate = threading.Lock()
        gate.acquire()
        # Making the gate may have started the garbage collector, and let the holder finish.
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
