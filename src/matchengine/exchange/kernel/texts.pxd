# The texts of client ids, from the oldest to the newest; matchengine.exchange.client_ids says which number each has.

from libc.stdint cimport INT64_MAX, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel cimport blake2b, names
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.pool cimport (
    add_to_index, fetch_bucket, fetch_link, first_with, free_row, grow_index, next_with, prefetch, remove_from_index,
    reserve_rows, take_row,
)
from matchengine.exchange.kernel.records cimport TextHeader
from matchengine.exchange.kernel.state cimport *

# Eight characters at any address.
cdef packed struct Word:
    uint64_t value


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
    cdef uint32_t slots[WINDOW]
    cdef uint32_t size, at
    while count:
        size = min(count, <uint32_t> WINDOW)
        for at in range(size):
            slots[at] = take_row(&state.pools.texts)
            records = _read(text_at(state, slots[at]), records)
        for at in range(0, size, blake2b.LANES):
            _give_numbers(state, &slots[at], size - at)
        for at in range(size):
            fetch_link(&state.texts_by_name, _code(state, slots[at]))
        for at in range(size):
            _enter(state, slots[at])
        count -= size
    return 0


cdef inline int add_one(
    State* state, uint32_t account, uint64_t number, const char* characters, size_t size
) except -1:
    """:func:`add` and :func:`forget`, for one text that :func:`number_of` has hashed already."""
    reserve_rows(&state.pools.texts, 1)
    grow_index(&state.texts_by_name, &state.pools.texts)
    cdef uint32_t slot = take_row(&state.pools.texts)
    cdef Text* text = text_at(state, slot)
    _fill(text, account, characters, size)
    text.number = number
    _enter(state, slot)
    forget(state, 1)
    return 0


cdef inline uint64_t number_of(const char* characters, Py_ssize_t size) noexcept:
    """The number for a client id, or 0 if the id is not valid."""
    if not _is_printable(characters, size):
        return 0
    cdef uint64_t number = _own_number(characters, size)
    if number:
        return number
    cdef Text text
    cdef blake2b.Messages messages
    _fill(&text, 0, characters, size)
    memset(&messages, 0, sizeof(messages))
    _put_in_lane(&messages, 0, &text)
    blake2b.digest(&messages)
    return _hashed_number(&messages, 0)


cdef inline void forget(State* state, int64_t added) noexcept:
    """Drop the oldest texts beyond REMEMBERED, but for those of open orders, which become the newest."""
    # Twice as many as have come, so that this ends soon, and gets on even if most are open.
    cdef int64_t count = min(<int64_t> state.pools.texts.count - REMEMBERED, 2 * added)
    cdef uint32_t slot
    cdef int64_t done
    for done in range(count):
        if not done % WINDOW:
            _fetch_oldest(state, min(count - done, WINDOW))
        slot = state.oldest_text
        if names.find_order(state, text_at(state, slot).account, text_at(state, slot).number):
            _unlink(state, slot)
            _append(state, slot)
        else:
            _remove(state, slot)


cdef inline void _fetch_oldest(const State* state, size_t count) noexcept:
    """Prefetch what it takes to forget this many texts, at most WINDOW."""
    cdef uint32_t codes[WINDOW]
    cdef uint32_t slot = state.oldest_text, code
    cdef size_t at
    for at in range(count):
        codes[at] = _code(state, slot)
        fetch_bucket(&state.orders_by_name, codes[at])
        fetch_bucket(&state.texts_by_name, codes[at])
        prefetch(&state.texts_by_name.links[slot])
        slot = text_at(state, slot).newer
    for code in codes[:count]:
        fetch_link(&state.orders_by_name, code)
        fetch_link(&state.texts_by_name, code)
    for code in codes[:count]:
        prefetch(&order_at(state, first_with(&state.orders_by_name, code)).cl_ord_id)


cdef inline const char* _read(Text* text, const char* record) noexcept:
    """Returns the next record."""
    cdef const TextHeader* header = <const TextHeader*> record
    cdef const char* characters = record + sizeof(TextHeader)
    _fill(text, header.account, characters, header.size)
    return characters + header.size


cdef inline void _fill(Text* text, uint32_t account, const char* characters, size_t size) noexcept:
    cdef size_t at
    text.account, text.size = account, size
    memset(text.characters, 0, sizeof(text.characters))
    # For one copy of this size, GCC chooses an instruction that is slow to start.
    for at in range(size // 8):
        memcpy(text.characters + 8 * at, characters + 8 * at, 8)
    memcpy(text.characters + (size & ~7), characters + (size & ~7), size & 7)


cdef inline void _give_numbers(State* state, const uint32_t* slots, int count) noexcept:
    """Hash the first LANES texts, or all if there are fewer."""
    cdef blake2b.Messages messages
    cdef int lane
    for lane in range(blake2b.LANES):
        _put_in_lane(&messages, lane, text_at(state, slots[lane] if lane < count else 0))
    blake2b.digest(&messages)
    for lane in range(min(count, blake2b.LANES)):
        text_at(state, slots[lane]).number = _hashed_number(&messages, lane)
        fetch_bucket(&state.texts_by_name, _code(state, slots[lane]))


cdef inline void _put_in_lane(blake2b.Messages* messages, int lane, const Text* text) noexcept:
    cdef int word
    messages.sizes[lane] = text.size
    for word in range(blake2b.WORDS):
        messages.words[word][lane] = (<const uint64_t*> text.characters)[word]


cdef inline uint64_t _hashed_number(const blake2b.Messages* messages, int lane) noexcept:
    return messages.digests[lane] | 1ULL << 63


cdef inline uint32_t _code(const State* state, uint32_t slot) noexcept:
    return names.code_of(state, text_at(state, slot).account, text_at(state, slot).number)


cdef inline void _enter(State* state, uint32_t slot) noexcept:
    cdef const Text* text = text_at(state, slot)
    cdef uint32_t same = _find(state, text.account, text.number)
    if same:
        _remove(state, same)
    add_to_index(&state.texts_by_name, slot, _code(state, slot))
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
    return _is_printable(characters, size) and not _own_number(characters, size)


cdef inline bint _is_printable(const char* characters, Py_ssize_t size) noexcept:
    """Whether an id is 1 to MAX_TEXT_ID characters of printable ASCII without spaces."""
    cdef bint is_printable = 1 <= size <= MAX_TEXT_ID
    cdef Py_ssize_t at
    for at in range(size // 8):
        is_printable &= _is_printable_word((<const Word*> characters)[at].value)
    for at in range(size & ~7, size):
        is_printable &= <unsigned char> (characters[at] - c'!') <= c'~' - c'!'
    return is_printable


cdef inline uint64_t _own_number(const char* characters, Py_ssize_t size) noexcept:
    """The value of a printable id that is a decimal number below 2^63, which is not hashed.  Any other id gives 0."""
    cdef uint64_t number = 0
    cdef Py_ssize_t at
    # Not with zeros in front: 007 and 7 are two texts.  With 20 digits a number is too large.
    if characters[0] == c'0' or size > 19:
        return 0
    for at in range(size):
        if not c'0' <= characters[at] <= c'9':
            return 0
        number = 10 * number + (characters[at] - c'0')
    return number if number <= <uint64_t> INT64_MAX else 0


cdef inline bint _is_printable_word(uint64_t word) noexcept:
    """Whether all eight bytes are printable ASCII without a space."""
    # Any other byte has its highest bit set: by itself, after a subtraction of "!", or after an addition of 1.
    cdef uint64_t ones = 0x0101010101010101ULL
    return not (word | word - ones * c'!' | word + ones) & ones << 7
