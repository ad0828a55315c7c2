# All that the kernel knows: orders, accounts, instruments, and the work under way.

from cpython.mem cimport PyMem_Free
from libc.stdint cimport INT64_MAX, int8_t, int32_t, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Fork, Ladder, Ladders, Level, Place, best_of, level_at
from matchengine.exchange.kernel.pool cimport (
    Index, Pool, close_index, grow_index, keep_spare_rows, open_pool, take_blank_row,
)
from matchengine.exchange.kernel.records cimport *

cdef enum:
    # The most rows that a unit of work takes from one pool: a fill may open a balance for each side and each fee.
    ROWS_PER_UNIT = 4
    # This many units may follow a look at the outputs.  One writes at most this many reports and book updates.
    UNITS = 32, RECORDS_PER_UNIT = 8
    # To look at a group of hidden orders is less than a unit of work, but there may be hundreds.
    GROUPS_PER_UNIT = 4
    # This many commands or texts go through each pass of a prefetch together, so that their cache misses overlap.
    WINDOW = 32
    # Arrays by side leave their first item unused.
    SIDES = 3
    RULES = 39
    # In the place of a peg: a market order that waits for the uncrossing, and an order for the closing auction.
    AT_MARKET = 1, FOR_CLOSE = 7

# Where an order stands, unless it takes.  Mass cancels go through them in this order.
cdef enum:
    DISPLAYED = 0, WAITING = 1, HIDDEN = 2, KINDS = 3

# The marks of an order.  Snapshots have all but HOLDS_NOTHING, which never outlasts a command.
cdef enum:
    FOR_THE_DAY = 1, TAKES_PROFIT = 2, NOT_ACTIVE = 4, HOLDS_NOTHING = 8, WAITS_FOR_LOSS = 16

cdef struct Order:
    Place place
    uint32_t account
    uint64_t order_id, cl_ord_id
    # ``price`` is its own limit, or 0.  ``shown`` is the part of ``leaves`` that trades before it queues again.
    int64_t price, leaves, shown, cum
    # ``balance`` is what it pays with, in an instrument with assets.
    uint32_t position, balance, terms, ending
    # Its neighbours among the open orders of its account.
    uint32_t older, newer
    uint32_t instrument
    uint8_t side, kind, marks
    # Only an order outside the book keeps a SelfTrade, and only one in it may be AUCTION_ONLY or OPENING_ONLY.
    uint8_t self_trade, auction
    Description description
    # The millionths of a unit by which its fees so far were rounded up, which count towards its next fee; or PER_LOT.
    int32_t fee_rounding
    # Its filing for its instrument, or 0 if no query has filed it.
    uint32_t filing
    int64_t entry_time, update_time
    Notional notional

# What only some orders have.  Row 0 stays all zeros, so it can be read for the others.
cdef struct Terms:
    uint32_t oco_leg, group, trail
    # Of a hidden order: a Peg without FLOATING, or FOR_CLOSE.
    uint8_t peg
    int8_t peg_offset
    # ``distance`` is that of a trailing stop: in ticks or, below 0, in hundredths of a percent.
    int64_t display, stop_price, distance
    # The price at which a buy without a limit holds, or 0.
    int64_t hold_price
    # What a waiting market buy may buy at the price that an auction has tried last, and at the next limit above it.
    int64_t allowance, firm_allowance
    # When a hidden order came to the end of its queue, counted in ``last_turn``.
    int64_t turn
    Attributes sent

# A member of a queue by time or by mark, which stands for an order or an account.
cdef struct Entry:
    Place place
    uint32_t subject

# A member of a queue of its account's orders; see filing.pxd.  ``next`` is the order's other filing, or 0.
cdef struct Filing:
    Place place
    uint32_t next
    uint64_t order_id

# The hidden orders of one side with the same peg and offset, by their own limits.  Groups are sorted by those two.
cdef struct Group:
    uint32_t next
    # For the fill check under way: its cheapest order that has not been counted.
    uint32_t uncounted
    Ladder orders
    uint8_t peg
    int8_t peg_offset

