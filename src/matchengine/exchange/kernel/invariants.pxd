# Walks through all rows, and raises AssertionError where they contradict each other.  For tests: a sanitizer does not
# see a row that is used after it was freed, nor one that is never freed.

from libc.stdint cimport int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport names, reserve
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Ladder, Level, Place, find_level, level_at
from matchengine.exchange.kernel.pool cimport Pool, row_at
from matchengine.exchange.kernel.records cimport integer_of, larger, uint128_t
from matchengine.exchange.kernel.state cimport *

# How many rows of each pool have been found.
cdef struct Census:
    uint32_t levels, forks, orders, entries, terms, groups, auction_orders, day_orders


cdef inline int check_all(State* state) except -1:
    cdef Census found = Census(0, 0, 0, 0, 0, 0, 0, 0)
    cdef uint32_t number, open_orders = 0
    cdef dict holds = {}
    cdef const Balance* balance
    for number in range(1, state.pools.instruments.used):
        _check_instrument(state, instrument_at(state, number), &found)
    _check_listed(state)
    for number in range(1, state.pools.accounts.used):
        open_orders += _check_account(state, number, holds)
    for number in range(state.pools.balances.used):
        balance = balance_at(state, number)
        _require(integer_of(balance.locked) == integer_of(balance.reserved) + holds.get(number, 0) // 2, "holds")
        _require(balance.free < MAX_AMOUNT_UNITS and balance.locked < MAX_AMOUNT_UNITS, "balances")
    found.entries += _check_ladder(state, &state.endings, &state.pools.entries, &found)
    found.entries += _check_ladder(state, &state.timers, &state.pools.entries, &found)
    _require(found.orders == open_orders == state.pools.orders.count, "orders")
    _require(found.levels == state.pools.ladders.levels.count, "levels")
    _require(found.forks == state.pools.ladders.forks.count, "forks")
    _require(found.entries == state.pools.entries.count, "entries")
    _require(found.terms == state.pools.terms.count and found.groups == state.pools.groups.count, "terms and groups")
    return 0


cdef inline int _check_listed(const State* state) except -1:
    cdef uint32_t number, older = 0, expected = state.oldest_instrument, tick_tables = 0
    cdef const Instrument* instrument
    for number in range(1, state.pools.instruments.used):
        instrument = instrument_at(state, number)
        tick_tables += instrument.tick_table != 0
        if instrument.rules[PHASE] != DELISTED:
            _require(number == expected and instrument.older == older, "listed instruments")
            older = number
            expected = instrument.newer
    _require(not expected and state.newest_instrument == older, "listed instruments")
    return _require(tick_tables == state.pools.tick_tables.count, "tick tables")


cdef inline int _require(bint holds, str subject) except -1:
    if not holds:
        raise AssertionError("the kernel's %s are inconsistent" % subject)
    return 0


cdef inline int _check_instrument(State* state, const Instrument* instrument, Census* found) except -1:
    cdef uint32_t waiting = 0, hidden = 0, group
    cdef uint8_t side
    found.auction_orders = found.day_orders = 0
    for side in range(BUY, SIDES):
        found.orders += _check_ladder(state, &instrument.book[side], &state.pools.orders, found)
        found.entries += _check_ladder(state, &instrument.marks[side], &state.pools.entries, found)
        waiting += _check_ladder(state, &instrument.stops[side], &state.pools.orders, found)
        waiting += _check_ladder(state, &instrument.inactive[side], &state.pools.orders, found)
        group = instrument.groups[side]
        while group:
            _require(group_at(state, group).orders.best, "groups")
            hidden += _check_ladder(state, &group_at(state, group).orders, &state.pools.orders, found)
            found.groups, group = found.groups + 1, group_at(state, group).next
    found.orders += waiting + hidden
    _require(waiting == instrument.waiting_orders and hidden == instrument.hidden_orders, "orders outside the book")
    _require(found.day_orders == instrument.day_orders, "orders for the day")
    return _require(found.auction_orders == instrument.auction_orders, "orders for auctions")


cdef inline int64_t _check_ladder(State* state, const Ladder* ladder, const Pool* members, Census* found) except -1:
    """Returns the number of its members."""
    cdef uint32_t slot = ladder.best, better = 0, count = 0
    cdef const Level* level
    while slot:
        level = level_at(&state.pools.ladders, slot)
        _require(level.better == better and find_level(&state.pools.ladders, ladder, level.key) == slot, "trees")
        _require(not better or level_at(&state.pools.ladders, better).key < level.key, "keys")
        _check_queue(state, slot, members, found)
        found.levels, found.forks, count = found.levels + 1, found.forks + (better != 0), count + level.count
        better, slot = slot, level.worse
    return count


cdef inline int _check_queue(State* state, uint32_t number, const Pool* members, Census* found) except -1:
    cdef const Level* level = level_at(&state.pools.ladders, number)
    cdef uint32_t slot = level.first, before = 0, count = 0
    cdef uint128_t shown = 0, leaves = 0
    cdef const Place* place
    cdef const Order* order
    while slot:
        place = <const Place*> row_at(members, slot)
        _require(place.level == number and place.before == before, "queues")
        if members == &state.pools.orders:
            order = order_at(state, slot)
            _require(0 < order.shown <= order.leaves and names.find_order_id(state, order.order_id) == slot, "orders")
            shown += order.shown
            leaves += order.leaves
            found.terms += order.terms != 0
            found.auction_orders += order.auction != 0
            found.day_orders += order.marks & FOR_THE_DAY
        before, slot, count = slot, place.behind, count + 1
    _require(0 < count == level.count and before == level.last, "queues")
    return _require(shown == level.shown and leaves == level.leaves, "totals")


cdef inline int64_t _check_account(State* state, uint32_t number, dict holds) except -1:
    """Returns the number of its open orders.  ``holds`` gets twice their holds, half from each OCO leg."""
    cdef const Account* account = account_at(state, number)
    cdef uint32_t slot = account.newest_order, count = 0, position
    cdef const Order* order
    cdef dict opened = {}, twice = {}
    cdef const Order* leg
    while slot:
        order = order_at(state, slot)
        _require(order.account == number and names.find_order(state, account.number, order.cl_ord_id) == slot, "names")
        _require(not order.ending or entry_at(state, order.ending).subject == slot, "endings")
        _require(not order.marks & HOLDS_NOTHING, "marks")
        hold = integer_of(larger(reserve.own_hold(state, order), reserve.leg_hold(state, order)))
        holds[order.balance] = holds.get(order.balance, 0) + hold * (1 if terms_of(state, order).oco_leg else 2)
        if order.position:
            opened[order.position, order.side] = opened.get((order.position, order.side), 0) + order.leaves
            leg = order_at(state, terms_of(state, order).oco_leg)
            common = min(order.leaves, leg.leaves) if leg.position else 0
            twice[order.position, order.side] = twice.get((order.position, order.side), 0) + common
        else:
            position = names.find_position(state, number, order.instrument)
            _require(not position_at(state, position).is_complete, "positions")
        count, slot = count + 1, order.older
    for (slot, side), leaves in opened.items():
        _require(integer_of(position_at(state, slot).open[side]) == leaves, "open quantities")
        _require(2 * integer_of(position_at(state, slot).counted_twice[side]) == twice[slot, side], "OCO quantities")
    _require(count == account.open_orders, "accounts")
    return count
