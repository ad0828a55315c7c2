# Decimal strings by the formulas of ``cells.py``, for numbers that fit into 128 bits.

from libc.stdint cimport int32_t, uint8_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel.records cimport uint128_t
from matchengine.venue.journal.columns cimport Record, copy_of

cdef extern from *:
    int leading_zeros "__builtin_clzll" (unsigned long long) noexcept nogil
    const uint64_t TEN_TO_19 "10000000000000000000ULL"

cdef enum:
    NO_FORMAT = -1, NO_FORMULA = 0, SUM = 1, ROUNDED = 2, TRUNCATED = 3
    # Two such numbers can be added without an overflow.
    MAX_BITS = 127
    # The longest text is a sign, a zero, a point and these places.
    MAX_PLACES = 60, MAX_TEXT = 64

cdef struct Field:
    Record data
    Py_ssize_t count, width
    bint is_signed

# Packed, because formats lie in a bytes object, which is not aligned for 128 bits everywhere.
cdef packed struct Number:
    uint128_t magnitude
    uint8_t is_negative, fits

cdef packed struct Format:
    Number factor, second_factor
    int32_t formula, places, optional_places


cdef inline Number number_at(const Field* field, Py_ssize_t row) noexcept:
    cdef Record value = field.data + row * field.width
    cdef Number number
    cdef uint64_t word
    cdef uint128_t bits
    cdef Py_ssize_t place
    number.is_negative = field.is_signed and value[field.width - 1] >= 128
    number.fits = True
    cdef uint8_t filling = 255 if number.is_negative else 0
    if field.width == 1 and not number.is_negative:
        bits = value[0]
    elif field.width == 8 and not number.is_negative:
        memcpy(&word, value, 8)
        bits = word
    elif field.width >= 16:
        memcpy(&bits, value, 16)
        number.fits = (value[15] >= 128) == number.is_negative
        for place in range(16, field.width):
            number.fits &= value[place] == filling
    else:
        memset(&bits, filling, 16)
        memcpy(&bits, value, field.width)
    number.magnitude = ~bits + 1 if number.is_negative else bits
    return number


cdef inline object integer_at(const Field* field, Py_ssize_t row):
    return int.from_bytes(copy_of(field.data + row * field.width, field.width), "little", signed=field.is_signed)


cdef inline Number _number_of(value) except *:
    cdef Number number
    magnitude = abs(value)
    number.is_negative = value < 0
    number.fits = magnitude.bit_length() <= MAX_BITS
    number.magnitude = 0
    if number.fits:
        number.magnitude = <uint128_t> <uint64_t> (magnitude >> 64) << 64 | <uint64_t> (magnitude & 0xFFFFFFFFFFFFFFFF)
    return number


cdef inline bytes packed_format(given):
    """A DecimalFormat, or None, as the bytes of a Format."""
    cdef Format form
    memset(&form, 0, sizeof(Format))
    form.formula = NO_FORMAT
    if given is not None:
        form.factor = _number_of(given.factor)
        form.second_factor = _number_of(given.second_factor)
        form.places = given.places
        form.optional_places = given.optional_places
        form.formula = given.formula if 0 <= form.optional_places <= form.places <= MAX_PLACES else NO_FORMULA
    return copy_of(&form, sizeof(Format))


cdef inline int _bits(uint128_t magnitude) noexcept:
    if magnitude >> 64:
        return 128 - leading_zeros(<uint64_t> (magnitude >> 64))
    return 64 - leading_zeros(<uint64_t> magnitude) if magnitude else 0


cdef inline Number _product(Number one, Number other) noexcept:
    cdef Number product
    cdef int bits = _bits(one.magnitude) + _bits(other.magnitude)
    # A factor of 1 adds no bit, so every amount of an asset fits.
    if other.magnitude == 1:
        bits -= 1
    product.fits = one.fits and other.fits and bits <= MAX_BITS
    product.is_negative = one.is_negative != other.is_negative
    product.magnitude = one.magnitude * other.magnitude
    return product


cdef inline Number _units(const Format* form, Number first, Number second) noexcept:
    """The result of the formula."""
    cdef Number units = _product(first, form.factor), other = _product(second, form.second_factor)
    cdef uint128_t rest
    units.fits = units.fits and other.fits
    if form.formula == SUM:
        if units.is_negative == other.is_negative:
            units.magnitude += other.magnitude
        elif units.magnitude >= other.magnitude:
            units.magnitude -= other.magnitude
        else:
            units.magnitude = other.magnitude - units.magnitude
            units.is_negative = other.is_negative
    elif form.formula == ROUNDED and other.magnitude and not (units.is_negative or other.is_negative):
        rest = units.magnitude % other.magnitude
        units.magnitude //= other.magnitude
        units.magnitude += 2 * rest + (units.magnitude & 1) > other.magnitude
    elif form.formula == TRUNCATED:
        if other.magnitude and units.is_negative == other.is_negative:
            units.magnitude //= other.magnitude
        else:
            units.magnitude = 0
        units.is_negative = False
    else:
        units.fits = False
    return units


cdef inline char* _write_digits(uint64_t value, Py_ssize_t min_digits, char* end) noexcept:
    """Write backwards from ``end``, and return the first digit."""
    cdef char* at = end
    while value or end - at < min_digits:
        at -= 1
        at[0] = <char> (48 + value % 10)
        value //= 10
    return at


cdef inline Py_ssize_t write_decimal(
    const Format* form, Number first, Number second, char* end, const char** text
) noexcept:
    """Write into the MAX_TEXT bytes before ``end``, and point ``text`` there.  Returns its size, or 0 if it cannot."""
    cdef Number units = _units(form, first, second)
    if not units.fits:
        return 0
    cdef char* at = end
    cdef uint128_t rest = units.magnitude
    while rest >> 64:
        at = _write_digits(<uint64_t> (rest % TEN_TO_19), 19, at)
        rest //= TEN_TO_19
    at = _write_digits(<uint64_t> rest, form.places + 1 - (end - at), at)
    cdef char* fraction = end - form.places
    cdef const char* shortest = end - form.optional_places
    while end > shortest and end[-1] == c"0":
        end -= 1
    cdef char* digit = at
    if end > fraction:
        while digit < fraction:
            digit[-1] = digit[0]
            digit += 1
        fraction[-1] = c"."
        at -= 1
    if units.is_negative and units.magnitude:
        at -= 1
        at[0] = c"-"
    text[0] = at
    return end - at
