# Walks through all rows, and raises AssertionError where they contradict each other.  For tests: a sanitizer does not
# see a row that is used after it was freed, nor one that is never freed.
#
# A message names an order by its id, an account or instrument by its number, a price level by its key, and any other
# row by its slot.

from libc.stdint cimport int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport filing, holders, names, reserve
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Ladder, Level, Place, find_level, level_at
from matchengine.exchange.kernel.pool cimport Index, Pool, row_at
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
    max_amount = integer_of(MAX_AMOUNT_UNITS) - 1
    _check_room(state)
    for number in range(1, state.pools.instruments.used):
        _check_instrument(state, instrument_at(state, number), &found)
    _check_listed(state)
    _check_positions(state)
    _check_balances(state)
    _check_filings(state)
    for number in range(1, state.pools.accounts.used):
        open_orders += _check_account(state, number, holds)
    for number in range(state.pools.balances.used):
        balance = balance_at(state, number)
        locked = integer_of(balance.reserved) + holds.get(number, 0) // 2
        _expect("balance", number, "locked", integer_of(balance.locked), locked)
        _expect_within("balance", number, "free", integer_of(balance.free), 0, max_amount)
        _expect_within("balance", number, "locked", locked, 0, max_amount)
    found.entries += _check_ladder(state, &state.endings, &state.pools.entries, &found)
    found.entries += _check_ladder(state, &state.timers, &state.pools.entries, &found)
    _expect("pool", "orders", "count", state.pools.orders.count, found.orders)
    _expect("all", "accounts", "open_orders", open_orders, found.orders)
    _expect("pool", "levels", "count", state.pools.ladders.levels.count, found.levels)
    _expect("pool", "forks", "count", state.pools.ladders.forks.count, found.forks)
    _expect("pool", "entries", "count", state.pools.entries.count, found.entries)
    _expect("pool", "terms", "count", state.pools.terms.count, found.terms)
    _expect("pool", "groups", "count", state.pools.groups.count, found.groups)
    return 0


cdef inline int _check_room(const State* state) except -1:
    cdef const Pool* pool
    cdef size_t number
    for number in range(pool_count()):
        pool = pool_at(state, number)
        _expect("pool", number, "tells its own state", pool.needs_room == &state.needs_room, True)
        _expect_within("pool", number, "used", pool.used, 1, pool.capacity if state.needs_room else pool.limit)
        _expect_within("pool", number, "limit", pool.limit, 1, pool.capacity - rows_per_unit(state, pool))
    _check_index("orders_by_name", &state.orders_by_name, &state.pools.orders)
    _check_index("orders_by_id", &state.orders_by_id, &state.pools.orders)
    _check_index("accounts_by_number", &state.accounts_by_number, &state.pools.accounts)
    _check_index("positions_by_owner", &state.positions_by_owner, &state.pools.positions)
    _check_index("balances_by_owner", &state.balances_by_owner, &state.pools.balances)
    return _check_index("texts_by_name", &state.texts_by_name, &state.pools.texts)


cdef inline int _check_index(str name, const Index* index, const Pool* pool) except -1:
    cdef uint32_t needed = max(pool.used, pool.limit + ROWS_PER_UNIT)
    return _expect_within("index", name, "capacity", index.capacity, needed, pool.capacity)


cdef inline int _check_listed(const State* state) except -1:
    cdef uint32_t number, older = 0, expected = state.oldest_instrument, tick_tables = 0, own_rules = 0
    cdef int rule
    cdef const Instrument* instrument
    for number in range(1, state.pools.instruments.used):
        instrument = instrument_at(state, number)
        tick_tables += instrument.tick_table != 0
        own_rules += instrument.rule_row > DELISTED_RULES
        _expect("instrument", number, "own pointer", instrument.rules == rules_at(state, instrument.rule_row), True)
        if instrument.rules[PHASE] != DELISTED:
            _expect("instrument", number, "sharing its rules", instrument.rule_row <= DELISTED_RULES, False)
            _expect("instrument", older, "newer", expected, number)
            _expect("instrument", number, "older", instrument.older, older)
            older = number
            expected = instrument.newer
    _expect("instrument", older, "newer", expected, 0)
    _expect("all", "instruments", "newest_instrument", state.newest_instrument, older)
    _expect("pool", "rules", "count", state.pools.rules.count, own_rules + 1)
    for rule in range(RULES):
        _expect("rule", rule, "NO_RULES", rules_at(state, NO_RULES)[rule], 0)
        _expect("rule", rule, "DELISTED_RULES", rules_at(state, DELISTED_RULES)[rule], DELISTED * (rule == PHASE))
    return _expect("pool", "tick_tables", "count", state.pools.tick_tables.count, tick_tables)


