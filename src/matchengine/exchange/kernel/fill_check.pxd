# Whether the taker would get a quantity at once, as FOK and a minimum quantity ask.  It trades then, or ends.
#
# The check adds up whole levels: those of the hidden orders, then those of the book.  Only if these have enough, and
# the taker must not trade with its owner's orders, it looks again, at single orders.  At last, a market buy has to be
# able to pay for the cheapest of those lots.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport book, fee_rates, match, money, names, pegs
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level, level_at, next_member
from matchengine.exchange.kernel.records cimport smaller, uint128_t
from matchengine.exchange.kernel.state cimport *


cdef inline void go_on(State* state) noexcept:
    cdef FillCheck* check = &state.fill_check
    cdef uint64_t wanted = state.taker.min_quantity
    cdef bint is_enough = check.displayed + check.hidden >= wanted
    if not check.is_begun:
        _start(state, False)
    elif check.wanted:
        _add_cheapest(state)
    # What hidden orders have is not sure before all orders of the owner have been ruled out.
    elif check.displayed >= wanted or (is_enough and not check.checks_self_trade):
        _end(state, True)
    elif check.order:
        _look_at_order(state)
    elif check.level and _is_within_reach(state):
        _look_at_level(state)
    elif check.group:
        _open(state, group_at(state, check.group).next)
    else:
        _end(state, is_enough)


cdef inline void _start(State* state, bint checks_self_trade) noexcept:
    cdef const Order* taker = order_at(state, state.taker.order)
    cdef FillCheck* check = &state.fill_check
    check.is_begun, check.checks_self_trade, check.order = True, checks_self_trade, 0
    check.displayed = check.hidden = 0
    _open(state, instrument_at(state, taker.instrument).groups[opposite(taker.side)])
    if state.taker.is_barred:
        check.group = check.level = 0


cdef inline void _open(State* state, uint32_t group) noexcept:
    """Go to a group of hidden orders or, behind the last one, to the book."""
    cdef const Order* taker = order_at(state, state.taker.order)
    state.fill_check.group = group
    if group:
        state.fill_check.level = group_at(state, group).orders.best
    else:
        state.fill_check.level = instrument_at(state, taker.instrument).book[opposite(taker.side)].best


cdef inline bint _is_within_reach(const State* state) noexcept:
    cdef const Order* taker = order_at(state, state.taker.order)
    cdef const Level* level = level_at(&state.pools.ladders, state.fill_check.level)
    cdef const Group* group = group_at(state, state.fill_check.group)
    cdef const Instrument* instrument = instrument_at(state, taker.instrument)
    cdef int64_t key = level.key
    if state.fill_check.group:
        key = pegs.key_now(state, instrument, &state.taker.market, opposite(taker.side), group, level)
    return key and key + state.taker.reach <= 0


cdef inline void _look_at_level(State* state) noexcept:
    cdef FillCheck* check = &state.fill_check
    cdef const Level* level = level_at(&state.pools.ladders, check.level)
    check.level = level.worse
    if check.checks_self_trade:
        check.order = level.first
    else:
        (&check.hidden if check.group else &check.displayed)[0] += level.leaves


cdef inline void _look_at_order(State* state) noexcept:
    cdef FillCheck* check = &state.fill_check
    cdef const Order* maker = order_at(state, check.order)
    cdef const Level* level = level_of(state, &maker.place)
    cdef bint passes_own = state.taker.self_trade == CANCEL_OLDEST
    check.order = maker.place.behind
    if names.is_one_owner(state, order_at(state, state.taker.order), maker):
        if not passes_own:
            _end(state, False)  # the taker would lose quantity there
    elif check.group:
        check.hidden += maker.leaves
    elif passes_own:
        check.displayed += maker.leaves
    else:
        check.displayed += maker.shown
        # The next parts of icebergs queue behind all orders of their price.
        if not check.order:
            check.displayed += level.leaves - level.shown


cdef inline void _end(State* state, bint is_enough) noexcept:
    cdef Order* taker = order_at(state, state.taker.order)
    cdef const Account* account = account_at(state, taker.account)
    cdef bint may_meet_own = state.taker.self_trade and (account.open_orders > 1 or account.group)
    if is_enough and may_meet_own and not state.fill_check.checks_self_trade:
        _start(state, True)
    elif is_enough and match.pays_as_it_goes(taker) and state.level >= PAYABLE_ORDERS:
        _start_adding(state, instrument_at(state, taker.instrument))
    else:
        _decide(state, is_enough)


cdef inline void _start_adding(State* state, const Instrument* instrument) noexcept:
    cdef FillCheck* check = &state.fill_check
    cdef uint32_t slot = instrument.groups[SELL], visited = 0
    check.wanted, check.amount = state.taker.min_quantity, 0
    check.order = best_level(state, &instrument.book[SELL]).first
    while slot:
        group_at(state, slot).uncounted = best_level(state, &group_at(state, slot).orders).first
        slot, visited = group_at(state, slot).next, visited + 1
    state.work -= visited // GROUPS_PER_UNIT


cdef inline void _add_cheapest(State* state) noexcept:
    """Add the cheapest order that is left, of the book or of a group.  There are enough."""
    cdef FillCheck* check = &state.fill_check
    cdef const Order* taker = order_at(state, state.taker.order)
    cdef const Instrument* instrument = instrument_at(state, taker.instrument)
    cdef uint32_t* cheapest = &check.order
    cdef int64_t price = order_at(state, check.order).price, other, lots, rate
    cdef uint32_t slot = instrument.groups[SELL], visited = 0
    cdef Group* group
    cdef uint128_t needed
    while slot:
        group = group_at(state, slot)
        other = group.uncounted and pegs.key_now(
            state, instrument, &state.taker.market, SELL, group,
            level_of(state, &order_at(state, group.uncounted).place),
        )
        if other and (other < price or not price):
            cheapest, price = &group.uncounted, other
        slot, visited = group.next, visited + 1
    state.work -= visited // GROUPS_PER_UNIT
    cdef const Order* maker = order_at(state, cheapest[0])
    cheapest[0] = next_member(&state.pools.ladders, &maker.place)
    if not (state.taker.self_trade and names.is_one_owner(state, taker, maker)):
        lots = min(check.wanted, maker.leaves)
        check.amount = smaller(check.amount + money.amount_of(&instrument.assets, price, lots), MAX_AMOUNT_UNITS)
        check.wanted -= lots
    if not check.wanted:
        rate = fee_rates.charged(state, instrument, taker.account, TAKER_FEE)
        needed = money.cost(&instrument.assets, check.amount, rate, money.prepaid_by(taker))
        _decide(state, needed <= balance_at(state, taker.balance).free)


cdef inline void _decide(State* state, bint can_fill) noexcept:
    cdef uint8_t reason = FOK_UNFILLED if state.command.how >> 4 == FOK else MIN_QUANTITY_UNFILLED
    state.tasks &= ~CHECKING_FILL
    state.fill_check.is_begun = False
    if can_fill:
        state.tasks |= MATCHING
    else:
        book.cancel(state, order_at(state, state.taker.order), reason, 0)
