# The kernel as other compiled modules see it.

cimport cython
from libc.stdint cimport int64_t, uint64_t

from matchengine.exchange.kernel.records cimport Command, Report
from matchengine.exchange.kernel.state cimport State

# Reports that the kernel owns.  They are valid until it executes anything else.
cdef struct Reports:
    const Report* first
    size_t count


@cython.final
cdef class Kernel:
    cdef State state
    # The batch under way, the end of its commands, and the chunks that it has filled.
    cdef bytes batch
    cdef const Command* batch_end
    cdef list reports, full_reports, updates
    # The answer, in chunks, about what has come about by time ahead of the last batch.
    cdef tuple notices
    # Keeps the reports of the last ``run`` if they have filled more than one chunk.
    cdef bytes joined_reports

    # Execute a trader's commands where they lie, without a pause.  The kernel must not record.
    cdef int run(self, const Command* first, size_t count, int64_t time, Reports* reports) except -1
    cdef void _begin(self, const Command* first, size_t count, int64_t time, uint64_t index) noexcept
    cdef bint _step(self, int64_t work) except -1
    cdef void _forget_changes(self) noexcept
