# The life of an order: it opens, stands in the book or outside, and ends.  Every change of a queue is made here.

from libc.stdint cimport int8_t, int32_t, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport filing, names, report, reserve
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Ladder, Level, dequeue, enqueue, next_member
from matchengine.exchange.kernel.pool cimport free_row, take_blank_row, take_row
from matchengine.exchange.kernel.state cimport *


# --- opening and ending ----------------------------------------------------------------------

cdef inline Order* open_order(
    State* state, uint64_t order_id, uint32_t account, uint64_t cl_ord_id, uint32_t instrument, uint8_t side,
    int64_t price, int64_t leaves, uint32_t position,
) noexcept:
    """An order that has its names, is counted for its account, holds nothing yet, and stands nowhere."""
    cdef Order* order = order_at(state, take_row(&state.pools.orders))
    order.order_id, order.account, order.cl_ord_id = order_id, account, cl_ord_id
    order.instrument, order.side, order.price, order.leaves = instrument, side, price, leaves
    order.place.level = order.balance = order.terms = order.ending = order.filing = 0
    order.kind, order.marks, order.self_trade, order.auction = DISPLAYED, 0, 0, 0
    order.cum, order.notional.value, order.fee_rounding = 0, 0, first_rounding(state)
    names.add_order(state, order)
    reserve.count(state, order, position)
    return order


cdef inline int32_t first_rounding(const State* state) noexcept:
    """The fee rounding of a new order."""
    if state.level >= NEAREST_FEES:
        return TO_NEAREST
    return 0 if state.level >= RUNNING_FEES else PER_LOT


cdef inline Terms* own_terms(State* state, Order* order) noexcept:
    """The terms of an order, to be written."""
    if not order.terms:
        order.terms = take_blank_row(&state.pools.terms)
    return terms_of(state, order)


cdef inline void set_auction(State* state, Order* order, uint8_t auction) noexcept:
    order.auction = auction
    instrument_at(state, order.instrument).auction_orders += 1


cdef inline void mark_for_the_day(State* state, Order* order) noexcept:
    order.marks |= FOR_THE_DAY
    instrument_at(state, order.instrument).day_orders += 1


cdef inline void close_order(State* state, Order* order) noexcept:
    """Forget an order that has been reported as ended, and cancel its OCO leg."""
    cdef Order* leg = NULL
    if order.place.level:
        leave(state, order)
    reserve.release(state, order)
    filing.remove(state, order)
    if order.terms:
        leg = part(state, order)
        stop_trailing(state, order)
        free_row(&state.pools.terms, order.terms)
    if order.ending:
        remove_entry(state, &state.endings, order.ending)
    if order.auction:
        instrument_at(state, order.instrument).auction_orders -= 1
    if order.marks & FOR_THE_DAY:
        instrument_at(state, order.instrument).day_orders -= 1
    names.remove_order(state, order)
    free_row(&state.pools.orders, slot_of(state, order))
    if leg:
        cancel(state, leg, PARTNER_DONE, 0)


cdef inline void cancel(State* state, Order* order, uint8_t reason, uint64_t orig_cl_ord_id) noexcept:
    report_end(state, order, EXEC_CANCELED, reason, orig_cl_ord_id)
    close_order(state, order)


cdef inline void expire(State* state, Order* order, uint8_t reason) noexcept:
    report_end(state, order, EXEC_EXPIRED, reason, 0)
    close_order(state, order)


cdef inline void report_end(State* state, Order* order, uint8_t exec_type, uint8_t reason, uint64_t orig) noexcept:
    """Whoever is told of the end finds the money free."""
    reserve.end_hold_of_leg(state, order)
    reserve.end_hold(state, order)
    report.ended(state, order, exec_type, reason, orig)


# --- one cancels the other -------------------------------------------------------------------

cdef inline bint can_pair(const State* state, uint8_t kind, uint8_t other) noexcept:
    """Whether orders of two kinds can be legs.  Two in the book could both be part of one fill."""
    if kind == WAITING and other == WAITING:
        return state.level >= TWO_STOP_LEGS
    return (kind == WAITING and other == DISPLAYED) or (kind == DISPLAYED and other == WAITING)


cdef inline void pair(State* state, Order* order, Order* leg) noexcept:
    own_terms(state, order).oco_leg = slot_of(state, leg)
    own_terms(state, leg).oco_leg = slot_of(state, order)
    reserve.count_pair(state, order, 1)


