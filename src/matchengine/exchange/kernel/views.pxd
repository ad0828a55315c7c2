# Answers queries with Python's values.  A tuple has the fields of a class in matchengine.exchange.queries.

from cpython.bytes cimport PyBytes_AsString, PyBytes_FromStringAndSize
from libc.stdint cimport INT64_MIN, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport auction_price, book, fee_rates, holders, load, names, pegs, report, triggers
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Ladder, Level, find_level, level_at, next_member
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *


cdef inline list levels(const State* state, uint32_t instrument, uint8_t side, int64_t after, most):
    cdef const Level* level = _level(state, instrument, side, after)
    cdef uint32_t slot = level.worse if after else names.instrument(state, instrument).book[side].best
    cdef list found = []
    while slot and len(found) < most:
        level = level_at(&state.pools.ladders, slot)
        found.append((key_of(side, level.key), integer_of(level.shown), level.count))
        slot = level.worse
    return found


cdef inline tuple price_level(const State* state, uint32_t instrument, uint8_t side, int64_t price):
    cdef const Level* level = _level(state, instrument, side, price)
    return integer_of(level.shown), level.count


cdef inline list order_ids_at(const State* state, uint32_t instrument, uint8_t side, int64_t price):
    cdef const Level* level = _level(state, instrument, side, price)
    cdef uint32_t slot = level.first
    cdef list found = []
    for _ in range(level.count):
        found.append(order_at(state, slot).order_id)
        slot = next_member(&state.pools.ladders, &order_at(state, slot).place)
    return found


cdef inline const Level* _level(const State* state, uint32_t instrument, uint8_t side, int64_t price) except NULL:
    """Row 0 if there is none."""
    if not BUY <= side <= SELL:
        raise KeyError(side)
    cdef const Ladder* ladder = &names.instrument(state, instrument).book[side]
    return level_at(&state.pools.ladders, find_level(&state.pools.ladders, ladder, key_of(side, price)))


cdef inline bytes queue(const State* state, uint32_t instrument, uint8_t side, uint64_t after, size_t most):
    cdef uint32_t slot = best_level(state, &names.instrument(state, instrument).book[side]).first
    if after:
        slot = next_member(&state.pools.ladders, &order_at(state, names.find_order_id(state, after)).place)
    cdef bytes found = PyBytes_FromStringAndSize(NULL, min(most, state.pools.orders.count) * sizeof(BookUpdate))
    cdef BookUpdate* updates = <BookUpdate*> PyBytes_AsString(found)
    cdef size_t count = 0
    while slot and count < most:
        updates[count] = report.update_of(order_at(state, slot), ADDED, order_at(state, slot).shown)
        count, slot = count + 1, next_member(&state.pools.ladders, &order_at(state, slot).place)
    return found[:count * sizeof(BookUpdate)]


cdef inline tuple auction_result(State* state, uint32_t number):
    cdef const Instrument* instrument = names.instrument(state, number)
    cdef AuctionPrice found
    cdef size_t count = 0
    auction_price.begin_price(state, instrument, &found)
    while not auction_price.find_price(state, instrument, &found):
        count += 1
        let_others_run(count)
    return found.price, integer_of(found.volume), integer_of(found.surplus), found.surplus_side


cdef inline bint has_orders(const State* state, uint32_t number) except -1:
    cdef const Instrument* instrument = names.instrument(state, number)
    cdef uint32_t outside = instrument.waiting_orders + instrument.hidden_orders
    return outside != 0 or book.first_of(state, instrument, DISPLAYED, 0) != 0


cdef inline bint may_trade_at_opening(const State* state, uint32_t number) except -1:
    cdef const Instrument* instrument = names.instrument(state, number)
    cdef bint is_crossed = 0 < best_price(state, instrument, SELL) <= best_price(state, instrument, BUY)
    return is_crossed or instrument.hidden_orders != 0 or triggers.reached_stop(state, instrument) != 0


cdef inline list order_ids(const State* state, uint32_t account):
    cdef uint32_t slot = account_at(state, names.find_account(state, account)).newest_order
    cdef list found = []
    while slot:
        found.append(order_at(state, slot).order_id)
        slot = order_at(state, slot).older
        let_others_run(len(found))
    return found


