# The stage that books a trade: in its two orders, in their balances and positions, and in the instrument's day.

from libc.stdint cimport INT64_MAX, int32_t, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport fee_rates, money, names, recent_trades, report, reserve, rules
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.report cimport Fill
from matchengine.exchange.kernel.state cimport *


cdef inline void trade(
    State* state, Order* taker, Order* maker, int64_t price, int64_t quantity, bint is_auction
) noexcept:
    """Book and report a trade; in an auction the buyer stands for the taker.  The orders stay where they are."""
    cdef Instrument* instrument = instrument_at(state, taker.instrument)
    cdef Fill fill
    state.last_trade_id += 1
    if state.level >= MEDIAN_PRICES:
        recent_trades.note(state, instrument, price, quantity)
    instrument.last_price = price
    rules.adopt_reference(state, instrument)
    _add_to_day(state, instrument, price, quantity)
    fill.price, fill.quantity, fill.settlement.fee = price, quantity, 0
    fill.taker_rate = fee_rates.charged(state, instrument, taker.account, TAKER_FEE)
    fill.liquidity = LIQUIDITY_AUCTION if is_auction else LIQUIDITY_TAKER
    _fill(state, instrument, taker, &fill)
    fill.liquidity = LIQUIDITY_AUCTION if is_auction else LIQUIDITY_MAKER
    _fill(state, instrument, maker, &fill)


cdef inline void _fill(State* state, const Instrument* instrument, Order* order, Fill* fill) noexcept:
    cdef uint128_t notional = <uint128_t> <uint64_t> fill.price * <uint64_t> fill.quantity
    cdef int64_t rate = fill.taker_rate
    # In an auction, both sides are makers.
    if fill.liquidity != LIQUIDITY_TAKER:
        rate = fee_rates.charged(state, instrument, order.account, MAKER_FEE)
    reserve.end_hold_of_leg(state, order)
    if order.balance:
        _pay(state, instrument, order, fill, notional, rate)
    else:
        reserve.resize(state, order, order.leaves - fill.quantity)
    order.cum += fill.quantity
    if not order.description.parts & LACKS_FILLS:
        order.notional.value += notional
        order.description.parts |= HAS_NOTIONAL
    fill.position = NULL
    # Machine level 1 has let in accounts beyond the limit, which have no positions.
    if instrument.rules[POSITIONS] and names.listed_account(state, order.account).rank <= MAX_ACCOUNTS:
        _book(state, instrument, order, fill, notional, rate)
    report.filled(state, order, fill)
    if order.balance and fill.settlement.fee:
        _collect_fee(state, instrument, order, &fill.settlement)


cdef inline void _pay(
    State* state, const Instrument* instrument, Order* order, Fill* fill, uint128_t notional, int64_t rate
) noexcept:
    """Lower the order's hold, and move the money.  Nothing overflows: the buyer has the quote, the seller the base."""
    cdef const Assets* assets = &instrument.assets
    cdef Settlement* settlement = &fill.settlement
    cdef uint128_t quote = notional * assets.quote_per_amount, base = assets.base_per_lot * <uint64_t> fill.quantity
    if order.side == BUY:
        settlement.paid, settlement.received, settlement.received_asset = quote, base, assets.base
    else:
        settlement.paid, settlement.received, settlement.received_asset = base, quote, assets.quote
    cdef bint is_from_received = assets.is_fee_received or order.side == SELL
    settlement.fee_asset = settlement.received_asset if is_from_received else assets.quote
    cdef uint128_t charged = settlement.received if is_from_received else quote
    cdef int32_t fee_rounding = PER_LOT
    if rate < 0 and fill.liquidity == LIQUIDITY_AUCTION:
        rate = 0  # no taker pays for a rebate
    if state.level >= RUNNING_FEES:
        rate = max(rate, -fill.taker_rate)
        fee_rounding = _running_fee(state, instrument, settlement, charged, rate, money.prepaid_by(order))
    elif rate >= 0:
        settlement.fee = money.fee(charged, rate, 0)
    else:
        # The record still has the taker's fee, which pays for the rebate.
        settlement.fee = -<int128_t> smaller(money.rebate(charged, -rate, 0), settlement.fee)
    reserve.resize_after_fee(state, order, order.leaves - fill.quantity, fee_rounding)
    cdef Balance* paying = balance_at(state, order.balance)
    cdef Balance* receiving = balance_at(state, names.add_balance(state, order.account, settlement.received_asset))
    paying.free -= settlement.paid
    receiving.free += settlement.received
    (receiving if is_from_received else paying).free -= settlement.fee
    settlement.free, settlement.locked = receiving.free, receiving.locked


