# cython: auto_pickle=False
"""The compiled versions of the methods and properties of ``OrderBook`` that a simulation uses at each step.

Rules of this file.  No argument is rejected here.  Unless all its arguments are clearly valid, a call returns
NotImplemented before it has changed anything.  The Python method then runs, which has the validation and the errors.
Arguments are converted before the lock is taken.
"""

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t
from libc.string cimport memset

from matchengine.book.fast_arguments cimport *
from matchengine.book.fast_commands cimport (
    Request, Target, account_in, fill_target, fill_target_by_order, side_of, time_of,
)
from matchengine.book.fast_core cimport CompiledCore
from matchengine.book.fast_methods cimport begin_compiling, compile_member
from matchengine.book.fast_numbers cimport UNCLEAR, whole_of
from matchengine.exchange.kernel cimport names, views
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.commands cimport next_end
from matchengine.exchange.kernel.kernel cimport Reports
from matchengine.exchange.kernel.ladder cimport next_member
from matchengine.exchange.kernel.pool cimport fetch_bucket, prefetch
from matchengine.exchange.kernel.records cimport uint128_t
from matchengine.exchange.kernel.state cimport (
    DISPLAYED, Instrument, Order, State, account_at, best_price, instrument_at, level_of, order_at, slot_of,
)

from matchengine.book import clock, commands
from matchengine.book.arguments import word_for
from matchengine.book.fast_core import FastCore
from matchengine.book.plain_answers import NAMED_SIDES
from matchengine.book.records import Order as OrderRecord, Uncrossing
from matchengine.exchange.types import Phase

cdef uint32_t INSTRUMENT = commands.INSTRUMENT
cdef int64_t IDLE_NS = clock.IDLE_NS
cdef dict PHASE_WORDS = {int(each): word_for(each) for each in Phase}


def compile_calls(type book_type):
    """Put the compiled calls in front of the Python ones."""
    begin_compiling(book_type)
    compile_member("limit", _limit)
    compile_member("market", _market)
    compile_member("cancel", _cancel)
    compile_member("reduce", _reduce)
    compile_member("replace", _replace)
    compile_member("cancel_all", _cancel_all)
    compile_member("advance_to", _advance_to)
    compile_member("take_reports", _take_reports)
    compile_member("phase", _phase)
    compile_member("best_bid", _best_bid)
    compile_member("best_ask", _best_ask)
    compile_member("spread", _spread)
    compile_member("midpoint", _midpoint)
    compile_member("last_price", _last_price)
    compile_member("depth", _depth)
    compile_member("order", _order)
    compile_member("ahead", _ahead)
    compile_member("orders_at", _orders_at)
    compile_member("open_orders", _open_orders)
    compile_member("uncrossing", _uncrossing)
    compile_member("__len__", _len)


# --- new orders ------------------------------------------------------------------------------

cdef object _limit(CompiledCore core, const Arguments* given):
    return _place(core, LIMIT, given)


cdef object _market(CompiledCore core, const Arguments* given):
    return _place(core, MARKET, given)


cdef inline object _place(CompiledCore core, uint8_t ord_type, const Arguments* given):
    cdef Request request
    _begin(&request, NEW)
    if not core.requests.fill_new(&request, ord_type, given):
        return NotImplemented
    core.bare_lock.acquire()
    try:
        if not _look_up_partner(&core.kernel.state, &request, argument(given, ARG_PARTNER)):
            return NotImplemented
        if not request.command.cl_ord_id:
            core.last_unnamed += 1
            request.command.cl_ord_id = core.last_unnamed
        return core.send(&request, argument(given, ARG_CL_ORD_ID))
    finally:
        core.bare_lock.release()


cdef inline bint _look_up_partner(const State* state, Request* request, partner) except -1:
    """If the partner is an open ``Order``, name it by its client id.  Returns whether it is clearly valid."""
    cdef Target target
    if partner is None or type(partner) is not OrderRecord:
        return True
    if not fill_target_by_order(&target, partner) or target.account != request.command.account:
        return False
    cdef const Order* row = _row_of(state, &target)
    if row != NULL and row.order_id:
        request.attributes.oco_leg = row.cl_ord_id
    return row != NULL


cdef inline void _begin(Request* request, uint8_t type) noexcept:
    # To clear both records at once, GCC chooses an instruction that is slow to start.
    memset(&request.attributes, 0, sizeof(request.attributes))
    memset(&request.command, 0, sizeof(request.command))
    request.command.type = type


# --- cancels and amendments ------------------------------------------------------------------

