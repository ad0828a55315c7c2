# cython: auto_pickle=False
"""The compiled loops as Python sees them; ``plain_loops.py`` says what each function returns."""

cimport cython
from libc.stdint cimport int64_t, uint8_t, uint64_t
from libc.string cimport memcmp, memcpy

from matchengine.exchange.kernel.codes cimport EXEC_TRADE_CANCEL
from matchengine.exchange.kernel.records cimport Report
from matchengine.venue.journal cimport encoding, packing, runs, selection, terms, unpacking
from matchengine.venue.journal.columns cimport *
from matchengine.venue.journal.movements cimport movements_in

from matchengine.exchange import full_reports
from matchengine.venue.journal.records import Encoded, Step


def split(bytes records not None, int column=REPORTS):
    cdef Record at = start_of(records), end = at + len(records)
    cdef Py_ssize_t size
    cdef list found = []
    while at < end:
        size = checked_size(at, end, column)
        found.append(copy_of(at, size))
        at += size
    return found


cdef int checked_stride(int stride) except -1:
    if not 0 <= stride <= MAX_WORDS:
        raise ValueError(f"stride: {stride} is not from 0 to {MAX_WORDS}")
    return stride


def pack_words(bytes records not None, int stride):
    return packing.packed_records(records, checked_stride(stride))


def unpack_words(bytes packed not None, int stride):
    return packing.unpacked_records(packed, checked_stride(stride))


def interleave(list blocks not None, bytes order not None, int column):
    # A tuple, because another thread could change the list meanwhile.
    return encoding.interleaved(tuple(blocks), order, column)


def term(uint64_t kind, uint64_t key, uint64_t value=0):
    return terms.hashed(kind, key, value)


def partition(bytes hashes not None):
    return terms.partitioned(hashes)


@cython.final
cdef class Runs:
    cdef runs.Index index
    # The bytes into which the index points.
    cdef list chunks
    # Whether ``encode`` has begun, and whether ``add`` has failed half-way.
    cdef bint is_sealed, is_torn

    def __cinit__(self, int column):
        self.chunks = []
        runs.open_index(&self.index, column)

    def __dealloc__(self):
        runs.close_index(&self.index)

    @property
    def first_order_id(self):
        return self.index.first_order_id

    @property
    def first_trade_id(self):
        return self.index.first_trade_id

    @property
    def last_trade_id(self):
        return self.index.last_trade_id

    def add(self, tuple chunks not None):
        if self.is_sealed:
            raise RuntimeError("nothing may be added to runs that have been encoded")
        cdef Py_ssize_t before = self.index.size
        cdef bint was_torn = self.is_torn
        self.is_torn = True
        for chunk in chunks:
            self.chunks.append(<bytes?> chunk)
            runs.add_chunk(&self.index, start_of(chunk), start_of(chunk) + len(<bytes> chunk))
        self.is_torn = was_torn
        return self.index.size - before

    def count(self, int64_t key):
        return runs.find_run(&self.index, key).count

    def seek(self, int64_t key, int64_t sequence, int64_t index):
        return runs.seek_in(runs.find_run(&self.index, key), self.index.column, sequence, index)

    def read(self, int64_t key, size_t start, size_t stop):
        return runs.read_from(runs.find_run(&self.index, key), self.index.column, start, stop)

    def changed(self, int64_t index):
        return runs.changed_keys(&self.index, index)

    def encode(self, Py_ssize_t block_bytes):
        self.is_sealed = True
        require_whole(not self.is_torn)
        return Encoded(*encoding.encoded(&self.index, block_bytes))


def select(bytes records not None, match):
    return selection.selected_reports(records, match)


def last_before(bytes records not None, Py_ssize_t size):
    cdef Py_ssize_t start = 0, end = 0, total = len(records)
    cdef Record first = start_of(records)
    while not end or end < min(size, total):
        start = end
        end += checked_size(first + start, first + total, REPORTS)
    return start, end


def last_of_orders(bytes records not None, dict last not None):
    cdef Record at = start_of(records), end = at + len(records)
    cdef Py_ssize_t size
    while at < end:
        size = checked_size(at, end, REPORTS)
        order_id = <int64_t> report_of(at).order_id
        if order_id in last and report_of(at).exec_type != EXEC_TRADE_CANCEL:
            last[order_id] = copy_of(at, size)
        at += size


def unpacked(bytes records not None):
    return unpacking.full_reports_in(records, full_reports)


def movements(bytes records not None, int64_t asset=ANY):
    return movements_in(records, asset)


def completed(bytes records not None, Py_ssize_t start, bytes short not None):
    require_whole(0 <= start <= len(records))
    cdef Record first = start_of(records), at = first + start, end = first + len(records)
    cdef const Report* wanted = <const Report*> start_of(short)
    cdef Py_ssize_t count = 0, most = len(short) // sizeof(Report), size, filled = 0
    cdef bytes found = blank(min(end - at, most * 8 * MAX_WORDS))
    cdef uint8_t* out = start_of(found)
    cdef Report candidate
    while at < end and count < most:
        size = checked_size(at, end, REPORTS)
        candidate = report_of(at)[0]
        candidate.command = wanted[count].command
        if memcmp(&candidate, &wanted[count], sizeof(Report)) == 0:
            memcpy(out + filled, at, size)
            (<Report*> (out + filled)).command = candidate.command
            filled += size
            count += 1
        at += size
    return found[:filled], count, at - first


def instruments_in(bytes records not None):
    cdef Record at = start_of(records), end = at + len(records)
    cdef Py_ssize_t size
    cdef set numbers = set()
    cdef list others = []
    while at < end:
        size = checked_size(at, end, REPORTS)
        if report_of(at).instrument:
            numbers.add(report_of(at).instrument)
        else:
            others.append(copy_of(at, size))
        at += size
    return numbers, others


def steps(bytes records not None, match):
    cdef selection.Range wanted = selection.range_of(match)
    cdef Record at = start_of(records), end = selection.end_of_books(records)
    cdef const Mark* mark = selection.next_step(&at, end, &wanted)
    cdef list found = []
    while mark:
        updates = copy_of(mark + 1, at - <Record> (mark + 1))
        found.append(Step(mark.previous, mark.position.sequence, mark.position.index, mark.position.time, updates))
        mark = selection.next_step(&at, end, &wanted)
    return found


def trades(bytes records not None, match):
    return selection.selected_trades(records, match)


def fold(bytes packed not None, int64_t interval, int64_t origin):
    return selection.candles_of(packed, interval, origin)