cdef inline int32_t _running_fee(
    const State* state, const Instrument* instrument, Settlement* settlement, uint128_t amount, int64_t rate,
    int32_t prepaid,
) noexcept:
    """Set the fee that keeps the order's total exact but for one rounding; returns what is prepaid then."""
    cdef uint128_t due, most
    if rate >= 0:
        settlement.fee = money.fee(amount, rate, prepaid)
    else:
        due = money.rebate(amount, -rate, prepaid)
        most = _max_rebate(state, instrument, settlement)
        settlement.fee = -<int128_t> smaller(due, most)
        if most < due:
            return money.MILLION - 1
    return money.rounding(settlement.fee, amount, rate, prepaid)


cdef inline uint128_t _max_rebate(
    const State* state, const Instrument* instrument, const Settlement* settlement
) noexcept:
    """``settlement`` still has the taker's fee."""
    if state.level >= NEAREST_FEES:
        return settlement.fee
    return balance_at(state, names.find_balance(state, instrument.assets.fee_account, settlement.fee_asset)).free


cdef inline void _collect_fee(
    State* state, const Instrument* instrument, const Order* payer, const Settlement* settlement
) noexcept:
    cdef uint32_t slot = names.add_balance(state, instrument.assets.fee_account, settlement.fee_asset)
    cdef Balance* fees = balance_at(state, slot)
    fees.free += settlement.fee
    report.fee_collected(state, fees, payer, settlement.fee)


cdef inline void _book(
    State* state, const Instrument* instrument, Order* order, Fill* fill, uint128_t notional, int64_t rate
) noexcept:
    if not order.position:
        reserve.attach(state, order, names.add_position(state, order.account, order.instrument))
    cdef Position* position = position_at(state, order.position)
    fill.position, fill.fee, fill.fee_rounding = position, 0, 0
    if not position.has_base_fees and state.level >= PROFIT_TOTALS:
        position.has_base_fees = _is_zero(&position.lots[BUY]) and _is_zero(&position.lots[SELL])
    add_to(&position.lots[order.side], fill.quantity)
    add_to(&position.notionals[order.side], notional)
    if not order.balance:
        fill.fee = money.fee(notional, rate, 0)
        if state.level >= RUNNING_FEES:
            fill.fee_rounding = money.rounding(fill.fee, notional, rate, 0)
        position.fee_rounding += fill.fee_rounding
        add_to(&position.fees, fill.fee - position.fee_rounding // money.MILLION)
        position.fee_rounding %= money.MILLION
    elif fill.settlement.fee_asset == instrument.assets.quote:
        add_to(&position.quote_fees, fill.settlement.fee)
        position.quote_fees.high -= fill.settlement.fee < 0
    elif position.has_base_fees:
        add_to(&position.base_fees, fill.settlement.fee)
        position.base_fees.high -= fill.settlement.fee < 0


cdef inline bint _is_zero(const Sum* total) noexcept:
    return not (total.low or total.high)


cdef inline void _add_to_day(const State* state, Instrument* instrument, int64_t price, int64_t quantity) noexcept:
    cdef Statistics* today = &instrument.statistics
    rules.renew_statistics(state, instrument, state.time, state.time)
    if not today.open:
        today.open = today.high = today.low = price
    today.high, today.low = max(today.high, price), min(today.low, price)
    # The volume stays at the highest number that there is.
    today.volume += min(quantity, INT64_MAX - today.volume)
