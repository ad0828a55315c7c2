# Writes the records of a snapshot, from a copy of the pools.
#
# Each part of a snapshot is a list.  Its Writer adds the records for one slot, and returns the next slot, or 0.

from cpython.mem cimport PyMem_Free
from libc.stdint cimport int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy

from matchengine.exchange.kernel cimport book, names
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport next_member
from matchengine.exchange.kernel.numbered cimport Numbered, allocate, sort
from matchengine.exchange.kernel.pool cimport Pool, copy_pool
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.rules cimport statistics_at
from matchengine.exchange.kernel.state cimport *

# ``out[0]`` takes records, and ``out[1]`` the terms of orders, which come behind all records of a block.
ctypedef uint32_t (*Writer)(const State* state, uint32_t slot, Output* out) noexcept


cdef inline int copy_state(State* copy, const State* state) except -1:
    """Copy what snapshots have into memory that is all zeros."""
    cdef size_t number
    for number in range(frozen_pool_count()):
        copy_pool(pool_at(copy, number), pool_at(state, number))
    point_to_rules(copy)
    copy.level, copy.last_turn, copy.endings, copy.timers = state.level, state.last_turn, state.endings, state.timers
    copy.first_listed, copy.listed_accounts = state.first_listed, state.listed_accounts
    copy.oldest_text = state.oldest_text
    copy.first_position = state.first_position
    return 0


cdef inline size_t size_at(const State* state, size_t size, size_t for_money) noexcept:
    """That of a record at the level in force.  A Writer fills all of it, and the next record takes the end's place."""
    return size if state.level >= BALANCES else size - for_money


cdef inline size_t rounded_size_at(const State* state, size_t size, size_t for_money) noexcept:
    """The same for a record that ends with a fee rounding."""
    return size if state.level >= RUNNING_FEES else size_at(state, size - sizeof(int32_t), for_money)


# --- instruments -----------------------------------------------------------------------------

cdef inline uint32_t next_instrument(const State* state, uint32_t number) noexcept:
    return number + 1 if number < state.pools.instruments.count else 0


cdef inline uint32_t statistics(const State* state, uint32_t number, Output* out) noexcept:
    cdef Statistics today = statistics_at(state, instrument_at(state, number), state.time)
    if today.open:
        (<SavedStatistics*> extend(out, sizeof(SavedStatistics)))[0] = SavedStatistics(
            number, today.open, today.high, today.low, today.volume
        )
    return next_instrument(state, number)


cdef inline uint32_t sequences(const State* state, uint32_t number, Output* out) noexcept:
    cdef const Instrument* instrument = instrument_at(state, number)
    (<SavedBook*> extend(out, sizeof(SavedBook)))[0] = SavedBook(instrument.sequence, instrument.last_price)
    if state.level >= MEDIAN_PRICES:
        _recent_trades(state, instrument, out)
    return next_instrument(state, number)


cdef inline void _recent_trades(const State* state, const Instrument* instrument, Output* out) noexcept:
    cdef const RecentTrade* trade = trade_at(state, instrument.oldest_trade)
    memcpy(extend(out, sizeof(uint32_t)), &instrument.trade_count, sizeof(uint32_t))
    for _ in range(instrument.trade_count):
        (<SavedTrade*> extend(out, sizeof(SavedTrade)))[0] = SavedTrade(trade.trade_id, trade.price, trade.quantity)
        trade = trade_at(state, trade.newer)


cdef inline uint32_t rules(const State* state, uint32_t number, Output* out) noexcept:
    cdef int rule
    for rule in range(RULES):
        _setting(out, number, rule, instrument_at(state, number).rules[rule])
    return next_instrument(state, number)


cdef inline uint32_t steps(const State* state, uint32_t number, Output* out) noexcept:
    cdef TickTable* table = tick_table_of(state, instrument_at(state, number))
    cdef PriceStep step
    for step in table.steps[:table.count]:
        (<SavedStep*> extend(out, sizeof(SavedStep)))[0] = SavedStep(number, step.start, step.step)
    return next_instrument(state, number)


cdef inline uint32_t assets(const State* state, uint32_t number, Output* out) noexcept:
    cdef const Assets* traded = &instrument_at(state, number).assets
    if traded.base:
        (<SavedAssets*> extend(out, sizeof(SavedAssets)))[0] = SavedAssets(
            number, traded.base, traded.quote, account_at(state, traded.fee_account).number, traded.is_fee_received,
            traded.max_fee, traded.base_per_lot, traded.quote_per_amount,
        )
    return next_instrument(state, number)