cdef inline int _check_positions(const State* state) except -1:
    cdef uint32_t number, slot = state.first_position, before = 0, in_all = 0, in_accounts = 0, in_instruments = 0
    cdef const Position* row
    while slot:
        row = position_at(state, slot)
        _expect("position", slot, "earlier", row.earlier, before)
        _expect("position", slot, "slot by owner", names.find_position(state, row.account, row.instrument), slot)
        before, slot, in_all = slot, row.later, in_all + 1
    _expect("all", "positions", "last_position", state.last_position, before)
    for number in range(1, state.pools.accounts.used):
        before, slot = 0, account_at(state, number).newest_position
        while slot:
            row = position_at(state, slot)
            _expect("position", slot, "account and newer", (row.account, row.newer), (number, before))
            before, slot, in_accounts = slot, row.older, in_accounts + 1
    for number in range(1, state.pools.instruments.used):
        slot = instrument_at(state, number).newest_position
        while slot:
            _expect("position", slot, "instrument", position_at(state, slot).instrument, number)
            slot, in_instruments = position_at(state, slot).older_in_instrument, in_instruments + 1
    for found in (in_all, in_accounts, in_instruments):
        _expect("pool", "positions", "count", state.pools.positions.count, found)
    return 0


cdef inline int _check_balances(const State* state) except -1:
    cdef uint32_t number, slot, before, in_accounts = 0, in_assets = 0
    cdef const Balance* row
    for number in range(1, state.pools.accounts.used):
        before, slot = 0, account_at(state, number).newest_balance
        while slot:
            row = balance_at(state, slot)
            _expect("balance", slot, "account and newer", (row.account, row.newer), (number, before))
            _expect("balance", slot, "slot by owner", names.find_balance(state, number, row.asset), slot)
            before, slot, in_accounts = slot, row.older, in_accounts + 1
    for number in range(1, state.pools.assets.used):
        slot = asset_at(state, number).newest_balance
        while slot:
            _expect("balance", slot, "asset", balance_at(state, slot).asset, number)
            slot, in_assets = balance_at(state, slot).older_in_asset, in_assets + 1
    number = state.first_released
    while number:
        _expect("released asset", number, "holders", holders.page(state, number, 0, 1), [])
        number = asset_at(state, number).next_released
    for found in (in_accounts, in_assets, state.pools.balances.used - 1):
        _expect("pool", "balances", "count", state.pools.balances.count, found)
    return 0


cdef inline int _check_filings(const State* state) except -1:
    cdef uint32_t number, slot, unfiled, filed = 0
    cdef const Order* order
    for number in range(1, state.pools.accounts.used):
        slot = account_at(state, number).newest_order
        unfiled = 0
        while slot:
            order = order_at(state, slot)
            if order.filing:
                _expect("order", order.order_id, "filed id", filing_at(state, order.filing).order_id, order.order_id)
                filed += 1
            else:
                unfiled += 1
            slot = order.older
        _expect("account", account_at(state, number).number, "unfiled", filing.unfiled_count(state, number), unfiled)
    return _expect("pool", "filings", "count", state.pools.filings.rows.count, filing.FILINGS_PER_ORDER * filed)


cdef inline int _expect(str kind, name, str field, value, expected) except -1:
    if value != expected:
        raise AssertionError("kernel: %s %s: %s is %s, but should be %s" % (kind, name, field, value, expected))
    return 0


