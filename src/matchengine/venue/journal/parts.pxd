# Where the optional parts of a full report are.

from matchengine.exchange.kernel.codes cimport (
    HAS_ATTRIBUTES, HAS_BALANCE, HAS_BOOKING, HAS_FEE_ROUNDING, HAS_MOVEMENT, HAS_NOTIONAL, HAS_SETTLEMENT, HAS_TEXTS,
)
from matchengine.exchange.kernel.records cimport (
    Attributes, Booking, FullReport, Movement, Notional, ReportedBalance, Settlement,
)
from matchengine.venue.journal.columns cimport Record, require_whole

cdef enum:
    HAS_FUTURES = 256
    FUTURES_BYTES = 184, FEE_ROUNDING_BYTES = 8


cdef inline Py_ssize_t part_of(Record record, int wanted) except -1:
    """The offset of a part, or 0 if the record has none.  The bytes that the record's size names must be there."""
    cdef const FullReport* full = <const FullReport*> record
    cdef int parts = full.description.parts | (HAS_FUTURES if full.reserved else 0)
    if not parts & wanted:
        return 0
    cdef int[9] order = [
        HAS_NOTIONAL, HAS_BOOKING, HAS_ATTRIBUTES, HAS_TEXTS, HAS_BALANCE, HAS_SETTLEMENT, HAS_MOVEMENT,
        HAS_FEE_ROUNDING, HAS_FUTURES,
    ]
    cdef Py_ssize_t[9] sizes = [
        sizeof(Notional), sizeof(Booking), sizeof(Attributes), 2, sizeof(ReportedBalance), sizeof(Settlement),
        sizeof(Movement), FEE_ROUNDING_BYTES, FUTURES_BYTES,
    ]
    cdef Py_ssize_t at = sizeof(FullReport), size, place
    for place in range(9):
        if not parts & order[place]:
            continue
        size = sizes[place]
        if order[place] == HAS_TEXTS and at + size <= full.size:
            size = (size + record[at] + record[at + 1] + 7) & ~7
        require_whole(at + size <= full.size)
        if order[place] == wanted:
            # A later version may add parts before the futures part, which stays the last.
            return full.size - size if wanted == HAS_FUTURES else at
        at += size
    return 0
