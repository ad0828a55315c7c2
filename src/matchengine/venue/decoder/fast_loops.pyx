# cython: auto_pickle=False
"""The compiled loops of the decoder; ``plain_loops.py`` says what each function returns."""

cimport cython
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.stdint cimport int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel.records cimport FullReport
from matchengine.venue.decoder.decimal_texts cimport *
from matchengine.venue.journal.columns cimport REPORTS, Record, blank, checked_size, copy_of, require_whole, start_of
from matchengine.venue.journal.parts cimport part_of

from matchengine.venue.decoder.cells import Texts

cdef enum:
    ABSENT = -1


@cython.final
cdef class TextWriter:
    """Collects one text for each of ``count`` rows."""

    cdef uint8_t* data
    cdef Py_ssize_t size, capacity, row
    cdef bytes offsets, present
    cdef int32_t* ends
    cdef uint8_t* is_present

    def __cinit__(self, Py_ssize_t count):
        self.offsets = blank(4 * count + 4)
        self.present = blank(count)
        self.ends = <int32_t*> start_of(self.offsets) + 1
        self.ends[-1] = 0
        self.is_present = start_of(self.present)

    def __dealloc__(self):
        PyMem_Free(self.data)

    cdef inline int add(self, const void* text, Py_ssize_t size) except -1:
        if size:
            if self.size + size > self.capacity:
                self.grow(2 * (self.size + size) + 4096)
            memcpy(self.data + self.size, text, size)
            self.size += size
        self.ends[self.row] = <int32_t> self.size
        self.is_present[self.row] = size != 0
        self.row += 1
        return 0

    cdef int grow(self, Py_ssize_t capacity) except -1:
        # Offsets have 32 bits.
        cdef void* larger = NULL if capacity >> 31 else PyMem_Realloc(self.data, capacity)
        if not larger:
            raise MemoryError
        self.data = <uint8_t*> larger
        self.capacity = capacity
        return 0

    cdef object texts(self):
        return Texts(copy_of(self.data, self.size), self.offsets, self.present)


cdef inline Record within(Record first, Py_ssize_t total, int64_t start, Py_ssize_t size) except NULL:
    require_whole(0 <= start <= total - size)
    return first + start


cdef inline const int64_t* starts_of(bytes starts, Py_ssize_t count) except NULL:
    require_whole(len(starts) == 8 * count)
    return <const int64_t*> start_of(starts)


cdef inline const uint32_t* codes_of(bytes codes, Py_ssize_t count, Py_ssize_t choices) except NULL:
    require_whole(len(codes) == 4 * count)
    cdef const uint32_t* found = <const uint32_t*> start_of(codes)
    cdef Py_ssize_t row
    for row in range(count):
        require_whole(found[row] < choices)
    return found


