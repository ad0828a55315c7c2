# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""``plain_loops.py`` in C, which says what each function returns.

Rules of this file.  No length is trusted before it is compared with the bytes that are there.  What works on a whole
table gives up the interpreter's lock once, not for each block: a busy node takes milliseconds to give it back.  All else
keeps the lock, so a reader never sees a run that is half changed.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, malloc, qsort, realloc
from libc.string cimport memcpy, memset

from matchengine.venue.journal.records import Encoded, Step

cdef extern from *:
    # Cython does not know the type; the C compiler does the arithmetic.
    ctypedef unsigned long long uint128_t "unsigned __int128"
    int __builtin_clzll(unsigned long long) nogil
    void __builtin_prefetch(const void*) nogil

ctypedef const uint8_t* Record

cdef enum:
    REPORTS = 0
    ANY = -1
    PARTITIONS = 128
    # The kinds of terms.
    ACCOUNT = 0
    FILLS = 1
    CLIENT_ID = 2
    OLD_ORDER = 3
    INSTRUMENT = 4
    TRADES = 5
    # Offsets in a full report.
    INSTRUMENT_AT = 8
    ACCOUNT_AT = 12
    ORDER_ID_AT = 16
    CL_ORD_ID_AT = 24
    TRADE_ID_AT = 40
    SEQUENCE_AT = 88
    SIZE_AT = 128
    PARTS_AT = 130
    MIN_REPORT_BYTES = 136
    # The last parts of a full report.
    HAS_SETTLEMENT = 64
    HAS_MOVEMENT = 128
    BALANCE_BYTES = 40
    SETTLEMENT_BYTES = 88
    MOVEMENT_BYTES = 48
    RECEIVED_ASSET_AT = 52
    MAX_WORDS = 64
    # Of a mark and of a book update.
    BOOK_BYTES = 40
    TRADE_BYTES = 48
    ZERO = 9
    BUY = 1
    SELL = 2

cdef int64_t UNNUMBERED = 1LL << 32
#: By the first byte of a book update, and of a report.
cdef uint8_t[256] IS_TRADE = [action in b"EPU" for action in range(256)]
cdef uint8_t[256] IS_NAMING = [exec_type in b"058" for exec_type in range(256)]
cdef str NOT_WHOLE = "the bytes are not whole records"
cdef str NOT_PACKED = "the bytes are not packed records"
#: It differs from process to process, so that nobody can choose accounts that collide.  No result depends on it.
cdef uint64_t MULTIPLIER = <uint64_t><int64_t>hash("journal") * 0x9E3779B97F4A7C15ULL | 1


cdef inline int64_t word(Record at) noexcept nogil:
    cdef int64_t value
    memcpy(&value, at, 8)
    return value


cdef inline uint32_t half(Record at) noexcept nogil:
    cdef uint32_t value
    memcpy(&value, at, 4)
    return value


cdef inline Record start_of(bytes data) noexcept:
    return <Record>PyBytes_AS_STRING(data)


cdef inline bytes copy_of(const void* start, Py_ssize_t size):
    return PyBytes_FromStringAndSize(<const char*>start, size)


cdef inline Py_ssize_t size_of(Record record, int column) noexcept nogil:
    """Of a record that has been checked."""
    return half(record + SIZE_AT) & 0xFFFF if column == REPORTS else BOOK_BYTES


cdef inline bint is_report_size(Py_ssize_t size) noexcept nogil:
    return size % 8 == 0 and MIN_REPORT_BYTES <= size <= 8 * MAX_WORDS


cdef inline Py_ssize_t whole_size(Record record, Record end, int column) noexcept nogil:
    """The size of a record that is whole before ``end``, otherwise 0."""
    if end - record < (MIN_REPORT_BYTES if column == REPORTS else BOOK_BYTES):
        return 0
    cdef Py_ssize_t size = size_of(record, column)
    return size if column != REPORTS or (is_report_size(size) and size <= end - record) else 0


cdef inline Py_ssize_t checked_size(Record record, Record end, int column) except 0:
    cdef Py_ssize_t size = whole_size(record, end, column)
    if not size:
        raise ValueError(NOT_WHOLE)
    return size


cdef inline int64_t key_of(Record record, int column) noexcept nogil:
    if column != REPORTS:
        return half(record + 4)
    return half(record + ACCOUNT_AT) if word(record + SEQUENCE_AT) else UNNUMBERED


cdef inline Record position_of(Record record, int column) noexcept nogil:
    """Where a report or a mark has sequence, index and time; NULL for a book update."""
    if column == REPORTS:
        return record + SEQUENCE_AT
    if record[0]:
        return NULL
    return record + 16


