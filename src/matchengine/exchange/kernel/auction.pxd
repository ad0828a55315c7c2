# A change of phase: the orders that cross trade at one price, and those for one auction end or join the book.
#
# The price is found in four steps, as at ASX and Xetra: the largest volume; of those prices, the least surplus; then
# the side with the surplus has its way; then the price that is nearest to the last trade.  Pairing the best bids with
# the best asks, as long as they cross, gives the largest volume.  It can be had at all prices between the last bid and
# the last ask of that, so no table of prices is necessary.

from libc.stdint cimport int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport book, report, rules, settle
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport level_at
from matchengine.exchange.kernel.records cimport uint128_t
from matchengine.exchange.kernel.state cimport *

cdef enum:
    PRICING, CROSSING, CLEARING_BIDS, CLEARING_ASKS, CLOSING


cdef inline void begin_phase(State* state, Instrument* instrument, int64_t phase) noexcept:
    # The day may end with an auction, but not if trading was halted before.
    cdef bint must_cross = phase == CONTINUOUS or (phase == CLOSED and not rules.is_shut(instrument))
    rules.set_phase(state, instrument, phase)
    if phase in (HALTED, VOLATILITY_AUCTION):
        return
    state.tasks |= AUCTIONING
    state.auction.instrument = instrument.number
    if must_cross:
        state.auction.stage = PRICING
        begin_price(state, instrument, &state.auction.found)
    else:
        _begin_clearing(state, instrument, BUY)


cdef inline void go_on(State* state) noexcept:
    cdef Auction* auction = &state.auction
    cdef Instrument* instrument = instrument_at(state, auction.instrument)
    if auction.stage == PRICING:
        if find_price(state, instrument, &auction.found):
            auction.stage = CROSSING
            if auction.found.price and instrument.rules[STATIC_BAND]:
                rules.set_rule(state, instrument, REFERENCE_PRICE, auction.found.price)
    elif auction.stage == CROSSING:
        _cross(state, instrument, auction.found.price)
    elif auction.stage == CLOSING:
        _close(state, instrument)
    else:
        _clear(state, instrument)


cdef inline void _cross(State* state, const Instrument* instrument, int64_t price) noexcept:
    """Trade the first bid with the first ask, also of one account, as at CME."""
    cdef Order* bid = order_at(state, book.first_order(state, instrument, DISPLAYED, BUY))
    cdef Order* ask = order_at(state, book.first_order(state, instrument, DISPLAYED, SELL))
    if not 0 < ask.price <= bid.price:
        _begin_clearing(state, instrument, BUY)
        return
    cdef int64_t quantity = min(bid.shown, ask.shown)
    settle.trade(state, bid, ask, price, quantity, True)
    # The update of the trade has the price of the auction, which need not be that of either order.
    report.traded(state, bid, CROSSED, price, quantity)
    report.book_changed(state, bid, REDUCED, quantity)
    book.take_fill(state, bid, quantity)
    report.book_changed(state, ask, REDUCED, quantity)
    book.take_fill(state, ask, quantity)


# --- orders for one auction ------------------------------------------------------------------

cdef inline void _begin_clearing(State* state, const Instrument* instrument, uint8_t side) noexcept:
    state.auction.stage = CLEARING_BIDS if side == BUY else CLEARING_ASKS
    state.auction.order = book.first_order(state, instrument, DISPLAYED, side)


cdef inline void _clear(State* state, const Instrument* instrument) noexcept:
    """End the next order of the book if it was only for an auction that is over, or will not come."""
    cdef Order* order = order_at(state, state.auction.order)
    cdef int64_t phase = instrument.rules[PHASE]
    # Most books have no such order, and a volatility auction may end at any time.
    if state.auction.order and instrument.auction_orders:
        state.auction.order = book.next_order(state, order)
        if order.auction == OPENING_ONLY and phase not in (PRE_OPEN, OPENING_AUCTION):
            book.expire(state, order, AUCTION_REMAINDER)
        elif order.auction == AUCTION_ONLY and phase != CLOSING_AUCTION:
            book.expire(state, order, AUCTION_REMAINDER)
    elif state.auction.stage == CLEARING_BIDS:
        _begin_clearing(state, instrument, SELL)
    else:
        state.auction.stage = CLOSING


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
        # The price may have reached stops.  They trade now that the book is not crossed any more.
        book.note_move(state, instrument)


