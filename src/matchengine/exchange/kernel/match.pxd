# The stage in which one order, the taker, trades with the other side of its book: best price first, oldest order first.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport book, fee_rates, money, names, pegs, report, reserve, rules, settle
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
        begin(state, order, price, self_trade, remainder)
    elif remainder:
        book.cancel(state, order, remainder, 0)
    else:
        book.rest(state, order)


cdef inline void begin(State* state, const Order* order, int64_t price, uint8_t self_trade, uint8_t remainder) noexcept:
    """Make an order the taker, up to ``price`` (0: any).  The caller may add to ``state.taker`` within this unit."""
    cdef Taker* taker = &state.taker
    taker.order, taker.price, taker.self_trade, taker.remainder = slot_of(state, order), price, self_trade, remainder
    taker.first_price = taker.shared = taker.min_quantity = taker.budget = 0
    taker.sharer = taker.has_traded = taker.is_spent = taker.is_triggered = taker.may_wait = 0
    state.tasks |= AIMING


cdef inline void aim(State* state) noexcept:
    """Find how far the taker may go."""
    cdef Taker* taker = &state.taker
    cdef Order* order = order_at(state, taker.order)
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    cdef uint8_t side = order.side
    taker.limit = taker.ceiling = taker.funded = limit_key(side, taker.price)
    # The other makers are further from the taker's limit, so only the best one can be too good.
    cdef const Level* best = level_met(state, instrument, side, taker.limit)
    taker.is_barred = best and rules.banded(instrument, opposite(side), best.key, instrument.last_price) != best.key
    if taker.is_barred and rules.cancels_outliers(state, instrument):
        # No auction would ever take it away, and it would bar all takers.
        book.cancel(state, order_at(state, best.first), BEYOND_BAND, 0)
        return
    state.tasks &= ~AIMING
    # A stop was valued at its stop price when it came, and the book may be far from that now.
    if taker.is_triggered:
        if rules.valuation_price(state, instrument, side, order.price, 0, False) > rules.highest_price(state, order):
            book.cancel(state, order, AMOUNT_OUT_OF_LIMITS, 0)
            return
    taker.band = rules.banded(instrument, side, taker.limit, instrument.last_price)
    # The first trade will set the reference price, and the rest of its sweep must keep to the band too.
    if rules.lacks_reference(state, instrument):
        taker.band = rules.within(
            side, taker.band, best_price(state, instrument, opposite(side)), instrument.rules[STATIC_BAND]
        )
    taker.reach = taker.band
    if state.is_cleared:
        taker.funded = key_of(side, state.worst_price)
        taker.reach = max(taker.band, taker.funded)
    if not taker.price:
        # A sell has been valued at the best bid, and its prices only fall from there.
        if side == BUY:
            taker.ceiling = -rules.highest_price(state, order)
        # Below that level, each lot of an order with a minimum has to be paid for out of its own part of the money.
        if taker.min_quantity and pays_as_it_goes(order) and state.level < PAYABLE_ORDERS:
            taker.funded = -money.affordable(
                &instrument.assets, instrument.rules[TAKER_FEE], balance_at(state, order.balance).free // order.leaves,
                0, 1,
            )
        taker.reach = rules.within(
            side, max(taker.band, taker.ceiling, taker.funded), best_price(state, instrument, opposite(side)),
            instrument.rules[COLLAR],
        )
    # What the taker does to the best prices does not move the orders that it meets.
    if instrument.hidden_orders:
        taker.market = pegs.market_of(state, instrument)
    state.tasks |= CHECKING_FILL if taker.min_quantity else MATCHING


cdef inline void go_on(State* state) noexcept:
    """Let the taker meet the next order, or end its turn."""
    cdef Taker* taker = &state.taker
    cdef Order* order = order_at(state, taker.order)
    cdef Instrument* instrument = instrument_at(state, order.instrument)
    cdef Quote maker = _next_maker(state, instrument, order)
    if maker.order == NULL:
        if level_met(state, instrument, order.side, taker.limit):
            _stop_at_rule(state, instrument, order)
        _finish(state, instrument, order)
        return
    cdef int64_t price = key_of(maker.order.side, maker.key), most = _max_at(state, instrument, order, price)
    if not most:
        pass
    elif instrument.rules[PRO_RATA] and maker.order.kind == DISPLAYED and maker.key != taker.shared:
        _share(state, instrument, order, level_of(state, &maker.order.place), most)
    elif _is_prevented(state, order, maker.order):
        _prevent(state, order, maker.order)
    else:
        _take(state, order, maker.order, price, most)
    if not most or not order.leaves:
        _finish(state, instrument, order)


cdef inline Quote _next_maker(State* state, const Instrument* instrument, const Order* order) noexcept:
    cdef const Level* level = level_met(state, instrument, order.side, state.taker.reach)
    cdef Quote hidden
    if state.taker.is_barred:
        return Quote(NULL, 0)
    if instrument.hidden_orders:
        hidden = pegs.first_hidden(state, instrument, &state.taker.market, opposite(order.side))
        # At one price, displayed orders trade first.
        if hidden.order and hidden.key + state.taker.reach <= 0 and (level == NULL or hidden.key < level.key):
            return hidden
    return Quote(order_at(state, level.first), level.key) if level else Quote(NULL, 0)