cdef inline Field field_of(integers) except *:
    """It points into the tuple's bytes."""
    cdef bytes data = <bytes?> (<tuple> integers)[0]
    cdef Py_ssize_t width = integers.width
    require_whole(width > 0 and len(data) % width == 0)
    return Field(start_of(data), len(data) // width, width, integers.is_signed)


cdef struct TextColumn:
    Record data
    const int32_t* offsets
    Py_ssize_t count


cdef inline TextColumn column_of(texts) except *:
    """It points into the tuple's bytes."""
    cdef bytes data = <bytes?> texts.data, offsets = <bytes?> texts.offsets
    cdef TextColumn column = TextColumn(start_of(data), <const int32_t*> start_of(offsets), len(offsets) // 4 - 1)
    cdef Py_ssize_t row
    for row in range(column.count):
        require_whole(0 <= column.offsets[row] <= column.offsets[row + 1] <= len(data))
    return column


def report_starts(bytes records not None):
    cdef Record first = start_of(records), at = first, end = first + len(records)
    cdef bytes out = blank(8 * (len(records) // sizeof(FullReport)))
    cdef int64_t* starts = <int64_t*> start_of(out)
    cdef Py_ssize_t count = 0, size
    while at < end:
        size = checked_size(at, end, REPORTS)
        starts[count] = at - first
        count += 1
        at += size
    return out[: 8 * count]


def part_starts(bytes records not None, bytes starts not None, int part):
    cdef Py_ssize_t count = len(starts) // 8, total = len(records), row
    cdef const int64_t* given = starts_of(starts, count)
    cdef bytes out = blank(8 * count)
    cdef int64_t* found = <int64_t*> start_of(out)
    cdef Record first = start_of(records), record
    cdef Py_ssize_t offset
    for row in range(count):
        record = within(first, total, given[row], sizeof(FullReport))
        within(first, total, given[row], (<const FullReport*> record).size)
        offset = part_of(record, part)
        found[row] = given[row] + offset if offset else ABSENT
    return out


def gather(bytes records not None, bytes starts not None, Py_ssize_t offset, Py_ssize_t width, bytes mask not None):
    cdef Py_ssize_t count = len(mask), total = len(records), row
    cdef const int64_t* given = starts_of(starts, count)
    cdef bytes out = blank(count * width)
    cdef uint8_t* copies = start_of(out)
    cdef Record first = start_of(records), is_wanted = start_of(mask), value
    memset(copies, 0, count * width)
    for row in range(count):
        if is_wanted[row] and given[row] != ABSENT:
            value = within(first, total, given[row] + offset, width)
            # With a constant size, the compiler needs no call.
            if width == 1:
                copies[row] = value[0]
            elif width == 8:
                memcpy(copies + 8 * row, value, 8)
            else:
                memcpy(copies + width * row, value, width)
    return out


def nonzero(integers):
    cdef Field field = field_of(integers)
    cdef bytes out = blank(field.count)
    cdef uint8_t* mask = start_of(out)
    cdef Number number
    cdef Py_ssize_t row
    for row in range(field.count):
        number = number_at(&field, row)
        mask[row] = number.magnitude != 0 or not number.fits
    return out


def distinct(integers):
    cdef Field field = field_of(integers)
    require_whole(field.width <= 8 and not field.is_signed)
    cdef bytes out = blank(4 * field.count)
    cdef uint32_t* found = <uint32_t*> start_of(out)
    cdef dict codes = {}
    # The last value with each lowest byte, and its code plus 1.  That spares most rows the dictionary.
    cdef uint64_t[256] recent
    cdef uint32_t[256] recent_codes
    memset(recent, 0, sizeof(recent))
    memset(recent_codes, 0, sizeof(recent_codes))
    cdef uint64_t value
    cdef uint8_t slot
    cdef Py_ssize_t row
    for row in range(field.count):
        value = <uint64_t> number_at(&field, row).magnitude
        slot = <uint8_t> value
        if not recent_codes[slot] or recent[slot] != value:
            recent[slot] = value
            recent_codes[slot] = codes.setdefault(value, len(codes)) + 1
        found[row] = recent_codes[slot] - 1
    return list(codes), out


def words(bytes codes not None, list choices not None, bytes mask not None):
    cdef Py_ssize_t count = len(mask), row
    cdef const uint32_t* chosen = codes_of(codes, count, len(choices))
    cdef Record is_wanted = start_of(mask)
    cdef TextWriter writer = TextWriter(count)
    cdef bytes word
    for row in range(count):
        word = <bytes?> choices[chosen[row]]
        writer.add(<const char*> word, len(word) if is_wanted[row] else 0)
    return writer.texts()


def strings(bytes records not None, bytes starts not None, Py_ssize_t offset, bytes skips not None, bytes sizes not None):
    cdef Py_ssize_t count = len(sizes), total = len(records), row
    require_whole(len(skips) == count)
    cdef const int64_t* given = starts_of(starts, count)
    cdef Record first = start_of(records), skip = start_of(skips), size = start_of(sizes)
    cdef TextWriter writer = TextWriter(count)
    for row in range(count):
        if size[row]:
            writer.add(within(first, total, given[row] + offset + skip[row], size[row]), size[row])
        else:
            writer.add(NULL, 0)
    found = writer.texts()
    require_whole(found.data.isascii())
    return found


def decimals(first, second, bytes codes not None, list formats not None, bytes mask not None):
    cdef Py_ssize_t count = len(mask), row, size
    cdef Field firsts = field_of(first), seconds = field_of(second)
    require_whole(firsts.count == count and seconds.count == count)
    cdef const uint32_t* chosen = codes_of(codes, count, len(formats))
    cdef bytes packed_formats = b"".join([packed_format(each) for each in formats])
    cdef const Format* forms = <const Format*> start_of(packed_formats)
    cdef const Format* form
    cdef Record is_wanted = start_of(mask)
    cdef TextWriter writer = TextWriter(count)
    cdef char[MAX_TEXT] space
    cdef const char* text = NULL
    cdef bytes exact
    for row in range(count):
        form = forms + chosen[row]
        if not is_wanted[row] or form.formula == NO_FORMAT:
            writer.add(NULL, 0)
            continue
        size = write_decimal(form, number_at(&firsts, row), number_at(&seconds, row), space + MAX_TEXT, &text)
        if size:
            writer.add(text, size)
        else:
            exact = formats[chosen[row]].text(integer_at(&firsts, row), integer_at(&seconds, row)).encode()
            writer.add(<const char*> exact, len(exact))
    return writer.texts()


def either(first, second):
    cdef TextColumn firsts = column_of(first), seconds = column_of(second)
    require_whole(firsts.count == seconds.count >= 0)
    cdef TextWriter writer = TextWriter(firsts.count)
    cdef const TextColumn* chosen
    cdef Py_ssize_t row
    for row in range(firsts.count):
        chosen = &firsts if firsts.offsets[row] < firsts.offsets[row + 1] else &seconds
        writer.add(chosen.data + chosen.offsets[row], chosen.offsets[row + 1] - chosen.offsets[row])
    return writer.texts()


def extent(texts):
    cdef TextColumn column = column_of(texts)
    cdef Py_ssize_t whole_digits = 0, places = 0, row, start, point, end
    for row in range(column.count):
        start = column.offsets[row]
        end = column.offsets[row + 1]
        while start < end and column.data[start] in b"-0":
            start += 1
        point = start
        while point < end and column.data[point] != c".":
            point += 1
        whole_digits = max(whole_digits, point - start)
        places = max(places, end - point - 1)
    return whole_digits, places
