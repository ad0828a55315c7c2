# All that the kernel knows: orders, accounts, instruments, and the work under way.

from cpython.mem cimport PyMem_Free
from libc.stdint cimport INT64_MAX, int8_t, int32_t, int64_t, uint8_t, uint16_t, uint32_t, uint64_t

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Fork, Ladder, Ladders, Level, Place, best_of, level_at
from matchengine.exchange.kernel.pool cimport Index, Pool, close_index, grow_index, open_pool, reserve_rows
from matchengine.exchange.kernel.records cimport *

cdef enum:
    # So many units of work may follow ``make_room``.  One takes at most so many rows of a pool, and writes at most so
    # many reports and book updates.
    UNITS = 32, ROWS_PER_UNIT = 4, RECORDS_PER_UNIT = 8
    # To look at a group of hidden orders is less than a unit of work, but there may be hundreds.
    GROUPS_PER_UNIT = 4
    # Arrays by side leave their first item unused.
    SIDES = 3
    RULES = 35
    # In the place of a peg: a hidden order that waits for the closing auction.
    FOR_CLOSE = 7

# Where an order stands, unless it takes.  Mass cancels go through them in this order.
cdef enum:
    DISPLAYED = 0, WAITING = 1, HIDDEN = 2

cdef struct Order:
    Place place
    uint32_t account
    uint64_t order_id, cl_ord_id
    # ``price`` is its own limit, or 0.  ``shown`` is the part of ``leaves`` that trades before it queues again.
    int64_t price, leaves, shown, cum
    uint32_t position, terms, ending
    # Its neighbours among the open orders of its account.
    uint32_t older, newer
    uint16_t instrument
    uint8_t side, kind
    # Only an order outside the book keeps a SelfTrade, and only one in it may be AUCTION_ONLY or OPENING_ONLY.
    uint8_t self_trade, auction
    Description description
    int64_t entry_time, update_time
    uint128_t notional

# What only some orders have.  Row 0 stays all zeros, so it can be read for the others.
cdef struct Terms:
    uint32_t oco_leg, group, trail
    # Of a hidden order: a Peg without FLOATING, or FOR_CLOSE.
    uint8_t peg
    int8_t peg_offset
    # ``distance`` is that of a trailing stop: in ticks or, below 0, in hundredths of a percent.
    int64_t display, stop_price, distance
    # When a hidden order came to the end of its queue, counted in ``last_turn``.
    int64_t turn
    Attributes sent

# A member of a queue by time or by mark, which stands for an order or an account.
cdef struct Entry:
    Place place
    uint32_t subject

# The hidden orders of one side with the same peg and offset, by their own limits.  Groups are sorted by those two.
cdef struct Group:
    uint32_t next
    Ladder orders
    uint8_t peg
    int8_t peg_offset

cdef struct Account:
    # An account is listed with its first report or limit; ``rank`` counts those from 1.  Only one whose orders are
    # from machine level 0 exists without.
    uint32_t number, rank, next_listed
    uint32_t newest_order, open_orders, timer
    uint64_t sequence
    int64_t is_blocked, group, max_orders, max_rate
    # The second of the exchange's time in which ``rate`` orders and changes have come.
    int64_t second, rate

# Positions are never removed, so their slots are the order of the snapshot.
cdef struct Position:
    uint32_t account, instrument
    # Whether all open orders of the account in the instrument refer to this row.  ``open`` adds up those that do.
    bint is_complete
    int64_t max_order_quantity, max_order_notional, max_position
    uint128_t open[SIDES]
    # What it has bought and sold, by side.
    Sum lots[SIDES]
    Sum notionals[SIDES]
    Sum fees

cdef struct Text:
    uint32_t account, older, newer
    uint8_t size
    char characters[MAX_TEXT_ID]
    uint64_t number

cdef struct PriceStep:
    int64_t start, step

cdef struct Statistics:
    int64_t day, open, high, low, volume

cdef struct Instrument:
    uint32_t number
    # How many of its orders wait for a stop price, are hidden, and are only for one auction.
    uint32_t waiting_orders, hidden_orders, auction_orders
    # Whether any rule was ever set, and whether this batch has a report about it.
    bint has_rules, is_reported
    Ladder book[SIDES]
    uint64_t sequence
    int64_t last_price
    # Waiting orders, the first to be reached first; trailing stops by their marks, the first to be passed first.
    Ladder stops[SIDES]
    Ladder marks[SIDES]
    uint32_t groups[SIDES]
    Statistics statistics
    int64_t rules[RULES]
    uint32_t step_count
    PriceStep steps[MAX_RANGES]

cdef struct Change:
    uint32_t instrument
    uint64_t value

# Functions that treat all pools alike take this for an array.
cdef struct Pools:
    Ladders ladders
    Pool orders, terms, entries, groups, accounts, positions, texts, instruments
    # Of the batch under way: the phases that have begun, and the sequences of instruments before their first reports.
    Pool phases, sequences

# The prices from which hidden orders get theirs.
cdef struct Market:
    int64_t best[SIDES]
    int64_t last

# --- work under way --------------------------------------------------------------------------