cdef struct Account:
    # An account is listed with its first report or limit; ``rank`` counts those from 1.  Only one whose orders are
    # from machine level 0 exists without.
    uint32_t number, rank, next_listed
    uint32_t newest_order, open_orders, timer
    # Its orders that wait in the clearing house.
    uint32_t outside_orders
    # Where the lists of its positions and of its balances begin.
    uint32_t newest_position, newest_balance
    bint is_frozen
    uint64_t sequence
    int64_t is_blocked, group, max_orders, max_rate
    # The second of the exchange's time in which ``rate`` orders and changes have come.
    int64_t second, rate
    # The queues of its filed orders, by instrument.
    Ladder filings

cdef struct Position:
    uint32_t account, instrument
    # Whether all open orders of the account in the instrument refer to this row.  ``open`` adds up those that do.
    bint is_complete
    # By side, the balance that its orders pay from, once one was found.  That spares a search with two cache misses.
    uint32_t paying[SIDES]
    int64_t max_order_quantity, max_order_notional, max_position
    uint128_t open[SIDES]
    # The part of ``open`` that cannot trade: the smaller leg of each OCO pair.
    uint128_t counted_twice[SIDES]
    # What it has bought and sold, by side.
    Sum lots[SIDES]
    Sum notionals[SIDES]
    # In ticks times lots; and with assets, in the quote asset, less rebates.
    Sum fees, quote_fees
    # The millionths by which ``fees`` is rounded up.
    int32_t fee_rounding
    # The fees in the base asset are summed only if the first fill came at the level PROFIT_TOTALS.
    bint has_base_fees
    Sum base_fees
    # The account's own fee rates, or NO_OWN_RATE.
    int32_t maker_fee, taker_fee
    # Its neighbours among the positions of its account, and among all positions, which is the order of the snapshot.
    uint32_t older, newer, earlier, later
    uint32_t older_in_instrument

cdef struct Balance:
    uint32_t account, asset
    # Its neighbours among the balances of its account.
    uint32_t older, newer
    # ``reserved`` is the part of ``locked`` that withdrawals have.  The rest are the holds of orders.
    uint128_t free, locked, reserved
    # ``next`` is for a snapshot, which sorts them.
    uint32_t older_in_asset, next

# Its slot is the number of the asset.
cdef struct Asset:
    uint32_t newest_balance
    # The next released asset that still has balances.
    uint32_t next_released

# What an instrument trades; ``base`` is 0 if it has no assets.
cdef struct Assets:
    uint32_t base, quote, fee_account
    bint is_fee_received
    int64_t max_fee
    uint128_t base_per_lot, quote_per_amount

cdef struct Text:
    uint32_t account, older, newer
    uint8_t size
    uint64_t number
    # Filled up with zeros, to whole words for the hash.
    char characters[MAX_TEXT_ID + 4]

cdef struct PriceStep:
    int64_t start, step

cdef struct TickTable:
    uint32_t count
    PriceStep steps[MAX_RANGES]

cdef struct Rules:
    int64_t values[RULES]

# The slots of rules that instruments share: none at all, and none but the phase DELISTED.
cdef enum:
    NO_RULES = 0, DELISTED_RULES = 1

cdef struct Statistics:
    int64_t day, open, high, low, volume

cdef struct RecentTrade:
    uint32_t newer
    uint64_t trade_id
    int64_t price, quantity

cdef struct Instrument:
    uint32_t number
    # How many of its orders wait for a stop price, are hidden, are only for one auction, and for the day.
    uint32_t waiting_orders, hidden_orders, auction_orders, day_orders
    # Whether any rule was ever set, and whether this batch has a report about it.
    bint has_rules, is_reported
    # Whether the end of the day that its calendar has made due is a close.
    bint is_closing
    Ladder book[SIDES]
    uint64_t sequence
    int64_t last_price
    uint32_t oldest_trade, newest_trade, trade_count
    uint32_t newest_position
    Assets assets
    # Waiting orders by the side of the stops that they are reached with, and those that are not active by their own;
    # the first to be reached first.  Trailing stops by their marks, the first to be passed first.
    Ladder stops[SIDES]
    Ladder inactive[SIDES]
    Ladder marks[SIDES]
    uint32_t groups[SIDES]
    Statistics statistics
    # This row stays after a delisting, so what is large has rows of its own.  ``rules`` points to the values in the
    # slot ``rule_row``, which a listed instrument does not share.  ``tick_table`` is a slot, or 0.
    int64_t* rules
    uint32_t rule_row, tick_table
    # Its neighbours among the instruments that are not delisted.
    uint32_t older, newer

