# Records as differences of 64-bit words, in the format that ``plain_loops.py`` defines.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel.records cimport FullReport
from matchengine.venue.journal.columns cimport *

cdef extern from *:
    """
    static const uint8_t LENGTHS[16] = {0, 1, 2, 3, 4, 5, 6, 7, 8}, STEPS[16] = {[10] = 1, 2, 3, 4, 5, 6};
    static const uint64_t MASKS[16] = {
        0, ~0ULL >> 56, ~0ULL >> 48, ~0ULL >> 40, ~0ULL >> 32, ~0ULL >> 24, ~0ULL >> 16, ~0ULL >> 8, ~0ULL
    };
    """
    # By code: the number of bytes of the difference, their bits, and the difference that the code itself stands for.
    const uint8_t[16] LENGTHS, STEPS
    const uint64_t[16] MASKS
    int leading_zeros "__builtin_clzll" (unsigned long long) nogil

cdef enum:
    # The code of a word that is 0.
    ZERO = 9

# ``codes`` has a byte for each word until ``end_packing`` pairs them.
cdef struct Packer:
    uint64_t[MAX_WORDS] predicted
    uint8_t* codes
    uint8_t* end


cdef inline uint64_t word(const uint8_t* at) noexcept nogil:
    cdef uint64_t value
    memcpy(&value, at, 8)
    return value


cdef inline size_t word_count(const uint8_t* packed) noexcept nogil:
    cdef uint32_t count
    memcpy(&count, packed, 4)
    return count


cdef inline size_t max_packed(size_t words) noexcept nogil:
    # A difference is stored as a whole word, of which the next one overwrites what does not count.
    return 4 + words // 2 + 1 + 8 * words + 8


cdef inline void begin_packing(Packer* packer, uint8_t* out, uint32_t words, uint8_t* codes) noexcept nogil:
    memset(packer.predicted, 0, sizeof(packer.predicted))
    memcpy(out, &words, 4)
    packer.codes, packer.end = codes, out + 4 + (<size_t> words + 1) // 2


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
                zigzag = difference << 1 ^ <uint64_t> (<int64_t> difference >> 63)
                code = 8 - (leading_zeros(zigzag) >> 3)
                memcpy(end, &zigzag, 8)
                end += code
        codes[place] = code
    packer.end, packer.codes = end, codes + words


cdef inline void end_packing(Packer* packer, uint8_t* out) noexcept nogil:
    cdef size_t words = word_count(out), number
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


cdef inline bytes packed_records(bytes records, size_t stride):
    cdef Record at = start_of(records), end = at + len(records)
    cdef size_t size = 8 * stride, words = len(records) // 8
    require_whole(len(records) % (size or 8) == 0 and words >> 32 == 0)
    cdef bytes room = blank(max_packed(words)), codes = blank(words)
    cdef uint8_t* out = start_of(room)
    cdef Packer packer
    begin_packing(&packer, out, words, start_of(codes))
    with nogil:
        while at < end:
            if not stride:
                size = whole_size(at, end, REPORTS)
                if not size:
                    break
            pack_record(&packer, at, size // 8)
            at += size
    require_whole(at == end)
    end_packing(&packer, out)
    return copy_of(out, packer.end - out)


cdef inline int require_packed(bint is_packed) except -1:
    if not is_packed:
        raise ValueError("the bytes are not packed records")
    return 0


cdef inline Py_ssize_t unpacked_size(bytes packed) except -1:
    require_packed(len(packed) >= 4 and 4 + (word_count(start_of(packed)) + 1) // 2 <= <size_t> len(packed))
    return 8 * word_count(start_of(packed))


cdef inline bint unpack(const uint8_t* packed, const uint8_t* end, size_t stride, uint8_t* out) noexcept nogil:
    """Fill ``out``, which has the ``unpacked_size``, with whole records; False if that cannot be."""
    cdef uint64_t[MAX_WORDS] predicted
    cdef size_t count = word_count(packed), number, place = 0, size = stride
    cdef const uint8_t* codes = packed + 4
    cdef const uint8_t* at = codes + (count + 1) // 2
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
        value &= -<uint64_t> (code != ZERO)
        memcpy(out + 8 * number, &value, 8)
        place += 1
        if place == sizeof(FullReport) // 8 and not stride:
            size = size_of(out + 8 * (number + 1 - place), REPORTS)
            if not is_report_size(size):
                return False
            size //= 8
        if place == size:
            place = 0
    return not place and at == end


cdef inline bytes unpacked_records(bytes packed, size_t stride):
    cdef bytes records = blank(unpacked_size(packed))
    require_packed(unpack(start_of(packed), start_of(packed) + len(packed), stride, start_of(records)))
    return records