cdef class Memory:
    """Bytes that are freed with this object."""

    cdef uint8_t* start

    def __cinit__(self, Py_ssize_t size):
        self.start = <uint8_t*>malloc(size + 1)
        if not self.start:
            raise MemoryError

    def __dealloc__(self):
        free(self.start)


def split(bytes records not None, int column=REPORTS):
    cdef Record at = start_of(records), end = at + len(records)
    cdef Py_ssize_t size
    cdef list found = []
    while at < end:
        size = checked_size(at, end, column)
        found.append(copy_of(at, size))
        at += size
    return found


# --- packing -------------------------------------------------------------------------------

#: By code: the bytes of the difference, the bits of them, and what is added beside.
cdef uint8_t[16] LENGTHS = [0, 1, 2, 3, 4, 5, 6, 7, 8, 0, 0, 0, 0, 0, 0, 0]
cdef uint64_t[16] MASKS = [(1 << 8 * length) - 1 for length in [*range(9), 0, 0, 0, 0, 0, 0, 0]]
cdef uint8_t[16] STEPS = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6]


#: ``codes`` has a byte for each word until :func:`end_packing` pairs them.
cdef struct Packer:
    uint64_t[MAX_WORDS] predicted
    uint8_t* codes
    uint8_t* end


cdef inline size_t max_packed(size_t words) noexcept nogil:
    # A difference is stored as a whole word, of which the next one overwrites what does not count.
    return 4 + words // 2 + 1 + 8 * words + 8


cdef void begin_packing(Packer* packer, uint8_t* out, uint32_t words, uint8_t* codes) noexcept nogil:
    memset(packer.predicted, 0, sizeof(packer.predicted))
    memcpy(out, &words, 4)
    packer.codes, packer.end = codes, out + 4 + (<size_t>words + 1) // 2


cdef inline void pack_record(Packer* packer, Record record, size_t words) noexcept nogil:
    cdef uint8_t* end = packer.end
    cdef uint8_t* codes = packer.codes
    cdef size_t place
    cdef uint64_t value, difference, zigzag, code
    for place in range(words):
        value = word(record + 8 * place)
        difference = value - packer.predicted[place]
        if not value:
            code = ZERO
        elif not difference:
            code = 0
        else:
            packer.predicted[place] = value
            if difference <= 6:
                code = ZERO + difference
            else:
                zigzag = difference << 1 ^ <uint64_t>(<int64_t>difference >> 63)
                code = 8 - (__builtin_clzll(zigzag) >> 3)
                memcpy(end, &zigzag, 8)
                end += code
        codes[place] = code
    packer.end, packer.codes = end, codes + words