cdef struct Change:
    uint32_t instrument
    uint64_t value

cdef struct Filings:
    Ladders ladders
    Pool rows

# Functions that treat all pools alike take this for an array.
cdef struct Pools:
    Ladders ladders
    Pool orders, terms, entries, groups, accounts, positions, balances, assets, texts
    Pool instruments, rules, tick_tables, trades
    # Of the batch under way: the phases that have begun, and the sequences of instruments before their first reports.
    Pool phases, sequences
    # These come last, because a snapshot leaves them out.
    Filings filings

# The prices from which hidden orders get theirs.
cdef struct PegReferences:
    int64_t best[SIDES]
    int64_t last

# --- work under way --------------------------------------------------------------------------

# What comes before the next command, the lowest bit first: a task may cause those before it.
cdef enum:
    ACTIVATING = 1, MATCHING = 2, AIMING = 4, COUNTING = 8, CHECKING_FILL = 16, CANCELING = 32, AUCTIONING = 64
    TRIGGERING = 128, EXPIRING = 256, TALLYING = 512

cdef struct Taker:
    uint32_t order
    # Its SelfTrade, and why a remainder may not rest, or 0.
    uint8_t self_trade, remainder
    # Whether the best price that it meets is itself outside the band, so that it does not trade.
    bint is_barred
    # Whether it was a stop, and whether it is a market order that can wait for a volatility auction.
    bint is_triggered, may_wait
    # Its price, or 0; what it has to get at once, or 0; and what an order by amount may spend, or 0.
    int64_t price, min_quantity, budget
    # Keys: its limit; how far the bands, the largest notional and its funds let it go; and the nearest of these and
    # the collar.
    int64_t limit, band, ceiling, funded, reach
    PegReferences market
    # The price of its first trade, until stops have been compared with it; its others lie between that and the last.
    int64_t first_price
    bint has_traded
    # Whether a fill has left a part of the maker's slice: the taker then has no quantity or no funds left.
    bint is_spent
    # While ACTIVATING: the instrument of its last trade.  The order itself may have ended.
    uint32_t instrument
    # Pro rata: the key of the level that has been shared, the next order to get a share, and the terms of the ratio.
    int64_t shared, share_of
    uint32_t sharer
    uint128_t share_total

cdef struct FillCheck:
    # Whether it looks at single orders, for those of the taker's owner.
    bint is_begun, checks_self_trade
    uint32_t group, level, order
    uint128_t displayed, hidden
    # While it adds up what a market buy would pay: the lots that are still wanted, and the amount so far.
    int64_t wanted
    uint128_t amount

cdef struct MassCancel:
    # 0 stands for all accounts, all instruments, and both sides.
    uint32_t account, instrument
    uint8_t side
    # The Reason in its reports.
    uint8_t reason
    bint ends_day
    # How many orders it has canceled, and its next order.
    uint32_t count, order
    # The kind of orders that it looks at, and the last instrument in which it has done so, or 0.
    uint8_t kind
    uint32_t visited
    # The next of the account's orders to survey; and by kind, the instruments that may have any, as bits modulo 64.
    uint32_t unsurveyed
    uint64_t instruments[KINDS]

# An account's open orders in the instrument of the next command, as far as they have been counted.
cdef struct Tally:
    bint is_begun
    uint32_t instrument, next_order
    uint32_t orders, stop_orders, oco_pairs

