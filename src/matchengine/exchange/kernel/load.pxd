# Takes in the records of a snapshot, each of them checked.  The functions raise ValueError for what cannot be.

from libc.stdint cimport INT64_MAX, INT64_MIN, int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel cimport (
    book, check, freeze, money, names, pegs, report, reserve, rules, texts, triggers,
)
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *

# What the next record of a list is compared with.  Equal states have equal bytes, so records have one order only.
cdef struct Previous:
    uint64_t order_id
    int64_t key
    bint is_inactive


cdef inline int refuse(uint64_t order_id, str fault) except -1:
    raise ValueError("snapshot: order %d %s" % (order_id, fault))


# --- blocks of records -----------------------------------------------------------------------

cdef inline int rule(State* state, uint32_t number, int name, int64_t value) except -1:
    """A delisted instrument gets no row for its rules, because a pool keeps the memory of its freed rows."""
    if name == PHASE and value == DELISTED and names.instrument(state, number).rule_row == NO_RULES:
        rules.delist(state, instrument_at(state, number))
    else:
        rules.own_rules(state, number)
        rules.set_rule(state, instrument_at(state, number), name, value)
    return 0


cdef inline int complete_rules(State* state) except -1:
    """Give a row to the listed instruments that have no rules."""
    cdef uint32_t number = state.oldest_instrument
    while number:
        rules.own_rules(state, number)
        number = instrument_at(state, number).newer
    return 0


cdef inline int client_ids(State* state, bytes block) except -1:
    cdef Py_ssize_t count = texts.count_in(block, len(block)), before = state.pools.texts.count
    texts.add(state, block, max(count, 0))
    if state.pools.texts.count != before + count:
        raise ValueError("snapshot: a block has an invalid or repeated client id")
    return 0


