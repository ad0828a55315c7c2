# A column as a segment has it, in packed blocks by key; and the way back to the order of the log.
#
# Rules of this file.  The interpreter's lock is given up once for a column, not for each block: a busy node takes
# milliseconds to give it back.

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint64_t
from libc.stdlib cimport qsort
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel.records cimport BookUpdate
from matchengine.venue.journal.columns cimport *
from matchengine.venue.journal.packing cimport *
from matchengine.venue.journal.runs cimport Index
from matchengine.venue.journal.terms cimport Terms, add_terms

cdef extern from *:
    void prefetch "__builtin_prefetch" (const void*) nogil

cdef struct Ranked:
    int64_t key
    Py_ssize_t number

cdef struct Bounds:
    int64_t first_key, last_key, sequence, index, min_time, max_time, order_id, trade_id

cdef struct Stretch:
    Record start
    Record end


cdef inline tuple encoded(const Index* index, Py_ssize_t block_bytes):
    """The fields of an ``Encoded``."""
    cdef Py_ssize_t count = index.log.count, number, blocks = 0, first = 0, last, size
    # Each block has a record, and each but the last has at least ``block_bytes``.
    cdef Py_ssize_t max_blocks = min(count, index.size // max(block_bytes, 1) + 1)
    cdef list rooms = []
    # An element for each record, or for each run, which is the records of one key.
    cdef Record* records = <Record*> _room(rooms, count * sizeof(Record))
    cdef Ranked* ranked = <Ranked*> _room(rooms, index.run_count * sizeof(Ranked))
    cdef uint64_t* ranks = <uint64_t*> _room(rooms, index.run_count * 8)
    cdef size_t* places = <size_t*> _room(rooms, index.run_count * sizeof(size_t))
    # Hashes have 8 bytes.  ``add_terms`` writes at most two for a record (its client id, and its order id if that is
    # old) and two for a run (its key, and that it has trades).
    cdef uint64_t* hashes = <uint64_t*> _room(rooms, 16 * (count + index.run_count))
    cdef Bounds* bounds = <Bounds*> _room(rooms, max_blocks * sizeof(Bounds))
    # The order is packed as one word for each record.
    cdef uint8_t* order = _room(rooms, max_packed(count))
    # A byte for each word of one block, or of the order.  Neither has more words than the whole column.
    cdef uint8_t* codes = _room(rooms, index.size // 8)
    # Where the first block begins, and where each ends.  A pointer has at most 8 bytes.
    cdef uint8_t** ends = <uint8_t**> _room(rooms, (max_blocks + 1) * 8)
    cdef Packer packer
    cdef Terms terms = Terms(hashes, index.first_order_id, ANY, 0, False)
    cdef int column = index.column
    # All blocks.  Beyond what their words would need as one block, each needs 4 bytes for its count of words, and
    # half a byte if that count is odd.
    ends[0] = _room(rooms, max_packed(index.size // 8) + max_blocks * 8)
    with nogil:
        _cluster(index, records, ranked, ranks, places)
        while first < count:
            last, size = first, 0
            while last < count and (not size or size < block_bytes or not position_of(records[last], column)):
                size += size_of(records[last], column)
                last += 1
            begin_packing(&packer, ends[blocks], size // 8, codes)
            for number in range(first, last):
                # The next block arrives from memory while this one is packed.
                if number + last - first < count:
                    prefetch(records[number + last - first])
                    prefetch(records[number + last - first] + 64)
                    prefetch(records[number + last - first] + 128)
                    prefetch(records[number + last - first] + 192)
                    prefetch(records[number + last - first] + 256)
                pack_record(&packer, records[number], size_of(records[number], column) // 8)
            end_packing(&packer, ends[blocks])
            add_terms(&terms, records + first, last - first, column)
            bounds[blocks] = _bounds_of(records + first, last - first, column)
            blocks += 1
            ends[blocks] = packer.end
            first = last
        _pack_order(index, &packer, order, ranks, codes)
    cdef list packed = []
    for number in range(blocks):
        packed.append(copy_of(ends[number], ends[number + 1] - ends[number]))
    return (
        packed,
        copy_of(bounds, blocks * sizeof(Bounds)),
        copy_of(order, packer.end - order),
        copy_of(hashes, (terms.end - hashes) * 8),
    )


cdef inline uint8_t* _room(list rooms, Py_ssize_t size) except NULL:
    """Memory that lasts as long as the list."""
    rooms.append(blank(size))
    return start_of(rooms[len(rooms) - 1])


cdef inline int _by_key(const void* one, const void* other) noexcept nogil:
    return ((<Ranked*> one).key > (<Ranked*> other).key) - ((<Ranked*> one).key < (<Ranked*> other).key)


cdef inline void _cluster(
    const Index* index, Record* records, Ranked* ranked, uint64_t* ranks, size_t* places
) noexcept nogil:
    """Fill in the records in the order of their keys, by a counting sort, and the rank of each run."""
    cdef Py_ssize_t number, run
    cdef size_t start = 0
    for number in range(index.run_count):
        ranked[number], places[number] = Ranked(index.runs[number].key, number), 0
    qsort(ranked, index.run_count, sizeof(Ranked), _by_key)
    for number in range(index.log.count):
        places[index.log_runs[number]] += 1
    for number in range(index.run_count):
        run = ranked[number].number
        ranks[run] = number
        places[run], start = start, start + places[run]
    for number in range(index.log.count):
        run = index.log_runs[number]
        records[places[run]] = index.log.records[number]
        places[run] += 1


cdef inline void _pack_order(
    const Index* index, Packer* packer, uint8_t* out, uint64_t* ranks, uint8_t* codes
) noexcept nogil:
    cdef Py_ssize_t number, count = index.log.count
    begin_packing(packer, out, count, codes)
    if index.run_count == 1:
        memset(codes, ZERO, count)
        packer.codes += count
    else:
        for number in range(count):
            pack_record(packer, <Record> &ranks[index.log_runs[number]], 1)
    end_packing(packer, out)


cdef inline Bounds _bounds_of(Record* records, Py_ssize_t count, int column) noexcept nogil:
    cdef Bounds bounds = Bounds(
        key_of(records[0], column), key_of(records[count - 1], column), 0, 0, INT64_MAX, -INT64_MAX, 0, 0
    )
    cdef Py_ssize_t number
    cdef const Position* position
    for number in range(count):
        position = position_of(records[number], column)
        if position:
            bounds.sequence, bounds.index = position.sequence, position.index
            bounds.min_time, bounds.max_time = min(bounds.min_time, position.time), max(bounds.max_time, position.time)
        if column == REPORTS:
            bounds.order_id = max(bounds.order_id, <int64_t> report_of(records[number]).order_id)
        bounds.trade_id = max(bounds.trade_id, trade_id_of(records[number], column))
    return bounds


cdef inline bytes interleaved(tuple blocks, bytes order, int column):
    cdef Py_ssize_t number, count = len(blocks), total = 0, size, run_count = 0
    cdef list rooms = []
    cdef Stretch* sources = <Stretch*> _room(rooms, count * sizeof(Stretch))
    cdef bytes block
    for number in range(count):
        block = <bytes?> blocks[number]
        total += unpacked_size(block)
        sources[number] = Stretch(start_of(block), start_of(block) + len(block))
    cdef bytes ranks = unpacked_records(order, 1), found = blank(total)
    # Each run has a record, and ``unpack`` accepts no record below ``min_size``.
    cdef Stretch* runs = <Stretch*> _room(rooms, (total // min_size(column) + 1) * sizeof(Stretch))
    # ``total`` is what the blocks unpack to, and each of their records is copied to ``found`` at most once.
    cdef uint8_t* out = start_of(found)
    cdef uint8_t* end = _room(rooms, total)
    cdef Record at, rank_at = start_of(ranks), ranks_end = rank_at + len(ranks)
    cdef uint64_t rank, stride = 0 if column == REPORTS else sizeof(BookUpdate) // 8
    cdef int64_t key = ANY
    cdef bint is_right = True
    with nogil:
        for number in range(count):
            is_right = unpack(sources[number].start, sources[number].end, stride, end)
            if not is_right:
                break
            at = end
            end += 8 * word_count(sources[number].start)
            while at < end:
                if key_of(at, column) != key:
                    key = key_of(at, column)
                    runs[run_count].start = at
                    run_count += 1
                at += size_of(at, column)
                runs[run_count - 1].end = at
        while is_right and rank_at < ranks_end:
            rank = word(rank_at)
            is_right = rank < <uint64_t> run_count and runs[rank].start < runs[rank].end
            if is_right:
                size = size_of(runs[rank].start, column)
                memcpy(out, runs[rank].start, size)
                runs[rank].start += size
                out += size
                total -= size
                rank_at += 8
    if not is_right or total:
        raise ValueError("the order is not that of the records")
    return found