# One side of a book, as far as it has not been paired: what is left at a price, or 0, and the next level.
cdef struct Crossing:
    int64_t price
    uint128_t left
    uint32_t next

cdef struct AuctionPrice:
    Crossing sides[SIDES]
    # The lowest bid and the highest ask that have found each other, or 0.
    int64_t last_bid, last_ask
    int64_t price
    uint128_t volume, surplus
    uint8_t surplus_side
    # With allowances: the range that is left of a bisection, the result of the first one or -1, and how much all market
    # buys together may get beyond their firm allowances.
    bint has_allowances
    int64_t low, high, last_with_buyers
    uint128_t room

cdef struct Auction:
    uint32_t instrument, stage, order
    # Whether a market order was cut at the price that has been found.
    bint is_cut
    AuctionPrice found

cdef struct Output:
    char* start
    char* end

cdef struct State:
    Pools pools
    # While this is false, each pool and its indexes have room for the rows of one unit of work.
    bint needs_room
    Index orders_by_name, orders_by_id, accounts_by_number, positions_by_owner, balances_by_owner, texts_by_name
    # Secret and odd, so that nobody can choose names that collide.
    uint64_t multipliers[3]
    int level
    bint is_recorded
    uint64_t last_order_id, last_trade_id
    int64_t last_turn
    uint32_t first_listed, last_listed, listed_accounts
    uint32_t oldest_text, newest_text
    uint32_t first_position, last_position
    # The first of the assets whose balances stay empty for ever.  New balances take their rows.
    uint32_t first_released
    # The ends of the list of instruments that are not delisted.  A batch looks at no others.
    uint32_t oldest_instrument, newest_instrument
    uint32_t anonymous_instruments
    # False as long as no account has had a fee rate of its own, which spares each fill a search.
    bint may_have_own_rates
    # The instrument whose phase changes next, 0 for none, or below 0 if that has to be looked up.
    int32_t first_due
    # When orders end, and when all orders of accounts are canceled.
    Ladder endings, timers

    # The batch under way.
    int64_t time
    uint64_t index
    # ``is_expiring`` holds until the reports about what has come about by time are taken.
    bint is_from_operator, is_expiring
    # Whether the batch has a Clearance, and its fields.
    bint is_cleared, is_unlimited
    int64_t worst_price
    uint8_t beyond_worst_price
    # The Reason that the batch gives for the orders that its mass cancel ends.
    uint8_t cancel_reason
    # The number of orders after which that mass cancel stops, or 0.
    uint32_t max_cancels
    const Command* unread
    const Command* end
    # The first command whose rows have not been prefetched.
    const Command* unfetched
    # The command under way and its position.  Its attributes and its conditions are all 0 if it has no such record.
    Command command
    uint32_t command_position, commands_read
    Attributes attributes
    Conditions conditions
    # The id of the order that the last command without a link has entered, if it has entered one.
    uint64_t linked_to
    # What its check has found: the balance that it pays with, or 0; what it needs, and what it can have.
    uint32_t paying
    uint128_t needed, available
    # What an order by amount may spend.
    int64_t budget
    Output reports, full_reports, updates
    # The units of work that are left of the step.
    int64_t work
    uint32_t tasks
    Taker taker
    FillCheck fill_check
    MassCancel mass_cancel
    Tally tally
    Auction auction
    # The position that counts its open orders, and the next order to look at.
    uint32_t counted_position, counted_order
    # The first and the last of the instruments in which stops may be reached, or hidden orders meet.
    uint32_t first_moved, last_moved
    uint64_t reasons[256]


# --- rows ------------------------------------------------------------------------------------

cdef inline Order* order_at(const State* state, uint32_t slot) noexcept:
    return <Order*> state.pools.orders.rows + slot


cdef inline uint32_t slot_of(const State* state, const Order* order) noexcept:
    return order - order_at(state, 0)


cdef inline Account* account_at(const State* state, uint32_t slot) noexcept:
    return <Account*> state.pools.accounts.rows + slot


cdef inline Position* position_at(const State* state, uint32_t slot) noexcept:
    return <Position*> state.pools.positions.rows + slot