cdef inline void _setting(Output* out, uint32_t owner, int name, int64_t value) noexcept:
    if value:
        (<SavedSetting*> extend(out, sizeof(SavedSetting)))[0] = SavedSetting(owner, name, value)


# --- accounts --------------------------------------------------------------------------------

cdef inline uint32_t accounts(const State* state, uint32_t slot, Output* out) noexcept:
    cdef const Account* account = account_at(state, slot)
    (<SavedAccount*> extend(out, sizeof(SavedAccount)))[0] = SavedAccount(account.number, account.sequence)
    return account.next_listed


cdef inline uint32_t timers(const State* state, uint32_t slot, Output* out) noexcept:
    cdef uint32_t number = account_at(state, entry_at(state, slot).subject).number
    (<SavedAccount*> extend(out, sizeof(SavedAccount)))[0] = SavedAccount(number, book.key_of_entry(state, slot))
    return _next_entry(state, slot)


cdef inline uint32_t limits(const State* state, uint32_t slot, Output* out) noexcept:
    cdef Account* account = account_at(state, slot)
    cdef int limit
    for limit in range(BLOCKED, MAX_ORDER_QUANTITY):
        _setting(out, account.number, limit, names.limit_value(account, limit))
    return account.next_listed


cdef inline uint32_t positions(const State* state, uint32_t slot, Output* out) noexcept:
    cdef const Position* position = position_at(state, slot)
    (<SavedPosition*> extend(out, rounded_size_at(state, sizeof(SavedPosition), sizeof(Sum))))[0] = SavedPosition(
        account_at(state, position.account).number, position.instrument,
        position.max_order_quantity, position.max_order_notional, position.max_position,
        position.lots[BUY], position.notionals[BUY], position.lots[SELL], position.notionals[SELL], position.fees,
        position.quote_fees, position.fee_rounding,
    )
    if state.level >= PROFIT_TOTALS:
        (<SavedBaseFees*> extend(out, sizeof(SavedBaseFees)))[0] = SavedBaseFees(
            position.base_fees, position.has_base_fees
        )
    if state.level >= ACCOUNT_FEES:
        (<SavedOwnRates*> extend(out, sizeof(SavedOwnRates)))[0] = SavedOwnRates(position.maker_fee, position.taker_fee)
    return position.later


cdef inline int64_t sort_balances(State* copy) except -1:
    """Link all balances by account and asset; returns the first."""
    cdef uint32_t count = copy.pools.balances.count, slot = 0
    cdef Numbered* numbered = allocate(count)
    cdef const Balance* balance
    for slot in range(count):
        balance = balance_at(copy, slot + 1)
        numbered[slot] = Numbered(<uint64_t> account_at(copy, balance.account).number << 32 | balance.asset, slot + 1)
    return _link_sorted(numbered, count, &copy.pools.balances, <char*> &balance_at(copy, 0).next)


cdef inline uint32_t balances(const State* state, uint32_t slot, Output* out) noexcept:
    cdef const Balance* balance = balance_at(state, slot)
    if balance.free != 0 or balance.reserved != 0:
        (<SavedBalance*> extend(out, sizeof(SavedBalance)))[0] = SavedBalance(
            account_at(state, balance.account).number, balance.asset, balance.free, balance.reserved
        )
    return balance.next


cdef inline uint32_t texts(const State* state, uint32_t slot, Output* out) noexcept:
    cdef const Text* text = text_at(state, slot)
    (<TextHeader*> extend(out, sizeof(TextHeader)))[0] = TextHeader(text.account, text.size)
    memcpy(extend(out, text.size), text.characters, text.size)
    return text.newer


# --- orders ----------------------------------------------------------------------------------

cdef inline uint32_t orders(const State* state, uint32_t slot, Output* out) noexcept:
    """Those of one book, or its waiting stops."""
    cdef const Order* order = order_at(state, slot)
    cdef const Terms* terms = terms_of(state, order)
    cdef int64_t key = level_of(state, &order.place).key, cum = order.cum
    cdef SavedTerms more = SavedTerms(
        terms.display, order.leaves - order.shown, 0, order.auction, order_at(state, terms.oco_leg).order_id,
        terms.hold_price,
    )
    if order.kind == WAITING:
        more.limit, more.choice = order.price, order.self_trade
        if order.marks & NOT_ACTIVE:
            more.hidden = terms.distance
        elif book.waits_for(state, order) != terms.stop_price:
            more.hidden = terms.stop_price
    if more.display or more.hidden or more.limit or more.choice or more.oco_leg or more.hold_price:
        (<SavedTerms*> extend(&out[1], size_at(state, sizeof(SavedTerms), sizeof(int64_t))))[0] = more
        cum = -1 - cum
    (<SavedOrder*> extend(out, rounded_size_at(state, sizeof(SavedOrder), 1)))[0] = SavedOrder(
        order.order_id, order.cl_ord_id, account_at(state, order.account).number, key, order.shown, cum, order.marks,
        order.fee_rounding,
    )
    return book.following(state, order)