cdef inline uint32_t _first_for_close(State* state, const Instrument* instrument, uint8_t side) noexcept:
    cdef uint32_t slot = instrument.groups[side], visited = 0
    while slot and group_at(state, slot).peg != FOR_CLOSE:
        slot, visited = group_at(state, slot).next, visited + 1
    state.work -= visited // GROUPS_PER_UNIT
    return best_level(state, &group_at(state, slot).orders).first


# --- the price -------------------------------------------------------------------------------

cdef inline void begin_price(const State* state, const Instrument* instrument, AuctionPrice* found) noexcept:
    found.last_bid = found.last_ask = found.price = found.surplus_side = 0
    found.volume = found.surplus = 0
    _go_to(state, &found.sides[BUY], instrument.book[BUY].best)
    _go_to(state, &found.sides[SELL], instrument.book[SELL].best)


cdef inline bint find_price(const State* state, const Instrument* instrument, AuctionPrice* found) noexcept:
    """Pair the next two levels; True when the result is there, which is all 0 if no orders cross."""
    cdef Crossing* bids = &found.sides[BUY]
    cdef Crossing* asks = &found.sides[SELL]
    cdef int64_t bid = -level_at(&state.pools.ladders, bids.level).key
    cdef int64_t ask = level_at(&state.pools.ladders, asks.level).key
    cdef uint128_t common = (bids if bids.left < asks.left else asks).left
    if 0 < ask <= bid:
        found.last_bid, found.last_ask = bid, ask
        found.volume += common
        _take(state, bids, common)
        _take(state, asks, common)
        return False
    if not found.last_bid:
        return True
    # At any other price, even more of that side would be left.
    if bid == found.last_bid:
        found.price, found.surplus, found.surplus_side = bid, bids.left, BUY
    elif ask == found.last_ask:
        found.price, found.surplus, found.surplus_side = ask, asks.left, SELL
    elif not _find_even_price(instrument, found, bid, ask):
        # No price lies between the next two levels.  At the bid buyers are left, and at the ask sellers.
        if bids.left == asks.left:
            found.price = _nearest(instrument, bid, ask)
        else:
            found.price = bid if bids.left < asks.left else ask
        found.surplus, found.surplus_side = common, BUY if found.price == bid else SELL
    return True


cdef inline bint _find_even_price(const Instrument* instrument, AuctionPrice* found, int64_t bid, int64_t ask) noexcept:
    """Look for a price without a surplus, between the next bid and the next ask, which may be 0."""
    cdef int64_t low = max(found.last_ask, bid + 1)
    cdef int64_t high = found.last_bid if not ask or ask > found.last_bid else ask - 1
    # The price of an order that trades will do, even if new orders could not have it.
    cdef int64_t first = low if low == found.last_ask else rules.rounded(instrument, SELL, low)
    if not 0 < first <= high:
        if high != found.last_bid:
            return False
        first = high
    cdef int64_t last = high if high == found.last_bid else max(first, rules.rounded(instrument, BUY, high))
    found.price = _nearest(instrument, first, last)
    return True


cdef inline int64_t _nearest(const Instrument* instrument, int64_t low, int64_t high) noexcept:
    """The price in a range that is nearest to the last trade, without one its middle; rounded up to a step."""
    cdef int64_t price = min(max(instrument.last_price or high - (high - low) // 2, low), high)
    return min(rules.rounded(instrument, SELL, price) or high, high) if low < price < high else price


cdef inline void _take(const State* state, Crossing* side, uint128_t quantity) noexcept:
    side.left -= quantity
    if not side.left:
        _go_to(state, side, level_at(&state.pools.ladders, side.level).worse)


cdef inline void _go_to(const State* state, Crossing* side, uint32_t level) noexcept:
    side.level, side.left = level, level_at(&state.pools.ladders, level).leaves