cdef inline Balance* balance_at(const State* state, uint32_t slot) noexcept:
    return <Balance*> state.pools.balances.rows + slot


cdef inline Asset* asset_at(const State* state, uint32_t number) noexcept:
    return <Asset*> state.pools.assets.rows + number


cdef inline Instrument* instrument_at(const State* state, uint32_t number) noexcept:
    return <Instrument*> state.pools.instruments.rows + number


cdef inline int64_t* rules_at(const State* state, uint32_t slot) noexcept:
    return (<Rules*> state.pools.rules.rows + slot).values


cdef inline TickTable* tick_table_of(const State* state, const Instrument* instrument) noexcept:
    return <TickTable*> state.pools.tick_tables.rows + instrument.tick_table


cdef inline RecentTrade* trade_at(const State* state, uint32_t slot) noexcept:
    return <RecentTrade*> state.pools.trades.rows + slot


cdef inline Entry* entry_at(const State* state, uint32_t slot) noexcept:
    return <Entry*> state.pools.entries.rows + slot


cdef inline Filing* filing_at(const State* state, uint32_t slot) noexcept:
    return <Filing*> state.pools.filings.rows.rows + slot


cdef inline Group* group_at(const State* state, uint32_t slot) noexcept:
    return <Group*> state.pools.groups.rows + slot


cdef inline Text* text_at(const State* state, uint32_t slot) noexcept:
    return <Text*> state.pools.texts.rows + slot


cdef inline Terms* terms_of(const State* state, const Order* order) noexcept:
    return <Terms*> state.pools.terms.rows + order.terms


cdef inline Level* level_of(const State* state, const Place* place) noexcept:
    return level_at(&state.pools.ladders, place.level)


cdef inline Level* best_level(const State* state, const Ladder* ladder) noexcept:
    return best_of(&state.pools.ladders, ladder)


# --- sides and keys --------------------------------------------------------------------------

cdef inline uint8_t opposite(uint8_t side) noexcept:
    return BUY + SELL - side


cdef inline int64_t key_of(uint8_t side, int64_t price) noexcept:
    """Also the price of a key.  Without a branch, because the processor cannot predict the side."""
    return price * (2 * side - BUY - SELL)


cdef inline int64_t limit_key(uint8_t side, int64_t price) noexcept:
    """The key of a limit; without one (0), that of the furthest price."""
    return key_of(side, price) if price else -INT64_MAX if side == BUY else 1


cdef inline int64_t lower_of(int64_t number, int64_t other) noexcept:
    """Of two times, prices or limits; 0 stands for none."""
    return min(number, other) if number and other else number or other


cdef inline int64_t best_price(const State* state, const Instrument* instrument, uint8_t side) noexcept:
    return key_of(side, best_level(state, &instrument.book[side]).key)


cdef inline Level* level_met(const State* state, const Instrument* instrument, uint8_t side, int64_t key) noexcept:
    """The best level of the other side if a taker with this side and key meets it, or NULL."""
    cdef Level* level = best_level(state, &instrument.book[opposite(side)])
    return level if level.key + key <= 0 and level.first else NULL


# --- memory ----------------------------------------------------------------------------------

cdef inline Pool* pool_at(const State* state, size_t number) noexcept:
    return <Pool*> &state.pools + number


cdef inline size_t pool_count() noexcept:
    return sizeof(Pools) // sizeof(Pool)


cdef inline size_t frozen_pool_count() noexcept:
    """How many of the first pools a snapshot copies."""
    return (sizeof(Pools) - sizeof(Filings)) // sizeof(Pool)


cdef inline uint32_t rows_per_unit(const State* state, const Pool* pool) noexcept:
    """The most rows that a unit of work takes from a pool.  The widest rows come one at a time."""
    if pool == &state.pools.instruments or pool == &state.pools.rules or pool == &state.pools.tick_tables:
        return 1
    return ROWS_PER_UNIT


