# Cuts the lists of a snapshot into blocks, each so small that other threads do not wait noticeably.

from cpython.bytes cimport PyBytes_AsString, PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint32_t

from matchengine.exchange.kernel cimport freeze
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *

cdef enum:
    BLOCK_BYTES = 1 << 20
    BLOCK_RECORDS = 4096

# What begins each block of a list: nothing; the numbers of its records, until one is not full; its size, until 0.
cdef enum Framing:
    PLAIN, COUNTED, SIZED

cdef struct Cursor:
    freeze.Writer writer
    uint32_t slot
    Framing framing
    bint is_done


cdef inline bytes next_block(const State* state, Cursor* cursor):
    """None after the last one."""
    cdef bytes room = PyBytes_FromStringAndSize(NULL, BLOCK_BYTES if cursor.slot else 1)
    cdef char* start = PyBytes_AsString(room)
    cdef Output out[2]
    out[0], out[1] = Output(start, start), Output(start + len(room) * 3 // 4, start + len(room) * 3 // 4)
    cdef uint32_t count = 0
    # Only plain lists reach that size before the count.
    while cursor.slot and (count < BLOCK_RECORDS or cursor.framing == PLAIN) and out[0].end - start < BLOCK_BYTES // 2:
        cursor.slot, count = cursor.writer(state, cursor.slot, out), count + 1
    records, terms = start[:out[0].end - start], out[1].start[:out[1].end - out[1].start]
    if cursor.is_done or (cursor.framing == PLAIN and not records):
        return None
    if cursor.framing == PLAIN:
        return records
    cursor.is_done = count < (BLOCK_RECORDS if cursor.framing == COUNTED else 1)
    if cursor.framing == SIZED:
        return packed_count(len(records)) + records
    cdef size_t terms_size = freeze.size_at(state, sizeof(SavedTerms), sizeof(int64_t))
    cdef BlockHeader header = BlockHeader(count, len(terms) // terms_size)
    return (<char*> &header)[:sizeof(header)] + records + terms


cdef inline bytes packed_count(uint32_t count):
    return (<char*> &count)[:sizeof(count)]


cdef inline list counted(blocks, size_t size):
    """The blocks of records of one size, after their number."""
    chunks = list(blocks)
    return [packed_count(sum(map(len, chunks)) // size), *chunks]