cdef void end_packing(Packer* packer, uint8_t* out) noexcept nogil:
    cdef size_t words = half(out), number
    cdef uint8_t* codes = packer.codes - words
    cdef uint64_t eight
    for number in range(words // 8):
        eight = word(codes + 8 * number)
        eight = (eight | eight >> 4) & 0x00FF00FF00FF00FFULL
        eight = (eight | eight >> 8) & 0x0000FFFF0000FFFFULL
        eight |= eight >> 16
        memcpy(out + 4 + 4 * number, &eight, 4)
    for number in range(words // 8 * 8, words, 2):
        out[4 + number // 2] = codes[number] | (codes[number + 1] << 4 if number + 1 < words else 0)


cdef check_stride(int stride):
    if not 0 <= stride <= MAX_WORDS:
        raise ValueError(f"stride: {stride} is not from 0 to {MAX_WORDS}")


def pack_words(bytes records not None, int stride):
    check_stride(stride)
    cdef Record at = start_of(records), end = at + len(records)
    cdef Py_ssize_t size = 8 * stride, words = len(records) // 8
    if len(records) % (size or 8) or words >> 32:
        raise ValueError(NOT_WHOLE)
    cdef Memory out = Memory(max_packed(words)), codes = Memory(words)
    cdef Packer packer
    with nogil:
        begin_packing(&packer, out.start, words, codes.start)
        while at < end:
            if not stride:
                size = whole_size(at, end, REPORTS)
                if not size:
                    break
            pack_record(&packer, at, size // 8)
            at += size
    if at != end:
        raise ValueError(NOT_WHOLE)
    end_packing(&packer, out.start)
    return copy_of(out.start, packer.end - out.start)


cdef Py_ssize_t unpacked_size(bytes packed) except -1:
    if len(packed) < 4 or 4 + (<Py_ssize_t>half(start_of(packed)) + 1) // 2 > len(packed):
        raise ValueError(NOT_PACKED)
    return 8 * <Py_ssize_t>half(start_of(packed))


cdef bint unpack(Record packed, Record end, size_t stride, uint8_t* out) noexcept nogil:
    """Fill ``out``, which has the :func:`unpacked_size`, with whole records; False if that cannot be."""
    cdef uint64_t[MAX_WORDS] predicted
    cdef size_t count = half(packed), number, place = 0, size = stride
    cdef Record codes = packed + 4, at = codes + (count + 1) // 2
    cdef uint64_t code, zigzag, value
    memset(predicted, 0, sizeof(predicted))
    for number in range(count):
        code = codes[number >> 1] >> 4 * (number & 1) & 15
        if end - at >= 8:
            zigzag = word(at) & MASKS[code]
        elif end - at >= LENGTHS[code]:
            zigzag = 0
            memcpy(&zigzag, at, LENGTHS[code])
        else:
            return False
        at += LENGTHS[code]
        value = predicted[place] + (zigzag >> 1 ^ -(zigzag & 1)) + STEPS[code]
        predicted[place] = value
        value &= -<uint64_t>(code != ZERO)
        memcpy(out + 8 * number, &value, 8)
        if place == SIZE_AT // 8 and not stride:
            if not is_report_size(value & 0xFFFF):
                return False
            size = (value & 0xFFFF) // 8
        place += 1
        if place == size:
            place = 0
    return not place and at == end


def unpack_words(bytes packed not None, int stride):
    check_stride(stride)
    cdef bytes out = copy_of(NULL, unpacked_size(packed))
    if not unpack(start_of(packed), start_of(packed) + len(packed), stride, <uint8_t*>start_of(out)):
        raise ValueError(NOT_PACKED)
    return out


cdef struct Stretch:
    Record start
    Record end


def interleave(list blocks not None, bytes order not None, int column):
    cdef tuple kept = tuple(blocks)
    cdef Py_ssize_t number, count = len(kept), total = 0, size, runs = 0
    cdef Memory sources = Memory(count * sizeof(Stretch))
    cdef Stretch* source = <Stretch*>sources.start
    cdef bytes block
    for number in range(count):
        block = <bytes?>kept[number]
        total += unpacked_size(block)
        source[number] = Stretch(start_of(block), start_of(block) + len(block))
    cdef bytes ranks = unpack_words(order, 1), found = copy_of(NULL, total)
    cdef Memory records = Memory(total), cursors = Memory((total // BOOK_BYTES + 1) * sizeof(Stretch))
    cdef Stretch* run = <Stretch*>cursors.start
    cdef uint8_t* out = <uint8_t*>start_of(found)
    cdef uint8_t* end = records.start
    cdef Record at, rank_at = start_of(ranks), ranks_end = rank_at + len(ranks)
    cdef uint64_t rank
    cdef int64_t key = ANY
    cdef bint is_right = True
    with nogil:
        for number in range(count):
            is_right = unpack(source[number].start, source[number].end, 0 if column == REPORTS else BOOK_BYTES // 8, end)
            if not is_right:
                break
            at = end
            end += 8 * <size_t>half(source[number].start)
            while at < end:
                if key_of(at, column) != key:
                    key = key_of(at, column)
                    run[runs].start = at
                    runs += 1
                at += size_of(at, column)
                run[runs - 1].end = at
        while is_right and rank_at < ranks_end:
            rank = word(rank_at)
            is_right = rank < <uint64_t>runs and run[rank].start < run[rank].end
            if is_right:
                size = size_of(run[rank].start, column)
                memcpy(out, run[rank].start, size)
                run[rank].start += size
                out += size
                total -= size
                rank_at += 8
    if not is_right or total:
        raise ValueError("the order is not that of the records")
    return found


# --- terms ---------------------------------------------------------------------------------


cdef inline uint64_t mix(uint64_t value) noexcept nogil:
    value = (value ^ value >> 30) * 0xBF58476D1CE4E5B9ULL
    value = (value ^ value >> 27) * 0x94D049BB133111EBULL
    return value ^ value >> 31


cdef inline uint64_t hashed(uint64_t kind, uint64_t key, uint64_t value) noexcept nogil:
    return mix(mix(kind << 40 | key) ^ value)


def term(uint64_t kind, uint64_t key, uint64_t value=0):
    return hashed(kind, key, value)


def partition(bytes terms not None):
    cdef Py_ssize_t[PARTITIONS + 1] ends
    cdef Py_ssize_t number, count = len(terms) // 8
    cdef Record each = start_of(terms)
    cdef Memory out = Memory(4 * count)
    memset(ends, 0, sizeof(ends))
    for number in range(count):
        ends[each[8 * number] % PARTITIONS + 1] += 4
    for number in range(PARTITIONS):
        ends[number + 1] += ends[number]
    # Each begins where the one before it ends, and is moved to its own end.
    for number in range(count):
        memcpy(out.start + ends[each[8 * number] % PARTITIONS], each + 8 * number + 4, 4)
        ends[each[8 * number] % PARTITIONS] += 4
    cdef list found = [copy_of(out.start, ends[0])]
    for number in range(1, PARTITIONS):
        found.append(copy_of(out.start + ends[number - 1], ends[number] - ends[number - 1]))
    return found


# --- runs ----------------------------------------------------------------------------------


cdef struct Run:
    int64_t key
    Record* records
    Py_ssize_t count
    Py_ssize_t capacity


cdef struct Ranked:
    int64_t key
    Py_ssize_t number


cdef struct Bounds:
    int64_t first_key
    int64_t last_key
    int64_t sequence
    int64_t index
    int64_t min_time
    int64_t max_time
    int64_t order_id
    int64_t trade_id


#: Where the next hash goes, and what is known of the run of the last record.
cdef struct Terms:
    uint64_t* end
    int64_t first_order_id
    int64_t key
    uint64_t client_ids
    bint has_trades


cdef int by_key(const void* one, const void* other) noexcept nogil:
    return ((<Ranked*>one).key > (<Ranked*>other).key) - ((<Ranked*>one).key < (<Ranked*>other).key)


cdef void* resized(void* memory, size_t size) except NULL:
    cdef void* moved = realloc(memory, size)
    if not moved:
        raise MemoryError
    return moved


cdef inline int append(Run* run, Record record) except -1:
    if run.count == run.capacity:
        run.records = <Record*>resized(run.records, (4 * run.capacity + 4) * sizeof(Record))
        run.capacity = 4 * run.capacity + 4
    run.records[run.count] = record
    run.count += 1
    return 0


@cython.final
cdef class Runs:
    cdef readonly int64_t first_order_id, first_trade_id, last_trade_id
    cdef int column
    #: The bytes into which the runs point, and their size.
    cdef list chunks
    cdef Py_ssize_t size
    #: All records in the order of the log, and the number of each one's run.
    cdef Run log
    cdef uint32_t* log_runs
    cdef Run* runs
    cdef Py_ssize_t run_count
    #: A hash table with open addressing of 2 ** ``bits`` slots, at most half full: the number of a run plus 1, or 0.
    cdef uint32_t* slots
    cdef int bits
    #: Whether ``encode`` has begun, and whether ``add`` has failed half-way.
    cdef bint is_sealed, is_torn

    def __cinit__(self, int column):
        self.column, self.chunks, self.bits = column, [], 2
        self.grow()

    def __dealloc__(self):
        for number in range(self.run_count):
            free(self.runs[number].records)
        free(self.runs)
        free(self.slots)
        free(self.log.records)
        free(self.log_runs)

    cdef inline uint32_t* slot(self, int64_t key) noexcept nogil:
        cdef size_t at = <uint64_t>key * MULTIPLIER >> 64 - self.bits
        while self.slots[at] and self.runs[self.slots[at] - 1].key != key:
            at = at + 1 & (<size_t>1 << self.bits) - 1
        return &self.slots[at]

    cdef int grow(self) except -1:
        cdef Py_ssize_t number
        self.runs = <Run*>resized(self.runs, sizeof(Run) << self.bits)
        cdef uint32_t* slots = <uint32_t*>calloc(<size_t>2 << self.bits, sizeof(uint32_t))
        if not slots:
            raise MemoryError
        free(self.slots)
        self.slots = slots
        self.bits += 1
        for number in range(self.run_count):
            self.slot(self.runs[number].key)[0] = number + 1
        return 0

    cdef inline Run* made(self, int64_t key) except NULL:
        cdef uint32_t* slot = self.slot(key)
        if not slot[0]:
            if self.run_count == <Py_ssize_t>1 << self.bits - 1:
                self.grow()
                slot = self.slot(key)
            self.runs[self.run_count] = Run(key, NULL, 0, 0)
            self.run_count += 1
            slot[0] = self.run_count
        return &self.runs[slot[0] - 1]

    cdef Run found(self, int64_t key) noexcept:
        if key == ANY:
            return self.log
        cdef uint32_t number = self.slot(key)[0]
        return self.runs[number - 1] if number else Run(key, NULL, 0, 0)

    def add(self, tuple chunks not None):
        if self.is_sealed:
            raise RuntimeError("nothing may be added to runs that have been encoded")
        cdef Py_ssize_t before = self.size
        cdef bint was_torn = self.is_torn
        self.is_torn = True
        for chunk in chunks:
            self.chunks.append(<bytes?>chunk)
            self.add_chunk(start_of(chunk), start_of(chunk) + len(<bytes>chunk))
        self.is_torn = was_torn
        return self.size - before

    cdef int add_chunk(self, Record at, Record end) except -1:
        cdef int column = self.column
        cdef Py_ssize_t count = self.log.count, size
        cdef Py_ssize_t capacity = count + (end - at) // (MIN_REPORT_BYTES if column == REPORTS else BOOK_BYTES)
        if capacity > self.log.capacity:
            self.log.records = <Record*>resized(self.log.records, 4 * capacity * sizeof(Record))
            self.log_runs = <uint32_t*>resized(self.log_runs, 4 * capacity * sizeof(uint32_t))
            self.log.capacity = 4 * capacity
        cdef Run* run = NULL
        cdef uint32_t number = 0
        cdef int64_t key, trade_id = self.last_trade_id
        self.size += end - at
        while at < end:
            size = checked_size(at, end, column)
            key = key_of(at, column)
            if not run or run.key != key:
                run = self.made(key)
                number = run - self.runs
            append(run, at)
            self.log.records[count], self.log_runs[count] = at, number
            count += 1
            if column == REPORTS and key != UNNUMBERED:
                if not self.first_order_id and at[0] == b"0":
                    self.first_order_id = word(at + ORDER_ID_AT)
                if not self.first_trade_id:
                    self.first_trade_id = trade_id_of(at, REPORTS)
                trade_id = max(trade_id, trade_id_of(at, REPORTS))
            at += size
        self.log.count, self.last_trade_id = count, trade_id
        return 0

    def count(self, int64_t key):
        return self.found(key).count

    def seek(self, int64_t key, int64_t sequence, int64_t index):
        cdef Run run = self.found(key)
        cdef Py_ssize_t low = 0, high = run.count, middle, place
        cdef Record position
        while low < high:
            place = middle = (low + high) // 2
            while place > low and not position_of(run.records[place], self.column):
                place -= 1
            position = position_of(run.records[place], self.column)
            if position and word(position) >= sequence and word(position + 8) >= index:
                high = place
            else:
                low = middle + 1
        return low

    def read(self, int64_t key, size_t start, size_t stop):
        cdef Run run = self.found(key)
        cdef size_t count = run.count, place, size = 0
        start, stop = min(start, count), min(stop, count)
        if key != ANY:
            while start < stop and not position_of(run.records[start], self.column):
                start += 1
            while start < stop < count and not position_of(run.records[stop], self.column):
                stop += 1
        for place in range(start, stop):
            size += size_of(run.records[place], self.column)
        cdef bytes found = copy_of(NULL, size)
        cdef uint8_t* out = <uint8_t*>start_of(found)
        for place in range(start, stop):
            size = size_of(run.records[place], self.column)
            memcpy(out, run.records[place], size)
            out += size
        return found

    def changed(self, int64_t index):
        cdef set found = set()
        cdef Py_ssize_t place
        cdef Record position
        cdef int64_t key = ANY
        for place in range(self.log.count - 1, -1, -1):
            position = position_of(self.log.records[place], self.column)
            if position:
                if word(position + 8) <= index:
                    break
                if key_of(self.log.records[place], self.column) != key:
                    key = key_of(self.log.records[place], self.column)
                    found.add(key)
        return found

    def encode(self, Py_ssize_t block_bytes):
        self.is_sealed = True
        if self.is_torn:
            raise ValueError(NOT_WHOLE)
        cdef Py_ssize_t count = self.log.count, number, blocks = 0, first = 0, last, size
        cdef Py_ssize_t max_blocks = min(count, self.size // max(block_bytes, 1) + 1)
        cdef Memory clustered = Memory(count * sizeof(Record)), order = Memory(max_packed(count))
        cdef Memory ranked = Memory(self.run_count * sizeof(Ranked)), ranks = Memory(self.run_count * 8)
        cdef Memory hashes = Memory(16 * (count + self.run_count)), bounds = Memory(max_blocks * sizeof(Bounds))
        cdef Memory out = Memory(max_packed(self.size // 8) + max_blocks * 8), ends = Memory((max_blocks + 1) * 8)
        cdef Memory codes = Memory(self.size // 8)
        cdef Record* records = <Record*>clustered.start
        cdef uint8_t** end = <uint8_t**>ends.start
        cdef Packer packer
        cdef Terms terms = Terms(<uint64_t*>hashes.start, self.first_order_id, ANY, 0, False)
        cdef int column = self.column
        end[0] = out.start
        with nogil:
            self.cluster(records, <Ranked*>ranked.start, <uint64_t*>ranks.start)
            while first < count:
                last, size = first, 0
                while last < count and (not size or size < block_bytes or not position_of(records[last], column)):
                    size += size_of(records[last], column)
                    last += 1
                begin_packing(&packer, end[blocks], size // 8, codes.start)
                for number in range(first, last):
                    # The next block arrives from memory while this one is packed.
                    if number + last - first < count:
                        __builtin_prefetch(records[number + last - first])
                        __builtin_prefetch(records[number + last - first] + 64)
                        __builtin_prefetch(records[number + last - first] + 128)
                    pack_record(&packer, records[number], size_of(records[number], column) // 8)
                end_packing(&packer, end[blocks])
                add_terms(&terms, records + first, last - first, column)
                (<Bounds*>bounds.start)[blocks] = bounds_of(records + first, last - first, column)
                blocks += 1
                end[blocks] = packer.end
                first = last
            self.pack_order(&packer, order.start, <uint64_t*>ranks.start, codes.start)
        return Encoded(
            [copy_of(end[number], end[number + 1] - end[number]) for number in range(blocks)],
            copy_of(bounds.start, blocks * sizeof(Bounds)),
            copy_of(order.start, packer.end - order.start),
            copy_of(hashes.start, <uint8_t*>terms.end - hashes.start),
        )

    cdef void cluster(self, Record* records, Ranked* ranked, uint64_t* ranks) noexcept nogil:
        """Fill in the records in the order of their keys, and the rank of each run."""
        cdef Py_ssize_t number
        cdef Run* run
        for number in range(self.run_count):
            ranked[number] = Ranked(self.runs[number].key, number)
        qsort(ranked, self.run_count, sizeof(Ranked), by_key)
        for number in range(self.run_count):
            run = &self.runs[ranked[number].number]
            ranks[ranked[number].number] = number
            if run.count:
                memcpy(records, run.records, run.count * sizeof(Record))
                records += run.count

    cdef void pack_order(self, Packer* packer, uint8_t* out, uint64_t* ranks, uint8_t* codes) noexcept nogil:
        cdef Py_ssize_t number, count = self.log.count
        begin_packing(packer, out, count, codes)
        if self.run_count == 1:
            memset(codes, ZERO, count)
            packer.codes += count
        else:
            for number in range(count):
                pack_record(packer, <Record>&ranks[self.log_runs[number]], 1)
        end_packing(packer, out)


cdef void add_terms(Terms* terms, Record* records, Py_ssize_t count, int column) noexcept nogil:
    """Store the terms of the next records, which are in the order of their keys."""
    cdef Terms at = terms[0]
    cdef Py_ssize_t number
    cdef Record record
    cdef int64_t order_id
    cdef bint is_old
    for number in range(count):
        record = records[number]
        if key_of(record, column) != at.key:
            at.key, at.has_trades = key_of(record, column), False
            at.client_ids = mix(<uint64_t>CLIENT_ID << 40 | at.key)
            at.end[0] = hashed(ACCOUNT if column == REPORTS else INSTRUMENT, at.key, 0)
            at.end += 1
        if column == REPORTS:
            order_id = word(record + ORDER_ID_AT)
            is_old = not 0 < at.first_order_id <= order_id and order_id and at.key != UNNUMBERED
            if is_old:
                at.end[0] = hashed(OLD_ORDER, 0, order_id)
                at.end += 1
            if at.key == UNNUMBERED:
                at.client_ids = mix(<uint64_t>CLIENT_ID << 40 | half(record + ACCOUNT_AT))
            # It is stored in any case, and counts or not: that costs less than a branch.
            at.end[0] = mix(at.client_ids ^ word(record + CL_ORD_ID_AT))
            at.end += is_old | IS_NAMING[record[0]]
        if not at.has_trades and trade_id_of(record, column):
            at.end[0] = hashed(FILLS if column == REPORTS else TRADES, at.key, 0)
            at.end, at.has_trades = at.end + 1, True
    terms[0] = at


cdef inline int64_t trade_id_of(Record record, int column) noexcept nogil:
    if column == REPORTS:
        return word(record + TRADE_ID_AT) & -<int64_t>(record[0] == b"F")
    return word(record + 32) & -<int64_t>IS_TRADE[record[0]]


cdef Bounds bounds_of(Record* records, Py_ssize_t count, int column) noexcept nogil:
    cdef Bounds bounds = Bounds(
        key_of(records[0], column), key_of(records[count - 1], column), 0, 0, INT64_MAX, -INT64_MAX, 0, 0
    )
    cdef Py_ssize_t number
    cdef Record position
    for number in range(count):
        position = position_of(records[number], column)
        if position:
            bounds.sequence, bounds.index = word(position), word(position + 8)
            bounds.min_time = min(bounds.min_time, word(position + 16))
            bounds.max_time = max(bounds.max_time, word(position + 16))
        if column == REPORTS:
            bounds.order_id = max(bounds.order_id, word(records[number] + ORDER_ID_AT))
        bounds.trade_id = max(bounds.trade_id, trade_id_of(records[number], column))
    return bounds


# --- reading -------------------------------------------------------------------------------


cdef struct Range:
    int64_t key
    int64_t first_sequence
    int64_t first_index
    int64_t last_index
    int64_t first_time
    int64_t last_time
    int64_t first_trade_id
    int64_t last_trade_id


cdef Range range_of(match) except *:
    return Range(
        match.key, match.first_sequence, match.first_index, match.last_index, match.first_time, match.last_time,
        match.first_trade_id, match.last_trade_id,
    )


cdef inline bint is_within(Range* wanted, Record position) noexcept:
    return (
        word(position) >= wanted.first_sequence
        and wanted.first_index <= word(position + 8) <= wanted.last_index
        and wanted.first_time <= word(position + 16) <= wanted.last_time
    )


cdef inline bint moves(Record report, Py_ssize_t size, int64_t asset) noexcept:
    cdef bint is_settled = report[PARTS_AT] & HAS_SETTLEMENT != 0
    cdef Py_ssize_t settlement = size - MOVEMENT_BYTES * (report[PARTS_AT] & HAS_MOVEMENT != 0)
    settlement -= SETTLEMENT_BYTES * is_settled
    if settlement == size or settlement - BALANCE_BYTES < MIN_REPORT_BYTES:
        return False
    return (
        asset == ANY
        or asset == half(report + settlement - BALANCE_BYTES)
        or (is_settled and asset == half(report + settlement + RECEIVED_ASSET_AT))
    )


def select(bytes records not None, match):
    cdef Range wanted = range_of(match)
    cdef int64_t account = match.account, exec_type = match.exec_type, key
    cdef int64_t first_order_id = match.first_order_id, last_order_id = match.last_order_id
    cdef uint64_t cl_ord_id = match.cl_ord_id
    cdef bint must_move = match.asset is not None
    cdef int64_t asset = match.asset or 0
    cdef bytes instruments = <bytes?>match.instruments
    cdef Py_ssize_t size, found = 0, numbers = len(instruments)
    cdef Record at = start_of(records), end = at + len(records)
    cdef Memory out = Memory(len(records))
    while at < end:
        size = checked_size(at, end, REPORTS)
        key = key_of(at, REPORTS)
        if (
            (key == wanted.key or (wanted.key == ANY and key != UNNUMBERED))
            and first_order_id <= word(at + ORDER_ID_AT) <= last_order_id
            and (not cl_ord_id or cl_ord_id == <uint64_t>word(at + CL_ORD_ID_AT))
            and (exec_type == ANY or exec_type == at[0])
            and is_within(&wanted, at + SEQUENCE_AT)
            and wanted.first_trade_id <= trade_id_of(at, REPORTS) <= wanted.last_trade_id
            and (account == ANY or account == half(at + ACCOUNT_AT))
            and (not numbers or (half(at + INSTRUMENT_AT) < numbers and start_of(instruments)[half(at + INSTRUMENT_AT)]))
            and (not must_move or moves(at, size, asset))
        ):
            memcpy(out.start + found, at, size)
            found += size
        at += size
    return records if found == len(records) else copy_of(out.start, found)


def last_before(bytes records not None, Py_ssize_t size):
    cdef Py_ssize_t start = 0, end = 0, total = len(records)
    while not end or end < min(size, total):
        start = end
        end += checked_size(start_of(records) + start, start_of(records) + total, REPORTS)
    return start, end


def last_of_orders(bytes records not None, dict last not None):
    cdef Record at = start_of(records), end = at + len(records)
    cdef Py_ssize_t size
    while at < end:
        size = checked_size(at, end, REPORTS)
        order_id = word(at + ORDER_ID_AT)
        if order_id in last and at[0] != b"H":
            last[order_id] = copy_of(at, size)
        at += size


cdef Record end_of_books(bytes records) except NULL:
    if len(records) % BOOK_BYTES:
        raise ValueError(NOT_WHOLE)
    return start_of(records) + len(records)


cdef inline Record next_step(Record* at, Record end, Range* wanted) noexcept:
    """The next matching mark, or NULL; ``at`` goes behind its updates."""
    cdef Record mark = at[0]
    while mark < end and (mark[0] or half(mark + 4) != wanted.key or not is_within(wanted, mark + 16)):
        mark += BOOK_BYTES
    if mark == end:
        return NULL
    at[0] = mark + BOOK_BYTES
    while at[0] < end and at[0][0] and half(at[0] + 4) == wanted.key:
        at[0] += BOOK_BYTES
    return mark


def steps(bytes records not None, match):
    cdef Range wanted = range_of(match)
    cdef Record at = start_of(records), end = end_of_books(records), mark = next_step(&at, end, &wanted)
    cdef list found = []
    while mark:
        updates = copy_of(mark + BOOK_BYTES, at - mark - BOOK_BYTES)
        found.append(Step(word(mark + 8), word(mark + 16), word(mark + 24), word(mark + 32), updates))
        mark = next_step(&at, end, &wanted)
    return found


def trades(bytes records not None, match):
    cdef Range wanted = range_of(match)
    cdef Record at = start_of(records), end = end_of_books(records), mark = next_step(&at, end, &wanted), update
    cdef Memory out = Memory(len(records) // BOOK_BYTES * TRADE_BYTES)
    cdef int64_t* trade = <int64_t*>out.start
    while mark:
        update = mark + BOOK_BYTES
        while update < at:
            if IS_TRADE[update[0]] and wanted.first_trade_id <= word(update + 32) <= wanted.last_trade_id:
                trade[0], trade[1], trade[2] = word(update + 32), word(update + 16), word(update + 24)
                trade[3], trade[4] = word(mark + 24), word(mark + 32)
                trade[5] = 0 if update[0] == b"P" else BUY + SELL - update[1] & 0xFF
                trade += TRADE_BYTES // 8
            update += BOOK_BYTES
        mark = next_step(&at, end, &wanted)
    return copy_of(out.start, <uint8_t*>trade - out.start)


#: 192 bits: a few of the greatest notionals exceed 128.
cdef struct Sum:
    uint128_t low
    uint64_t high


cdef inline void add_to(Sum* total, uint128_t value) noexcept:
    total.low += value
    total.high += total.low < value


cdef object value_of(Sum total):
    return <object>total.high << 128 | <object><uint64_t>(total.low >> 64) << 64 | <object><uint64_t>total.low


def fold(bytes packed not None, int64_t interval, int64_t origin):
    if len(packed) % TRADE_BYTES:
        raise ValueError(NOT_WHOLE)
    cdef Record at = start_of(packed), end = at + len(packed), first
    cdef int64_t time, high, low
    cdef uint64_t offset
    cdef Sum[4] sums
    cdef list found = []
    while at < end:
        first, time, high, low = at, word(at + 32), word(at + 8), word(at + 8)
        offset = (<object>time - origin) % <object>interval
        memset(sums, 0, sizeof(sums))
        while at < end and <uint64_t>word(at + 32) - <uint64_t>time + offset < <uint64_t>interval:
            high, low = max(high, word(at + 8)), min(low, word(at + 8))
            add_to(&sums[0], <uint64_t>word(at + 16))
            add_to(&sums[1], <uint128_t><uint64_t>word(at + 8) * <uint64_t>word(at + 16))
            if at[40] == BUY:
                add_to(&sums[2], <uint64_t>word(at + 16))
                add_to(&sums[3], <uint128_t><uint64_t>word(at + 8) * <uint64_t>word(at + 16))
            at += TRADE_BYTES
        found.append([
            <object>time - offset, word(first + 8), high, low, word(at - TRADE_BYTES + 8), (at - first) // TRADE_BYTES,
            <uint64_t>word(first), <uint64_t>word(at - TRADE_BYTES),
            value_of(sums[0]), value_of(sums[1]), value_of(sums[2]), value_of(sums[3]),
        ])
    return found