cdef inline void point_to_rules(State* state) noexcept:
    """After the rows of rules have moved."""
    cdef uint32_t number
    for number in range(state.pools.instruments.used):
        instrument_at(state, number).rules = rules_at(state, instrument_at(state, number).rule_row)


cdef inline void* extend(Output* output, size_t size) noexcept:
    """Room for one more record."""
    output.end += size
    return output.end - size


cdef inline int open_state(State* state, uint64_t seed) except -1:
    """Make empty books in memory that is all zeros."""
    cdef Pools* pools = &state.pools
    open_pool(&pools.ladders.levels, sizeof(Level))
    open_pool(&pools.ladders.forks, sizeof(Fork))
    open_pool(&pools.orders, sizeof(Order))
    open_pool(&pools.terms, sizeof(Terms))
    open_pool(&pools.entries, sizeof(Entry))
    open_pool(&pools.groups, sizeof(Group))
    open_pool(&pools.accounts, sizeof(Account))
    open_pool(&pools.positions, sizeof(Position))
    open_pool(&pools.balances, sizeof(Balance))
    open_pool(&pools.assets, sizeof(Asset))
    open_pool(&pools.texts, sizeof(Text))
    open_pool(&pools.instruments, sizeof(Instrument))
    open_pool(&pools.rules, sizeof(Rules))
    open_pool(&pools.tick_tables, sizeof(TickTable))
    open_pool(&pools.trades, sizeof(RecentTrade))
    open_pool(&pools.phases, sizeof(Change))
    open_pool(&pools.sequences, sizeof(Change))
    open_pool(&pools.filings.ladders.levels, sizeof(Level))
    open_pool(&pools.filings.ladders.forks, sizeof(Fork))
    open_pool(&pools.filings.rows, sizeof(Filing))
    cdef size_t at
    for at in range(pool_count()):
        pool_at(state, at).needs_room = &state.needs_room
    for at in range(3):
        # Steps of a generator of full period (Knuth's MMIX).
        seed = seed * 6364136223846793005ULL + 1442695040888963407ULL
        state.multipliers[at] = seed | 1
    _grow(state)
    take_blank_row(&pools.rules)
    rules_at(state, DELISTED_RULES)[PHASE] = DELISTED
    return _grow(state)


cdef inline int make_room(State* state) except -1:
    """Reserve the rows for one unit of work, or for one change between batches.  Rows may move."""
    return _grow(state) if state.needs_room else 0


cdef inline int _grow(State* state) except -1:
    cdef size_t number
    # The rules come first, so that a later failure leaves no pointer to their old place.
    keep_spare_rows(&state.pools.rules, rows_per_unit(state, &state.pools.rules))
    if instrument_at(state, 0).rules != rules_at(state, NO_RULES):
        point_to_rules(state)
    for number in range(pool_count()):
        keep_spare_rows(pool_at(state, number), rows_per_unit(state, pool_at(state, number)))
    grow_index(&state.orders_by_name, &state.pools.orders)
    grow_index(&state.orders_by_id, &state.pools.orders)
    grow_index(&state.accounts_by_number, &state.pools.accounts)
    grow_index(&state.positions_by_owner, &state.pools.positions)
    grow_index(&state.balances_by_owner, &state.pools.balances)
    grow_index(&state.texts_by_name, &state.pools.texts)
    state.needs_room = False
    return 0


cdef inline void close_state(State* state) noexcept:
    cdef size_t number
    for number in range(pool_count()):
        PyMem_Free(pool_at(state, number).rows)
    close_index(&state.orders_by_name)
    close_index(&state.orders_by_id)
    close_index(&state.accounts_by_number)
    close_index(&state.positions_by_owner)
    close_index(&state.balances_by_owner)
    close_index(&state.texts_by_name)
    PyMem_Free(state.reports.start)
    PyMem_Free(state.full_reports.start)
    PyMem_Free(state.updates.start)


cdef inline void let_others_run(size_t done) noexcept:
    """For long loops.  Not more often: a waiting thread insists on its turn only after an undisturbed wait."""
    if not done % 65536:
        with nogil:
            pass