cdef inline Order* part(State* state, Order* order) noexcept:
    """Part an order from its OCO leg, which has to end; returns that, or NULL."""
    if not terms_of(state, order).oco_leg:
        return NULL
    cdef Order* leg = order_at(state, terms_of(state, order).oco_leg)
    reserve.end_hold(state, leg)
    reserve.count_pair(state, order, -1)
    terms_of(state, order).oco_leg = terms_of(state, leg).oco_leg = 0
    return leg


cdef inline void cancel_leg(State* state, Order* order) noexcept:
    """An order has traded or was triggered: cancel its OCO leg, if it has one."""
    cdef Order* leg = part(state, order)
    if leg:
        cancel(state, leg, PARTNER_DONE, 0)


cdef inline void lower_leg(State* state, const Order* order) noexcept:
    """An order has less open without a trade: its OCO leg must not have more."""
    cdef Order* leg = order_at(state, terms_of(state, order).oco_leg)
    if 0 < order.leaves < leg.leaves and state.level >= MATCHED_LEGS:
        lower(state, leg, order.leaves)
        report.changed(state, leg, EXEC_RESTATED, 0, 0)


# --- queues ----------------------------------------------------------------------------------

cdef inline void rest(State* state, Order* order) noexcept:
    """Put an order behind the others at its price, an iceberg with its next part."""
    cdef Instrument* instrument = instrument_at(state, order.instrument)
    if order.kind == HIDDEN:
        # Turns are in snapshots, so a restored queue has the same order.
        state.last_turn += 1
        terms_of(state, order).turn = state.last_turn
        queue_hidden(state, order)
        return
    order.shown = _next_part(instrument, order, terms_of(state, order).display) if order.terms else order.leaves
    if instrument.rules[TOP_ORDER]:
        _note_top(state, instrument, order)
    queue_displayed(state, order)
    report.book_changed(state, order, ADDED, order.shown)
    if instrument.hidden_orders:
        note_move(state, instrument)


cdef inline void queue_displayed(State* state, Order* order) noexcept:
    _queue(state, order, &instrument_at(state, order.instrument).book[order.side], key_of(order.side, order.price))


cdef inline void queue_stop(State* state, Order* order, int64_t price) noexcept:
    """Let an order wait behind those with the same stop price or activation price, which may have been reached."""
    cdef Instrument* instrument = instrument_at(state, order.instrument)
    order.kind, order.shown = WAITING, order.leaves
    instrument.waiting_orders += 1
    _queue(state, order, _ladder_of_stop(instrument, order), -key_of(reached_like(order), price))
    note_move(state, instrument)


cdef inline uint8_t reached_like(const Order* order) noexcept:
    """BUY if rising prices reach a waiting order, and SELL if falling ones do."""
    return opposite(order.side) if waits_for_profit(order.marks) else order.side


cdef inline bint waits_for_profit(uint8_t marks) noexcept:
    return marks & (TAKES_PROFIT | NOT_ACTIVE) and not marks & WAITS_FOR_LOSS


cdef inline uint32_t next_to_activate(const State* state, const Instrument* instrument, int64_t price) noexcept:
    """The next trailing stop whose activation price a trade at ``price`` reaches, or 0."""
    cdef const Level* level
    cdef uint8_t side
    for side in range(SELL, 0, -1):
        level = best_level(state, &instrument.inactive[side])
        if level.first and level.key <= key_of(side, price):
            return level.first
    return 0


cdef inline int64_t waits_for(const State* state, const Order* order) noexcept:
    """The price by which it queues."""
    return key_of(reached_like(order), -level_of(state, &order.place).key)


cdef inline Ladder* _ladder_of_stop(Instrument* instrument, const Order* order) noexcept:
    cdef uint8_t side = reached_like(order)
    return &instrument.inactive[opposite(side)] if order.marks & NOT_ACTIVE else &instrument.stops[side]


cdef inline void queue_hidden(State* state, Order* order) noexcept:
    """Put an order that has its turn behind the others of its group and limit."""
    cdef Instrument* instrument = instrument_at(state, order.instrument)
    cdef Terms* terms = terms_of(state, order)
    cdef uint32_t* link = _link_to_group(state, order)
    cdef Group* group = group_at(state, link[0])
    if group.peg != terms.peg or group.peg_offset != terms.peg_offset:
        terms.group = take_row(&state.pools.groups)
        group = group_at(state, terms.group)
        group[0] = Group(link[0], 0, Ladder(0, 0), terms.peg, terms.peg_offset)
        link[0] = terms.group
    terms.group, order.shown = link[0], order.leaves
    instrument.hidden_orders += 1
    _queue(state, order, &group.orders, limit_key(order.side, order.price))
    note_move(state, instrument)


