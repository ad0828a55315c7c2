# cython: auto_pickle=False
"""The kernel as Python sees it; :class:`matchengine.exchange.books.Books` says what each method does."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport INT64_MAX, INT64_MIN, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy

from matchengine.exchange.kernel cimport (
    auction_price, book, check, commands, freeze, invariants, load, names, pegs, report, rules, texts, triggers,
)
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.ladder cimport Level, find_level, level_at, next_member
from matchengine.exchange.kernel.pool cimport Pool, clear_pool, pool_bytes, resized, row_at, take_blank_row
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *

from bisect import bisect_right
from itertools import chain, islice

from matchengine.exchange import positions, queries
from matchengine.exchange.books import BatchOutcome
from matchengine.exchange.bounds import RULE_UNITS
from matchengine.exchange.types import Unit

cdef enum:
    CHUNK_BYTES = 1 << 20
    # What the units of work between two looks at a chunk may write.
    CHUNK_MARGIN = UNITS * RECORDS_PER_UNIT * MAX_FULL_BYTES
    BLOCK_RECORDS = 4096
    # Records that are converted or loaded between two pauses.
    PIECE = 1024

cdef tuple FEES = (MAKER_FEE, TAKER_FEE)


@cython.final
cdef class Kernel:
    cdef State state
    # The batch under way, and the chunks that it has filled.
    cdef bytes batch
    cdef list reports, full_reports, updates
    cdef tuple notices

    def __cinit__(self, int level, uint64_t seed, bint is_recorded):
        self.state.level, self.state.is_recorded = level, is_recorded
        open_state(&self.state, seed)
        _open_output(&self.state.reports)
        if is_recorded:
            _open_output(&self.state.full_reports)
            _open_output(&self.state.updates)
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

    def begin(self, bytes batch not None, int64_t time, uint64_t index):
        cdef State* state = &self.state
        if len(batch) % sizeof(Command) != sizeof(BatchHeader):
            raise ValueError(f"batch: {len(batch)} bytes are not a header and whole commands")
        self.batch, self.notices, state.time, state.index = batch, (), time, index
        state.is_from_operator = (<const BatchHeader*> PyBytes_AS_STRING(batch)).kind == KIND_RULES
        commands.begin(state)
        # What has come about by time is not in the answer, because the sender has nothing to do with it.
        state.unread = state.unfetched = _first_command(batch)
        state.end = state.unread if state.tasks else _end_of(batch)

    def step(self, int64_t work):
        cdef State* state = &self.state
        cdef bint is_done
        state.work = work
        while state.work > 0:
            make_room(state)
            is_done = commands.run(state)
            _close_chunk(&state.reports, self.reports, CHUNK_BYTES - CHUNK_MARGIN)
            _close_chunk(&state.full_reports, self.full_reports, CHUNK_BYTES - CHUNK_MARGIN)
            _close_chunk(&state.updates, self.updates, CHUNK_BYTES - CHUNK_MARGIN)
            if is_done and state.is_expiring:
                self.notices, state.is_expiring, state.end = self._answer(), False, _end_of(self.batch)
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
        for slot in range(1, state.pools.sequences.used):
            change = <const Change*> row_at(&state.pools.sequences, slot)
            instrument_at(state, change.instrument).is_reported = False
            if state.is_recorded:
                sequences.append((change.instrument, change.value, instrument_at(state, change.instrument).sequence))
        clear_pool(&state.pools.phases)
        clear_pool(&state.pools.sequences)
        full_reports, updates = _take(&state.full_reports, self.full_reports), _take(&state.updates, self.updates)
        return BatchOutcome(self._answer(), self.notices, full_reports, updates, phases, sequences)

    cdef tuple _answer(self):
        cdef Output* output = &self.state.reports
        cdef size_t size = output.end - output.start, total = size
        for chunk in self.reports:
            total += len(chunk)
        cdef uint32_t count = total // sizeof(Report)
        cdef AnswerHeader header = AnswerHeader(BatchHeader(VERSION, KIND_ORDERS, 0, count), self.state.time)
        if self.reports:
            return ((<char*> &header)[:sizeof(header)], *_take(output, self.reports))
        cdef bytes answer = PyBytes_FromStringAndSize(NULL, sizeof(header) + size)
        memcpy(PyBytes_AS_STRING(answer), &header, sizeof(header))
        memcpy(PyBytes_AS_STRING(answer) + sizeof(header), output.start, size)
        output.end = output.start
        return (answer,)

    def has_anonymous(self):
        return self.state.anonymous_instruments != 0

    def own_reports(self, bytes reports not None, size_t start, granted):
        cdef const Command* command = _first_command(self.batch)
        cdef uint32_t passed = 0
        cdef const Report* record = <const Report*> (PyBytes_AS_STRING(reports) + start)
        cdef bytes own = PyBytes_FromStringAndSize(NULL, len(reports) - start)
        cdef Output output = Output(PyBytes_AS_STRING(own), PyBytes_AS_STRING(own))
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
        make_room(&self.state)
        cdef uint32_t number = take_blank_row(&self.state.pools.instruments)
        instrument_at(&self.state, number).number = number
        if predecessor:
            instrument_at(&self.state, number).sequence = self._instrument(predecessor).sequence

    def delist(self, uint32_t instrument):
        rules.delist(&self.state, self._instrument(instrument))

    def replace_instrument(self, uint32_t old, units, int64_t time):
        cdef State* state = &self.state
        cdef uint32_t slot, new = state.pools.instruments.used
        converted = {rule: _exact(self.rule(old, rule), unit, units) for rule, unit in RULE_UNITS.items()}
        steps = [[_exact(each, Unit.TICKS, units) for each in step] for step in self.price_steps(old)]
        if min(chain(converted.values(), *steps)) < 0:
            return False
        # Each position has to fit before any of them changes.
        for is_changing in (False, True):
            for slot in range(1, state.pools.positions.used):
                if position_at(state, slot).instrument == old:
                    position = positions.converted(_position_of(position_at(state, slot)), units, state.level)
                    if position is None:
                        return False
                    if is_changing:
                        _set_position(position_at(state, slot), position)
                        names.move_position(state, slot, new)
                if not slot % PIECE:
                    yield
        self.open_book(old)
        for rule in range(RULES):
            rules.set_rule(state, instrument_at(state, new), rule, converted.get(rule, self.rule(old, rule)))
        for start, step in steps:
            rules.add_step(instrument_at(state, new), start, step)
        day = self.day_statistics(old, time)
        prices = [_near(price, Unit.TICKS, units) for price in (day.open, day.high, day.low, self.last_price(old))]
        instrument_at(state, new).last_price = prices[3]
        instrument_at(state, new).statistics = Statistics(
            time // A_DAY, prices[0], prices[1], prices[2], _near(day.volume, Unit.LOTS, units)
        )
        self.delist(old)
        return True

    def raise_level(self, int level, int64_t time):
        cdef State* state = &self.state
        cdef uint32_t number
        cdef int before = state.level
        # Nodes know more or less of the open orders, depending on their last restore.  From now on all know the same.
        if before < RECORDED_ORDERS <= level:
            load.describe_all(state, time)
        if before < TRADING_DAYS <= level:
            self._renew_statistics(time, time)
        state.level, state.time = level, time
        if before < TRADING_DAYS <= level:
            for number in range(1, state.pools.instruments.used):
                rules.plan_day_end(state, instrument_at(state, number))

    def end_day_at(self, uint32_t number, int64_t time, *, bint is_close):
        cdef Instrument* instrument = self._instrument(number)
        instrument.is_closing = is_close
        rules.set_rule(&self.state, instrument, DAY_END, time)

    def turn_back(self, int64_t time, int64_t by):
        cdef State* state = &self.state
        cdef Instrument* instrument
        cdef uint32_t slot = best_level(state, &state.timers).first, number
        state.time = time
        self._renew_statistics(time + by, time)
        for number in range(1, state.pools.instruments.used):
            instrument = instrument_at(state, number)
            if instrument.rules[AUCTION_END]:
                instrument.rules[AUCTION_END] = max(instrument.rules[AUCTION_END] - by, 1)
            rules.plan(state, instrument)
        timers = []
        while slot:
            timers.append((entry_at(state, slot).subject, max(book.key_of_entry(state, slot) - by, 1)))
            slot = next_member(&state.pools.ladders, &entry_at(state, slot).place)
        for number, (slot, time) in enumerate(timers, 1):
            make_room(state)
            book.set_timer(state, slot, time)
            if not number % PIECE:
                yield

    cdef void _renew_statistics(self, int64_t time, int64_t now) noexcept:
        cdef uint32_t number
        for number in range(1, self.state.pools.instruments.used):
            rules.renew_statistics(&self.state, instrument_at(&self.state, number), time, now)

    # --- money -------------------------------------------------------------------------------

    def set_assets(self, uint32_t instrument, assets):
        cdef uint32_t fee_account = self._account(assets.fee_account)
        names.listed_account(&self.state, fee_account)
        self._instrument(instrument).assets = Assets(
            assets.base, assets.quote, fee_account, assets.is_fee_received, assets.max_fee,
            _sum(assets.base_per_lot).low, _sum(assets.quote_per_amount).low,
        )

    def assets(self, uint32_t instrument):
        cdef const Assets* assets = &self._instrument(instrument).assets
        if not assets.base:
            return None
        return queries.InstrumentAssets(
            assets.base, assets.quote, integer_of(assets.base_per_lot), integer_of(assets.quote_per_amount),
            assets.is_fee_received, assets.max_fee, account_at(&self.state, assets.fee_account).number,
        )

    def balance(self, uint32_t account, uint32_t asset):
        cdef uint32_t slot = names.find_balance(&self.state, names.find_account(&self.state, account), asset)
        cdef const Balance* balance = balance_at(&self.state, slot)
        return queries.Balance(integer_of(balance.free), integer_of(balance.locked))

    def all_balances(self):
        cdef const Balance* balance
        cdef uint32_t slot
        for slot in range(1, self.state.pools.balances.used):
            balance = balance_at(&self.state, slot)
            amounts = integer_of(balance.free), integer_of(balance.locked), integer_of(balance.reserved)
            yield account_at(&self.state, balance.account).number, balance.asset, *amounts

    def post(self, uint32_t account, uint32_t asset, free_change, reserved_change):
        cdef uint32_t slot = names.add_balance(&self.state, self._account(account), asset)
        cdef uint128_t free = _sum(free_change).low, reserved = _sum(reserved_change).low
        cdef Balance* balance = balance_at(&self.state, slot)
        balance.free += free
        balance.reserved += reserved
        balance.locked += reserved

    def next_sequence(self, uint32_t number):
        cdef Account* account = names.listed_account(&self.state, self._account(number))
        account.sequence += 1
        return account.sequence

    def has_room_for(self, uint32_t account):
        return not check.is_one_too_many(&self.state, names.find_account(&self.state, account))

    def unbook(self, uint32_t account, uint32_t instrument, side, lots, notional, exact_fee, quote_fee):
        cdef uint32_t slot = names.find_position(&self.state, names.find_account(&self.state, account), instrument)
        if slot:
            old = _position_of(position_at(&self.state, slot))
            new = positions.unbooked(old, side, lots, notional, exact_fee, quote_fee)
            _set_position(position_at(&self.state, slot), new)

    # --- the state as a whole ----------------------------------------------------------------

    def freeze(self, int64_t time):
        cdef FrozenKernel frozen = FrozenKernel.__new__(FrozenKernel)
        freeze.copy_state(&frozen.state, &self.state)
        frozen.state.time = time
        return frozen

    def bytes_to_copy(self):
        return sum([pool_bytes(pool_at(&self.state, number)) for number in range(pool_count())])

    def load_accounts(self, reader):
        cdef State* state = &self.state
        state.last_order_id, state.last_trade_id = reader.last_order_id, reader.last_trade_id
        for number, (sequence, last_price) in enumerate(reader.books(), 1):
            self.open_book(0)
            self._instrument(number).sequence, self._instrument(number).last_price = sequence, last_price
        for number, day in reader.statistics.items():
            self._instrument(number).statistics = Statistics(
                reader.time // A_DAY, day.open, day.high, day.low, day.volume
            )
        yield from islice(self._load_settings(reader), PIECE, None, PIECE)
        for block in reader.client_ids():
            count, before = texts.count_in(block, len(block)), state.pools.texts.count
            texts.add(state, block, max(count, 0))
            if state.pools.texts.count != before + count:
                raise ValueError("snapshot: a block has an invalid or repeated client id")
            yield
        for number, assets in reader.instrument_assets():
            self.set_assets(number, assets)
        for number in range(1, state.pools.instruments.used):
            if not all([check.fits_assets(self._instrument(number), fee, self.rule(number, fee)) for fee in FEES]):
                raise ValueError(f"snapshot: the fees of instrument {number} do not fit its assets")
        for count, balance in enumerate(reader.balances(), 1):
            self.post(*balance)
            if not count % PIECE:
                yield

    def _load_settings(self, reader):
        """Yields behind each record."""
        cdef State* state = &self.state
        cdef uint32_t slot
        for number, sequence in reader.accounts():
            slot = self._account(number)
            names.listed_account(state, slot).sequence = sequence
            yield
        for number, rule, value in reader.rules():
            rules.set_rule(state, self._instrument(number), rule, value)
            yield
        for number, time in reader.timers():
            book.set_timer(state, self._account(number), time)
            yield
        for number, limit, value in reader.limits():
            slot = self._account(number)
            names.account_limit(account_at(state, slot), limit)[0] = value
            yield
        for number, instrument, position in reader.positions():
            slot = names.add_position(state, self._account(number), instrument)
            _set_position(position_at(state, slot), position)
            position_at(state, slot).is_complete = True
            yield

    def load_orders(self, reader):
        cdef State* state = &self.state
        cdef load.Previous previous = load.Previous(0, 0, False)
        cdef size_t at, size = freeze.rounded_size_at(state, sizeof(SavedHiddenOrder), 1)
        cdef SavedHiddenOrder hidden
        hidden.marks, hidden.fee_rounding = 0, PER_LOT
        for number, start, step in reader.steps():
            rules.add_step(self._instrument(number), start, step)
        state.last_turn = reader.turn()
        for block in reader.unseen():
            for at in range(len(block) // size):
                memcpy(&hidden, <char*> block + at * size, size)
                load.hidden_order(state, &hidden)
            yield
        legs = {}
        for is_stop, blocks in ((False, reader.orders), (True, reader.stops)):
            last = 0
            for number, orders, terms in blocks():
                if number != last:
                    last, previous = number, load.Previous(0, INT64_MIN, False)
                self._load_block(number, is_stop, orders, terms, &previous, legs)
                yield
        for at, (order_id, leg_id) in enumerate(legs.items(), 1):
            load.pair_legs(state, order_id, leg_id, legs.get(leg_id) == order_id)
            if not at % PIECE:
                yield
        for at in range(1, state.pools.balances.used):
            if balance_at(state, at).free + balance_at(state, at).locked >= MAX_AMOUNT_UNITS:
                raise ValueError("snapshot: a balance is more than there can be")
        previous = load.Previous(0, 0, False)
        for block in reader.endings():
            for at in range(len(block) // sizeof(SavedEnding)):
                load.ending(state, <const SavedEnding*> <char*> block + at, &previous)
            yield
        for block in reader.trails():
            for at in range(len(block) // sizeof(SavedTrail)):
                load.trail(state, <const SavedTrail*> <char*> block + at)
            yield
        if state.level < RECORDED_ORDERS:
            load.describe_all(state, reader.time)
            return
        previous.order_id, count = 0, 0
        for block in reader.recorded():
            at = 0
            while at < <size_t> len(block):
                at += load.recorded(state, <char*> block + at, len(block) - at, &previous)
                count += 1
            yield
        if count != state.pools.orders.count:
            raise ValueError(f"snapshot: {count} of {state.pools.orders.count} open orders are recorded")

    cdef int _load_block(
        self, uint32_t number, bint is_stop, bytes orders, bytes all_terms, load.Previous* previous, dict legs
    ) except -1:
        cdef size_t size = freeze.rounded_size_at(&self.state, sizeof(SavedOrder), 1), at, taken = 0
        cdef size_t terms_size = freeze.size_at(&self.state, sizeof(SavedTerms), sizeof(int64_t))
        cdef SavedOrder saved
        cdef SavedTerms terms
        saved.marks, saved.fee_rounding, terms.hold_price = 0, PER_LOT, 0
        for at in range(len(orders) // size):
            memcpy(&saved, <char*> orders + at * size, size)
            # The sign says that it has terms.
            if saved.cum < 0:
                if taken + terms_size > <size_t> len(all_terms):
                    load.refuse(saved.order_id, "lacks its terms")
                memcpy(&terms, <char*> all_terms + taken, terms_size)
                taken += terms_size
                if terms.oco_leg:
                    legs[saved.order_id] = terms.oco_leg
            load.queued_order(&self.state, number, is_stop, &saved, &terms if saved.cum < 0 else NULL, previous)
        if taken != <size_t> len(all_terms):
            raise ValueError("snapshot: there are more terms than orders with terms")
        return 0

    def check(self):
        invariants.check_all(&self.state)

    cdef Instrument* _instrument(self, uint32_t number) except NULL:
        if not 0 < number < self.state.pools.instruments.used:
            raise KeyError(number)
        return instrument_at(&self.state, number)

    cdef uint32_t _account(self, uint32_t number) except 0:
        """The slot of an account, with room for what belongs to it."""
        make_room(&self.state)
        return names.add_account(&self.state, number)

    # --- queries -----------------------------------------------------------------------------

    def totals(self):
        return self.state.pools.orders.count, self.state.last_order_id, self.state.last_trade_id

    def reasons(self):
        return {reason: count for reason, count in enumerate(self.state.reasons) if count}

    def next_end(self):
        return commands.next_end(&self.state)

    def levels(self, uint32_t instrument, uint8_t side, int64_t after, most):
        cdef const Level* level = self._level(instrument, side, after)
        cdef uint32_t slot = level.worse if after else self._instrument(instrument).book[side].best
        cdef list found = []
        while slot and len(found) < most:
            level = level_at(&self.state.pools.ladders, slot)
            found.append((key_of(side, level.key), integer_of(level.shown), level.count))
            slot = level.worse
        return found

    def price_level(self, uint32_t instrument, uint8_t side, int64_t price):
        cdef const Level* level = self._level(instrument, side, price)
        return integer_of(level.shown), level.count

    cdef const Level* _level(self, uint32_t instrument, uint8_t side, int64_t price) except NULL:
        """Row 0 if there is none."""
        if not BUY <= side <= SELL:
            raise KeyError(side)
        cdef const Ladder* ladder = &self._instrument(instrument).book[side]
        return level_at(&self.state.pools.ladders, find_level(&self.state.pools.ladders, ladder, key_of(side, price)))

    def queue(self, uint32_t instrument, uint8_t side, uint64_t after, size_t most):
        cdef State* state = &self.state
        cdef uint32_t slot = best_level(state, &self._instrument(instrument).book[side]).first
        if after:
            slot = next_member(&state.pools.ladders, &order_at(state, names.find_order_id(state, after)).place)
        cdef bytes found = PyBytes_FromStringAndSize(NULL, min(most, state.pools.orders.count) * sizeof(BookUpdate))
        cdef BookUpdate* updates = <BookUpdate*> PyBytes_AS_STRING(found)
        cdef size_t count = 0
        while slot and count < most:
            updates[count] = report.update_of(order_at(state, slot), ADDED, order_at(state, slot).shown)
            count, slot = count + 1, next_member(&state.pools.ladders, &order_at(state, slot).place)
        return found[:count * sizeof(BookUpdate)]

    def auction_result(self, uint32_t number):
        cdef const Instrument* instrument = self._instrument(number)
        cdef AuctionPrice found
        cdef size_t count = 0
        auction_price.begin_price(&self.state, instrument, &found)
        while not auction_price.find_price(&self.state, instrument, &found):
            count += 1
            let_others_run(count)
        volume, surplus = integer_of(found.volume), integer_of(found.surplus)
        return queries.AuctionResult(found.price, volume, surplus, found.surplus_side)

    def has_orders(self, uint32_t number):
        cdef const Instrument* instrument = self._instrument(number)
        cdef uint32_t outside = instrument.waiting_orders + instrument.hidden_orders
        return outside != 0 or book.first_of(&self.state, instrument, DISPLAYED, 0) != 0

    def may_trade_at_opening(self, uint32_t number):
        cdef const Instrument* instrument = self._instrument(number)
        cdef bint is_crossed = 0 < best_price(&self.state, instrument, SELL) <= best_price(&self.state, instrument, BUY)
        return is_crossed or instrument.hidden_orders != 0 or triggers.reached_stop(&self.state, instrument) != 0

    def book_sequence(self, uint32_t instrument):
        return self._instrument(instrument).sequence

    def last_price(self, uint32_t instrument):
        return self._instrument(instrument).last_price

    def rule(self, uint32_t instrument, size_t rule):
        return self._instrument(instrument).rules[rule] if rule < RULES else 0

    def price_steps(self, uint32_t number):
        cdef const Instrument* instrument = self._instrument(number)
        return [(instrument.steps[at].start, instrument.steps[at].step) for at in range(instrument.step_count)]

    def day_statistics(self, uint32_t instrument, int64_t time):
        cdef Statistics today = rules.statistics_at(&self.state, self._instrument(instrument), time)
        return queries.DaySummary(today.open, today.high, today.low, today.volume)

    def order_id(self, uint32_t account, uint64_t cl_ord_id):
        return order_at(&self.state, names.find_order(&self.state, account, cl_ord_id)).order_id

    def order_count(self, uint32_t account):
        return account_at(&self.state, names.find_account(&self.state, account)).open_orders

    def order_ids(self, uint32_t account):
        cdef uint32_t slot = account_at(&self.state, names.find_account(&self.state, account)).newest_order
        cdef list found = []
        while slot:
            found.append(order_at(&self.state, slot).order_id)
            slot = order_at(&self.state, slot).older
            let_others_run(len(found))
        return found

    def order(self, uint64_t order_id, int64_t time):
        cdef State* state = &self.state
        cdef const Order* order = order_at(state, names.find_order_id(state, order_id))
        cdef const Terms* terms = terms_of(state, order)
        if not order.order_id:
            return None
        cdef uint8_t lasting = load.time_in_force(state, order, time)
        cdef bint is_floating = order.kind == HIDDEN and pegs.is_peg(terms.peg)
        cdef int64_t end = book.key_of_entry(state, order.ending)
        if order.marks & FOR_THE_DAY:
            end = instrument_at(state, order.instrument).rules[DAY_END]
        return queries.OpenOrder(
            order.order_id, account_at(state, order.account).number, order.cl_ord_id, order.instrument, order.side,
            order.price, order.leaves, order.cum, terms.stop_price, terms.peg + FLOATING if is_floating else 0,
            terms.peg_offset, lasting, end if lasting in (DAY, GTD) else 0, terms.display, terms.distance,
            order.self_trade, order_at(state, terms.oco_leg).order_id, order.marks & TAKES_PROFIT != 0,
            book.waits_for(state, order) if order.marks & NOT_ACTIVE else 0,
        )

    def order_status(self, uint64_t order_id, uint64_t index):
        cdef const Order* order = order_at(&self.state, names.find_order_id(&self.state, order_id))
        cdef char record[2 * MAX_FULL_BYTES]
        if not order.order_id:
            raise KeyError(order_id)
        return record[:report.write_status(&self.state, record, order, index) - &record[0]]

    def text(self, uint32_t account, uint64_t number):
        cdef const Text* text = texts.find(&self.state, account, number)
        return text.characters[:text.size].decode("ascii")

    def account_sequence(self, uint32_t account):
        return account_at(&self.state, names.find_account(&self.state, account)).sequence

    def limit(self, uint32_t account, int limit):
        return names.limit_value(account_at(&self.state, names.find_account(&self.state, account)), limit)

    def position(self, uint32_t account, uint32_t instrument):
        cdef uint32_t slot = names.find_position(&self.state, names.find_account(&self.state, account), instrument)
        return _position_of(position_at(&self.state, slot)) if slot else None


# --- chunks ----------------------------------------------------------------------------------

cdef int _open_output(Output* output) except -1:
    output.start = output.end = <char*> resized(NULL, CHUNK_BYTES)
    return 0


cdef inline int _close_chunk(Output* output, list chunks, Py_ssize_t most) except -1:
    """Begin another chunk if this one has more than so many bytes."""
    if output.end - output.start > most:
        chunks.append(output.start[:output.end - output.start])
        output.end = output.start
    return 0


cdef tuple _take(Output* output, list chunks):
    _close_chunk(output, chunks, 0)
    taken = tuple(chunks)
    del chunks[:]
    return taken


cdef inline const Command* _first_command(bytes batch) noexcept:
    return <const Command*> (PyBytes_AS_STRING(batch) + sizeof(BatchHeader))


cdef inline const Command* _end_of(bytes batch) noexcept:
    return _first_command(batch) + len(batch) // sizeof(Command)


cdef bint _is_granted(granted, uint32_t account) except -1:
    if granted is None:
        return True
    at = bisect_right(granted, (account, INT64_MAX))
    return at > 0 and account <= granted[at - 1][1]


# --- positions as Python's integers, and other units -----------------------------------------

cdef object _position_of(const Position* row):
    return queries.Position(
        _integer(row.lots[BUY]), _integer(row.notionals[BUY]), _integer(row.lots[SELL]), _integer(row.notionals[SELL]),
        _integer(row.fees), row.max_order_quantity, row.max_order_notional, row.max_position, _integer(row.quote_fees),
        row.fee_rounding,
    )


cdef int _set_position(Position* row, position) except -1:
    row.lots[BUY], row.notionals[BUY] = _sum(position.bought), _sum(position.bought_amount)
    row.lots[SELL], row.notionals[SELL] = _sum(position.sold), _sum(position.sold_amount)
    row.fees, row.fee_rounding, row.quote_fees = _sum(position.fees), position.fee_rounding, _sum(position.quote_fees)
    row.max_order_quantity, row.max_order_notional = position.max_order_quantity, position.max_order_amount
    row.max_position = position.max_position
    return 0


cdef object _integer(Sum total):
    return <object> <int64_t> total.high << 128 | integer_of(total.low)


cdef Sum _sum(number) except *:
    cdef bytes packed = number.to_bytes(sizeof(Sum), "little", signed=True)
    return (<const Sum*> PyBytes_AS_STRING(packed))[0]


cdef object _exact(value, unit, units):
    """A number in other units, or -1 if it has a fraction there, or is too large."""
    whole, rest = divmod(value * units[0][unit], units[1][unit])
    return -1 if rest or whole > INT64_MAX else whole


cdef object _near(value, unit, units):
    """The nearest number in other units that is possible; only 0 becomes 0."""
    return value and min(max((2 * value * units[0][unit] + units[1][unit]) // (2 * units[1][unit]), 1), INT64_MAX)


# --- snapshots -------------------------------------------------------------------------------

# What begins each block of a list: nothing; the numbers of its records, until one is not full; its size, until 0.
cdef enum Framing:
    PLAIN, COUNTED, SIZED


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
        yield _count(state.listed_accounts)
        yield from self._list(freeze.accounts, state.first_listed, PLAIN)
        yield from _counted(self._list(freeze.rules, instrument, PLAIN), sizeof(SavedSetting))
        yield from _counted(self._list(freeze.timers, timer, PLAIN), sizeof(SavedAccount))
        yield from _counted(self._list(freeze.limits, state.first_listed, PLAIN), sizeof(SavedSetting))
        yield _count(state.pools.positions.count)
        yield from self._list(freeze.positions, state.pools.positions.count != 0, PLAIN)
        yield from self._list(freeze.texts, state.oldest_text, SIZED)
        if state.level >= BALANCES:
            yield from _counted(self._list(freeze.assets, instrument, PLAIN), sizeof(SavedAssets))
            yield from _counted(self._list(freeze.balances, freeze.sort_balances(state), PLAIN), sizeof(SavedBalance))

    def orders(self):
        cdef State* state = &self.state
        numbers = range(1, state.pools.instruments.used)
        yield from _counted(self._list(freeze.steps, freeze.next_instrument(state, 0), PLAIN), sizeof(SavedStep))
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
        cdef Blocks blocks = Blocks.__new__(Blocks)
        blocks.frozen, blocks.writer, blocks.slot, blocks.framing = self, writer, slot, framing
        return blocks


@cython.final
cdef class Blocks:
    """The blocks of one list of a snapshot, each so small that other threads do not wait noticeably."""

    cdef FrozenKernel frozen
    cdef freeze.Writer writer
    cdef uint32_t slot
    cdef Framing framing
    cdef bint is_done

    def __iter__(self):
        return self

    def __next__(self):
        cdef bytes room = PyBytes_FromStringAndSize(NULL, CHUNK_BYTES if self.slot else 1)
        cdef char* start = PyBytes_AS_STRING(room)
        cdef Output out[2]
        out[0], out[1] = Output(start, start), Output(start + len(room) * 3 // 4, start + len(room) * 3 // 4)
        cdef uint32_t count = 0
        # Only plain lists reach that size before the count.
        while self.slot and (count < BLOCK_RECORDS or self.framing == PLAIN) and out[0].end - start < CHUNK_BYTES // 2:
            self.slot, count = self.writer(&self.frozen.state, self.slot, out), count + 1
        records, terms = start[:out[0].end - start], out[1].start[:out[1].end - out[1].start]
        if self.is_done or (self.framing == PLAIN and not records):
            raise StopIteration
        if self.framing == PLAIN:
            return records
        self.is_done = count < (BLOCK_RECORDS if self.framing == COUNTED else 1)
        if self.framing == SIZED:
            return _count(len(records)) + records
        cdef size_t terms_size = freeze.size_at(&self.frozen.state, sizeof(SavedTerms), sizeof(int64_t))
        cdef BlockHeader header = BlockHeader(count, len(terms) // terms_size)
        return (<char*> &header)[:sizeof(header)] + records + terms


cdef bytes _count(uint32_t count):
    return (<char*> &count)[:sizeof(count)]


cdef list _counted(blocks, size_t size):
    """The blocks of records of one size, behind their number."""
    chunks = list(blocks)
    return [_count(sum(map(len, chunks)) // size), *chunks]
