# The arithmetic of fees and holds.  Amounts are in the smallest unit of their asset, and rates in millionths.
#
# Rules of this file.  No asset's total reaches MAX_AMOUNT_UNITS.  So a product stays at that number if it is more:
# nobody can pay either.

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint64_t

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport uint128_t
from matchengine.exchange.kernel.state cimport Assets, Instrument

cdef extern from *:
    bint multiplication_overflows "__builtin_mul_overflow" (uint128_t, uint64_t, uint128_t*)

cdef enum:
    # The whole amount, in the units of a rate.
    MILLION = 1000000


cdef inline uint128_t product(uint128_t amount, uint64_t times) noexcept:
    if multiplication_overflows(amount, times, &amount) or amount > MAX_AMOUNT_UNITS:
        return MAX_AMOUNT_UNITS
    return amount


cdef inline uint128_t fee(uint128_t amount, uint64_t rate) noexcept:
    return _share(amount, rate, MILLION - 1)


cdef inline uint128_t rebate(uint128_t amount, uint64_t rate) noexcept:
    return _share(amount, rate, 0)


cdef inline uint128_t cost(const Assets* assets, int64_t price, int64_t lots, int64_t rate) noexcept:
    """What a buyer pays for one fill."""
    cdef uint128_t amount = product(product(assets.quote_per_amount, price), lots)
    return amount if assets.is_fee_received else amount + fee(amount, rate)


cdef inline uint128_t hold(const Assets* assets, uint8_t side, int64_t price, int64_t lots) noexcept:
    """A buy holds the highest fee for each lot, which covers any split into fills."""
    return product(cost(assets, price, 1, assets.max_fee) if side == BUY else assets.base_per_lot, lots)


cdef inline int64_t affordable(const Instrument* instrument, uint128_t free, int64_t other) noexcept:
    """The most lots that a taker can pay for at the price ``other``; or the highest price for so many lots."""
    cdef uint64_t whole = MILLION + (0 if instrument.assets.is_fee_received else instrument.rules[TAKER_FEE])
    cdef uint128_t before_fee = free // whole * MILLION + free % whole * MILLION // whole
    return at_most_int64(before_fee // product(instrument.assets.quote_per_amount, other))


cdef inline int64_t at_most_int64(uint128_t number) noexcept:
    return <int64_t> number if number < INT64_MAX else INT64_MAX


cdef inline uint128_t _share(uint128_t amount, uint64_t rate, uint64_t rounding) noexcept:
    # A division of 128 bits takes as long as the rest of a fill.  Rates have 20 bits.
    if amount >> 43:
        return amount // MILLION * rate + (amount % MILLION * rate + rounding) // MILLION
    return (<uint64_t> amount * rate + rounding) // MILLION