cdef object _cancel(CompiledCore core, const Arguments* given):
    cdef Request request
    _begin(&request, CANCEL)
    return _amend(core, &request, given)


cdef object _reduce(CompiledCore core, const Arguments* given):
    cdef Request request
    _begin(&request, REDUCE)
    request.command.quantity = core.requests.lots.of(argument(given, ARG_QUANTITY))
    return NotImplemented if request.command.quantity == UNCLEAR else _amend(core, &request, given)


cdef object _replace(CompiledCore core, const Arguments* given):
    cdef Request request
    _begin(&request, REPLACE)
    return _amend(core, &request, given) if core.requests.fill_replace(&request, given) else NotImplemented


cdef object _amend(CompiledCore core, Request* request, const Arguments* given):
    cdef State* state = &core.kernel.state
    cdef Target target
    cdef const Order* row
    if not fill_target(&target, given):
        return NotImplemented
    core.bare_lock.acquire()
    try:
        row = _row_of(state, &target)
        if row == NULL:
            return NotImplemented
        if not row.order_id:
            return core.unknown_order
        request.command.account = account_at(state, row.account).number
        request.command.orig_cl_ord_id = row.cl_ord_id
        _fetch_neighbours(state, row, request.command.account)
        return core.send(request, argument(given, ARG_NEW_CL_ORD_ID))
    finally:
        core.bare_lock.release()


cdef inline const Order* _row_of(const State* state, const Target* target) noexcept:
    """The order's row; the empty row 0 if the order is not open; or NULL if an ``Order`` is of another book."""
    if target.cl_ord_id:
        return order_at(state, names.find_order(state, target.account, target.cl_ord_id))
    cdef const Order* row = order_at(state, names.find_order_id(state, target.order_id))
    if not row.order_id or not target.side:
        return row
    cdef bint is_same = row.side == target.side and account_at(state, row.account).number == target.account
    return row if is_same else NULL


cdef inline void _fetch_neighbours(const State* state, const Order* row, uint32_t account) noexcept:
    """Prefetch what an amendment touches: in a large book, the kernel would take these cache misses one by one."""
    fetch_bucket(&state.orders_by_name, names.code_of(state, account, row.cl_ord_id))
    prefetch(&state.orders_by_name.links[slot_of(state, row)])
    prefetch(&order_at(state, row.place.before).place)
    prefetch(&order_at(state, row.place.behind).place)
    prefetch(&order_at(state, row.older).newer)
    prefetch(&order_at(state, row.newer).older)
    prefetch(&row.notional)


cdef object _cancel_all(CompiledCore core, const Arguments* given):
    cdef int64_t side = side_of(argument(given, ARG_SIDE)) if is_given(given, ARG_SIDE) else 0
    cdef int64_t account = account_in(given)
    if UNCLEAR in (side, account):
        return NotImplemented
    cdef Request request
    cdef Reports reports
    _begin(&request, CANCEL_ALL)
    request.command.side = side
    request.command.account = account
    core.bare_lock.acquire()
    try:
        core.kernel.run(&request.command, 1, core.time, &reports)
        return core.read_trades(reports, core.time, 0)
    finally:
        core.bare_lock.release()


# --- time and reports ------------------------------------------------------------------------

cdef object _advance_to(CompiledCore core, const Arguments* given):
    cdef int64_t goal = time_of(argument(given, ARG_TIME))
    cdef bint may_have_idle_days
    core.bare_lock.acquire()
    try:
        may_have_idle_days = goal - core.time >= IDLE_NS and 0 < next_end(&core.kernel.state) <= goal
        # UNCLEAR is before any time.
        if goal < core.time or may_have_idle_days:
            return NotImplemented
        return core.advance(goal)
    finally:
        core.bare_lock.release()


cdef object _take_reports(CompiledCore core, const Arguments* given):
    if core.reporter is None:
        return NotImplemented
    core.bare_lock.acquire()
    try:
        reports = core.reporter.untaken
        core.reporter.untaken = []
        return reports
    finally:
        core.bare_lock.release()


# --- the state of the market -----------------------------------------------------------------

cdef inline const Instrument* _instrument(CompiledCore core) except NULL:
    """The book's instrument between two calls.  Read it before any Python code runs."""
    core.bare_lock.wait_until_free()
    return instrument_at(&core.kernel.state, INSTRUMENT)


cdef inline object _price(CompiledCore core, int64_t ticks):
    return core.reader.prices.of(ticks) if ticks else None


cdef object _phase(CompiledCore core, const Arguments* given):
    return PHASE_WORDS[_instrument(core).rules[PHASE]]


