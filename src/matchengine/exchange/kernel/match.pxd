# The stage in which one order, the taker, trades with the other side of its book: best price first, oldest order first.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport book, names, pegs, report, reserve, rules, settle
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level
from matchengine.exchange.kernel.pegs cimport Quote
from matchengine.exchange.kernel.records cimport uint128_t
from matchengine.exchange.kernel.state cimport *


cdef inline void enter(State* state, Order* order, uint8_t self_trade, uint8_t remainder) noexcept:
    """Let an order that stands nowhere trade; then it rests, or is canceled for the reason ``remainder``."""
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    cdef int64_t price = order.price
    if order.kind == HIDDEN:
        price = _floating_price(state, instrument, order)
        if not price:
            book.rest(state, order)
            return
    if _may_trade(state, instrument, order.side, limit_key(order.side, price)):
        aim(state, order, price, self_trade, remainder)
        state.tasks |= MATCHING
    elif remainder:
        book.cancel(state, order, remainder, 0)
    else:
        book.rest(state, order)


cdef inline void aim(State* state, const Order* order, int64_t price, uint8_t self_trade, uint8_t remainder) noexcept:
    """Make an order the taker, and find how far it may go towards ``price`` (0: any).  MATCHING lets it trade."""
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    cdef Taker* taker = &state.taker
    cdef uint8_t side = order.side
    taker.order, taker.self_trade, taker.remainder = slot_of(state, order), self_trade, remainder
    taker.first_price = taker.shared = taker.sharer = 0
    taker.limit = taker.ceiling = limit_key(side, price)
    taker.band = rules.banded(instrument, side, taker.limit, instrument.last_price)
    # The other makers are further from the taker's limit, so only the best one can be too good.
    cdef const Level* best = level_met(state, instrument, side, taker.limit)
    taker.is_barred = best and rules.banded(instrument, opposite(side), best.key, instrument.last_price) != best.key
    taker.reach = taker.band
    if not price:
        # A sell has been valued at the best bid, and its prices only fall from there.
        if side == BUY:
            taker.ceiling = -rules.highest_price(state, order)
        taker.reach = rules.within(
            side, max(taker.band, taker.ceiling), best_price(state, instrument, opposite(side)),
            instrument.rules[COLLAR],
        )
    # What the taker does to the best prices does not move the orders that it meets.
    if instrument.hidden_orders:
        taker.market = pegs.market_of(state, instrument)


cdef inline void go_on(State* state) noexcept:
    """Let the taker meet the next order, or end its turn."""
    cdef Taker* taker = &state.taker
    cdef Order* order = order_at(state, taker.order)
    cdef Instrument* instrument = instrument_at(state, order.instrument)
    cdef Level* level = level_met(state, instrument, order.side, taker.reach)
    cdef Quote hidden
    if order.leaves and not taker.is_barred:
        if instrument.hidden_orders:
            hidden = pegs.first_hidden(state, instrument, &taker.market, opposite(order.side))
            # At one price, displayed orders trade first.
            if hidden.order and hidden.key + taker.reach <= 0 and (level == NULL or hidden.key < level.key):
                _meet(state, order, hidden.order, key_of(hidden.order.side, hidden.key))
                return
        if level != NULL and instrument.rules[PRO_RATA] and level.key != taker.shared:
            _share(state, instrument, order, level)
            return
        if level:
            _meet(state, order, order_at(state, level.first), order_at(state, level.first).price)
            if order.leaves:
                return
    _finish(state, instrument, order)


cdef inline bint _may_trade(const State* state, const Instrument* instrument, uint8_t side, int64_t key) noexcept:
    if level_met(state, instrument, side, key):
        return rules.is_continuous(instrument)
    if not instrument.hidden_orders or not rules.is_continuous(instrument):
        return False
    # Hidden orders stay behind the best price of the other side, so only a better one can meet them.
    return not instrument.book[side].best or key < best_level(state, &instrument.book[side]).key


cdef inline int64_t _floating_price(const State* state, const Instrument* instrument, const Order* order) noexcept:
    """The price up to which a hidden order trades when it comes, or 0."""
    cdef const Terms* terms = terms_of(state, order)
    cdef int64_t price = pegs.entry_price(state, instrument, order.side, terms.peg, terms.peg_offset, order.price)
    return price and rules.allowed(instrument, order.side, price)


cdef inline bint _is_prevented(const State* state, const Order* order, const Order* maker) noexcept:
    return state.taker.self_trade and names.is_one_owner(state, order, maker)


cdef inline void _meet(State* state, Order* order, Order* maker, int64_t price) noexcept:
    if _is_prevented(state, order, maker):
        _prevent(state, order, maker)
    else:
        _trade(state, order, maker, price, min(order.leaves, maker.shown))


