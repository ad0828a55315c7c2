# The price of an auction.
#
# The price is found in four steps, as at ASX and Xetra: the largest volume; of those prices, the least surplus; then
# the side with the surplus has its way; then the price that is nearest to the last trade.  Pairing the best bids with
# the best asks, as long as they cross, gives the largest volume.  It can be had at all prices between the last bid and
# the last ask of that, so no table of prices is necessary.
#
# From the level PAYABLE_ORDERS on, a market buy counts at each price only for its allowance: what its funds and its
# maximum notional allow there.  Then demand can fall at every tick, and a bisection finds where it meets the supply.

from libc.stdint cimport int32_t, int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport money, rules
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level, level_at, worst_of
from matchengine.exchange.kernel.records cimport larger, smaller, uint128_t
from matchengine.exchange.kernel.state cimport *

# What would be bought and sold at a price.
cdef struct Trial:
    uint128_t demand, supply
    # The part of the demand that has a higher limit, and the lowest of those limits.
    uint128_t higher_bids
    int64_t next_limit
    # The nearest prices that an auction may have, from this one down and from this one up, or 0.
    int64_t below, above


cdef inline Level* market_orders(const State* state, const Instrument* instrument, uint8_t side) noexcept:
    """Their level, or row 0."""
    cdef Group* group = group_at(state, instrument.groups[side])
    return level_at(&state.pools.ladders, group.orders.best if group.peg == AT_MARKET else 0)


cdef inline void begin_price(const State* state, const Instrument* instrument, AuctionPrice* found) noexcept:
    found.last_bid = found.last_ask = found.price = found.surplus_side = 0
    found.volume = found.surplus = 0
    _begin_side(state, instrument, &found.sides[BUY], BUY)
    _begin_side(state, instrument, &found.sides[SELL], SELL)
    found.room = ~<uint128_t> 0
    found.has_allowances = state.level >= PAYABLE_ORDERS and market_orders(state, instrument, BUY).first != 0
    found.low, found.high, found.last_with_buyers = found.sides[SELL].price - 1, found.sides[BUY].price, -1


cdef inline void _begin_side(
    const State* state, const Instrument* instrument, Crossing* crossing, uint8_t side
) noexcept:
    """Market orders count as limit orders at the furthest price that the book or the last trade has."""
    cdef const Level* market = market_orders(state, instrument, side)
    cdef int64_t worst = key_of(opposite(side), worst_of(&state.pools.ladders, &instrument.book[opposite(side)]).key)
    _go_to(state, crossing, instrument.book[side].best)
    cdef int64_t furthest = _further(side, _further(side, crossing.price, worst), instrument.last_price)
    if market.first and furthest == crossing.price:
        crossing.left += market.leaves
    elif market.first:
        crossing[0] = Crossing(furthest, market.leaves, instrument.book[side].best)


cdef inline int64_t _further(uint8_t side, int64_t price, int64_t other) noexcept:
    """0 stands for none."""
    return max(price, other) if side == BUY else lower_of(price, other)


cdef inline bint find_price(State* state, const Instrument* instrument, AuctionPrice* found) noexcept:
    """Take the next step; True when the result is there, which is all 0 if nothing would trade."""
    return _bisect(state, instrument, found) if found.has_allowances else _pair(state, instrument, found)


# --- limit orders ----------------------------------------------------------------------------

cdef inline bint _pair(const State* state, const Instrument* instrument, AuctionPrice* found) noexcept:
    """Pair the next two levels."""
    cdef Crossing* bids = &found.sides[BUY]
    cdef Crossing* asks = &found.sides[SELL]
    cdef int64_t bid = bids.price, ask = asks.price
    cdef uint128_t common = smaller(bids.left, asks.left)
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
    elif not _find_even_price(state, instrument, found, bid, ask):
        # No price lies between the next two levels.  At the bid buyers are left, and at the ask sellers.
        if bids.left == asks.left:
            found.price = _nearest(state, instrument, bid, ask)
        else:
            found.price = bid if bids.left < asks.left else ask
        found.surplus, found.surplus_side = common, BUY if found.price == bid else SELL
    return True