cdef object _last_price(CompiledCore core, const Arguments* given):
    return _price(core, _instrument(core).last_price)


cdef object _best_bid(CompiledCore core, const Arguments* given):
    return _price(core, best_price(&core.kernel.state, _instrument(core), BUY))


cdef object _best_ask(CompiledCore core, const Arguments* given):
    return _price(core, best_price(&core.kernel.state, _instrument(core), SELL))


cdef object _spread(CompiledCore core, const Arguments* given):
    cdef Quote quote = _quote(core)
    return core.reader.prices.of(quote.ask - quote.bid) if quote.bid and quote.ask else None


cdef object _midpoint(CompiledCore core, const Arguments* given):
    cdef Quote quote = _quote(core)
    return core.midpoints.of_sum(<uint128_t> quote.bid + quote.ask) if quote.bid and quote.ask else None


# The best prices in ticks; 0 for an empty side.
cdef struct Quote:
    int64_t bid, ask


cdef inline Quote _quote(CompiledCore core) except *:
    cdef const Instrument* instrument = _instrument(core)
    return Quote(best_price(&core.kernel.state, instrument, BUY), best_price(&core.kernel.state, instrument, SELL))


cdef object _depth(CompiledCore core, const Arguments* given):
    cdef int64_t most = whole_of(argument(given, ARG_LEVELS)) if is_given(given, ARG_LEVELS) else INT64_MAX
    if most < 1:
        return NotImplemented
    core.bare_lock.acquire()
    try:
        return core.reader.depth(INSTRUMENT, most)
    finally:
        core.bare_lock.release()


cdef object _uncrossing(CompiledCore core, const Arguments* given):
    core.bare_lock.acquire()
    try:
        ticks, lots, surplus, side = views.auction_result(&core.kernel.state, INSTRUMENT)
    finally:
        core.bare_lock.release()
    if not lots:
        return None
    quantities = core.reader.quantities.plain
    return Uncrossing(_price(core, ticks), quantities[lots], quantities[surplus], NAMED_SIDES[side])


cdef object _len(CompiledCore core, const Arguments* given):
    core.bare_lock.wait_until_free()
    return core.kernel.state.pools.orders.count


# --- open orders -----------------------------------------------------------------------------

cdef object _order(CompiledCore core, const Arguments* given):
    cdef Target target
    cdef const Order* row
    if not fill_target(&target, given):
        return NotImplemented
    core.bare_lock.acquire()
    try:
        row = _row_of(&core.kernel.state, &target)
        if row == NULL:
            return NotImplemented
        return core.reader.open_order(row) if row.order_id else None
    finally:
        core.bare_lock.release()


cdef object _ahead(CompiledCore core, const Arguments* given):
    cdef const State* state = &core.kernel.state
    cdef Target target
    cdef const Order* row
    if not fill_target(&target, given):
        return NotImplemented
    core.bare_lock.acquire()
    try:
        row = _row_of(state, &target)
        if row == NULL:
            return NotImplemented
        if not row.order_id or row.kind != DISPLAYED:
            return None
        return core.reader.quantities.of_sum(_shown_ahead(state, row))
    finally:
        core.bare_lock.release()


cdef inline uint128_t _shown_ahead(const State* state, const Order* row) noexcept:
    cdef const Order* earlier = order_at(state, level_of(state, &row.place).first)
    cdef uint128_t shown = 0
    while earlier != row:
        shown += earlier.shown
        earlier = order_at(state, next_member(&state.pools.ladders, &earlier.place))
    return shown


cdef object _orders_at(CompiledCore core, const Arguments* given):
    cdef int64_t side = side_of(argument(given, ARG_SIDE))
    cdef int64_t ticks = core.requests.ticks.of(argument(given, ARG_PRICE))
    if UNCLEAR in (side, ticks):
        return NotImplemented
    core.bare_lock.acquire()
    try:
        return _orders_with(core, views.order_ids_at(&core.kernel.state, INSTRUMENT, side, ticks))
    finally:
        core.bare_lock.release()


cdef object _open_orders(CompiledCore core, const Arguments* given):
    cdef int64_t account = account_in(given)
    if account == UNCLEAR:
        return NotImplemented
    core.bare_lock.acquire()
    try:
        return _orders_with(core, sorted(views.order_ids(&core.kernel.state, account)))
    finally:
        core.bare_lock.release()


cdef list _orders_with(CompiledCore core, list order_ids):
    cdef const State* state = &core.kernel.state
    return [core.reader.open_order(order_at(state, names.find_order_id(state, each))) for each in order_ids]
