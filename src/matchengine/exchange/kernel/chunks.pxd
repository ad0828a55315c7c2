# Turns the output of a batch into chunks of bytes, so that no buffer has to grow.

from cpython.bytes cimport PyBytes_AsString, PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint32_t
from libc.string cimport memcpy

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.pool cimport resized
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *

cdef enum:
    CHUNK_BYTES = 1 << 20
    # What the units of work between two looks at a chunk may write.
    CHUNK_MARGIN = UNITS * RECORDS_PER_UNIT * MAX_FULL_BYTES


cdef inline int open_output(Output* output) except -1:
    output.start = output.end = <char*> resized(NULL, CHUNK_BYTES)
    return 0


cdef inline int close_if_full(Output* output, list chunks) except -1:
    return _close(output, chunks) if output.end - output.start > CHUNK_BYTES - CHUNK_MARGIN else 0


cdef inline tuple take(Output* output, list chunks):
    if output.end != output.start:
        _close(output, chunks)
    taken = tuple(chunks)
    del chunks[:]
    return taken


cdef inline tuple take_answer(Output* output, list chunks, int64_t time):
    """The same for reports, which get a header."""
    cdef size_t size = output.end - output.start, total = size
    for chunk in chunks:
        total += len(chunk)
    cdef uint32_t count = total // sizeof(Report)
    cdef AnswerHeader header = AnswerHeader(BatchHeader(VERSION, KIND_ORDERS, 0, count), time)
    if chunks:
        return ((<char*> &header)[:sizeof(header)], *take(output, chunks))
    cdef bytes answer = PyBytes_FromStringAndSize(NULL, sizeof(header) + size)
    memcpy(PyBytes_AsString(answer), &header, sizeof(header))
    memcpy(PyBytes_AsString(answer) + sizeof(header), output.start, size)
    output.end = output.start
    return (answer,)


cdef inline int _close(Output* output, list chunks) except -1:
    chunks.append(output.start[:output.end - output.start])
    output.end = output.start
    return 0
