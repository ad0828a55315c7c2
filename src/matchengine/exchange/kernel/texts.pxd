# The texts of client ids, from the oldest to the newest; matchengine.exchange.client_ids says which number each has.

from libc.stdint cimport INT64_MAX, uint32_t, uint64_t
from libc.string cimport memcpy

from matchengine.exchange.kernel cimport blake2b, names
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.pool cimport (
    add_to_index, expect_search, first_with, free_row, grow_index, next_with, remove_from_index, reserve_rows, take_row,
)
from matchengine.exchange.kernel.records cimport TextHeader
from matchengine.exchange.kernel.state cimport *


cdef inline const Text* find(const State* state, uint32_t account, uint64_t number) noexcept:
    """Row 0, an empty text, for an id that is a number or is not known."""
    return text_at(state, _find(state, account, number) if number > INT64_MAX else 0)


cdef inline Py_ssize_t count_in(const char* records, size_t size) noexcept:
    """The number of texts in packed records, or -1 if any is malformed."""
    cdef const char* end = records + size
    cdef Py_ssize_t count = 0, length
    while records != end:
        if <size_t> (end - records) < sizeof(TextHeader):
            return -1
        length = (<const TextHeader*> records).size
        records += sizeof(TextHeader)
        if length > end - records or not _is_text(records, length):
            return -1
        records += length
        count += 1
    return count


cdef inline int add(State* state, const char* records, uint32_t count) except -1:
    """Let texts that have been counted be the newest ones, also those that are here already."""
    reserve_rows(&state.pools.texts, count)
    grow_index(&state.texts_by_name, &state.pools.texts)
    cdef const TextHeader* header
    cdef uint32_t slot = 0, before
    cdef Text* text
    for _ in range(count):
        header, before, slot = <const TextHeader*> records, slot, take_row(&state.pools.texts)
        records += sizeof(TextHeader) + header.size
        text = text_at(state, slot)
        memcpy(text.characters, header + 1, header.size)
        text.account, text.size = header.account, header.size
        text.number = blake2b.digest(<const char*> (header + 1), header.size) | 1ULL << 63
        # Its bucket is seldom in the processor's cache, and comes while the next text is hashed.
        expect_search(&state.texts_by_name, names.code_of(state, text.account, text.number))
        if before:
            _enter(state, before)
    if slot:
        _enter(state, slot)
    return 0


cdef inline void forget(State* state, int64_t added) noexcept:
    """Drop the oldest texts beyond REMEMBERED, but for those of open orders, which become the newest."""
    cdef uint32_t slot
    # Twice as many as have come, so that this ends soon, and gets on even if most are open.
    for _ in range(min(<int64_t> state.pools.texts.count - REMEMBERED, 2 * added)):
        slot = state.oldest_text
        if names.find_order(state, text_at(state, slot).account, text_at(state, slot).number):
            _unlink(state, slot)
            _append(state, slot)
        else:
            _remove(state, slot)


cdef inline void _enter(State* state, uint32_t slot) noexcept:
    cdef const Text* text = text_at(state, slot)
    cdef uint32_t same = _find(state, text.account, text.number)
    if same:
        _remove(state, same)
    add_to_index(&state.texts_by_name, slot, names.code_of(state, text.account, text.number))
    _append(state, slot)


cdef inline void _remove(State* state, uint32_t slot) noexcept:
    _unlink(state, slot)
    remove_from_index(&state.texts_by_name, slot)
    free_row(&state.pools.texts, slot)


cdef inline uint32_t _find(const State* state, uint32_t account, uint64_t number) noexcept:
    cdef uint32_t slot = first_with(&state.texts_by_name, names.code_of(state, account, number))
    while slot and (text_at(state, slot).number != number or text_at(state, slot).account != account):
        slot = next_with(&state.texts_by_name, slot)
    return slot


cdef inline void _append(State* state, uint32_t slot) noexcept:
    cdef Text* text = text_at(state, slot)
    text.older, text.newer = state.newest_text, 0
    (&text_at(state, text.older).newer if text.older else &state.oldest_text)[0] = slot
    state.newest_text = slot


cdef inline void _unlink(State* state, uint32_t slot) noexcept:
    cdef const Text* text = text_at(state, slot)
    (&text_at(state, text.older).newer if text.older else &state.oldest_text)[0] = text.newer
    (&text_at(state, text.newer).older if text.newer else &state.newest_text)[0] = text.older


cdef inline bint _is_text(const char* characters, Py_ssize_t size) noexcept:
    """Whether it is printable ASCII without spaces, and not a decimal number below 2^63, which is its own id."""
    cdef bint is_printable = 1 <= size <= MAX_TEXT_ID
    cdef uint64_t number = 0
    cdef Py_ssize_t at
    for at in range(size):
        is_printable &= <unsigned char> (characters[at] - c'!') <= c'~' - c'!'
    # Not with zeros in front: 007 and 7 are two texts.  With 20 digits a number is too large.
    if not is_printable or characters[0] == c'0' or size > 19:
        return is_printable
    for at in range(size):
        if not c'0' <= characters[at] <= c'9':
            return True
        number = 10 * number + (characters[at] - c'0')
    return number > INT64_MAX