# What comes before the next command, the lowest bit first: a task may cause those before it.
cdef enum:
    MATCHING = 1, COUNTING = 2, CHECKING_FILL = 4, CANCELING = 8, AUCTIONING = 16, TRIGGERING = 32, EXPIRING = 64

cdef struct Taker:
    uint32_t order
    # Its SelfTrade, and why a remainder may not rest, or 0.
    uint8_t self_trade, remainder
    # Whether the best price that it meets is itself outside the band, so that it does not trade.
    bint is_barred
    # Keys: its limit; how far the bands and the largest notional let it go; and the nearest of all with the collar.
    int64_t limit, band, ceiling, reach
    Market market
    # The price of its first trade, until stops have been compared with it; its others lie between that and the last.
    int64_t first_price
    # Pro rata: the key of the level that has been shared, the next order to get a share, and the terms of the ratio.
    int64_t shared, share_of
    uint32_t sharer
    uint128_t share_total

cdef struct FillCheck:
    # Whether it looks at single orders, for those of the taker's owner.
    bint is_wary
    uint8_t reason
    uint32_t group, level, order
    int64_t wanted
    uint128_t displayed, hidden

cdef struct MassCancel:
    # 0 stands for all accounts, all instruments, and both sides.
    uint32_t account, instrument
    uint8_t side
    # How many orders it has canceled, and how many of the account may still come.
    uint32_t count, left
    # Where it stands: one of the queues that it goes through, and an order there.
    uint32_t queue, order

# One side of a book, as far as it has not been paired.
cdef struct Crossing:
    uint32_t level
    uint128_t left

cdef struct AuctionPrice:
    Crossing sides[SIDES]
    # The lowest bid and the highest ask that have found each other, or 0.
    int64_t last_bid, last_ask
    int64_t price
    uint128_t volume, surplus
    uint8_t surplus_side

cdef struct Auction:
    uint32_t instrument, stage, order
    AuctionPrice found

cdef struct Output:
    char* start
    char* end

cdef struct State:
    Pools pools
    Index orders_by_name, orders_by_id, accounts_by_number, positions_by_owner, texts_by_name
    # Secret and odd, so that nobody can choose names that collide.
    uint64_t multipliers[3]
    int level
    bint is_recorded
    uint64_t last_order_id, last_trade_id
    int64_t last_turn
    uint32_t first_listed, last_listed, listed_accounts
    uint32_t oldest_text, newest_text
    uint32_t anonymous_instruments
    # The instrument whose phase changes next, 0 for none, or below 0 if that has to be looked up.
    int32_t first_due
    # When orders end, and when all orders of accounts are canceled.
    Ladder endings, timers

    # The batch under way.
    int64_t time
    uint64_t index
    # ``is_expiring`` holds until the reports about what has come about by time are taken.
    bint is_from_operator, is_expiring
    const Command* unread
    const Command* end
    # The command under way, its position, and its attributes, which are all 0 if no record has come before it.
    Command command
    uint32_t command_position, commands_read
    Attributes attributes
    Output reports, full_reports, updates
    # The units of work that are left of the step.
    int64_t work
    uint32_t tasks
    Taker taker
    FillCheck fill_check
    MassCancel mass_cancel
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


cdef inline Instrument* instrument_at(const State* state, uint32_t number) noexcept:
    return <Instrument*> state.pools.instruments.rows + number


cdef inline Entry* entry_at(const State* state, uint32_t slot) noexcept:
    return <Entry*> state.pools.entries.rows + slot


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
    open_pool(&pools.texts, sizeof(Text))
    open_pool(&pools.instruments, sizeof(Instrument))
    open_pool(&pools.phases, sizeof(Change))
    open_pool(&pools.sequences, sizeof(Change))
    cdef size_t at
    for at in range(3):
        # Steps of a generator of full period (Knuth's MMIX).
        seed = seed * 6364136223846793005ULL + 1442695040888963407ULL
        state.multipliers[at] = seed | 1
    return make_room(state)


cdef inline int make_room(State* state) except -1:
    """Reserve the rows for the next UNITS units of work.  Rows may move."""
    cdef size_t number
    for number in range(pool_count()):
        reserve_rows(pool_at(state, number), UNITS * ROWS_PER_UNIT)
    grow_index(&state.orders_by_name, &state.pools.orders)
    grow_index(&state.orders_by_id, &state.pools.orders)
    grow_index(&state.accounts_by_number, &state.pools.accounts)
    grow_index(&state.positions_by_owner, &state.pools.positions)
    grow_index(&state.texts_by_name, &state.pools.texts)
    return 0


cdef inline void close_state(State* state) noexcept:
    cdef size_t number
    for number in range(pool_count()):
        PyMem_Free(pool_at(state, number).rows)
    close_index(&state.orders_by_name)
    close_index(&state.orders_by_id)
    close_index(&state.accounts_by_number)
    close_index(&state.positions_by_owner)
    close_index(&state.texts_by_name)
    PyMem_Free(state.reports.start)
    PyMem_Free(state.full_reports.start)
    PyMem_Free(state.updates.start)


cdef inline void let_others_run(size_t done) noexcept:
    """For long loops.  Not more often: a waiting thread insists on its turn only after an undisturbed wait."""
    if not done % 65536:
        with nogil:
            pass
