# Finds orders, accounts, positions and balances by what they are called.  What is not found has the slot 0.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.pool cimport (
    add_to_index, first_with, free_row, next_with, remove_from_index, take_blank_row,
)
from matchengine.exchange.kernel.state cimport *


cdef inline uint32_t code_of(const State* state, uint32_t owner, uint64_t name) noexcept:
    """The hash code of a name that an account has given: multiply-shift hashing, but for the lowest 12 bits."""
    cdef uint64_t mixed = (
        <uint32_t> (name >> 12) * state.multipliers[0] + (name >> 44) * state.multipliers[1]
        + owner * state.multipliers[2]
    )
    # Clients count their orders.  So orders that came together, and are filled together, are neighbours in the table.
    return mixed >> 32 ^ name & 0xFFF


# --- orders ----------------------------------------------------------------------------------

cdef inline uint32_t find_order(const State* state, uint32_t account, uint64_t cl_ord_id) noexcept:
    cdef uint32_t slot = first_with(&state.orders_by_name, code_of(state, account, cl_ord_id))
    cdef const Order* order
    while slot:
        order = order_at(state, slot)
        if order.cl_ord_id == cl_ord_id and account_at(state, order.account).number == account:
            break
        slot = next_with(&state.orders_by_name, slot)
    return slot


cdef inline uint32_t find_order_id(const State* state, uint64_t order_id) noexcept:
    cdef uint32_t slot = first_with(&state.orders_by_id, <uint32_t> order_id)
    while slot and order_at(state, slot).order_id != order_id:
        slot = next_with(&state.orders_by_id, slot)
    return slot


cdef inline uint32_t find_own_order_id(const State* state, uint32_t account, uint64_t order_id) noexcept:
    cdef uint32_t slot = find_order_id(state, order_id)
    return slot if account_at(state, order_at(state, slot).account).number == account else 0


cdef inline void add_order(State* state, const Order* order) noexcept:
    cdef uint32_t slot = slot_of(state, order)
    add_to_index(&state.orders_by_name, slot, code_of(state, account_at(state, order.account).number, order.cl_ord_id))
    # Ids are given one after the other: as they are, they fill the buckets evenly.
    add_to_index(&state.orders_by_id, slot, <uint32_t> order.order_id)


cdef inline void remove_order(State* state, const Order* order) noexcept:
    remove_from_index(&state.orders_by_name, slot_of(state, order))
    remove_from_index(&state.orders_by_id, slot_of(state, order))


cdef inline void rename_order(State* state, Order* order, uint64_t cl_ord_id) noexcept:
    remove_order(state, order)
    order.cl_ord_id = cl_ord_id
    add_order(state, order)


# --- accounts --------------------------------------------------------------------------------

cdef inline uint32_t find_account(const State* state, uint32_t number) noexcept:
    cdef uint32_t slot = first_with(&state.accounts_by_number, code_of(state, 0, number))
    while slot and account_at(state, slot).number != number:
        slot = next_with(&state.accounts_by_number, slot)
    return slot


cdef inline uint32_t add_account(State* state, uint32_t number) noexcept:
    """The slot of an account, which may be new."""
    cdef uint32_t slot = find_account(state, number)
    if not slot:
        slot = take_blank_row(&state.pools.accounts)
        account_at(state, slot).number = number
        add_to_index(&state.accounts_by_number, slot, code_of(state, 0, number))
    return slot


cdef inline uint32_t open_account(State* state, uint32_t number) except 0:
    """The same outside a batch, with room for what belongs to the account."""
    make_room(state)
    return add_account(state, number)


cdef inline Account* listed_account(State* state, uint32_t slot) noexcept:
    """An account, which is part of the replicated state from now on."""
    cdef Account* account = account_at(state, slot)
    if not account.rank:
        (&account_at(state, state.last_listed).next_listed if state.last_listed else &state.first_listed)[0] = slot
        state.last_listed = slot
        state.listed_accounts += 1
        account.rank = state.listed_accounts
    return account


cdef inline bint is_one_owner(const State* state, const Order* order, const Order* other) noexcept:
    """Whether two orders are of one account, or of one group of accounts."""
    cdef int64_t group = account_at(state, order.account).group
    return order.account == other.account or (group and group == account_at(state, other.account).group)


# --- positions -------------------------------------------------------------------------------

cdef inline uint32_t find_position(const State* state, uint32_t account, uint32_t instrument) noexcept:
    """``account`` is a slot."""
    if not state.pools.positions.count:
        return 0
    cdef uint32_t slot = first_with(&state.positions_by_owner, code_of(state, account, instrument))
    while slot and (position_at(state, slot).account != account or position_at(state, slot).instrument != instrument):
        slot = next_with(&state.positions_by_owner, slot)
    return slot


cdef inline uint32_t add_position(State* state, uint32_t account, uint32_t instrument) noexcept:
    """The slot of a position, which may be new."""
    return find_position(state, account, instrument) or _new_position(state, account, instrument)


cdef inline uint32_t _new_position(State* state, uint32_t account, uint32_t instrument) noexcept:
    cdef uint32_t slot = take_blank_row(&state.pools.positions)
    cdef Position* position = position_at(state, slot)
    position.account, position.instrument = account, instrument
    position.maker_fee = position.taker_fee = NO_OWN_RATE
    position.older = account_at(state, account).newest_position
    if position.older:
        position_at(state, position.older).newer = slot
    account_at(state, account).newest_position = slot
    position.earlier = state.last_position
    if position.earlier:
        position_at(state, position.earlier).later = slot
    else:
        state.first_position = slot
    state.last_position = slot
    position.older_in_instrument = instrument_at(state, instrument).newest_position
    instrument_at(state, instrument).newest_position = slot
    add_to_index(&state.positions_by_owner, slot, code_of(state, account, instrument))
    return slot


