# cython: auto_pickle=False, binding=False, always_allow_keywords=False
"""The compiled fast path of an order book's frequent calls, which uses the kernel directly.

Rules of this file.  No argument is rejected here.  Unless all its arguments are clearly valid, a call falls back,
before it has changed anything, to the same method of ``PlainCalls``, which has the validation and the errors.
"""

cimport cython
from cpython.bytes cimport PyBytes_AsString
from libc.stdint cimport INT64_MAX, UINT32_MAX, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memset

from matchengine.book.fast_lock cimport Lock
from matchengine.book.fast_numbers cimport UNCLEAR, Counts, Values, text_of, whole_of
from matchengine.book.fast_objects cimport read_field
from matchengine.book.fast_reading cimport Reader
from matchengine.exchange.kernel cimport names
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.kernel cimport Kernel, Reports
from matchengine.exchange.kernel.pool cimport fetch_bucket, prefetch
from matchengine.exchange.kernel.records cimport AnswerHeader, Attributes, Command, Report, uint128_t
from matchengine.exchange.kernel.state cimport (
    Order as OrderRow, State, account_at, best_price, instrument_at, order_at, slot_of, terms_of,
)

from functools import lru_cache

from matchengine.book import arguments, commands, records
from matchengine.book.plain_calls import PlainCalls
from matchengine.exchange.client_ids import number_of, pack_text
from matchengine.exchange.codec import pack_answer_header

cdef uint32_t INSTRUMENT = commands.INSTRUMENT
cdef object Order = records.Order
cdef object ORDER_ID_FIELD = Order.order_id
cdef object ACCOUNT_FIELD = Order.account
cdef object SIDE_FIELD = Order.side
cdef object NAMED_BUY = records.BUY
cdef object NAMED_SELL = records.SELL
cdef dict SIDES = arguments.SIDES
cdef dict SELF_TRADES = arguments.SELF_TRADES
cdef dict TIMES_IN_FORCE = arguments.TIMES_IN_FORCE
# Cached, so that books with the same tick size or lot size can share their Decimals.
cdef object shared_values = lru_cache(maxsize=32)(Values)

# The records of one call.  The attribute record is sent only if its type is set.
cdef packed struct Request:
    Attributes attributes
    Command command