cdef inline void leave(State* state, Order* order) noexcept:
    """Take an order out of its queue."""
    cdef Instrument* instrument = instrument_at(state, order.instrument)
    if order.kind == DISPLAYED:
        report.book_changed(state, order, DELETED, order.shown)
        _unqueue(state, order, &instrument.book[order.side])
    elif order.kind == WAITING:
        instrument.waiting_orders -= 1
        _unqueue(state, order, _ladder_of_stop(instrument, order))
    else:
        _leave_group(state, instrument, order)
    if instrument.hidden_orders:
        note_move(state, instrument)


cdef inline void lower(State* state, Order* order, int64_t leaves) noexcept:
    """Lower what an order has open, where it stands; an iceberg shows as much as before, as long as it can."""
    cdef Level* level = level_of(state, &order.place)
    cdef int64_t lost = order.shown - min(order.shown, leaves)
    if lost and order.kind == DISPLAYED:
        report.book_changed(state, order, REDUCED, lost)
    level.shown -= lost
    level.leaves -= order.leaves - leaves
    order.shown -= lost
    reserve.resize(state, order, leaves)


cdef inline void take_fill(State* state, Order* maker, int64_t quantity) noexcept:
    """Take a settled fill out of the maker's queue.  The update of the trade has said what is gone."""
    cdef Level* level = level_of(state, &maker.place)
    level.shown -= quantity
    level.leaves -= quantity
    maker.shown -= quantity
    if not maker.shown and maker.kind == DISPLAYED:
        _unqueue(state, maker, &instrument_at(state, maker.instrument).book[maker.side])
        # The next part queues behind the others, as at TSX and CME.
        if maker.leaves:
            rest(state, maker)
    if maker.leaves:
        cancel_leg(state, maker)
    else:
        close_order(state, maker)


cdef inline void note_move(State* state, const Instrument* instrument) noexcept:
    """Look, before the next command, for stops that have been reached, and for hidden orders that meet."""
    if not state.tasks & TRIGGERING:
        state.tasks |= TRIGGERING
        state.first_moved = state.last_moved = instrument.number
    state.first_moved = min(state.first_moved, instrument.number)
    state.last_moved = max(state.last_moved, instrument.number)


cdef inline uint32_t first_of(const State* state, const Instrument* instrument, uint8_t kind, int queue) noexcept:
    """The first order of a kind, from one of its queues on, or 0; in the order of snapshots and mass cancels.

    The queues are buys and sells.  Those of stops are: reached by falling prices, by rising ones, and the same two for
    stops that are not active.
    """
    cdef const Ladder* ladder
    for queue in range(queue, 4 if kind == WAITING else 2):
        if kind == DISPLAYED:
            ladder = &instrument.book[BUY + queue]
        elif kind == HIDDEN:
            ladder = &group_at(state, instrument.groups[BUY + queue]).orders
        elif queue < 2:
            ladder = &instrument.stops[SELL - queue]
        else:
            ladder = &instrument.inactive[BUY + queue - 2]
        if ladder.best:
            return best_level(state, ladder).first
    return 0


cdef inline uint32_t following(const State* state, const Order* order) noexcept:
    """The next order of its kind in its instrument."""
    cdef uint32_t slot = next_member(&state.pools.ladders, &order.place)
    cdef int queue = order.side - BUY
    if order.kind == HIDDEN and not slot:
        slot = best_level(state, &group_at(state, group_at(state, terms_of(state, order).group).next).orders).first
    elif order.kind == WAITING:
        queue = SELL - reached_like(order) + (2 if order.marks & NOT_ACTIVE else 0)
    return slot or first_of(state, instrument_at(state, order.instrument), order.kind, queue + 1)


cdef inline void _queue(State* state, Order* order, Ladder* ladder, int64_t key) noexcept:
    cdef Level* level = enqueue(&state.pools.ladders, ladder, key, &state.pools.orders, slot_of(state, order))
    level.shown += <uint64_t> order.shown
    level.leaves += <uint64_t> order.leaves


cdef inline void _unqueue(State* state, Order* order, Ladder* ladder) noexcept:
    cdef Level* level = level_of(state, &order.place)
    level.shown -= <uint64_t> order.shown
    level.leaves -= <uint64_t> order.leaves
    dequeue(&state.pools.ladders, ladder, &state.pools.orders, slot_of(state, order))


