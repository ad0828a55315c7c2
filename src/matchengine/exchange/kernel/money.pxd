# The arithmetic of fees and holds.  Amounts are in the smallest unit of their asset, and rates in millionths.
#
# Rules of this file.  No asset's total reaches MAX_AMOUNT_UNITS.  So a product stays at that number if it is more:
# nobody can pay either.

from libc.stdint cimport INT64_MAX, int32_t, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport smaller, uint128_t
from matchengine.exchange.kernel.state cimport Assets, Order, State

cdef extern from *:
    bint multiplication_overflows "__builtin_mul_overflow" (uint128_t, uint64_t, uint128_t*)

cdef enum:
    # The whole amount, in the units of a rate.
    MILLION = 1000000


cdef inline uint128_t product(uint128_t amount, uint64_t times) noexcept:
    if multiplication_overflows(amount, times, &amount) or amount > MAX_AMOUNT_UNITS:
        return MAX_AMOUNT_UNITS
    return amount


cdef inline uint128_t fee(uint128_t amount, uint64_t rate, int32_t prepaid) noexcept:
    """Rounded up; ``prepaid`` is in millionths, here and below."""
    return _share(amount, rate, MILLION - 1 - prepaid)


cdef inline uint128_t rebate(uint128_t amount, uint64_t rate, int32_t prepaid) noexcept:
    return _share(amount, rate, prepaid)


cdef inline int32_t rounding(uint128_t paid, uint128_t amount, int64_t rate, int32_t prepaid) noexcept:
    """What is prepaid after a fee or a rebate.  It is below a million, so the low bits of the products are enough."""
    return <int32_t> (<uint32_t> paid * MILLION + prepaid - <uint32_t> amount * <uint32_t> rate)


cdef inline int32_t prepaid_by(const Order* order) noexcept:
    return max(order.fee_rounding, 0)


cdef inline int32_t credited_to(const State* state, const Order* order) noexcept:
    """What counts as prepaid when the funds of a market buy are checked before it trades."""
    return prepaid_by(order) if state.level >= NEAREST_FEES else 0


cdef inline uint128_t amount_of(const Assets* assets, int64_t price, int64_t lots) noexcept:
    return product(product(assets.quote_per_amount, price), lots)


cdef inline uint128_t cost(const Assets* assets, uint128_t amount, int64_t rate, int32_t prepaid) noexcept:
    """What a buyer pays for an amount of the quote asset."""
    return amount if assets.is_fee_received else amount + fee(amount, rate, prepaid)


cdef inline uint128_t hold(
    const Assets* assets, uint8_t side, int64_t price, int64_t lots, int32_t fee_rounding
) noexcept:
    """A buy holds the highest fee, which covers any split into fills."""
    if side == SELL:
        return product(assets.base_per_lot, lots)
    if fee_rounding == PER_LOT:
        return product(cost(assets, amount_of(assets, price, 1), assets.max_fee, 0), lots)
    return smaller(cost(assets, amount_of(assets, price, lots), assets.max_fee, fee_rounding), MAX_AMOUNT_UNITS)


cdef inline int64_t affordable(
    const Assets* assets, int64_t rate, uint128_t free, int32_t prepaid, int64_t other
) noexcept:
    """The most lots that a buyer can pay for at the price ``other``; or the highest price for this many lots."""
    cdef uint64_t whole = MILLION + rate
    if not assets.is_fee_received:
        free = free // whole * MILLION + (free % whole * MILLION + prepaid) // whole
    return at_most_int64(free // product(assets.quote_per_amount, other))


cdef inline int64_t at_most_int64(uint128_t number) noexcept:
    return <int64_t> number if number < INT64_MAX else INT64_MAX


cdef inline uint128_t _share(uint128_t amount, uint64_t rate, uint64_t rounding) noexcept:
    # A division of 128 bits takes as long as the rest of a fill.  Rates have 20 bits.
    if amount >> 43:
        return amount // MILLION * rate + (amount % MILLION * rate + rounding) // MILLION
    return (<uint64_t> amount * rate + rounding) // MILLION
