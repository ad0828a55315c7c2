# A change of phase: the orders that cross trade at one price, and those for one auction end or join the book.

from libc.stdint cimport int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport book, mass_cancel, money, report, reserve, rules, settle
from matchengine.exchange.kernel.auction_price cimport begin_price, find_price, market_orders
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level
from matchengine.exchange.kernel.records cimport uint128_t
from matchengine.exchange.kernel.state cimport *

cdef enum:
    PRICING, CUTTING, CROSSING, ENDING_MARKET_ORDERS, CLEARING, CLOSING


cdef inline void begin_phase(State* state, Instrument* instrument, int64_t phase) noexcept:
    # The day may end with an auction, but not if trading was halted before.
    cdef bint is_called_off = instrument.rules[PHASE] == PRE_OPEN and state.level >= SCHEDULED_UNCROSSINGS
    cdef bint must_cross = phase == CONTINUOUS or (phase == CLOSED and not (rules.is_shut(instrument) or is_called_off))
    rules.set_phase(state, instrument, phase)
    if phase in (HALTED, VOLATILITY_AUCTION):
        return
    state.tasks |= AUCTIONING
    state.auction.instrument = instrument.number
    if must_cross:
        _begin_pricing(state, instrument)
    elif phase == CLOSED:
        state.auction.stage = ENDING_MARKET_ORDERS
    else:
        _begin_clearing(state, instrument)


cdef inline void go_on(State* state) noexcept:
    cdef Auction* auction = &state.auction
    cdef Instrument* instrument = instrument_at(state, auction.instrument)
    if auction.stage == PRICING:
        if find_price(state, instrument, &auction.found):
            auction.stage, auction.is_cut = CUTTING, False
            auction.order = market_orders(state, instrument, BUY).first if auction.found.price else 0
    elif auction.stage == CUTTING:
        _cut(state, instrument, auction.found.price)
    elif auction.stage == CROSSING:
        _cross(state, instrument, auction.found.price)
    elif auction.stage == ENDING_MARKET_ORDERS:
        _end_market_order(state, instrument)
    elif auction.stage == CLEARING:
        _clear(state, instrument)
    else:
        _close(state, instrument)


cdef inline void _begin_pricing(State* state, const Instrument* instrument) noexcept:
    state.auction.stage = PRICING
    begin_price(state, instrument, &state.auction.found)


cdef inline void _cut(State* state, Instrument* instrument, int64_t price) noexcept:
    """Let the next market buy hold at the price, for as much as it may buy there."""
    cdef Order* order = order_at(state, state.auction.order)
    if not state.auction.order:
        if state.auction.is_cut:
            _begin_pricing(state, instrument)
            return
        state.auction.stage = CROSSING
        if price and instrument.rules[STATIC_BAND]:
            rules.set_rule(state, instrument, REFERENCE_PRICE, price)
        return
    state.auction.order = order.place.behind
    cdef int64_t allowed = rules.within_notional(state, order, price), funded = order.leaves
    if state.level >= PAYABLE_ORDERS:
        funded, order.fee_rounding = terms_of(state, order).allowance, money.prepaid_by(order)
    elif order.balance:
        reserve.reprice(state, order, 0, 0)
        funded = money.at_most_int64(
            balance_at(state, order.balance).free // money.hold(&instrument.assets, BUY, price, 1, PER_LOT)
        )
    cdef int64_t leaves = min(allowed, funded)
    cdef uint8_t reason = AMOUNT_OUT_OF_LIMITS if allowed <= funded else INSUFFICIENT_FUNDS
    cdef int64_t firm = min(leaves, terms_of(state, order).firm_allowance)
    if state.auction.found.room < <uint128_t> (leaves - firm):
        leaves, reason = firm + <int64_t> state.auction.found.room, AUCTION_REMAINDER
    state.auction.found.room -= leaves - firm
    cdef bint is_cut = leaves < order.leaves
    # From that level on, the price was found with the allowances.
    state.auction.is_cut |= is_cut and state.level < PAYABLE_ORDERS
    if not leaves:
        book.cancel(state, order, reason, 0)
        return
    book.lower(state, order, leaves)
    reserve.reprice(state, order, 0, price)
    if is_cut:
        report.changed(state, order, EXEC_RESTATED, reason, 0)


