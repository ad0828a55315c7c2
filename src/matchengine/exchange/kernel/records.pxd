# The records of docs/specifications/layout.md and of snapshots.  They are read in the machine's order: x86 and ARM are
# little-endian.

from libc.stdint cimport int8_t, int32_t, int64_t, uint8_t, uint16_t, uint32_t, uint64_t

cdef extern from *:
    # Cython takes these for 64 bits, so it must never convert one from or to a Python integer.
    ctypedef long long int128_t "__int128"
    ctypedef unsigned long long uint128_t "unsigned __int128"

cdef packed struct BatchHeader:
    uint8_t version, kind
    uint16_t reserved
    uint32_t count

cdef packed struct AnswerHeader:
    BatchHeader batch
    int64_t time

cdef packed struct Command:
    # ``how`` has the order type in its low half, and the time in force in the high one.
    uint8_t type, side, how, flags
    uint32_t instrument, account, invalid
    uint64_t cl_ord_id, orig_cl_ord_id
    int64_t price, quantity

cdef packed struct Attributes:
    uint8_t type, trail, peg, flags
    int32_t peg_offset
    # With ACTIVATION, ``min_quantity`` is the activation price.
    int64_t stop_price, display, min_quantity, expire_time
    uint64_t oco_leg

cdef packed struct Conditions:
    uint8_t type, mark
    uint16_t reserved
    uint32_t flags
    uint64_t order_id, orig_cl_ord_id
    int64_t other_leg_price
    uint32_t max_orders, max_stop_orders, max_oco_pairs

cdef packed struct TextHeader:
    uint32_t account
    uint8_t size

cdef packed struct Report:
    uint8_t exec_type, ord_status, side, reason
    uint32_t command, instrument, account
    uint64_t order_id, cl_ord_id, orig_cl_ord_id, trade_id
    int64_t price, last_px, last_qty, leaves_qty, cum_qty

cdef packed struct BookUpdate:
    uint8_t action, side
    uint16_t reserved
    uint32_t instrument
    uint64_t order_id
    int64_t price, quantity
    uint64_t trade_id

cdef packed struct PublicTrade:
    uint64_t trade_id
    int64_t price, quantity
    uint64_t index
    int64_t time
    uint8_t taker_side
    uint8_t reserved[7]

# How an order was sent, and which parts its full reports have.
cdef packed struct Description:
    uint8_t parts, ord_type, time_in_force, flags

cdef packed struct FullReport:
    Report report
    uint64_t sequence, index
    int64_t time, order_qty, entry_time
    uint16_t size
    Description description
    uint8_t liquidity, reserved

cdef packed struct Notional:
    uint128_t value

# 192 bits: a position adds up products of 126.
cdef packed struct Sum:
    uint128_t low
    uint64_t high

cdef packed struct Booking:
    uint128_t fee
    Sum position

cdef packed struct ReportedBalance:
    uint32_t asset, reserved
    uint128_t free, locked

cdef packed struct Settlement:
    uint128_t paid, received
    int128_t fee
    uint32_t fee_asset, received_asset
    uint128_t free, locked

cdef packed struct Movement:
    int128_t amount
    uint8_t kind, source_size
    uint16_t reserved
    uint32_t other_account
    uint64_t number
    char source[16]

# --- snapshots, as matchengine.exchange.snapshot describes them ------------------------------
# Below the level BALANCES, a record ends before the fields after its comment "money", and below the level RUNNING_FEES
# before ``fee_rounding``.

cdef packed struct BlockHeader:
    uint16_t records, terms

cdef packed struct SavedBook:
    uint64_t sequence
    int64_t last_price

cdef packed struct SavedTrade:
    uint64_t trade_id
    int64_t price, quantity

cdef packed struct SavedStatistics:
    uint32_t instrument
    int64_t open, high, low, volume

# With its sequence, or with the time of its timer.
cdef packed struct SavedAccount:
    uint32_t account
    uint64_t value

# A rule of an instrument, or a limit of an account.
cdef packed struct SavedSetting:
    uint32_t owner, name
    int64_t value

cdef packed struct SavedStep:
    uint32_t instrument
    int64_t start, step

cdef packed struct SavedPosition:
    uint32_t account, instrument
    int64_t max_order_quantity, max_order_notional, max_position
    Sum bought, bought_notional, sold, sold_notional, fees
    # money
    Sum quote_fees
    int32_t fee_rounding

# Follows each SavedPosition from the level PROFIT_TOTALS on.
cdef packed struct SavedBaseFees:
    Sum base_fees
    uint8_t has_base_fees

# Follows each SavedBaseFees from the level ACCOUNT_FEES on.
cdef packed struct SavedOwnRates:
    int32_t maker_fee, taker_fee

cdef packed struct SavedAssets:
    uint32_t instrument, base, quote, fee_account, is_fee_received, max_fee
    uint128_t base_per_lot, quote_per_amount

cdef packed struct SavedBalance:
    uint32_t account, asset
    uint128_t free, reserved

cdef packed struct SavedOrder:
    uint64_t order_id, cl_ord_id
    uint32_t account
    int64_t key, shown, cum
    # money
    uint8_t marks
    int32_t fee_rounding

cdef packed struct SavedTerms:
    # A stop has in ``hidden`` its own stop price once it was reached, or its distance while it is not active.
    int64_t display, hidden, limit
    # A SelfTrade for a stop, and AUCTION_ONLY or OPENING_ONLY for an order of the book.
    int32_t choice
    uint64_t oco_leg
    # money
    int64_t hold_price

cdef packed struct SavedHiddenOrder:
    uint64_t order_id, cl_ord_id
    uint32_t account, instrument
    int64_t limit, display, leaves, cum, turn
    uint8_t peg
    int8_t peg_offset
    uint8_t side, self_trade
    # money
    uint8_t marks
    int32_t fee_rounding

cdef packed struct SavedEnding:
    uint64_t order_id
    int64_t time

cdef packed struct SavedTrail:
    uint64_t order_id
    int64_t mark, distance

cdef packed struct RecordedOrder:
    uint64_t order_id
    int64_t quantity, entry_time, update_time
    Description description


cdef inline void add_to(Sum* total, uint128_t amount) noexcept:
    total.low += amount
    total.high += total.low < amount


cdef inline Sum difference(const Sum* total, const Sum* other) noexcept:
    """In two's complement."""
    cdef Sum result
    result.low = total.low - other.low
    result.high = total.high - other.high - (total.low < other.low)
    return result


cdef inline uint128_t smaller(uint128_t one, uint128_t other) noexcept:
    return one if one < other else other


cdef inline uint128_t larger(uint128_t one, uint128_t other) noexcept:
    return one if one > other else other


cdef inline bint has_any(const Attributes* attributes) noexcept:
    """Whether a record sets an attribute."""
    return (
        attributes.trail or attributes.peg or attributes.peg_offset or attributes.stop_price or attributes.display
        or attributes.min_quantity or attributes.expire_time or attributes.oco_leg or attributes.flags
    )


cdef inline object integer_of(uint128_t value):
    return <object> <uint64_t> (value >> 64) << 64 | <object> <uint64_t> value