cdef inline void _trade(State* state, Order* order, Order* maker, int64_t price, int64_t quantity) noexcept:
    state.taker.first_price = state.taker.first_price or price
    settle.trade(state, order, maker, price, quantity, False)
    report.traded(state, maker, TRADED if maker.kind == DISPLAYED else UNSEEN, price, quantity)
    book.take_fill(state, maker, quantity)


cdef inline void _prevent(State* state, Order* order, Order* maker) noexcept:
    """One of two orders of one owner loses quantity, or both, without a trade."""
    # The choice of the newer order counts, as at Binance, Coinbase and CME.
    cdef uint8_t choice = state.taker.self_trade
    cdef int64_t common = min(order.leaves, maker.leaves)
    if choice == DECREMENT and common < order.leaves:
        reserve.resize(state, order, order.leaves - common)
        report.changed(state, order, EXEC_RESTATED, SELF_TRADE_PREVENTED, 0)
    elif choice != CANCEL_OLDEST:
        report.ended(state, order, EXEC_CANCELED, SELF_TRADE_PREVENTED, 0)
        reserve.resize(state, order, 0)
    if choice == DECREMENT and common < maker.leaves:
        book.lower(state, maker, maker.leaves - common)
        report.changed(state, maker, EXEC_RESTATED, SELF_TRADE_PREVENTED, 0)
    elif choice != CANCEL_NEWEST:
        book.cancel(state, maker, SELF_TRADE_PREVENTED, 0)


cdef inline void _share(State* state, const Instrument* instrument, Order* order, const Level* level) noexcept:
    """Give the next order of a level its share of the taker; what is left then is for the oldest, as elsewhere.

    The algorithm is CME's C: shares are rounded down, and small ones are left out.  With TOP_ORDER it is A: the order
    that has made the price trades before, by itself.
    """
    cdef Taker* taker = &state.taker
    cdef Order* maker = order_at(state, taker.sharer or level.first)
    if not taker.sharer:
        if (
            maker.order_id == <uint64_t> instrument.rules[TOP_BID if maker.side == BUY else TOP_ASK]
            and not _is_prevented(state, order, maker)
        ):
            _trade(state, order, maker, maker.price, min(order.leaves, maker.shown))
            return
        if <uint128_t> order.leaves >= level.shown:
            taker.shared = level.key  # all of them will be filled
            return
        taker.share_of, taker.share_total = order.leaves, level.shown
    taker.sharer = maker.place.behind
    if not taker.sharer:
        taker.shared = level.key
    cdef int64_t share = <int64_t> (<uint128_t> taker.share_of * <uint64_t> maker.shown // taker.share_total)
    # There can be at most MAX_SHARES of this size.
    if share > (taker.share_of - 1) // MAX_SHARES and share >= instrument.rules[MIN_SHARE]:
        if not _is_prevented(state, order, maker):
            _trade(state, order, maker, maker.price, share)


cdef inline void _finish(State* state, Instrument* instrument, Order* order) noexcept:
    """What becomes of a taker that meets no more orders."""
    cdef Taker* taker = &state.taker
    state.tasks &= ~MATCHING
    if order.leaves and level_met(state, instrument, order.side, taker.limit):
        _stop_at_rule(state, instrument, order)
    if not order.leaves:
        book.close_order(state, order)
    else:
        if order.cum:
            book.cancel_leg(state, order)
        if taker.remainder:
            book.cancel(state, order, taker.remainder, 0)
        else:
            book.rest(state, order)
    # Stops are triggered when the taker is done, not between two of its trades.
    if instrument.waiting_orders or instrument.hidden_orders:
        book.note_move(state, instrument)
    else:
        taker.first_price = 0  # a stop that comes later must not be compared with it


cdef inline void _stop_at_rule(State* state, Instrument* instrument, const Order* order) noexcept:
    """Only a rule keeps the taker from the next order: begin a volatility auction, or cancel the rest."""
    cdef Taker* taker = &state.taker
    # The band ends all trading, the collar only this order, so the band is asked first.
    if not taker.is_barred and level_met(state, instrument, order.side, taker.band):
        if level_met(state, instrument, order.side, taker.ceiling):
            taker.remainder = BEYOND_COLLAR
        else:
            taker.remainder = AMOUNT_OUT_OF_LIMITS
    elif order.kind == HIDDEN:
        pass  # it waits behind the other side of the book
    elif taker.remainder or instrument.rules[CANCEL_BEYOND_BAND]:
        # An auction would not have the taker in it, and without it nothing crosses.
        taker.remainder = BEYOND_BAND
    else:
        rules.set_phase(state, instrument, VOLATILITY_AUCTION)