cdef inline void _cross(State* state, const Instrument* instrument, int64_t price) noexcept:
    """Trade the first buy with the first sell, also of one account, as at CME."""
    cdef Order* buy = _first_at(state, instrument, BUY, price)
    cdef Order* sell = _first_at(state, instrument, SELL, price)
    if not price or buy == NULL or sell == NULL:
        state.auction.stage = ENDING_MARKET_ORDERS
        return
    cdef int64_t quantity = min(buy.shown, sell.shown)
    settle.trade(state, buy, sell, price, quantity, True)
    report.traded(state, buy, CROSSED, price, quantity)
    _take_fill(state, buy, quantity)
    _take_fill(state, sell, quantity)


cdef inline Order* _first_at(const State* state, const Instrument* instrument, uint8_t side, int64_t price) noexcept:
    """The next order of a side that trades at a price, or NULL.  Market orders come first."""
    cdef const Level* level = market_orders(state, instrument, side)
    if not level.first:
        level = level_met(state, instrument, opposite(side), -key_of(side, price))
    return order_at(state, level.first) if level else NULL


cdef inline void _take_fill(State* state, Order* order, int64_t quantity) noexcept:
    # The update of the trade has the price of the auction, which need not be that of the order.
    if order.kind == DISPLAYED:
        report.book_changed(state, order, REDUCED, quantity)
    book.take_fill(state, order, quantity)


# --- orders for one auction ------------------------------------------------------------------

cdef inline void _end_market_order(State* state, const Instrument* instrument) noexcept:
    cdef uint32_t slot = market_orders(state, instrument, BUY).first or market_orders(state, instrument, SELL).first
    if slot:
        book.expire(state, order_at(state, slot), AUCTION_REMAINDER)
    else:
        _begin_clearing(state, instrument)


cdef inline void _begin_clearing(State* state, const Instrument* instrument) noexcept:
    state.auction.stage, state.auction.order = CLEARING, book.first_of(state, instrument, DISPLAYED, 0)


cdef inline void _clear(State* state, const Instrument* instrument) noexcept:
    """End the next order of the book if it was only for an auction that is over, or will not come."""
    cdef Order* order = order_at(state, state.auction.order)
    cdef int64_t phase = instrument.rules[PHASE]
    # Most books have no such order, and a volatility auction may end at any time.
    if not state.auction.order or not instrument.auction_orders:
        state.auction.stage = CLOSING
        return
    state.auction.order = book.following(state, order)
    if order.auction == OPENING_ONLY and phase not in (PRE_OPEN, OPENING_AUCTION):
        book.expire(state, order, AUCTION_REMAINDER)
    elif order.auction == AUCTION_ONLY and phase != CLOSING_AUCTION:
        book.expire(state, order, AUCTION_REMAINDER)


cdef inline void _close(State* state, const Instrument* instrument) noexcept:
    """Let the next order that has waited for the closing auction join it, or end with the day."""
    cdef uint32_t slot = _first_for_close(state, instrument, BUY) or _first_for_close(state, instrument, SELL)
    cdef Order* order = order_at(state, slot)
    if slot and instrument.rules[PHASE] == CLOSED:
        book.expire(state, order, AUCTION_REMAINDER)
    elif slot and instrument.rules[PHASE] == CLOSING_AUCTION:
        book.leave(state, order)
        order.kind, order.self_trade = DISPLAYED, 0
        book.set_auction(state, order, AUCTION_ONLY)
        book.rest(state, order)
        # Only reports move the instrument's sequence, so without one its subscribers miss the order.
        if state.level >= REPORTED_ADMISSIONS:
            report.changed(state, order, EXEC_TRIGGERED, 0, 0)
    else:
        state.tasks &= ~AUCTIONING
        if instrument.rules[PHASE] == CLOSED and state.level >= TRADING_DAYS:
            mass_cancel.end_day(state, instrument)
        # The price may have reached stops.  They trade now that the book is not crossed any more.
        book.note_move(state, instrument)


cdef inline uint32_t _first_for_close(State* state, const Instrument* instrument, uint8_t side) noexcept:
    cdef uint32_t slot = instrument.groups[side], visited = 0
    while slot and group_at(state, slot).peg != FOR_CLOSE:
        slot, visited = group_at(state, slot).next, visited + 1
    state.work -= visited // GROUPS_PER_UNIT
    return best_level(state, &group_at(state, slot).orders).first