cdef inline bint _find_even_price(
    const State* state, const Instrument* instrument, AuctionPrice* found, int64_t bid, int64_t ask
) noexcept:
    """Look for a price without a surplus, between the next bid and the next ask, which may be 0."""
    cdef int64_t low = max(found.last_ask, bid + 1)
    cdef int64_t high = found.last_bid if not ask or ask > found.last_bid else ask - 1
    # The price of an order that trades will do, even if new orders could not have it.
    cdef int64_t first = low if low == found.last_ask else rules.rounded(state, instrument, SELL, low)
    if not 0 < first <= high:
        if high != found.last_bid:
            return False
        first = high
    cdef int64_t last = high if high == found.last_bid else max(first, rules.rounded(state, instrument, BUY, high))
    found.price = _nearest(state, instrument, first, last)
    return True


cdef inline int64_t _nearest(const State* state, const Instrument* instrument, int64_t low, int64_t high) noexcept:
    """The price in a range that is nearest to the last trade, without one its middle; rounded up to a step."""
    cdef int64_t price = min(max(instrument.last_price or high - (high - low) // 2, low), high)
    return min(rules.rounded(state, instrument, SELL, price) or high, high) if low < price < high else price


cdef inline void _take(const State* state, Crossing* side, uint128_t quantity) noexcept:
    side.left -= quantity
    if not side.left:
        _go_to(state, side, side.next)


cdef inline void _go_to(const State* state, Crossing* side, uint32_t slot) noexcept:
    cdef const Level* level = level_at(&state.pools.ladders, slot)
    side[0] = Crossing(max(level.key, -level.key), level.leaves, level.worse)


# --- market buys with allowances -------------------------------------------------------------

cdef inline bint _bisect(State* state, const Instrument* instrument, AuctionPrice* found) noexcept:
    """Try one price.  It looks for the highest with a surplus of buyers, then for the highest with none of sellers."""
    cdef int64_t middle = found.high - (found.high - found.low) // 2
    cdef bint is_first_search = found.last_with_buyers < 0
    cdef Trial trial
    if not 0 < found.sides[SELL].price <= found.sides[BUY].price:
        return True
    if found.low < found.high:
        trial = _try(state, instrument, found, middle)
        if trial.demand >= trial.supply + is_first_search:
            found.low = middle
        else:
            found.high = middle - 1
    elif is_first_search:
        found.last_with_buyers, found.high = found.low, found.sides[BUY].price
    else:
        _conclude(state, instrument, found, _choose(state, instrument, found))
        return True
    return False


cdef inline int64_t _choose(State* state, const Instrument* instrument, const AuctionPrice* found) noexcept:
    """A price without a surplus; or the better one of the last with buyers and the first with sellers."""
    cdef int64_t with_buyers = found.last_with_buyers, even = found.low, first, last, with_sellers = 0
    if with_buyers < even:
        first, last = _try(state, instrument, found, with_buyers + 1).above, _try(state, instrument, found, even).below
        if 0 < first <= last:
            return _nearest(state, instrument, first, last)
    with_buyers = _try(state, instrument, found, with_buyers).below
    if even < found.sides[BUY].price:
        with_sellers = _try(state, instrument, found, even + 1).above
    cdef Trial lower = _try(state, instrument, found, with_buyers)
    cdef Trial higher = _try(state, instrument, found, with_sellers)
    if lower.supply != higher.demand or not lower.supply:
        return with_buyers if lower.supply > higher.demand else with_sellers
    # The volumes are equal, so the surplus decides.
    if lower.demand != higher.supply:
        return with_buyers if lower.demand < higher.supply else with_sellers
    return _nearest(state, instrument, with_buyers, with_sellers)


cdef inline void _conclude(State* state, const Instrument* instrument, AuctionPrice* found, int64_t price) noexcept:
    """The market buys keep the allowances of this last trial."""
    cdef Trial trial = _try(state, instrument, found, price)
    found.volume = smaller(trial.demand, trial.supply)
    if not found.volume:
        return
    found.price, found.surplus = price, larger(trial.demand, trial.supply) - found.volume
    found.surplus_side = 0 if not found.surplus else BUY if trial.demand > trial.supply else SELL
    # A lot that cannot be paid for at a higher price comes after the bids that can, or they would stay crossed.
    if trial.higher_bids:
        found.room = found.volume - trial.higher_bids
        found.room -= smaller(found.room, _allow_firmly(state, instrument, price, trial.next_limit))


cdef inline uint128_t _allow_firmly(State* state, const Instrument* instrument, int64_t price, int64_t limit) noexcept:
    """Note how much of its allowance at a price each market buy also has at a higher limit; returns the sum."""
    cdef uint32_t first = market_orders(state, instrument, BUY).first, slot = first
    cdef uint128_t total = 0
    cdef Terms* terms
    _allow(state, instrument, limit)
    while slot:
        terms, slot = terms_of(state, order_at(state, slot)), order_at(state, slot).place.behind
        terms.firm_allowance = terms.allowance
    _allow(state, instrument, price)
    slot = first
    while slot:
        terms, slot = terms_of(state, order_at(state, slot)), order_at(state, slot).place.behind
        total += min(terms.firm_allowance, terms.allowance)
    return total


cdef inline Trial _try(State* state, const Instrument* instrument, const AuctionPrice* found, int64_t price) noexcept:
    """Everything is 0 for the price 0."""
    cdef Trial trial = Trial(0, 0, 0, 0, 0, 0)
    cdef Crossing bids, asks = found.sides[SELL]
    if not price:
        return trial
    trial.below = rules.rounded(state, instrument, BUY, price)
    trial.above = rules.rounded(state, instrument, SELL, price)
    _note_limit(&trial, price, found.sides[BUY].price)
    if price <= found.sides[BUY].price:
        trial.demand = _allow(state, instrument, price)
    _go_to(state, &bids, instrument.book[BUY].best)
    while _note_limit(&trial, price, bids.price) >= price:
        trial.demand += bids.left
        if bids.price > price:
            trial.higher_bids, trial.next_limit = trial.higher_bids + bids.left, bids.price
        _go_to(state, &bids, bids.next)
        state.work -= 1
    while 0 < _note_limit(&trial, price, asks.price) <= price:
        trial.supply += asks.left
        _go_to(state, &asks, asks.next)
        state.work -= 1
    return trial


cdef inline int64_t _note_limit(Trial* trial, int64_t price, int64_t limit) noexcept:
    """The price of an order will do, even if new orders could not have it.  Returns ``limit``."""
    if limit <= price:
        trial.below = max(trial.below, limit)
    if limit >= price:
        trial.above = lower_of(trial.above, limit)
    return limit


cdef inline uint128_t _allow(State* state, const Instrument* instrument, int64_t price) noexcept:
    """Give each market buy its allowance at a price; returns their sum.  An account's older orders come first."""
    cdef const Assets* assets = &instrument.assets
    cdef uint32_t first = market_orders(state, instrument, BUY).first, slot = first
    cdef uint128_t total = 0
    cdef const Order* order
    cdef Balance* balance
    cdef int64_t lots
    cdef int32_t prepaid
    while slot:
        order, balance = order_at(state, slot), balance_at(state, order_at(state, slot).balance)
        lots = rules.within_notional(state, order, price)
        if order.balance:
            prepaid = money.credited_to(state, order)
            lots = min(lots, money.affordable(assets, assets.max_fee, balance.free, prepaid, price))
            balance.free -= money.hold(assets, BUY, price, lots, prepaid)
        terms_of(state, order).allowance, slot = lots, order.place.behind
        total += lots
        state.work -= 1
    # The funds were taken only to keep them from the account's later orders.
    slot = first if assets.base else 0
    while slot:
        order = order_at(state, slot)
        lots = terms_of(state, order).allowance
        balance_at(state, order.balance).free += money.hold(assets, BUY, price, lots, money.credited_to(state, order))
        slot = order.place.behind
    return total
