# The stage that books a trade: in its two orders, in their positions with the fees, and in the instrument's day.

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint64_t

from matchengine.exchange.kernel cimport names, report, reserve
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport add_to, uint128_t
from matchengine.exchange.kernel.report cimport Fill
from matchengine.exchange.kernel.state cimport *

cdef enum:
    # The whole notional, in the units of a fee.
    MILLION = 1000000


cdef inline void trade(
    State* state, Order* taker, Order* maker, int64_t price, int64_t quantity, bint is_auction
) noexcept:
    """Book and report a trade; in an auction the buyer stands for the taker.  The orders stay where they are."""
    cdef Instrument* instrument = instrument_at(state, taker.instrument)
    state.last_trade_id += 1
    instrument.last_price = price
    _add_to_day(&instrument.statistics, state.time // A_DAY, price, quantity)
    _fill(state, instrument, taker, price, quantity, LIQUIDITY_AUCTION if is_auction else LIQUIDITY_TAKER)
    _fill(state, instrument, maker, price, quantity, LIQUIDITY_AUCTION if is_auction else LIQUIDITY_MAKER)


cdef inline void _fill(
    State* state, const Instrument* instrument, Order* order, int64_t price, int64_t quantity, uint8_t liquidity
) noexcept:
    cdef uint128_t notional = <uint128_t> <uint64_t> price * <uint64_t> quantity
    cdef Fill fill = Fill(price, quantity, liquidity, NULL, 0)
    reserve.resize(state, order, order.leaves - quantity)
    order.cum += quantity
    if not order.description.parts & LACKS_FILLS:
        order.notional += notional
        order.description.parts |= HAS_NOTIONAL
    # Machine level 1 has let in accounts beyond the limit, which have no positions.
    if instrument.rules[POSITIONS] and names.listed_account(state, order.account).rank <= MAX_ACCOUNTS:
        # In an auction, both sides are makers.
        fill.fee = _fee(notional, instrument.rules[TAKER_FEE if liquidity == LIQUIDITY_TAKER else MAKER_FEE])
        fill.position = _book(state, order, quantity, notional, fill.fee)
    report.filled(state, order, &fill)


cdef inline Position* _book(State* state, Order* order, int64_t quantity, uint128_t notional, uint128_t fee) noexcept:
    if not order.position:
        reserve.attach(state, order, names.add_position(state, order.account, order.instrument))
    cdef Position* position = position_at(state, order.position)
    add_to(&position.lots[order.side], quantity)
    add_to(&position.notionals[order.side], notional)
    add_to(&position.fees, fee)
    return position


cdef inline uint128_t _fee(uint128_t notional, uint64_t rate) noexcept:
    """Rounded up."""
    # A division of 128 bits takes as long as the rest of a fill.  Rates have 20 bits.
    if notional >> 43:
        return notional // MILLION * rate + (notional % MILLION * rate + (MILLION - 1)) // MILLION
    return (<uint64_t> notional * rate + (MILLION - 1)) // MILLION


cdef inline void _add_to_day(Statistics* today, int64_t day, int64_t price, int64_t quantity) noexcept:
    if today.day != day or not today.open:
        today[0] = Statistics(day, price, price, price, 0)
    today.high, today.low = max(today.high, price), min(today.low, price)
    # The volume stays at the highest number that there is.
    today.volume += min(quantity, INT64_MAX - today.volume)