cdef inline int64_t _max_at(State* state, const Instrument* instrument, Order* order, int64_t price) noexcept:
    """How much the taker can trade at a price, by its budget and its funds; with 0, it ends."""
    cdef Taker* taker = &state.taker
    cdef int64_t most = order.leaves
    if taker.budget:
        most = min(most, (taker.budget - <int64_t> order.notional.value) // price)
        if most < order.leaves and (most or order.cum):
            reserve.resize(state, order, most)
            report.changed(state, order, EXEC_RESTATED, 0, 0)
    if most and pays_as_it_goes(order):
        # A trade with the buyer's own account returns the money, which would pay for the same fill again and again.
        if taker.is_spent and state.level >= SPENT_FUNDS:
            most = 0
        else:
            most = min(most, _payable(state, instrument, order, price))
        taker.remainder = taker.remainder if most else INSUFFICIENT_FUNDS
    return most


cdef inline bint pays_as_it_goes(const Order* order) noexcept:
    """Whether a taker holds nothing."""
    return order.balance and order.side == BUY and (not order.price or order.marks & HOLDS_NOTHING)


cdef inline int64_t _payable(
    const State* state, const Instrument* instrument, const Order* order, int64_t price
) noexcept:
    cdef uint128_t free = balance_at(state, order.balance).free
    cdef int64_t rate = fee_rates.charged(state, instrument, order.account, TAKER_FEE)
    return money.affordable(&instrument.assets, rate, free, money.prepaid_by(order), price)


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
    return price and rules.allowed(state, instrument, order.side, price)


cdef inline bint _is_prevented(const State* state, const Order* order, const Order* maker) noexcept:
    return state.taker.self_trade and names.is_one_owner(state, order, maker)


cdef inline void _take(State* state, Order* order, Order* maker, int64_t price, int64_t most) noexcept:
    """Trade as much of a maker's slice as ``most`` allows."""
    state.taker.is_spent = most < maker.shown
    _trade(state, order, maker, price, min(most, maker.shown))


cdef inline void _trade(State* state, Order* order, Order* maker, int64_t price, int64_t quantity) noexcept:
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    if not state.taker.has_traded:
        state.taker.has_traded = True
        state.taker.first_price = price
    cdef bint may_activate = instrument.waiting_orders and state.level >= LOSS_ACTIVATIONS
    if may_activate and book.next_to_activate(state, instrument, price):
        state.taker.instrument = order.instrument
        state.tasks |= ACTIVATING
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
        book.lower_leg(state, order)
    elif choice != CANCEL_OLDEST:
        book.report_end(state, order, EXEC_CANCELED, SELF_TRADE_PREVENTED, 0)
        reserve.resize(state, order, 0)
    if choice == DECREMENT and common < maker.leaves:
        book.lower(state, maker, maker.leaves - common)
        report.changed(state, maker, EXEC_RESTATED, SELF_TRADE_PREVENTED, 0)
        book.lower_leg(state, maker)
    elif choice != CANCEL_NEWEST:
        book.cancel(state, maker, SELF_TRADE_PREVENTED, 0)


cdef inline void _share(
    State* state, const Instrument* instrument, Order* order, const Level* level, int64_t most
) noexcept:
    """Give the next order of a level its share of ``most``; what is left then is for the oldest, as elsewhere.

    The algorithm is CME's C: shares are rounded down, and small ones are left out.  With TOP_ORDER it is A: the order
    that has made the price trades before, by itself.
    """
    cdef Taker* taker = &state.taker
    cdef Order* maker = order_at(state, taker.sharer or level.first)
    if not taker.sharer:
        if book.is_top(instrument, maker) and not _is_prevented(state, order, maker):
            _take(state, order, maker, maker.price, most)
            return
        if <uint128_t> most >= level.shown:
            taker.shared = level.key  # all of them will be filled
            return
        taker.share_of, taker.share_total = most, level.shown
    taker.sharer = maker.place.behind
    if not taker.sharer:
        taker.shared = level.key
    cdef int64_t share = <int64_t> (<uint128_t> taker.share_of * <uint64_t> maker.shown // taker.share_total)
    # There can be at most MAX_SHARES of this size.
    if share > (taker.share_of - 1) // MAX_SHARES and share >= instrument.rules[MIN_SHARE]:
        if not _is_prevented(state, order, maker):
            _trade(state, order, maker, maker.price, min(share, most))


cdef inline void _finish(State* state, Instrument* instrument, Order* order) noexcept:
    """What becomes of a taker that meets no more orders."""
    cdef Taker* taker = &state.taker
    state.tasks &= ~MATCHING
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


cdef inline void _stop_at_rule(State* state, Instrument* instrument, Order* order) noexcept:
    """Only a rule keeps the taker from the next order: begin a volatility auction, or cancel the rest."""
    cdef Taker* taker = &state.taker
    # The band ends all trading, the others only this order, so the band is asked first.
    if not taker.is_barred and level_met(state, instrument, order.side, taker.band):
        if not level_met(state, instrument, order.side, taker.ceiling):
            taker.remainder = AMOUNT_OUT_OF_LIMITS
        elif not level_met(state, instrument, order.side, taker.funded):
            taker.remainder = state.beyond_worst_price if state.is_cleared else INSUFFICIENT_FUNDS
        else:
            taker.remainder = BEYOND_COLLAR
    elif (
        state.level >= PAYABLE_ORDERS and pays_as_it_goes(order)
        and not _payable(state, instrument, order, best_price(state, instrument, SELL))
    ):
        taker.remainder = INSUFFICIENT_FUNDS
    elif order.kind == HIDDEN:
        pass  # it waits behind the other side of the book
    elif (taker.remainder and not taker.may_wait) or instrument.rules[CANCEL_BEYOND_BAND]:
        # An auction would not have the taker in it, and without it nothing crosses.
        taker.remainder = BEYOND_BAND
    else:
        rules.set_phase(state, instrument, VOLATILITY_AUCTION)
        if taker.may_wait:
            order.kind, order.self_trade, taker.remainder = HIDDEN, taker.self_trade, 0
            book.own_terms(state, order).peg = AT_MARKET