cdef inline int _expect_within(str kind, name, str field, value, low, high) except -1:
    if not low <= value <= high:
        raise AssertionError("kernel: %s %s: %s is %s, not from %s to %s" % (kind, name, field, value, low, high))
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
            _expect("group", group, "being empty", group_at(state, group).orders.best == 0, False)
            hidden += _check_ladder(state, &group_at(state, group).orders, &state.pools.orders, found)
            found.groups, group = found.groups + 1, group_at(state, group).next
    found.orders += waiting + hidden
    _expect("instrument", instrument.number, "waiting_orders", instrument.waiting_orders, waiting)
    _expect("instrument", instrument.number, "hidden_orders", instrument.hidden_orders, hidden)
    _expect("instrument", instrument.number, "day_orders", instrument.day_orders, found.day_orders)
    return _expect("instrument", instrument.number, "auction_orders", instrument.auction_orders, found.auction_orders)


cdef inline int64_t _check_ladder(State* state, const Ladder* ladder, const Pool* members, Census* found) except -1:
    """Returns the number of its members."""
    cdef uint32_t slot = ladder.best, better = 0, count = 0
    cdef const Level* level
    while slot:
        level = level_at(&state.pools.ladders, slot)
        _expect("price level", level.key, "better", level.better, better)
        _expect("price level", level.key, "slot in the tree", find_level(&state.pools.ladders, ladder, level.key), slot)
        better_key = level_at(&state.pools.ladders, better).key
        if better and better_key >= level.key:
            raise AssertionError("kernel: price level %s comes after %s, but keys must rise" % (level.key, better_key))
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
        _expect("queue member", slot, "level", place.level, number)
        _expect("queue member", slot, "before", place.before, before)
        if members == &state.pools.orders:
            order = order_at(state, slot)
            _expect_within("order", order.order_id, "shown", order.shown, 1, order.leaves)
            _expect("order", order.order_id, "slot by order id", names.find_order_id(state, order.order_id), slot)
            shown += order.shown
            leaves += order.leaves
            found.terms += order.terms != 0
            found.auction_orders += order.auction != 0
            found.day_orders += order.marks & FOR_THE_DAY
        before, slot, count = slot, place.behind, count + 1
    _expect("price level", level.key, "being empty", count == 0, False)
    _expect("price level", level.key, "count", level.count, count)
    _expect("price level", level.key, "last", level.last, before)
    _expect("price level", level.key, "shown", integer_of(level.shown), integer_of(shown))
    return _expect("price level", level.key, "leaves", integer_of(level.leaves), integer_of(leaves))


cdef inline int64_t _check_account(State* state, uint32_t number, dict holds) except -1:
    """Returns the number of its open orders.  ``holds`` gets twice their holds, half from each OCO leg."""
    cdef const Account* account = account_at(state, number)
    cdef uint32_t slot = account.newest_order, count = 0, position
    cdef const Order* order
    cdef dict opened = {}, twice = {}
    cdef const Order* leg
    while slot:
        order = order_at(state, slot)
        _expect("order", order.order_id, "account", order.account, number)
        named = names.find_order(state, account.number, order.cl_ord_id)
        _expect("order", order.order_id, "slot by client id", named, slot)
        if order.ending:
            _expect("order", order.order_id, "slot in its ending", entry_at(state, order.ending).subject, slot)
        _expect("order", order.order_id, "HOLDS_NOTHING", order.marks & HOLDS_NOTHING, 0)
        hold = integer_of(larger(reserve.own_hold(state, order), reserve.leg_hold(state, order)))
        holds[order.balance] = holds.get(order.balance, 0) + hold * (1 if terms_of(state, order).oco_leg else 2)
        if order.position:
            opened[order.position, order.side] = opened.get((order.position, order.side), 0) + order.leaves
            leg = order_at(state, terms_of(state, order).oco_leg)
            common = min(order.leaves, leg.leaves) if leg.position else 0
            twice[order.position, order.side] = twice.get((order.position, order.side), 0) + common
        else:
            position = names.find_position(state, number, order.instrument)
            _expect("order", order.order_id, "position.is_complete", position_at(state, position).is_complete, False)
        count, slot = count + 1, order.older
    for (slot, side), leaves in opened.items():
        _expect("position and side", (slot, side), "open", integer_of(position_at(state, slot).open[side]), leaves)
        counted_twice = integer_of(position_at(state, slot).counted_twice[side])
        _expect("position and side", (slot, side), "2 * counted_twice", 2 * counted_twice, twice[slot, side])
    _expect("account", account.number, "open_orders", account.open_orders, count)
    return count