cdef inline int queued_orders(
    State* state, uint32_t number, bint is_stop, bytes orders, bytes all_terms, Previous* previous, dict legs
) except -1:
    cdef size_t size = freeze.rounded_size_at(state, sizeof(SavedOrder), 1), at, taken = 0
    cdef size_t terms_size = freeze.size_at(state, sizeof(SavedTerms), sizeof(int64_t))
    cdef SavedOrder saved
    cdef SavedTerms terms
    saved.marks, saved.fee_rounding, terms.hold_price = 0, PER_LOT, 0
    for at in range(len(orders) // size):
        memcpy(&saved, <char*> orders + at * size, size)
        # The sign says that it has terms.
        if saved.cum < 0:
            if taken + terms_size > <size_t> len(all_terms):
                refuse(saved.order_id, "lacks its terms")
            memcpy(&terms, <char*> all_terms + taken, terms_size)
            taken += terms_size
            if terms.oco_leg:
                legs[saved.order_id] = terms.oco_leg
        _queued_order(state, number, is_stop, &saved, &terms if saved.cum < 0 else NULL, previous)
    if taken != <size_t> len(all_terms):
        raise ValueError("snapshot: there are more terms than orders with terms")
    return 0


cdef inline int hidden_orders(State* state, bytes block) except -1:
    cdef size_t size = freeze.rounded_size_at(state, sizeof(SavedHiddenOrder), 1), at
    cdef SavedHiddenOrder saved
    saved.marks, saved.fee_rounding = 0, PER_LOT
    for at in range(len(block) // size):
        memcpy(&saved, <char*> block + at * size, size)
        _hidden_order(state, &saved)
    return 0


cdef inline int endings(State* state, bytes block, Previous* previous) except -1:
    cdef size_t at
    for at in range(len(block) // sizeof(SavedEnding)):
        _ending(state, <const SavedEnding*> <char*> block + at, previous)
    return 0


cdef inline int trails(State* state, bytes block) except -1:
    cdef size_t at
    for at in range(len(block) // sizeof(SavedTrail)):
        _trail(state, <const SavedTrail*> <char*> block + at)
    return 0


cdef inline Py_ssize_t recorded_orders(State* state, bytes block, Previous* previous) except -1:
    """Returns their number."""
    cdef Py_ssize_t at = 0, count = 0
    while at < len(block):
        at += _recorded(state, <char*> block + at, len(block) - at, previous)
        count += 1
    return count


cdef inline int check_fees(const State* state) except -1:
    cdef uint32_t number
    cdef int fee
    for number in range(1, state.pools.instruments.used):
        for fee in (MAKER_FEE, TAKER_FEE):
            if not check.fits_assets(instrument_at(state, number), fee, instrument_at(state, number).rules[fee]):
                raise ValueError("snapshot: the fees of instrument %d do not fit its assets" % number)
    return 0


cdef inline int check_balances(const State* state) except -1:
    cdef uint32_t slot
    for slot in range(1, state.pools.balances.used):
        if balance_at(state, slot).free + balance_at(state, slot).locked >= MAX_AMOUNT_UNITS:
            raise ValueError("snapshot: a balance is more than there can be")
    return 0


# --- single orders ---------------------------------------------------------------------------

cdef inline Order* _queued_order(
    State* state, uint32_t number, bint is_stop, const SavedOrder* saved, const SavedTerms* terms, Previous* previous
) except NULL:
    """Take in an order of a book, or a waiting stop.  ``terms`` is NULL if it has none; its OCO leg comes later."""
    cdef int64_t key = saved.key, price = key if key > 0 else -key
    cdef bint is_inactive = saved.marks & NOT_ACTIVE != 0
    # Stops that wait for falling prices have the keys of bids.
    cdef uint8_t side = BUY if (key < 0) != (is_stop and not book.waits_for_profit(saved.marks)) else SELL
    cdef SavedTerms given = terms[0] if terms else SavedTerms(0, 0, 0, 0, 0, 0)
    cdef int64_t cum = -1 - saved.cum if terms else saved.cum, hidden = 0 if is_stop else given.hidden
    if key in (0, INT64_MIN) or (key < previous.key if is_inactive == previous.is_inactive else not is_inactive):
        refuse(saved.order_id, "is out of price order")
    previous.key, previous.is_inactive = key, is_inactive
    if saved.marks & ~FOR_THE_DAY and not (is_stop and _can_mark_stop(state, saved.marks & ~FOR_THE_DAY)):
        refuse(saved.order_id, "has impossible flags")
    if terms != NULL and not _can_be_terms(terms, is_stop, saved):
        refuse(saved.order_id, "has impossible terms")
    if saved.shown <= 0 or hidden > INT64_MAX - saved.shown:
        refuse(saved.order_id, "has an impossible quantity")
    cdef Order* order = _open(
        state, saved.order_id, saved.account, saved.cl_ord_id, number, side, given.limit if is_stop else price,
        saved.shown + hidden, cum, saved.marks, saved.fee_rounding,
    )
    if given.display:
        book.own_terms(state, order).display = given.display
    if is_stop:
        _stop(state, order, &given, price)
    else:
        _displayed(state, order, &given, saved.shown)
    _lock(state, order)
    return order


cdef inline int _displayed(State* state, Order* order, const SavedTerms* given, int64_t shown) except -1:
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    # While orders are collected, they may cross.
    if rules.is_continuous(instrument) and level_met(state, instrument, order.side, key_of(order.side, order.price)):
        refuse(order.order_id, "crosses the book")
    if given.choice:
        book.set_auction(state, order, given.choice)
    order.shown = shown
    book.queue_displayed(state, order)
    return 0


cdef inline int _stop(State* state, Order* order, const SavedTerms* given, int64_t price) except -1:
    cdef Terms* terms = book.own_terms(state, order)
    order.self_trade, terms.stop_price, terms.hold_price = given.choice, given.hidden or price, given.hold_price
    if order.marks & NOT_ACTIVE:
        terms.distance = given.hidden
        terms.stop_price = _is_distance(given.hidden) and pegs.trailed(order.side, price, given.hidden, state.level)
    elif given.hidden and (price != triggers.any_price(book.reached_like(order)) or given.hidden == price):
        refuse(order.order_id, "cannot have been reached")
    if terms.stop_price <= 0:
        refuse(order.order_id, "has no stop price")
    if (given.hold_price != 0) != (order.balance != 0 and order.side == BUY and not order.price):
        refuse(order.order_id, "lacks its hold price, or needs none")
    book.queue_stop(state, order, price)
    return 0


cdef inline bint _can_mark_stop(const State* state, uint8_t marks) noexcept:
    if marks == NOT_ACTIVE | WAITS_FOR_LOSS:
        return state.level >= LOSS_ACTIVATIONS
    return marks in (TAKES_PROFIT, NOT_ACTIVE)


cdef inline bint _is_distance(int64_t distance) noexcept:
    return distance != 0 and distance > -pegs.WHOLE


cdef inline int _lock(State* state, const Order* order) except -1:
    """Snapshots have what is free, so a hold only adds to what is locked."""
    cdef Balance* balance = balance_at(state, order.balance)
    balance.locked += reserve.own_hold(state, order)
    # Both legs of a pair count until they are linked.
    if balance.locked >= 2 * MAX_AMOUNT_UNITS:
        refuse(order.order_id, "holds more than there can be")
    return 0


cdef inline int pair_legs(State* state, uint64_t order_id, uint64_t leg_id, bint is_mutual) except -1:
    make_room(state)
    cdef Order* order = order_at(state, names.find_order_id(state, order_id))
    cdef Order* leg = order_at(state, names.find_order_id(state, leg_id))
    if not is_mutual or order == leg or not book.can_pair(state, order.kind, leg.kind):
        refuse(order_id, "has an impossible OCO leg")
    if order.account != leg.account or order.instrument != leg.instrument or order.side != leg.side:
        refuse(order_id, "has an OCO leg of another account, instrument or side")
    if order_id < leg_id:
        book.pair(state, order, leg)
        balance_at(state, order.balance).locked -= smaller(reserve.own_hold(state, order), reserve.own_hold(state, leg))
    return 0


cdef inline int _hidden_order(State* state, const SavedHiddenOrder* saved) except -1:
    cdef bint is_for_close = saved.peg == FOR_CLOSE and not saved.peg_offset and saved.display >= 0 and saved.limit
    cdef bint is_floating = pegs.can_float(saved.peg, saved.peg_offset) and not saved.display
    cdef bint is_at_market = saved.peg == AT_MARKET and not (saved.peg_offset or saved.limit or saved.display)
    if not 0 < saved.instrument < state.pools.instruments.used or not BUY <= saved.side <= SELL or saved.limit < 0:
        refuse(saved.order_id, "has an impossible instrument, side or limit")
    if saved.self_trade > DECREMENT or not (is_for_close or is_floating or is_at_market):
        refuse(saved.order_id, "cannot be hidden with its terms")
    if saved.marks & ~FOR_THE_DAY:
        refuse(saved.order_id, "has impossible flags")
    if is_at_market and (state.level < MARKET_AUCTIONS or rules.is_continuous(instrument_at(state, saved.instrument))):
        refuse(saved.order_id, "cannot wait for an auction")
    cdef Order* order = _open(
        state, saved.order_id, saved.account, saved.cl_ord_id, saved.instrument, saved.side, saved.limit,
        saved.leaves, saved.cum, saved.marks, saved.fee_rounding,
    )
    cdef Terms* terms = book.own_terms(state, order)
    order.kind, order.self_trade = HIDDEN, saved.self_trade
    terms.peg, terms.peg_offset, terms.display, terms.turn = saved.peg, saved.peg_offset, saved.display, saved.turn
    book.queue_hidden(state, order)
    # A replica with another order of turns would trade otherwise than the rest.
    if not terms_of(state, order_at(state, order.place.before)).turn < saved.turn <= state.last_turn:
        refuse(saved.order_id, "is out of turn")
    if is_floating and order.balance and order.side == BUY and not order.price:
        refuse(saved.order_id, "has no price for its hold")
    return _lock(state, order)


cdef inline int _ending(State* state, const SavedEnding* saved, Previous* previous) except -1:
    make_room(state)
    cdef Order* order = order_at(state, names.find_order_id(state, saved.order_id))
    if not order.order_id or order.ending or order.marks & FOR_THE_DAY or saved.time < max(previous.key, 1):
        refuse(saved.order_id, "cannot end at its time")
    if saved.time == previous.key and saved.order_id < previous.order_id:
        refuse(saved.order_id, "ends out of turn")
    previous[0] = Previous(saved.order_id, saved.time, False)
    book.set_ending(state, order, saved.time)
    return 0


cdef inline int _trail(State* state, const SavedTrail* saved) except -1:
    make_room(state)
    cdef Order* order = order_at(state, names.find_order_id(state, saved.order_id))
    cdef const Terms* terms = terms_of(state, order)
    if order.kind != WAITING or terms.distance or order.marks & TAKES_PROFIT:
        refuse(saved.order_id, "cannot trail")
    if saved.mark <= 0 or not _is_distance(saved.distance):
        refuse(saved.order_id, "has an impossible mark or distance")
    # The stop price may be from a level that rounded down.
    if terms.stop_price not in (
        pegs.trailed(order.side, saved.mark, saved.distance, 0),
        pegs.trailed(order.side, saved.mark, saved.distance, state.level),
    ):
        refuse(saved.order_id, "has another stop price than its mark and its distance say")
    book.trail(state, order, saved.mark, saved.distance)
    return 0


cdef inline Order* _open(
    State* state, uint64_t order_id, uint32_t number, uint64_t cl_ord_id, uint32_t instrument, uint8_t side,
    int64_t price, int64_t leaves, int64_t cum, uint8_t marks, int32_t fee_rounding,
) except NULL:
    if not 0 < order_id <= state.last_order_id or not cl_ord_id:
        refuse(order_id, "has an id or a cl_ord_id that is out of bounds")
    if leaves <= 0 or not 0 <= cum <= INT64_MAX - leaves:
        refuse(order_id, "has an impossible quantity")
    if not PER_LOT <= fee_rounding < money.MILLION:
        refuse(order_id, "has an impossible rounding of its fees")
    if names.find_order(state, number, cl_ord_id) or names.find_order_id(state, order_id):
        refuse(order_id, "appears twice, or its cl_ord_id does")
    make_room(state)
    cdef uint32_t account = names.add_account(state, number)
    cdef uint32_t position = names.find_position(state, account, instrument)
    cdef Order* order = book.open_order(state, order_id, account, cl_ord_id, instrument, side, price, leaves, position)
    order.cum, order.marks, order.fee_rounding = cum, marks, fee_rounding
    if marks & FOR_THE_DAY:
        book.mark_for_the_day(state, order)
    cdef uint32_t asset = names.paying_asset(instrument_at(state, instrument), side)
    order.balance = asset and names.add_balance(state, account, asset)
    return order


cdef inline bint _can_be_terms(const SavedTerms* terms, bint is_stop, const SavedOrder* saved) noexcept:
    # Terms without any content would be a second form of a plain order, with another hash.
    if not (terms.display or terms.hidden or terms.limit or terms.choice or terms.oco_leg or terms.hold_price):
        return False
    if terms.display < 0 or terms.limit < 0 or terms.hold_price < 0:
        return False
    if is_stop:
        return 0 <= terms.choice <= DECREMENT
    if terms.hidden < 0 or terms.limit or terms.hold_price or terms.choice not in (0, AUCTION_ONLY, OPENING_ONLY):
        return False
    return saved.shown <= terms.display or not (terms.display or terms.hidden)


# --- what full reports say about open orders -------------------------------------------------

cdef inline Py_ssize_t _recorded(State* state, const char* start, size_t left, Previous* previous) except -1:
    """Take in the record at ``start``; returns its size."""
    cdef const RecordedOrder* saved = <const RecordedOrder*> start
    if left < sizeof(RecordedOrder) or left < _size_of(saved.description):
        refuse(previous.order_id, "is followed by a part of a recorded order")
    make_room(state)
    cdef Order* order = order_at(state, names.find_order_id(state, saved.order_id))
    if not order.order_id or saved.order_id <= previous.order_id or saved.quantity != order.leaves + order.cum:
        refuse(saved.order_id, "is recorded, but not open with that quantity, or out of turn")
    previous.order_id = saved.order_id
    order.entry_time, order.update_time, order.description = saved.entry_time, saved.update_time, saved.description
    if saved.description.parts & HAS_NOTIONAL:
        order.notional = (<const Notional*> (saved + 1))[0]
    if saved.description.parts & HAS_ATTRIBUTES:
        book.own_terms(state, order).sent = (<const Attributes*> (start + _size_of(saved.description)))[-1]
    if not _can_be_recorded(order, &terms_of(state, order).sent):
        refuse(saved.order_id, "cannot have been recorded so")
    return _size_of(saved.description)


cdef inline size_t _size_of(Description description) noexcept:
    return (
        sizeof(RecordedOrder) + (sizeof(Notional) if description.parts & HAS_NOTIONAL else 0)
        + (sizeof(Attributes) if description.parts & HAS_ATTRIBUTES else 0)
    )


cdef inline bint _can_be_recorded(const Order* order, const Attributes* sent) noexcept:
    cdef Description how = order.description
    if order.entry_time < 0 or order.update_time < 0 or not MARKET <= how.ord_type <= STOP_LIMIT:
        return False
    if how.time_in_force > AT_THE_CLOSE or how.flags & ~(report.CHOICES | WAITS):
        return False
    if how.parts & ~(HAS_NOTIONAL | HAS_ATTRIBUTES | LACKS_FILLS):
        return False
    # No order trades more than 2^63 lots at 2^63 ticks.
    if how.parts & HAS_NOTIONAL and (
        how.parts & LACKS_FILLS or not order.notional.value or order.notional.value >> 126
    ):
        return False
    return not how.parts & HAS_ATTRIBUTES or sent.type == TERMS


cdef inline int describe_all(State* state, int64_t time) except -1:
    """Let full reports say of each open order only what every node knows: how it stands in the books."""
    cdef uint32_t account, slot
    cdef size_t count = 0
    for account in range(1, state.pools.accounts.used):
        slot = account_at(state, account).newest_order
        while slot:
            make_room(state)
            _describe(state, order_at(state, slot), time)
            count, slot = count + 1, order_at(state, slot).older
            let_others_run(count)
    return 0


cdef inline uint8_t time_in_force(const State* state, const Order* order, int64_t time) noexcept:
    """That of an open order as the books know it: one that ends at the next midnight is for the day."""
    cdef int64_t end = book.key_of_entry(state, order.ending)
    cdef bint is_for_the_day = order.marks & FOR_THE_DAY
    if order.auction == OPENING_ONLY:
        return AT_THE_OPENING
    # Below machine level 4, an order was for whichever auction came next, and had no end.
    if order.auction and not end and not is_for_the_day:
        if instrument_at(state, order.instrument).rules[PHASE] != CLOSING_AUCTION:
            return AT_THE_OPENING
    if order.auction or (order.kind == HIDDEN and terms_of(state, order).peg == FOR_CLOSE):
        return AT_THE_CLOSE
    if is_for_the_day:
        return DAY
    return GTC if not end else DAY if end % A_DAY == 0 and end - time <= A_DAY else GTD


cdef inline void _describe(State* state, Order* order, int64_t time) noexcept:
    cdef const Terms* terms = terms_of(state, order)
    cdef const Order* leg = order_at(state, terms.oco_leg)
    cdef Attributes sent
    order.entry_time = order.update_time = order.notional.value = 0
    order.description = Description(
        LACKS_FILLS if order.cum else 0, LIMIT, time_in_force(state, order, time), order.self_trade * SELF_TRADE
    )
    memset(&sent, 0, sizeof(Attributes))
    if order.kind == WAITING:
        order.description.ord_type = STOP_LIMIT if order.price else STOP
        order.description.flags |= WAITS
        sent.stop_price = max(terms.distance, -terms.distance) or terms.stop_price
        sent.trail = TRAIL_TICKS if terms.distance > 0 else TRAIL_PERCENT if terms.distance else 0
    elif order.kind == HIDDEN and terms.peg != FOR_CLOSE:
        sent.peg, sent.peg_offset = terms.peg + FLOATING, terms.peg_offset
    sent.display = terms.display
    sent.expire_time = book.key_of_entry(state, order.ending) if order.description.time_in_force == GTD else 0
    # It is the later one of two that has named the other.
    sent.oco_leg = leg.cl_ord_id if leg.order_id < order.order_id else 0
    if has_any(&sent):
        order.description.parts |= HAS_ATTRIBUTES
        sent.type = TERMS
    if order.terms or sent.type:
        book.own_terms(state, order).sent = sent
