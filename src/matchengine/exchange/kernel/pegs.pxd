# Prices that come from the market: those of pegged orders, of hidden ones, and of trailing stops.
#
# Rules of this file.  Nothing is done for hidden orders when the best prices move: they get their prices when another
# order looks for a counterpart.  The orders of a group have one price, unless their own limits are nearer, and the
# furthest limit stands first.  So a search takes time for each group, of which a side has at most 604, and not for each
# order.

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport rules
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level
from matchengine.exchange.kernel.state cimport *

cdef enum:
    # The whole price, in the units of a trailing stop's distance.
    WHOLE = 10000

# A hidden order with the key at which it trades now.
cdef struct Quote:
    Order* order
    int64_t key


cdef inline PegReferences market_of(const State* state, const Instrument* instrument) noexcept:
    """Only displayed orders count.  Otherwise two hidden ones could follow each other."""
    cdef PegReferences market
    market.best[0] = 0
    market.best[BUY] = best_price(state, instrument, BUY)
    market.best[SELL] = best_price(state, instrument, SELL)
    market.last = instrument.last_price
    return market


cdef inline bint is_peg(int peg) noexcept:
    return peg in (PEG_MIDPOINT, PEG_MARKET, PEG_PRIMARY)


cdef inline bint can_float(int peg, int64_t offset) noexcept:
    return is_peg(peg) and -MAX_FLOATING_OFFSET <= offset <= MAX_FLOATING_OFFSET


cdef inline int64_t entry_price(
    const State* state, const Instrument* instrument, uint8_t side, uint8_t peg, int64_t offset, int64_t limit
) noexcept:
    """The price that a pegged order wants when it comes, which its own limit may hold back; 0 if there is none."""
    cdef PegReferences market = market_of(state, instrument)
    cdef int64_t price = _pegged(&market, side, peg, offset)
    return price and key_of(side, max(key_of(side, price), limit_key(side, limit)))


cdef inline int64_t key_now(
    const State* state, const Instrument* instrument, const PegReferences* market, uint8_t side, const Group* group,
    const Level* level,
) noexcept:
    """The key at which the hidden orders of a level trade, or 0 if they do not."""
    cdef int64_t price = _pegged(market, side, group.peg, group.peg_offset), other = market.best[opposite(side)]
    if not price or other == (1 if side == BUY else INT64_MAX):
        return 0
    cdef int64_t key = max(key_of(side, price), level.key)
    # An order that is already here never takes from the book, so it stays a tick behind the other side.
    if other:
        key = max(key, key_of(side, other) + 1)
    key = rules.banded(instrument, side, key, market.last)
    return key_of(side, rules.allowed(state, instrument, side, key_of(side, key)))


cdef inline Quote first_hidden(
    State* state, const Instrument* instrument, const PegReferences* market, uint8_t side
) noexcept:
    """The hidden order that trades first, or NULL: the best price, then the furthest limit, then the earliest."""
    cdef Quote first = Quote(NULL, 0)
    cdef uint32_t slot = instrument.groups[side], visited = 0
    cdef const Level* level
    cdef int64_t key
    while slot:
        level = best_level(state, &group_at(state, slot).orders)
        key = key_now(state, instrument, market, side, group_at(state, slot), level)
        if key and (first.order == NULL or key < first.key or (key == first.key and _precedes(state, level, first))):
            first = Quote(order_at(state, level.first), key)
        slot, visited = group_at(state, slot).next, visited + 1
    state.work -= visited // GROUPS_PER_UNIT
    return first


cdef inline int64_t trailed(uint8_t side, int64_t mark, int64_t distance, int level) noexcept:
    """The stop price at a distance from a mark, or 0 if there is none."""
    cdef int64_t rounding = WHOLE - 1 if level >= ROUNDED_UP_TRAILS else 0
    if distance < 0:
        # In two steps, because the product may exceed 64 bits.
        distance = mark // WHOLE * -distance + (mark % WHOLE * -distance + rounding) // WHOLE
    if side == SELL:
        return mark - distance if distance < mark else 0
    return mark + distance if mark and distance <= INT64_MAX - mark else 0


cdef inline bint _precedes(const State* state, const Level* level, Quote other) noexcept:
    cdef int64_t limit = level_of(state, &other.order.place).key
    if level.key != limit:
        return level.key < limit
    return terms_of(state, order_at(state, level.first)).turn < terms_of(state, other.order).turn


cdef inline int64_t _pegged(const PegReferences* market, uint8_t side, uint8_t peg, int64_t offset) noexcept:
    cdef int64_t own = market.best[side], other = market.best[opposite(side)], base = 0
    if peg == PEG_PRIMARY:
        base = own
    elif peg == PEG_MARKET:
        base = other
    elif peg == PEG_MIDPOINT and own and other:
        # Half a tick is rounded away from the other side.
        base = own + (other - own) // 2 if side == BUY else own - (own - other) // 2
    return base + offset if base and -base < offset <= INT64_MAX - base else 0