cdef inline void drop_newest_position(State* state, Instrument* instrument) noexcept:
    """No order may refer to the position."""
    cdef uint32_t slot = instrument.newest_position
    cdef const Position* position = position_at(state, slot)
    instrument.newest_position = position.older_in_instrument
    if position.older:
        position_at(state, position.older).newer = position.newer
    if position.newer:
        position_at(state, position.newer).older = position.older
    else:
        account_at(state, position.account).newest_position = position.older
    if position.earlier:
        position_at(state, position.earlier).later = position.later
    else:
        state.first_position = position.later
    if position.later:
        position_at(state, position.later).earlier = position.earlier
    else:
        state.last_position = position.earlier
    remove_from_index(&state.positions_by_owner, slot)
    free_row(&state.pools.positions, slot)


cdef inline void move_position(State* state, uint32_t slot, uint32_t instrument) noexcept:
    """Let a position be one in another instrument, where its account has none."""
    remove_from_index(&state.positions_by_owner, slot)
    position_at(state, slot).instrument = instrument
    add_to_index(&state.positions_by_owner, slot, code_of(state, position_at(state, slot).account, instrument))


# --- balances --------------------------------------------------------------------------------

cdef inline uint32_t find_balance(const State* state, uint32_t account, uint32_t asset) noexcept:
    """``account`` is a slot."""
    cdef uint32_t slot = first_with(&state.balances_by_owner, code_of(state, account, asset))
    while slot and (balance_at(state, slot).account != account or balance_at(state, slot).asset != asset):
        slot = next_with(&state.balances_by_owner, slot)
    return slot


cdef inline uint32_t add_balance(State* state, uint32_t account, uint32_t asset) noexcept:
    """The slot of a balance, which may be new.  The asset must have its row."""
    return find_balance(state, account, asset) or _new_balance(state, account, asset)


cdef inline uint32_t _new_balance(State* state, uint32_t account, uint32_t asset) noexcept:
    # One row is freed for each that is taken.  So no command has to free all balances of an asset, and the pool has no
    # gaps.
    if state.first_released:
        _drop_released_balance(state)
    cdef uint32_t slot = take_blank_row(&state.pools.balances)
    cdef Balance* balance = balance_at(state, slot)
    balance.account, balance.asset = account, asset
    balance.older = account_at(state, account).newest_balance
    if balance.older:
        balance_at(state, balance.older).newer = slot
    account_at(state, account).newest_balance = slot
    balance.older_in_asset = asset_at(state, asset).newest_balance
    asset_at(state, asset).newest_balance = slot
    add_to_index(&state.balances_by_owner, slot, code_of(state, account, asset))
    return slot


cdef inline void _drop_released_balance(State* state) noexcept:
    cdef Asset* asset = asset_at(state, state.first_released)
    cdef uint32_t slot = asset.newest_balance
    cdef const Balance* balance = balance_at(state, slot)
    asset.newest_balance = balance.older_in_asset
    if not asset.newest_balance:
        state.first_released = asset.next_released
    if balance.older:
        balance_at(state, balance.older).newer = balance.newer
    if balance.newer:
        balance_at(state, balance.newer).older = balance.older
    else:
        account_at(state, balance.account).newest_balance = balance.older
    remove_from_index(&state.balances_by_owner, slot)
    free_row(&state.pools.balances, slot)


cdef inline int open_asset(State* state, uint32_t number) except -1:
    """Give an asset its row, outside a batch."""
    while state.pools.assets.used <= number:
        make_room(state)
        take_blank_row(&state.pools.assets)
    return 0


cdef inline void release_asset(State* state, uint32_t number) noexcept:
    if number < state.pools.assets.used and asset_at(state, number).newest_balance:
        asset_at(state, number).next_released = state.first_released
        state.first_released = number


cdef inline uint32_t paying_asset(const Instrument* instrument, uint8_t side) noexcept:
    """0 in an instrument without assets."""
    return instrument.assets.quote if side == BUY else instrument.assets.base


# --- limits ----------------------------------------------------------------------------------

cdef inline int64_t* account_limit(Account* account, int limit) noexcept:
    """The field for a Limit that holds in all instruments; NULL for any other number, and for ORDERS."""
    if limit == BLOCKED:
        return &account.is_blocked
    if limit == GROUP:
        return &account.group
    if limit == MAX_ORDERS:
        return &account.max_orders
    if limit == MAX_RATE:
        return &account.max_rate
    return &account.second if limit == SECOND else &account.rate if limit == RATE else NULL


cdef inline int64_t limit_value(Account* account, int limit) noexcept:
    """As snapshots and queries tell it: open orders only while there is a limit for them."""
    if limit == ORDERS and account.max_orders:
        return account.open_orders
    return account_limit(account, limit)[0] if account_limit(account, limit) else 0


cdef inline int64_t* position_limit(Position* position, int limit) noexcept:
    """The field for a Limit that holds in one instrument, and is no fee rate."""
    if limit == MAX_ORDER_QUANTITY:
        return &position.max_order_quantity
    return &position.max_order_notional if limit == MAX_ORDER_AMOUNT else &position.max_position


# --- instruments -----------------------------------------------------------------------------

cdef inline Instrument* instrument(const State* state, uint32_t number) except NULL:
    """For numbers that come from Python."""
    if not 0 < number < state.pools.instruments.used:
        raise KeyError(number)
    return instrument_at(state, number)