cdef inline uint32_t first_hidden(const State* state, uint32_t after) noexcept:
    """The first hidden order in the instruments behind one."""
    cdef uint32_t number
    for number in range(after + 1, state.pools.instruments.used):
        if instrument_at(state, number).hidden_orders:
            return book.first_of(state, instrument_at(state, number), HIDDEN, 0)
    return 0


cdef inline uint32_t hidden_orders(const State* state, uint32_t slot, Output* out) noexcept:
    cdef const Order* order = order_at(state, slot)
    cdef const Terms* terms = terms_of(state, order)
    (<SavedHiddenOrder*> extend(out, rounded_size_at(state, sizeof(SavedHiddenOrder), 1)))[0] = SavedHiddenOrder(
        order.order_id, order.cl_ord_id, account_at(state, order.account).number, order.instrument, order.price,
        terms.display, order.leaves, order.cum, terms.turn, terms.peg, terms.peg_offset, order.side, order.self_trade,
        order.marks, order.fee_rounding,
    )
    return book.following(state, order) or first_hidden(state, order.instrument)


cdef inline uint32_t endings(const State* state, uint32_t slot, Output* out) noexcept:
    cdef uint64_t order_id = order_at(state, entry_at(state, slot).subject).order_id
    (<SavedEnding*> extend(out, sizeof(SavedEnding)))[0] = SavedEnding(order_id, book.key_of_entry(state, slot))
    return _next_entry(state, slot)


cdef inline uint32_t first_trail(const State* state, uint32_t number, uint8_t side) noexcept:
    """The first trailing stop of an instrument from a side on."""
    cdef uint32_t slot = best_level(state, &instrument_at(state, number).marks[side]).first
    return slot if slot or side == SELL else first_trail(state, number, SELL)


cdef inline uint32_t trails(const State* state, uint32_t slot, Output* out) noexcept:
    cdef const Order* order = order_at(state, entry_at(state, slot).subject)
    (<SavedTrail*> extend(out, sizeof(SavedTrail)))[0] = SavedTrail(
        order.order_id, key_of(order.side, book.key_of_entry(state, slot)), terms_of(state, order).distance
    )
    return _next_entry(state, slot) or (first_trail(state, order.instrument, SELL) if order.side == BUY else 0)


cdef inline uint32_t _next_entry(const State* state, uint32_t slot) noexcept:
    return next_member(&state.pools.ladders, &entry_at(state, slot).place)


# --- what full reports say about open orders -------------------------------------------------

cdef inline int64_t sort_by_id(State* copy) except -1:
    """Link all orders by their ids through ``newer``; returns the first.  Other threads run meanwhile."""
    cdef size_t count = 0
    cdef Numbered* numbered = allocate(copy.pools.orders.count)
    cdef uint32_t account, slot
    for account in range(1, copy.pools.accounts.used):
        slot = account_at(copy, account).newest_order
        while slot:
            numbered[count] = Numbered(order_at(copy, slot).order_id, slot)
            count, slot = count + 1, order_at(copy, slot).older
            let_others_run(count)
    return _link_sorted(numbered, count, &copy.pools.orders, <char*> &order_at(copy, 0).newer)


cdef inline uint32_t _link_sorted(Numbered* numbered, size_t count, const Pool* pool, char* link) noexcept:
    """Link rows by their numbers, which are freed; returns the first.  ``link`` is the field for that in row 0."""
    cdef uint32_t slot = 0
    sort(numbered, count)
    with nogil:
        while count:
            count -= 1
            (<uint32_t*> (link + <size_t> numbered[count].slot * pool.width))[0] = slot
            slot = numbered[count].slot
    PyMem_Free(numbered)
    return slot


cdef inline uint32_t recorded(const State* state, uint32_t slot, Output* out) noexcept:
    cdef const Order* order = order_at(state, slot)
    (<RecordedOrder*> extend(out, sizeof(RecordedOrder)))[0] = RecordedOrder(
        order.order_id, order.leaves + order.cum, order.entry_time, order.update_time, order.description
    )
    if order.description.parts & HAS_NOTIONAL:
        (<Notional*> extend(out, sizeof(Notional)))[0] = order.notional
    if order.description.parts & HAS_ATTRIBUTES:
        (<Attributes*> extend(out, sizeof(Attributes)))[0] = terms_of(state, order).sent
    return order.newer
