# cython: auto_pickle=False
"""The kernel as Python sees it; :class:`matchengine.exchange.books.Books` says what each method does."""

cimport cython
from cpython.bytes cimport PyBytes_AsString, PyBytes_FromStringAndSize
from libc.stdint cimport INT64_MAX, INT64_MIN, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel cimport (
    admin, blocks, book, check, chunks, clone, commands, filing, freeze, holders, invariants, load, names,
    recent_trades, rules, texts, views,
)
from matchengine.exchange.kernel.blocks cimport COUNTED, PLAIN, SIZED, Framing, counted, packed_count
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.pool cimport clear_pool, pool_bytes, reserve_rows, row_at
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *

from bisect import bisect_right
from itertools import chain, islice

from matchengine.exchange import positions, queries
from matchengine.exchange.books import BatchOutcome
from matchengine.exchange.bounds import RULE_UNITS
from matchengine.exchange.types import Unit

cdef enum:
    # Records that are converted or loaded between two pauses.
    PIECE = 1024


@cython.final
cdef class Kernel:
    def __cinit__(self, int level, uint64_t seed, bint is_recorded):
        self.state.level, self.state.is_recorded = level, is_recorded
        open_state(&self.state, seed)
        chunks.open_output(&self.state.reports)
        if is_recorded:
            chunks.open_output(&self.state.full_reports)
            chunks.open_output(&self.state.updates)
        self.reports, self.full_reports, self.updates = [], [], []

    def __dealloc__(self):
        close_state(&self.state)

    # --- batches -----------------------------------------------------------------------------

    def add_texts(self, bytes records not None):
        cdef Py_ssize_t count = texts.count_in(records, len(records))
        if count > 0:
            texts.add(&self.state, records, count)
            texts.forget(&self.state, count)
        return count >= 0

    cdef int run(self, const Command* first, size_t count, int64_t time, Reports* reports) except -1:
        cdef Output* output = &self.state.reports
        self._begin(first, count, time, 0)
        if count or self.state.tasks:
            self._step(INT64_MAX)
            self._forget_changes()
        if self.reports:
            self.joined_reports = b"".join(chunks.take(output, self.reports))
            reports.first = <const Report*> PyBytes_AsString(self.joined_reports)
            reports.count = len(self.joined_reports) // sizeof(Report)
            return 0
        self.joined_reports = None
        reports.first = <const Report*> output.start
        reports.count = (output.end - output.start) // sizeof(Report)
        output.end = output.start
        return 0

    def begin(self, bytes batch not None, int64_t time, uint64_t index):
        if len(batch) % sizeof(Command) != sizeof(BatchHeader):
            raise ValueError(f"batch: {len(batch)} bytes are not a header and whole commands")
        self.batch = batch
        self._begin(_first_command(batch), len(batch) // sizeof(Command), time, index)
        self.state.is_from_operator = (<const BatchHeader*> PyBytes_AsString(batch)).kind == KIND_RULES

    cdef void _begin(self, const Command* first, size_t count, int64_t time, uint64_t index) noexcept:
        cdef State* state = &self.state
        self.batch_end = first + count
        self.notices = ()
        state.time = time
        state.index = index
        state.is_from_operator = state.is_cleared = state.is_unlimited = False
        state.cancel_reason = state.max_cancels = 0
        commands.begin(state)
        # What has come about by time is not in the answer, because the sender has nothing to do with it.
        state.unread = state.unfetched = first
        state.end = first if state.tasks else self.batch_end

    def begin_cleared(self, batch, time, index, clearance):
        self.begin(batch, time, index)
        self.state.is_cleared = True
        self.state.is_unlimited = clearance.is_unlimited
        self.state.worst_price = clearance.worst_price
        self.state.beyond_worst_price = clearance.reason

    def begin_cancel(self, batch, time, index, reason, most):
        self.begin(batch, time, index)
        self.state.cancel_reason = reason
        self.state.max_cancels = most

    def set_frozen(self, uint32_t account, *, bint is_frozen):
        cdef uint32_t slot = names.open_account(&self.state, account)
        account_at(&self.state, slot).is_frozen = is_frozen

    def set_outside_orders(self, uint32_t account, uint32_t count):
        cdef uint32_t slot = names.find_account(&self.state, account)
        if slot:
            account_at(&self.state, slot).outside_orders = count

    def count_message(self, uint32_t account, int64_t time):
        return check.count_message(account_at(&self.state, names.find_account(&self.state, account)), time)

    def step(self, int64_t work):
        return self._step(work)

    cdef bint _step(self, int64_t work) except -1:
        cdef State* state = &self.state
        cdef bint is_done
        state.work = work
        while state.work > 0:
            make_room(state)
            is_done = commands.run(state)
            chunks.close_if_full(&state.reports, self.reports)
            chunks.close_if_full(&state.full_reports, self.full_reports)
            chunks.close_if_full(&state.updates, self.updates)
            if is_done and state.is_expiring:
                self.notices = chunks.take_answer(&state.reports, self.reports, state.time)
                state.is_expiring, state.end = False, self.batch_end
            elif is_done:
                return True
        return False

    def finish(self):
        cdef State* state = &self.state
        cdef list phases = [], sequences = []
        cdef const Change* change
        cdef uint32_t slot
        for slot in range(1, state.pools.phases.used):
            change = <const Change*> row_at(&state.pools.phases, slot)
            phases.append((change.instrument, change.value))
        if state.is_recorded:
            for slot in range(1, state.pools.sequences.used):
                change = <const Change*> row_at(&state.pools.sequences, slot)
                sequences.append((change.instrument, change.value, instrument_at(state, change.instrument).sequence))
        self._forget_changes()
        full_reports = chunks.take(&state.full_reports, self.full_reports)
        updates = chunks.take(&state.updates, self.updates)
        answer = chunks.take_answer(&state.reports, self.reports, state.time)
        return BatchOutcome(answer, self.notices, full_reports, updates, phases, sequences)

    cdef void _forget_changes(self) noexcept:
        cdef State* state = &self.state
        cdef const Change* change
        cdef uint32_t slot
        for slot in range(1, state.pools.sequences.used):
            change = <const Change*> row_at(&state.pools.sequences, slot)
            instrument_at(state, change.instrument).is_reported = False
        clear_pool(&state.pools.phases)
        clear_pool(&state.pools.sequences)

    def has_anonymous(self):
        return self.state.anonymous_instruments != 0

    def own_reports(self, bytes reports not None, size_t start, granted):
        cdef const Command* command = _first_command(self.batch)
        cdef uint32_t passed = 0
        cdef const Report* record = <const Report*> (PyBytes_AsString(reports) + start)
        cdef bytes own = PyBytes_FromStringAndSize(NULL, len(reports) - start)
        cdef Output output = Output(PyBytes_AsString(own), PyBytes_AsString(own))
        for record in record[:len(own) // sizeof(Report)]:
            while command.type == TERMS or passed < record.command:
                passed, command = passed + (command.type != TERMS), command + 1
            # A rejection may name any instrument, but it has the account of its command.
            if record.account == command.account or (
                not instrument_at(&self.state, record.instrument).rules[ANONYMOUS]
                and _is_granted(granted, record.account)
            ):
                (<Report*> extend(&output, sizeof(Report)))[0] = record[0]
        return own[:output.end - output.start]

    # --- instruments and levels --------------------------------------------------------------

    def open_book(self, uint32_t predecessor):
        admin.open_book(&self.state, predecessor)

    def delist(self, uint32_t instrument):
        rules.delist(&self.state, names.instrument(&self.state, instrument))

    def replace_instrument(self, uint32_t old, units, int64_t time):
        cdef State* state = &self.state
        cdef uint32_t slot, new = state.pools.instruments.used
        ratios = list(zip(*units))
        converted = {rule: admin.exact(self.rule(old, rule), ratios[unit]) for rule, unit in RULE_UNITS.items()}
        steps = [[admin.exact(each, ratios[Unit.TICKS]) for each in step] for step in self.price_steps(old)]
        if min(chain(converted.values(), *steps)) < 0:
            return False
        # Each position has to fit before any of them changes.
        for is_changing in (False, True):
            slot, count = instrument_at(state, old).newest_position, 0
            while slot:
                position = positions.converted(_position_of(position_at(state, slot)), units, state.level)
                if position is None:
                    return False
                if is_changing:
                    admin.set_position(state, slot, position)
                    names.move_position(state, slot, new)
                slot, count = position_at(state, slot).older_in_instrument, count + 1
                if not count % PIECE:
                    yield
        admin.replace(state, old, converted, steps, ratios[Unit.TICKS], ratios[Unit.LOTS], time)
        return True

    def take_positions(self, uint32_t number, size_t most):
        cdef Instrument* instrument = names.instrument(&self.state, number)
        cdef const Position* row
        cdef list taken = []
        while instrument.newest_position and <size_t> len(taken) < most:
            row = position_at(&self.state, instrument.newest_position)
            taken.append((account_at(&self.state, row.account).number, _position_of(row)))
            names.drop_newest_position(&self.state, instrument)
        return taken

    def set_recent_trades(self, uint32_t number, trades):
        cdef Instrument* instrument = names.instrument(&self.state, number)
        reserve_rows(&self.state.pools.trades, len(trades))
        while instrument.trade_count:
            recent_trades.drop_oldest(&self.state, instrument)
        for trade_id, price, quantity in trades:
            recent_trades.add(&self.state, instrument, trade_id, price, quantity)

    def raise_level(self, int level, int64_t time):
        admin.raise_level(&self.state, level, time)

    def end_day_at(self, uint32_t number, int64_t time, *, bint is_close):
        cdef Instrument* instrument = names.instrument(&self.state, number)
        instrument.is_closing = is_close
        rules.set_rule(&self.state, instrument, DAY_END, time)

    def turn_back(self, int64_t time, int64_t by):
        cdef State* state = &self.state
        cdef uint32_t slot, number
        admin.turn_back(state, time, by)
        for number, (slot, time) in enumerate(admin.earlier_timers(state, by), 1):
            make_room(state)
            book.set_timer(state, slot, time)
            if not number % PIECE:
                yield

    # --- money -------------------------------------------------------------------------------

    def set_assets(self, uint32_t instrument, assets):
        admin.set_assets(&self.state, instrument, assets)

    def assets(self, uint32_t instrument):
        fields = views.instrument_assets(&self.state, instrument)
        return fields and queries.InstrumentAssets(*fields)

    def balance(self, uint32_t account, uint32_t asset):
        cdef uint32_t slot = names.find_balance(&self.state, names.find_account(&self.state, account), asset)
        cdef const Balance* balance = balance_at(&self.state, slot)
        return queries.Balance(integer_of(balance.free), integer_of(balance.locked))

    def held_assets(self, uint32_t account):
        return views.held_assets(&self.state, account)

    def holders(self, uint32_t asset, uint32_t first, size_t most):
        return holders.page(&self.state, asset, first, most)

    def release_balances(self, uint32_t asset):
        names.release_asset(&self.state, asset)

    def all_balances(self):
        cdef const Balance* balance
        cdef uint32_t slot
        for slot in range(1, self.state.pools.balances.used):
            balance = balance_at(&self.state, slot)
            amounts = integer_of(balance.free), integer_of(balance.locked), integer_of(balance.reserved)
            yield account_at(&self.state, balance.account).number, balance.asset, *amounts

    def post(self, uint32_t account, uint32_t asset, free_change, reserved_change):
        admin.post(&self.state, account, asset, free_change, reserved_change)

    def next_sequence(self, uint32_t number):
        cdef Account* account = names.listed_account(&self.state, names.open_account(&self.state, number))
        account.sequence += 1
        return account.sequence

    def lend_order_id(self):
        self.state.last_order_id += 1
        return self.state.last_order_id

    def lend_trade_id(self):
        self.state.last_trade_id += 1
        return self.state.last_trade_id

    def account_count(self):
        return self.state.listed_accounts

    def has_room_for(self, uint32_t account):
        return not check.is_one_too_many(&self.state, names.find_account(&self.state, account))

    def has_room_for_all(self, accounts):
        new = 0
        for account in accounts:
            if not account_at(&self.state, names.find_account(&self.state, account)).rank:
                new += 1
        return not new or self.state.listed_accounts + new <= MAX_ACCOUNTS

    def unbook(self, uint32_t account, uint32_t instrument, side, lots, notional, exact_fee, quote_fee, base_fee):
        cdef uint32_t slot = names.find_position(&self.state, names.find_account(&self.state, account), instrument)
        if slot:
            old = _position_of(position_at(&self.state, slot))
            new = positions.unbooked(old, side, lots, notional, exact_fee, quote_fee, base_fee)
            admin.set_position(&self.state, slot, new)

    # --- the state as a whole ----------------------------------------------------------------

    def freeze(self, int64_t time):
        cdef FrozenKernel frozen = FrozenKernel.__new__(FrozenKernel)
        freeze.copy_state(&frozen.state, &self.state)
        frozen.state.time = time
        return frozen

    def clone(self):
        cdef Kernel twin = Kernel(self.state.level, 0, self.state.is_recorded)
        clone.fill(&twin.state, &self.state)
        return twin

    def bytes_to_copy(self):
        return sum([pool_bytes(pool_at(&self.state, number)) for number in range(frozen_pool_count())])

    def load_accounts(self, reader):
        cdef State* state = &self.state
        state.last_order_id, state.last_trade_id = reader.last_order_id, reader.last_trade_id
        for number, (sequence, last_price, trades) in enumerate(reader.books(), 1):
            admin.add_instrument(state)
            names.instrument(state, number).sequence, names.instrument(state, number).last_price = sequence, last_price
            self.set_recent_trades(number, trades)
            if not number % PIECE:
                yield
        for number, day in reader.statistics.items():
            names.instrument(state, number).statistics = Statistics(
                reader.time // A_DAY, day.open, day.high, day.low, day.volume
            )
        yield from islice(self._load_settings(reader), PIECE, None, PIECE)
        for block in reader.client_ids():
            load.client_ids(state, block)
            yield
        for number, assets in reader.instrument_assets():
            self.set_assets(number, assets)
        load.check_fees(state)
        for count, balance in enumerate(reader.balances(), 1):
            self.post(*balance)
            if not count % PIECE:
                yield

    def _load_settings(self, reader):
        """Yields after each record."""
        cdef State* state = &self.state
        cdef uint32_t slot
        for number, sequence in reader.accounts():
            slot = names.open_account(state, number)
            names.listed_account(state, slot).sequence = sequence
            yield
        for number, rule, value in reader.rules():
            load.rule(state, number, rule, value)
            yield
        load.complete_rules(state)
        for number, time in reader.timers():
            book.set_timer(state, names.open_account(state, number), time)
            yield
        for number, limit, value in reader.limits():
            slot = names.open_account(state, number)
            names.account_limit(account_at(state, slot), limit)[0] = value
            yield
        for number, instrument, position in reader.positions():
            slot = names.add_position(state, names.open_account(state, number), instrument)
            admin.set_position(state, slot, position)
            position_at(state, slot).is_complete = True
            yield

    def load_orders(self, reader):
        cdef State* state = &self.state
        cdef load.Previous previous = load.Previous(0, 0, False)
        cdef size_t at
        for number, start, step in reader.steps():
            make_room(state)
            rules.add_step(state, names.instrument(state, number), start, step)
        state.last_turn = reader.turn()
        for block in reader.unseen():
            load.hidden_orders(state, block)
            yield
        legs = {}
        for is_stop, read in ((False, reader.orders), (True, reader.stops)):
            last = 0
            for number, orders, terms in read():
                if number != last:
                    last, previous = number, load.Previous(0, INT64_MIN, False)
                load.queued_orders(state, number, is_stop, orders, terms, &previous, legs)
                yield
        for at, (order_id, leg_id) in enumerate(legs.items(), 1):
            load.pair_legs(state, order_id, leg_id, legs.get(leg_id) == order_id)
            if not at % PIECE:
                yield
        load.check_balances(state)
        previous = load.Previous(0, 0, False)
        for block in reader.endings():
            load.endings(state, block, &previous)
            yield
        for block in reader.trails():
            load.trails(state, block)
            yield
        if state.level < RECORDED_ORDERS:
            load.describe_all(state, reader.time)
            return
        previous.order_id, count = 0, 0
        for block in reader.recorded():
            count += load.recorded_orders(state, block, &previous)
            yield
        if count != state.pools.orders.count:
            raise ValueError(f"snapshot: {count} of {state.pools.orders.count} open orders are recorded")

    def check(self):
        invariants.check_all(&self.state)

    # --- queries -----------------------------------------------------------------------------

    def totals(self):
        return self.state.pools.orders.count, self.state.last_order_id, self.state.last_trade_id

    def reasons(self):
        return {reason: count for reason, count in enumerate(self.state.reasons) if count}

    def next_end(self):
        return commands.next_end(&self.state)

    def levels(self, uint32_t instrument, uint8_t side, int64_t after, most):
        return views.levels(&self.state, instrument, side, after, most)

    def price_level(self, uint32_t instrument, uint8_t side, int64_t price):
        return views.price_level(&self.state, instrument, side, price)

    def order_ids_at(self, uint32_t instrument, uint8_t side, int64_t price):
        return views.order_ids_at(&self.state, instrument, side, price)

    def queue(self, uint32_t instrument, uint8_t side, uint64_t after, size_t most):
        return views.queue(&self.state, instrument, side, after, most)

    def auction_result(self, uint32_t number):
        return queries.AuctionResult(*views.auction_result(&self.state, number))

    def has_orders(self, uint32_t number):
        return views.has_orders(&self.state, number)

    def may_trade_at_opening(self, uint32_t number):
        return views.may_trade_at_opening(&self.state, number)

    def book_sequence(self, uint32_t instrument):
        return names.instrument(&self.state, instrument).sequence

    def last_price(self, uint32_t instrument):
        return names.instrument(&self.state, instrument).last_price

    def recent_trades(self, uint32_t instrument):
        return recent_trades.listed(&self.state, names.instrument(&self.state, instrument))

    def rule(self, uint32_t instrument, size_t rule):
        return names.instrument(&self.state, instrument).rules[rule] if rule < RULES else 0

    def price_steps(self, uint32_t number):
        cdef const TickTable* table = tick_table_of(&self.state, names.instrument(&self.state, number))
        return [(table.steps[at].start, table.steps[at].step) for at in range(table.count)]

    def day_statistics(self, uint32_t instrument, int64_t time):
        cdef Statistics today = rules.statistics_at(&self.state, names.instrument(&self.state, instrument), time)
        return queries.DaySummary(today.open, today.high, today.low, today.volume)

    def order_id(self, uint32_t account, uint64_t cl_ord_id):
        return order_at(&self.state, names.find_order(&self.state, account, cl_ord_id)).order_id

    def order_count(self, uint32_t account):
        return account_at(&self.state, names.find_account(&self.state, account)).open_orders

    def order_ids(self, uint32_t account):
        return views.order_ids(&self.state, account)

    def order_page(self, uint32_t account, uint32_t instrument, uint64_t after, size_t most):
        return filing.page(&self.state, names.find_account(&self.state, account), instrument, after, most)

    def unsorted_orders(self, uint32_t account):
        return filing.unfiled_count(&self.state, names.find_account(&self.state, account))

    def order(self, uint64_t order_id, int64_t time):
        fields = views.open_order(&self.state, order_id, time)
        return fields and queries.OpenOrder(*fields)

    def order_status(self, uint64_t order_id, uint64_t index):
        return views.order_status(&self.state, order_id, index)

    def text(self, uint32_t account, uint64_t number):
        cdef const Text* text = texts.find(&self.state, account, number)
        return text.characters[:text.size].decode("ascii")

    def account_sequence(self, uint32_t account):
        return account_at(&self.state, names.find_account(&self.state, account)).sequence

    def limit(self, uint32_t account, int limit):
        return names.limit_value(account_at(&self.state, names.find_account(&self.state, account)), limit)

    def highest_fees(self, uint32_t account, skipped):
        return views.highest_fees(&self.state, account, skipped)

    def has_positions(self, uint32_t instrument):
        return names.instrument(&self.state, instrument).newest_position != 0

    def position_instruments(self, uint32_t account):
        return views.position_instruments(&self.state, account)

    def position(self, uint32_t account, uint32_t instrument):
        cdef uint32_t slot = names.find_position(&self.state, names.find_account(&self.state, account), instrument)
        return _position_of(position_at(&self.state, slot)) if slot else None


cdef inline const Command* _first_command(bytes batch) noexcept:
    return <const Command*> (PyBytes_AsString(batch) + sizeof(BatchHeader))


cdef bint _is_granted(granted, uint32_t account) except -1:
    if granted is None:
        return True
    at = bisect_right(granted, (account, INT64_MAX))
    return at > 0 and account <= granted[at - 1][1]


cdef object _position_of(const Position* row):
    return queries.Position(*views.position(row))


# --- snapshots -------------------------------------------------------------------------------

@cython.final
cdef class FrozenKernel:
    """See :class:`matchengine.exchange.books.FrozenBooks`."""

    cdef State state

    def __dealloc__(self):
        close_state(&self.state)

    def statistics(self):
        return b"".join(self._list(freeze.statistics, freeze.next_instrument(&self.state, 0), PLAIN))

    def accounts(self):
        cdef State* state = &self.state
        cdef uint32_t instrument = freeze.next_instrument(state, 0), timer = best_level(state, &state.timers).first
        yield from self._list(freeze.sequences, instrument, PLAIN)
        yield packed_count(state.listed_accounts)
        yield from self._list(freeze.accounts, state.first_listed, PLAIN)
        yield from counted(self._list(freeze.rules, instrument, PLAIN), sizeof(SavedSetting))
        yield from counted(self._list(freeze.timers, timer, PLAIN), sizeof(SavedAccount))
        yield from counted(self._list(freeze.limits, state.first_listed, PLAIN), sizeof(SavedSetting))
        yield packed_count(state.pools.positions.count)
        yield from self._list(freeze.positions, state.first_position, PLAIN)
        yield from self._list(freeze.texts, state.oldest_text, SIZED)
        if state.level >= BALANCES:
            yield from counted(self._list(freeze.assets, instrument, PLAIN), sizeof(SavedAssets))
            yield from counted(self._list(freeze.balances, freeze.sort_balances(state), PLAIN), sizeof(SavedBalance))

    def orders(self):
        cdef State* state = &self.state
        numbers = range(1, state.pools.instruments.used)
        yield from counted(self._list(freeze.steps, freeze.next_instrument(state, 0), PLAIN), sizeof(SavedStep))
        yield (<char*> &state.last_turn)[:sizeof(int64_t)]
        yield from self._list(freeze.hidden_orders, freeze.first_hidden(state, 0), COUNTED)
        for kind in (DISPLAYED, WAITING):
            for number in numbers:
                first = book.first_of(state, instrument_at(state, number), kind, 0)
                yield from self._list(freeze.orders, first, COUNTED)
        yield from self._list(freeze.endings, best_level(state, &state.endings).first, COUNTED)
        for number in numbers:
            yield from self._list(freeze.trails, freeze.first_trail(state, number, BUY), COUNTED)

    def recorded(self):
        if self.state.level >= RECORDED_ORDERS:
            yield from self._list(freeze.recorded, freeze.sort_by_id(&self.state), SIZED)

    cdef Blocks _list(self, freeze.Writer writer, uint32_t slot, Framing framing):
        cdef Blocks found = Blocks.__new__(Blocks)
        found.frozen, found.cursor = self, blocks.Cursor(writer, slot, framing, False)
        return found


@cython.final
cdef class Blocks:
    """The blocks of one list of a snapshot."""

    cdef FrozenKernel frozen
    cdef blocks.Cursor cursor

    def __iter__(self):
        return self

    def __next__(self):
        block = blocks.next_block(&self.frozen.state, &self.cursor)
        if block is None:
            raise StopIteration
        return block