cdef inline tuple open_order(const State* state, uint64_t order_id, int64_t time):
    cdef const Order* order = order_at(state, names.find_order_id(state, order_id))
    cdef const Terms* terms = terms_of(state, order)
    if not order.order_id:
        return None
    cdef uint8_t lasting = load.time_in_force(state, order, time)
    cdef bint is_floating = order.kind == HIDDEN and pegs.is_peg(terms.peg)
    cdef int64_t end = book.key_of_entry(state, order.ending)
    if order.marks & FOR_THE_DAY:
        end = instrument_at(state, order.instrument).rules[DAY_END]
    return (
        order.order_id, account_at(state, order.account).number, order.cl_ord_id, order.instrument, order.side,
        order.price, order.leaves, order.cum, terms.stop_price, terms.peg + FLOATING if is_floating else 0,
        terms.peg_offset, lasting, end if lasting in (DAY, GTD) else 0, terms.display, terms.distance,
        order.self_trade, order_at(state, terms.oco_leg).order_id, order.marks & TAKES_PROFIT != 0,
        book.waits_for(state, order) if order.marks & NOT_ACTIVE else 0,
    )


cdef inline bytes order_status(State* state, uint64_t order_id, uint64_t index):
    cdef const Order* order = order_at(state, names.find_order_id(state, order_id))
    cdef char record[2 * MAX_FULL_BYTES]
    if not order.order_id:
        raise KeyError(order_id)
    return record[:report.write_status(state, record, order, index) - &record[0]]


cdef inline tuple instrument_assets(const State* state, uint32_t instrument):
    cdef const Assets* assets = &names.instrument(state, instrument).assets
    if not assets.base:
        return None
    return (
        assets.base, assets.quote, integer_of(assets.base_per_lot), integer_of(assets.quote_per_amount),
        assets.is_fee_received, assets.max_fee, account_at(state, assets.fee_account).number,
    )


cdef inline tuple position(const Position* row):
    return (
        _integer(row.lots[BUY]), _integer(row.notionals[BUY]), _integer(row.lots[SELL]), _integer(row.notionals[SELL]),
        _integer(row.fees), row.max_order_quantity, row.max_order_notional, row.max_position, _integer(row.quote_fees),
        row.fee_rounding, _integer(row.base_fees), row.has_base_fees,
        _own_rate(row.maker_fee), _own_rate(row.taker_fee),
    )


cdef inline object _own_rate(int64_t rate):
    return None if rate == NO_OWN_RATE else rate


cdef inline object _integer(Sum total):
    return <object> <int64_t> total.high << 128 | integer_of(total.low)


cdef inline list held_assets(const State* state, uint32_t account):
    cdef uint32_t slot = account_at(state, names.find_account(state, account)).newest_balance
    cdef const Balance* balance
    found = []
    while slot:
        balance = balance_at(state, slot)
        if holders.is_held(balance):
            found.append(balance.asset)
        slot = balance.older
    return found


cdef inline tuple highest_fees(const State* state, uint32_t account, skipped):
    cdef uint32_t slot = names.find_account(state, account)
    cdef uint32_t number = state.oldest_instrument
    cdef const Instrument* instrument
    cdef int64_t maker = INT64_MIN, taker = INT64_MIN
    while number:
        instrument = instrument_at(state, number)
        # Only an instrument without assets can be skipped, which spares most of them a call of Python.
        if instrument.assets.base or number not in skipped:
            maker = max(maker, _rate_in_force(state, instrument, slot, MAKER_FEE))
            taker = max(taker, _rate_in_force(state, instrument, slot, TAKER_FEE))
        number = instrument.newer
    if maker == INT64_MIN:
        return 0, 0
    return maker, taker


cdef inline int64_t _rate_in_force(
    const State* state, const Instrument* instrument, uint32_t account, int fee
) noexcept:
    cdef bint has_fees = instrument.assets.base or instrument.rules[POSITIONS]
    return fee_rates.charged(state, instrument, account, fee) if has_fees else 0


cdef inline list position_instruments(const State* state, uint32_t account):
    cdef uint32_t slot = account_at(state, names.find_account(state, account)).newest_position
    found = []
    while slot:
        found.append(position_at(state, slot).instrument)
        slot = position_at(state, slot).older
    return found