cdef class CompiledCalls:
    """The compiled half of :class:`FastCalls`.  The public fields are shared with ``PlainCalls``."""

    cdef public Lock lock
    cdef public int64_t time
    cdef public uint64_t last_unnamed
    cdef public object reporter
    cdef Kernel kernel
    cdef Reader reader
    cdef Counts ticks, lots
    cdef Values midpoints
    cdef object unknown_order

    def __init__(self, engine, last_unnamed, *, floats):
        PlainCalls.__init__(self, engine, last_unnamed, floats=floats, new_lock=Lock)
        self.kernel = engine.kernel
        self.reader = Reader(self.kernel, shared_values(self.prices, floats), shared_values(self.quantities, floats))
        self.ticks = Counts(self.prices)
        self.lots = Counts(self.quantities)
        self.midpoints = shared_values(self.half_ticks, floats)
        self.unknown_order = self.decoder.unknown_order()

    # --- new orders --------------------------------------------------------------------------

    def limit(self, side, quantity, price, account, cl_ord_id, dict terms, /):
        cdef Request request = _request(NEW)
        request.command.price = self.ticks.of(price)
        if self._fill_order(&request, LIMIT, side, quantity, account, cl_ord_id, terms):
            return self._place(&request, cl_ord_id)
        return PlainCalls.limit(self, side, quantity, price, account, cl_ord_id, terms)

    def market(self, side, quantity, account, cl_ord_id, dict terms, /):
        cdef Request request = _request(NEW)
        if self._fill_order(&request, MARKET, side, quantity, account, cl_ord_id, terms):
            return self._place(&request, cl_ord_id)
        return PlainCalls.market(self, side, quantity, account, cl_ord_id, terms)

    cdef bint _fill_order(
        self, Request* request, uint8_t ord_type, side, quantity, account, cl_ord_id, dict terms
    ) except -1:
        """Fill in a new order; returns whether all arguments are clearly valid, including the price already set."""
        cdef Command* command = &request.command
        cdef int64_t direction = _side_of(side)
        cdef int64_t owner = _account_of(account)
        command.instrument = INSTRUMENT
        command.side = direction
        command.account = owner
        command.quantity = self.lots.of(quantity)
        if direction == UNCLEAR or owner == UNCLEAR or command.price == UNCLEAR or command.quantity == UNCLEAR:
            return False
        command.how = ord_type | (IOC if ord_type == MARKET else GTC) << 4
        return _fill_client_id(command, cl_ord_id) and (not terms or _fill_terms(request, ord_type, terms))

    cdef object _place(self, Request* request, cl_ord_id):
        self.lock.acquire()
        try:
            if cl_ord_id is None:
                self.last_unnamed += 1
                request.command.cl_ord_id = self.last_unnamed
            return self._send(request, cl_ord_id)
        finally:
            self.lock.release()

    # --- cancels and amendments --------------------------------------------------------------

    def cancel(self, order, order_id, cl_ord_id, account, /):
        cdef Request request = _request(CANCEL)
        result = self._amend(&request, order, order_id, cl_ord_id, account, None)
        if result is None:
            return PlainCalls.cancel(self, order, order_id, cl_ord_id, account)
        return result

    def reduce(self, order, order_id, cl_ord_id, account, quantity, /):
        cdef Request request = _request(REDUCE)
        request.command.quantity = self.lots.of(quantity)
        result = self._amend(&request, order, order_id, cl_ord_id, account, None)
        if result is None:
            return PlainCalls.reduce(self, order, order_id, cl_ord_id, account, quantity)
        return result

    def replace(
        self, order, order_id, cl_ord_id, account, quantity, price, stop_price, new_cl_ord_id, quantity_is_leaves,
        lose_place, post_only, self_trade, /,
    ):
        cdef Request request = _request(REPLACE)
        cdef Command* command = &request.command
        command.how = SET_CHOICES
        if post_only is None:
            command.how |= KEEP_POST_ONLY
        if self_trade is None:
            command.how |= KEEP_SELF_TRADE
        if price is None:
            command.flags |= KEEP_PRICE
        else:
            command.price = self.ticks.of(price)
        if quantity is None:
            command.flags |= KEEP_QUANTITY
        else:
            command.quantity = self.lots.of(quantity)
        cdef bint is_clear = (
            stop_price is None
            and _fill_client_id(command, new_cl_ord_id)
            and _fill_flag(command, QUANTITY_IS_LEAVES, quantity_is_leaves)
            and _fill_flag(command, LOSE_PLACE, lose_place)
            and _fill_flag(command, POST_ONLY, post_only)
            and _fill_self_trade(command, self_trade)
        )
        result = self._amend(&request, order, order_id, cl_ord_id, account, new_cl_ord_id) if is_clear else None
        if result is None:
            return PlainCalls.replace(
                self, order, order_id, cl_ord_id, account, quantity, price, stop_price, new_cl_ord_id,
                quantity_is_leaves, lose_place, post_only, self_trade,
            )
        return result

    cdef object _amend(self, Request* request, order, order_id, cl_ord_id, account, new_cl_ord_id):
        """The order's new state, or None if the call must fall back to plain Python."""
        cdef State* state = &self.kernel.state
        cdef Command* command = &request.command
        cdef Target target
        cdef const OrderRow* row
        if command.price == UNCLEAR or command.quantity == UNCLEAR:
            return None
        if not _fill_target(&target, order, order_id, cl_ord_id, account):
            return None
        self.lock.acquire()
        try:
            row = _row_of(state, &target)
            if not row.order_id:
                return self.unknown_order
            command.account = account_at(state, row.account).number
            _fetch_neighbours(state, row, command.account)
            command.orig_cl_ord_id = row.cl_ord_id
            if order is not None and (command.account != target.account or row.side != target.side):
                return None
            # The kernel's reports carry no stop price, so stops take the plain path, which looks it up.
            if terms_of(state, row).stop_price or terms_of(state, row).distance:
                return None
            return self._send(request, new_cl_ord_id)
        finally:
            self.lock.release()

    # --- the kernel --------------------------------------------------------------------------

    cdef object _send(self, const Request* request, new_cl_ord_id):
        cdef Reports reports
        cdef bint has_attributes = request.attributes.type != 0
        if new_cl_ord_id is not None and request.command.cl_ord_id > <uint64_t> INT64_MAX:
            self.kernel.add_texts(pack_text(request.command.account, new_cl_ord_id))
        self.kernel.run(&request.command - has_attributes, 1 + has_attributes, self.time, &reports)
        cdef tuple trades = self.reader.trades(reports, self.time)
        if self.reporter is not None:
            self._report(reports, trades, self.time)
        return self.reader.order(reports, trades)

    cdef int _report(self, Reports reports, tuple trades, int64_t time) except -1:
        cdef dict stops = self.reporter.stops
        cdef const Report* report
        for report in reports.first[:reports.count if stops else 0]:
            if report.order_id in stops:
                self.reporter.add(_answer_of(reports, time), time)
                return 0
        self.reader.add_reports(self.reporter.untaken, reports, trades, time)
        if trades and stops:
            self.reporter.report_moved_stops(time)
        return 0

    def report(self, bytes answer not None, int64_t time, /):
        cdef Reports reports = _reports_in(answer)
        self._report(reports, self.reader.trades(reports, time), time)

    def execute(self, bytes records not None, bytes text not None, /):
        # One call into the kernel executes the whole command, so Ctrl-C cannot leave it half done.
        cdef Reports reports
        self.kernel.add_texts(text)
        cdef const Command* first = <const Command*> PyBytes_AsString(records)
        self.kernel.run(first, len(records) // sizeof(Command), self.time, &reports)
        return _answer_of(reports, self.time)

    def read_order(self, bytes answer not None, /):
        cdef Reports reports = _reports_in(answer)
        return self.reader.order(reports, self.reader.trades(reports, self.time))

    # --- queries -----------------------------------------------------------------------------

    @property
    def best_bid(self):
        return self._best(BUY)

    @property
    def best_ask(self):
        return self._best(SELL)

    @property
    def spread(self):
        cdef Quote quote = self._quote()
        return self.reader.prices.of(quote.ask - quote.bid) if quote.bid and quote.ask else None

    @property
    def midpoint(self):
        cdef Quote quote = self._quote()
        return self.midpoints.of_sum(<uint128_t> quote.bid + quote.ask) if quote.bid and quote.ask else None

    @cython.final
    cdef inline object _best(self, uint8_t side):
        cdef State* state = &self.kernel.state
        cdef Quote quote
        cdef int64_t ticks
        if self.lock.is_held:
            quote = self._quote()
            ticks = quote.bid if side == BUY else quote.ask
        else:
            # The GIL is held throughout this read, so a free lock need not be taken.
            ticks = best_price(state, instrument_at(state, INSTRUMENT), side)
        return self.reader.prices.of(ticks) if ticks else None

    cdef Quote _quote(self) except *:
        cdef State* state = &self.kernel.state
        cdef Quote quote
        self.lock.acquire()
        quote.bid = best_price(state, instrument_at(state, INSTRUMENT), BUY)
        quote.ask = best_price(state, instrument_at(state, INSTRUMENT), SELL)
        self.lock.release()
        return quote

    def depth(self, levels, /):
        cdef int64_t most = INT64_MAX if levels is None else whole_of(levels)
        if most < 1:
            return PlainCalls.depth(self, levels)
        self.lock.acquire()
        try:
            return self.reader.depth(INSTRUMENT, most)
        finally:
            self.lock.release()


class FastCalls(CompiledCalls, PlainCalls):
    """``PlainCalls`` for an engine whose orders are in the kernel."""


cdef object FAST_CALLS = FastCalls


def best_bid(book):
    """The getter of ``OrderBook.best_bid``."""
    calls = book._OrderBook__calls
    return (<CompiledCalls> calls)._best(BUY) if type(calls) is FAST_CALLS else calls.best_bid


def best_ask(book):
    """The getter of ``OrderBook.best_ask``."""
    calls = book._OrderBook__calls
    return (<CompiledCalls> calls)._best(SELL) if type(calls) is FAST_CALLS else calls.best_ask


# The best prices in ticks; 0 for an empty side.
cdef struct Quote:
    int64_t bid, ask


cdef inline void _fetch_neighbours(const State* state, const OrderRow* row, uint32_t account) noexcept:
    """Prefetch what an amendment touches: in a large book, the kernel would take these cache misses one by one."""
    fetch_bucket(&state.orders_by_name, names.code_of(state, account, row.cl_ord_id))
    prefetch(&state.orders_by_name.links[slot_of(state, row)])
    prefetch(&order_at(state, row.place.before).place)
    prefetch(&order_at(state, row.place.behind).place)
    prefetch(&order_at(state, row.older).newer)
    prefetch(&order_at(state, row.newer).older)
    prefetch(&row.notional)


cdef Reports _reports_in(bytes answer) noexcept:
    cdef Reports reports
    reports.first = <const Report*> (PyBytes_AsString(answer) + sizeof(AnswerHeader))
    reports.count = max(len(answer) - <Py_ssize_t> sizeof(AnswerHeader), 0) // sizeof(Report)
    return reports


cdef bytes _answer_of(Reports reports, int64_t time):
    header = pack_answer_header(KIND_ORDERS, reports.count, time)
    return header + (<const char*> reports.first)[:reports.count * sizeof(Report)]


# --- arguments -------------------------------------------------------------------------------
# A function that fills a record returns whether its arguments are clearly valid.

# The order that a call refers to: by ``cl_ord_id`` if it is set, or else by ``order_id``.  Only an Order gives
# ``side``.
cdef struct Target:
    int64_t order_id, account, side
    uint64_t cl_ord_id


cdef inline Request _request(uint8_t type) noexcept:
    cdef Request request
    memset(&request, 0, sizeof(Request))
    request.command.type = type
    return request


cdef bint _fill_terms(Request* request, uint8_t ord_type, dict terms) except -1:
    time_in_force = expire_time = None
    for name, value in terms.items():
        if type(name) is not str:
            return False
        if name == "time_in_force":
            time_in_force = value
        elif name == "expire_time":
            expire_time = value
        elif name == "post_only":
            if not _fill_flag(&request.command, POST_ONLY, value):
                return False
        elif name != "self_trade" or not _fill_self_trade(&request.command, value):
            return False
    cdef int64_t lasting = request.command.how >> 4 if expire_time is None else GTC
    if time_in_force is not None:
        lasting = _choice_of(time_in_force, TIMES_IN_FORCE)
    if expire_time is not None:
        request.attributes.type = TERMS
        request.attributes.expire_time = whole_of(expire_time)
        if request.attributes.expire_time < 1 or lasting not in (GTC, GTD):
            return False
        lasting = GTD
    if lasting == UNCLEAR:
        return False
    request.command.how = ord_type | lasting << 4
    return True


cdef inline bint _fill_flag(Command* command, uint8_t flag, value) noexcept:
    if value is True:
        command.flags |= flag
    return value is True or value is False or value is None


cdef bint _fill_self_trade(Command* command, value) except -1:
    cdef int64_t choice = 0 if value is None else _choice_of(value, SELF_TRADES)
    command.flags |= choice * SELF_TRADE
    return choice != UNCLEAR


cdef inline bint _fill_client_id(Command* command, value) except -1:
    if value is None:
        return True
    command.cl_ord_id = _client_id_of(value)
    return command.cl_ord_id != 0


cdef bint _fill_target(Target* target, order, order_id, cl_ord_id, account) except -1:
    if (order is None) + (order_id is None) + (cl_ord_id is None) != 2:
        return False
    memset(target, 0, sizeof(Target))
    if cl_ord_id is not None:
        target.cl_ord_id = _client_id_of(cl_ord_id)
        target.account = _account_of(account)
        return target.cl_ord_id != 0 and target.account != UNCLEAR
    if order is None:
        target.order_id = whole_of(order_id)
        return target.order_id != UNCLEAR
    if type(order) is not Order:
        return False
    target.account = _account_of(read_field(ACCOUNT_FIELD, order))
    side = read_field(SIDE_FIELD, order)
    target.side = BUY if side is NAMED_BUY else SELL if side is NAMED_SELL else UNCLEAR
    target.order_id = whole_of(read_field(ORDER_ID_FIELD, order))
    return target.order_id != UNCLEAR


cdef inline const OrderRow* _row_of(const State* state, const Target* target) noexcept:
    """The order's row, or the empty row 0 if the order is not open."""
    if target.cl_ord_id:
        return order_at(state, names.find_order(state, target.account, target.cl_ord_id))
    return order_at(state, names.find_order_id(state, target.order_id))


cdef uint64_t _client_id_of(value) except? 0:
    """The engine's number for a client id, or 0 if the value is not clearly valid."""
    cdef int64_t whole = whole_of(value)
    if whole != UNCLEAR:
        return whole
    cdef str text = text_of(value)
    return 0 if text is None else number_of(text)


cdef inline int64_t _account_of(value) except? -2:
    cdef int64_t account = whole_of(value)
    return account if account <= <int64_t> UINT32_MAX else UNCLEAR


cdef inline int64_t _side_of(value) except? -2:
    if value is NAMED_BUY:
        return BUY
    if value is NAMED_SELL:
        return SELL
    cdef int64_t number = whole_of(value)
    return number if number in (BUY, SELL) else _choice_of(value, SIDES)


cdef int64_t _choice_of(value, dict choices) except? -2:
    if type(value) is int:
        return choices.get(value, UNCLEAR)
    cdef str word = text_of(value)
    if word is None:
        return choices.get(whole_of(value), UNCLEAR)
    choice = choices.get(word)
    return choices.get(word.lower().replace("_", "-"), UNCLEAR) if choice is None else choice