cdef inline uint32_t* _link_to_group(State* state, const Order* order) noexcept:
    """The link to the group of a hidden order, or to where that belongs."""
    cdef const Terms* terms = terms_of(state, order)
    cdef uint32_t* link = &instrument_at(state, order.instrument).groups[order.side]
    cdef Group* group = group_at(state, link[0])
    cdef uint32_t visited = 0
    while link[0] and (group.peg < terms.peg or (group.peg == terms.peg and group.peg_offset < terms.peg_offset)):
        link, visited = &group.next, visited + 1
        group = group_at(state, link[0])
    state.work -= visited // GROUPS_PER_UNIT
    return link


cdef inline void _leave_group(State* state, Instrument* instrument, Order* order) noexcept:
    cdef uint32_t slot = terms_of(state, order).group
    instrument.hidden_orders -= 1
    _unqueue(state, order, &group_at(state, slot).orders)
    # A search looks at all groups, so empty ones must not stay.
    if not group_at(state, slot).orders.best:
        _link_to_group(state, order)[0] = group_at(state, slot).next
        free_row(&state.pools.groups, slot)


cdef inline int64_t _next_part(const Instrument* instrument, const Order* order, int64_t display) noexcept:
    """What an order shows.  Once an iceberg has traded, a seed may choose from half of ``display`` up to all."""
    cdef uint64_t seed = instrument.rules[REFRESH_SEED], mixed
    if display and seed and order.cum:
        # The formula is replicated behaviour: every node has to show the same part.
        mixed = <uint32_t> order.order_id * 0x5851F42DULL ^ seed
        mixed = <uint32_t> (mixed ^ mixed >> 31 ^ order.cum) * 0x5851F42DULL
        display -= (mixed >> 16) % (display // 2 + 1)
    return min(display, order.leaves) if display else order.leaves


cdef inline bint is_top(const Instrument* instrument, const Order* order) noexcept:
    """Whether it has made the best price, and that counts."""
    cdef uint64_t top = instrument.rules[TOP_BID if order.side == BUY else TOP_ASK]
    return instrument.rules[TOP_ORDER] and top == order.order_id


cdef inline void _note_top(const State* state, Instrument* instrument, const Order* order) noexcept:
    """Note whether an order makes the best price of its side, which it may lose with its place."""
    cdef const Level* best = best_level(state, &instrument.book[order.side])
    cdef int64_t* top = &instrument.rules[TOP_BID if order.side == BUY else TOP_ASK]
    if not best.first or key_of(order.side, order.price) < best.key:
        top[0] = order.order_id
    elif is_top(instrument, order):
        top[0] = 0


# --- times and marks -------------------------------------------------------------------------

cdef inline uint32_t add_entry(State* state, Ladder* ladder, int64_t key, uint32_t subject) noexcept:
    cdef uint32_t slot = take_row(&state.pools.entries)
    entry_at(state, slot).subject = subject
    enqueue(&state.pools.ladders, ladder, key, &state.pools.entries, slot)
    return slot


cdef inline void remove_entry(State* state, Ladder* ladder, uint32_t slot) noexcept:
    dequeue(&state.pools.ladders, ladder, &state.pools.entries, slot)
    free_row(&state.pools.entries, slot)


cdef inline int64_t key_of_entry(const State* state, uint32_t slot) noexcept:
    """0 for no entry."""
    return level_of(state, &entry_at(state, slot).place).key


cdef inline void set_ending(State* state, Order* order, int64_t time) noexcept:
    order.ending = add_entry(state, &state.endings, time, slot_of(state, order))


cdef inline void set_timer(State* state, uint32_t slot, int64_t time) noexcept:
    """Set when all orders of an account are canceled; 0 for never."""
    cdef Account* account = account_at(state, slot)
    if account.timer:
        remove_entry(state, &state.timers, account.timer)
    account.timer = add_entry(state, &state.timers, time, slot) if time else 0


cdef inline void trail(State* state, Order* order, int64_t mark, int64_t distance) noexcept:
    """Let the stop price of an order follow when a trade passes ``mark``."""
    cdef Ladder* marks = &instrument_at(state, order.instrument).marks[order.side]
    terms_of(state, order).trail = add_entry(state, marks, key_of(order.side, mark), slot_of(state, order))
    terms_of(state, order).distance = distance


cdef inline void stop_trailing(State* state, Order* order) noexcept:
    cdef Terms* terms = terms_of(state, order)
    if terms.trail:
        remove_entry(state, &instrument_at(state, order.instrument).marks[order.side], terms.trail)
        terms.trail = terms.distance = 0
