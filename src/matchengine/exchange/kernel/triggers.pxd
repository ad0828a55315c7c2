# What follows when prices have moved: stop prices trail, reached stops take, and hidden orders that meet trade.
#
# Stops to buy come first, the lowest stop price and the oldest order first; then those to sell, the highest first.

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport book, match, pegs, report, reserve, rules
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level, level_at
from matchengine.exchange.kernel.pegs cimport Quote
from matchengine.exchange.kernel.state cimport *


cdef inline int64_t any_price(uint8_t side) noexcept:
    """The stop price that every trade reaches."""
    return 1 if side == BUY else INT64_MAX


cdef inline void go_on(State* state) noexcept:
    """Do the next thing that is due in the first instrument that has moved, or go to the next one."""
    cdef Instrument* instrument = instrument_at(state, state.first_moved)
    cdef int64_t last = instrument.last_price
    # The taker's first trade came before its last one, and its others lie in between.
    if _pass_trade(state, instrument, state.taker.first_price):
        return
    state.taker.first_price = 0
    # While time passes, what is due comes first: nothing trades behind a close, or begins an auction in its place.
    if not (state.level >= TRADING_DAYS and 0 < rules.due_time(instrument) <= state.time):
        if _follow(state, instrument, last) or _keep_reached(state, instrument, last):
            return
        # While orders are collected, all of these wait.
        if rules.is_continuous(instrument) and (_trigger(state, instrument) or _match_hidden(state, instrument)):
            return
    state.first_moved = instrument.newer
    if not 0 < state.first_moved <= state.last_moved:
        state.tasks &= ~TRIGGERING


cdef inline void activate(State* state) noexcept:
    """Let the stops follow a trade that activates one of them, before the taker makes its next trade."""
    cdef Instrument* instrument = instrument_at(state, state.taker.instrument)
    # A stop must not follow a trade from before its activation, so the first trade cannot wait for the taker's end.
    if _pass_trade(state, instrument, state.taker.first_price):
        return
    state.taker.first_price = 0
    if not _pass_trade(state, instrument, instrument.last_price):
        state.tasks &= ~ACTIVATING


cdef inline bint _pass_trade(State* state, Instrument* instrument, int64_t price) noexcept:
    """Keep or move the next stop that a trade within a sweep concerns; whether there was one."""
    if _keep_reached(state, instrument, price):
        return True
    return state.level >= TRAILS_IN_SWEEPS and _follow(state, instrument, price)


cdef inline bint _keep_reached(State* state, Instrument* instrument, int64_t price) noexcept:
    """Let the next stop that a trade at ``price`` has reached be triggered by any price; whether there was one.

    The price may have gone back when it is the order's turn.
    """
    cdef const Level* level
    cdef Order* order
    cdef uint8_t side
    if not price:
        return False
    for side in range(BUY, SIDES):
        level = best_level(state, &instrument.stops[side])
        if level.key == -key_of(side, any_price(side)):
            level = level_at(&state.pools.ladders, level.worse)
        if level.first and level.key + key_of(side, price) <= 0:
            order = order_at(state, level.first)
            book.stop_trailing(state, order)
            book.leave(state, order)
            book.queue_stop(state, order, any_price(side))
            return True
    return False


cdef inline bint _follow(State* state, Instrument* instrument, int64_t price) noexcept:
    """Move the next stop price that a trade at ``price`` has activated or left behind; whether there was one."""
    cdef Order* order = _next_to_follow(state, instrument, price) if price else NULL
    if order == NULL:
        return False
    cdef Terms* terms = terms_of(state, order)
    cdef int64_t distance = terms.distance
    book.stop_trailing(state, order)
    # It queues again: stops with one price are triggered in the order in which they have come to it.
    book.leave(state, order)
    cdef int64_t stop = pegs.trailed(order.side, price, distance, state.level)
    cdef bint has_no_room = order.marks & WAITS_FOR_LOSS and not stop
    order.marks &= ~(NOT_ACTIVE | WAITS_FOR_LOSS)
    if has_no_room:
        # The loss has left no room for the distance, so the order could never be triggered later.
        terms.distance = 0
        book.queue_stop(state, order, any_price(order.side))
        return True
    terms.stop_price = stop or terms.stop_price
    book.queue_stop(state, order, terms.stop_price)
    book.trail(state, order, price, distance)
    return True


cdef inline Order* _next_to_follow(const State* state, const Instrument* instrument, int64_t price) noexcept:
    cdef const Level* level
    cdef uint8_t side
    cdef uint32_t slot = book.next_to_activate(state, instrument, price)
    if slot:
        return order_at(state, slot)
    for side in range(SELL, 0, -1):
        level = best_level(state, &instrument.marks[side])
        if level.first and level.key < key_of(side, price):
            return order_at(state, entry_at(state, level.first).subject)
    return NULL


cdef inline bint _trigger(State* state, Instrument* instrument) noexcept:
    """Let the next stop that was reached take; whether there was one."""
    cdef uint32_t slot = reached_stop(state, instrument)
    if slot:
        _release(state, order_at(state, slot))
    return slot != 0


cdef inline uint32_t reached_stop(const State* state, const Instrument* instrument) noexcept:
    """The slot of the next stop that the last price has reached, or 0."""
    cdef const Level* level
    cdef uint8_t side
    if not instrument.last_price:
        return 0
    for side in range(BUY, SIDES):
        level = best_level(state, &instrument.stops[side])
        if level.first and level.key + key_of(side, instrument.last_price) <= 0:
            return level.first
    return 0


cdef inline void _release(State* state, Order* order) noexcept:
    cdef uint8_t self_trade = order.self_trade
    book.stop_trailing(state, order)
    book.leave(state, order)
    order.kind, order.self_trade = DISPLAYED, 0
    order.marks &= ~TAKES_PROFIT
    terms_of(state, order).stop_price = 0
    reserve.end_hold_of_leg(state, order)
    reserve.reprice(state, order, order.price, 0)
    order.description.flags &= ~WAITS
    report.changed(state, order, EXEC_TRIGGERED, 0, 0)
    book.cancel_leg(state, order)
    match.begin(state, order, order.price, self_trade, 0 if order.price else MARKET_REMAINDER)
    state.taker.is_triggered, state.taker.may_wait = True, not order.price and state.level >= MARKET_AUCTIONS


cdef inline bint _match_hidden(State* state, const Instrument* instrument) noexcept:
    """Let the later one of two hidden orders take, as if it had come just now; whether two have met."""
    if not instrument.groups[BUY] or not instrument.groups[SELL]:
        return False
    cdef PegReferences market = pegs.market_of(state, instrument)
    cdef Quote taker = pegs.first_hidden(state, instrument, &market, BUY)
    cdef Quote maker = pegs.first_hidden(state, instrument, &market, SELL)
    if taker.order == NULL or maker.order == NULL or taker.key + maker.key > 0:
        return False
    if terms_of(state, maker.order).turn > terms_of(state, taker.order).turn:
        taker, maker = maker, taker
    # Both prices are within the bands and behind the book, so nothing keeps the two apart.
    book.leave(state, taker.order)
    match.begin(state, taker.order, key_of(taker.order.side, taker.key), taker.order.self_trade, 0)
    return True
