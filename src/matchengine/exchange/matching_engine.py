"""The production engine: the kernel with the interface of an engine."""

from __future__ import annotations

import hashlib
import itertools
from collections.abc import Callable, Generator, Iterable, Iterator
from heapq import nsmallest
from types import FunctionType
from typing import ClassVar, Final

from matchengine.exchange.base_engine import NEWEST_LEVEL, BaseEngine
from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    BATCH_HEADER_BYTES,
    REPORT_BYTES,
    answer_header,
    pack_answer_header,
)
from matchengine.exchange.full_reports import FullReport
from matchengine.exchange.grants import AccountRange, Grants
from matchengine.exchange.instruments import Ratios
from matchengine.exchange.kernel.codes import A_DAY, AUCTION_ONLY, OPENING_ONLY
from matchengine.exchange.kernel.frozen import FrozenBooks
from matchengine.exchange.kernel.frozen_positions import FrozenPositions
from matchengine.exchange.kernel.frozen_sequences import FrozenSequences
from matchengine.exchange.kernel.frozen_unseen import FrozenUnseen
from matchengine.exchange.kernel.kernel import Kernel
from matchengine.exchange.kernel.own_reports import OwnReports
from matchengine.exchange.kernel.unseen_orders import FOR_CLOSE, offset_of, reference_of
from matchengine.exchange.layout import KIND_ORDERS
from matchengine.exchange.queries import AuctionResult, DaySummary, Level, OpenOrder, Position, Quote
from matchengine.exchange.recorder import Recorder
from matchengine.exchange.recording import BestRecorder, Recording, plain_seeds, seed_of
from matchengine.exchange.snapshot import (
    ORDER,
    STEP,
    UNSEEN,
    ExchangeSnapshotReader,
    encode_head,
    encode_header,
    encode_limits,
    encode_position_count,
    encode_rules,
    encode_steps,
    encode_timers,
    encode_turn,
    orders_in,
)
from matchengine.exchange.types import (
    FLOATING,
    MAX_INT64,
    RECORDED_ORDERS,
    Limit,
    Phase,
    Reason,
    Rule,
    Side,
    TimeInForce,
)

#: Whether the kernel is compiled.  If not, its results are the same, and it is more than a hundred times slower.
IS_COMPILED: Final = not isinstance(Kernel.step, FunctionType)
# The fast path works on the structs of the compiled kernel, and is compiled with it.
if IS_COMPILED:
    from matchengine.exchange.kernel import fast_path
_FAST_PATH: Final = fast_path.run if IS_COMPILED else None
#: Work per step: this many fills, or a quarter as many commands.  It takes 1 to 2 ms, or several if every order is in
#: another part of the memory.  A batch of 1,000 orders nearly always fits, because a node pauses between steps.
_WORK: Final = 5120 if IS_COMPILED else 512
#: The work within which a batch of few orders is answered without steps.
_LITTLE_WORK: Final = _WORK // 8
#: Price levels that a quote adds up without letting other threads run.
_LEVELS: Final = 8192 if IS_COMPILED else 512
#: Orders that are restored without letting other threads run.
_PIECE: Final = 512 if IS_COMPILED else 128

TWO_64: Final = 2**64
TWO_32: Final = 2**32


class MatchingEngine(BaseEngine):
    """Price-time priority over several instruments.

    Only :meth:`execute`, :meth:`begin`, :meth:`begin_few` and :meth:`restore` change the state.  The cost of a query
    grows with its result; for prices that is the number of levels, not of orders.  ``seed`` is for the hash table of
    the clients' order ids.  If it is secret, clients cannot choose ids that collide.  No answer and no state depends
    on it.
    ``is_recorded`` says whether the engine makes book updates and full reports.
    """

    recorder_class: ClassVar[type[Recorder]] = BestRecorder

    def __init__(self, seed: int = 0, *, level: int = NEWEST_LEVEL, is_recorded: bool = False) -> None:
        super().__init__(level)
        self._seed = seed & MAX_INT64
        self._is_recorded = is_recorded
        self._kernel = self._new_kernel(level)
        self._recording = self._new_recording()

    def _new_recording(self) -> Recording | None:
        return Recording(self.recorder_class(self._seed)) if self._is_recorded else None

    def _new_kernel(self, level: int) -> Kernel:
        kernel = Kernel(self._seed, self._is_recorded, _FAST_PATH)
        kernel.set_level(level)
        return kernel

    def raise_level(self, level: int) -> None:
        """See :meth:`BaseEngine.raise_level`."""
        before = self.level
        super().raise_level(level)
        self._kernel.set_level(level)
        # Nodes know more or less of the open orders, depending on their last restore.  From now on all know the same.
        if self._recording is not None and before < RECORDED_ORDERS <= level:
            self._recording.seeds = self._seeds(self.time)

    # --- changes ---------------------------------------------------------------------------

    def execute(self, batch: bytes, time_ns: int, index: int = 0) -> bytes:
        """See :meth:`BaseEngine.execute`; ``index`` is that of the log entry, for full reports."""
        execution = self.begin(batch, time_ns, None, index)
        while (chunks := execution.step()) is None:
            pass
        # Nearly every answer is one chunk, which is passed on without a copy.
        return chunks[0] if len(chunks) == 1 else b"".join(chunks)

    def begin(
        self, batch: bytes, time_ns: int, granted: list[AccountRange] | None = None, index: int = 0
    ) -> BatchExecution:
        """Begin to execute a batch in steps; the errors and the answer are those of :meth:`execute`.

        Until the last step no other method may be called, because a command may be executed only in part.  If an
        execution is not finished, only :meth:`restore` makes the engine usable again.

        With ``granted``, the answer has reports only of these accounts, and of those that their commands name.
        """
        answer, orders = self._receive(batch, time_ns)
        if self._recording is not None:
            self._recording.begin(orders, self._level, index, self._time, self.client_ids.text)
        if answer is None:
            self._begin_orders(orders)
        return BatchExecution(self._kernel, answer, granted, self._recording)

    def begin_few(
        self, batch: bytes, time_ns: int, granted: list[AccountRange] | None, index: int = 0
    ) -> tuple[bytes, tuple[bytes, ...]] | BatchExecution:
        """As :meth:`begin`, for a batch of :func:`~.layout.few_orders`.

        If the batch needs little work, and has no notices and no phases, this returns all its reports as an answer, and
        its book updates.  :meth:`for_sender` then has the answer for ``granted``.
        """
        kernel, recording = self._kernel, self._recording
        if recording is not None and recording.seeds is not None:
            return self.begin(batch, time_ns, granted, index)
        # The same rule of time as in ``_receive``.
        if time_ns > self._time:
            self._time = min(time_ns, MAX_INT64)
        if recording is not None:
            recording.begin(batch, self._level, index, self._time, self.client_ids.text)
        done = kernel.execute(batch, BATCH_HEADER_BYTES, self._time, _LITTLE_WORK)
        if done and recording is not None:
            recording.record_few(done[0])
        return done or BatchExecution(kernel, None, granted, recording)

    def for_sender(self, reports: bytes, granted: list[AccountRange]) -> bytes:
        """The answer of :meth:`begin`, from the reports that :meth:`begin_few` has just returned."""
        own = self._kernel.own_reports(BATCH_HEADER_BYTES, granted)
        assert own is not None
        return _answer_with(reports, [own.pick(reports, ANSWER_HEADER_BYTES)])[0]

    def _begin_orders(self, batch: bytes) -> None:
        self._kernel.begin(batch, BATCH_HEADER_BYTES, self._time)

    def take_notices(self) -> tuple[bytes, ...]:
        """Reports about orders that ended by time before the last batch, in the form of an answer; usually empty."""
        if self._recording is None:
            return self._kernel.take_notices()
        notices, self._recording.notices = self._recording.notices, ()
        return notices

    def take_full_reports(self) -> tuple[bytes, ...]:
        """Those of the last batch, its notices first, in chunks of at most 1 MiB; empty unless ``is_recorded``."""
        if self._recording is None:
            return ()
        chunks, self._recording.full_reports = self._recording.full_reports, ()
        return chunks

    def take_sequences(self) -> list[tuple[int, int, int]]:
        """(instrument, its sequence before the last batch, and now) for those that it has moved; as above."""
        if self._recording is None:
            return []
        moved, self._recording.sequences = self._recording.sequences, []
        return moved

    def take_phases(self) -> list[tuple[int, int]]:
        """(instrument, phase) for each phase that has begun since the last call; as :meth:`take_updates`."""
        begun = self._kernel.take_phases()
        return list(zip(begun[::2], begun[1::2], strict=True)) if begun else []

    def next_end(self) -> int:
        """When the next order ends, or something else comes about by time, in nanoseconds, or 0."""
        return self._kernel.next_end()

    def take_updates(self) -> tuple[bytes, ...]:
        """What changed in the books since the last call: records as :data:`~.layout.BOOK_UPDATE`, in chunks.

        Empty unless the engine was made with ``is_recorded``, and then every batch needs a call.
        """
        return self._kernel.take_updates()

    def _open_book(self) -> None:
        self._kernel.open_book()

    def _is_open(self, account: int, cl_ord_id: int) -> bool:
        return bool(self._kernel.find(signed(account, TWO_32), signed(cl_ord_id, TWO_64)))

    def is_delisted(self, instrument: int) -> bool:
        """See :meth:`BaseEngine.is_delisted`."""
        return self._kernel.rule(instrument, Rule.PHASE) == Phase.DELISTED

    def _has_orders(self, instrument: int) -> bool:
        return self._kernel.has_orders(instrument)

    def _delist(self, instrument: int) -> None:
        self._kernel.delist(instrument)

    def _continue_sequence(self, instrument: int) -> None:
        # Only the numbers go on.  Otherwise a symbol that is listed again begins like a new one.
        self._kernel.set_book(len(self._table), self._kernel.book_sequence(instrument), 0)
        if self._recording is not None:
            _tell_instrument(self._recording.recorder, self._kernel, len(self._table))

    def _replace_instrument(self, instrument: int, units: Ratios) -> Generator[None, None, bool]:
        relisting = self._kernel.begin_relisting(instrument, *units)
        while (is_replaced := self._kernel.go_on_relisting(relisting, _WORK)) is None:
            yield
        if is_replaced and self._recording is not None:
            yield from self._follow_replacement(self._recording.recorder, instrument)
        return is_replaced

    def _follow_replacement(self, recorder: Recorder, old: int) -> Iterator[None]:
        """Tell the recorder what the next instrument has taken over, in its units."""
        new = len(self._table) + 1
        _tell_instrument(recorder, self._kernel, new)
        for place, account in enumerate(recorder.holders(old), 1):
            found = self._kernel.position(signed(account, TWO_32), new)
            assert found is not None
            recorder.set_position(account, new, _net(found[1]))
            if not place % _PIECE:
                yield

    def _seeds(self, now: int) -> Iterator[bytes]:
        """What the books know of all open orders, as the recorder takes it in, some at a time."""
        kernel = self._kernel
        if not kernel.open_orders():
            return
        frozen = kernel.freeze()
        while frozen.copy_next():
            yield b""
        unseen = _blocks(kernel.freeze_unseen(frozen))
        for plain, others in orders_in(_blocks(frozen), unseen, len(self._table)):
            if plain:
                yield plain_seeds(plain)
            for start in range(0, len(others), _PIECE):
                orders = (self._open_order(kernel.find_id(each), now) for each in others[start : start + _PIECE])
                yield b"".join([seed_of(order, self.order_by_id(order.partner)) for order in orders if order])

    # --- state as a whole ------------------------------------------------------------------

    def state_hash(self) -> bytes:
        """SHA-256 of instruments, open orders in price-time order, and counters.

        It is equal after equal commands and does not depend on how they were batched and stamped.
        """
        return self.begin_state_hash()()

    def begin_state_hash(self) -> Callable[[], bytes]:
        """Copy the state as :meth:`snapshot` does; the result computes its hash, once, and on any thread."""
        state = self._state()
        # Without any claim, the hash is the one that it is at lower levels.
        sessions = self.gateway_sessions.pack() if self.gateway_sessions.last_epoch else b""

        def finish() -> bytes:
            digest = hashlib.sha256()
            for chunk in itertools.chain(state, (sessions,)):
                digest.update(chunk)
            return digest.digest()

        return finish

    def snapshot(self) -> Iterator[bytes]:
        """The state at the time of this call, in chunks of at most 1 MiB.

        The call copies the kernel's arrays and lets other threads run between two of them.  The chunks are made on
        demand, from some thousand orders at a time.
        """
        recording = self._recording if self.level >= RECORDED_ORDERS else None
        statistics = self._kernel.pack_statistics(self.time)
        header = encode_header(self.level, self.time, statistics, has_recorded=recording is not None)
        sessions = self.gateway_sessions.pack() if self.level > 3 else b""
        recorded = () if recording is None else recording.snapshot()
        return _chain(header + sessions, itertools.chain(self._state(), recorded))

    def bytes_to_copy(self) -> int:
        """How much memory :meth:`snapshot` needs for its copies of the orders."""
        recording = self._recording if self.level >= RECORDED_ORDERS else None
        return int(self._kernel.freeze().size()) + (0 if recording is None else recording.recorder.bytes_to_copy())

    def _state(self) -> Iterator[bytes]:
        """The state at the time of this call, without the exchange time."""
        last_order_id, last_trade_id = self._kernel.counters()
        # The kernel counts in signed numbers.  The bytes are unsigned.
        head = encode_head(last_order_id % TWO_64, last_trade_id % TWO_64, self.instruments)
        frozen = self._kernel.freeze()
        # In pieces, because no other thread can run during a call of the compiled kernel.
        while frozen.copy_next():
            pass
        if not self.level:
            return _chain(head, _blocks(frozen))
        sequences = self._kernel.freeze_sequences()
        more = self._state_of_level_2() if self.level > 1 else ()
        unseen = self._state_of_level_3(frozen) if self.level > 2 else ()
        return _chain(head + sequences.of_books(), itertools.chain(_blocks(sequences), more, unseen, _blocks(frozen)))

    def _state_of_level_2(self) -> Iterator[bytes]:
        """What comes before the orders from that level on, at the time of this call."""
        settings = (
            encode_rules(self._kernel.rules())
            + encode_timers(self._kernel.timers())
            + encode_limits(b"".join(self._limits()))
        )
        positions = self._kernel.freeze_positions()
        while positions.copy_next():
            pass
        count = encode_position_count(int(positions.end) - 1)
        return itertools.chain((settings, count), _blocks(positions), self.client_ids.blocks(), (self.grants.pack(),))

    def _limits(self) -> Iterator[bytes]:
        """The records of all limits that hold for all instruments."""
        for block in itertools.count():
            records = self._kernel.limits(block)
            if records is None:
                return
            yield records

    def _state_of_level_3(self, orders: FrozenBooks) -> Iterator[bytes]:
        """What comes then from that level on, at the time of this call."""
        unseen = self._kernel.freeze_unseen(orders)
        return _chain(encode_steps(self._kernel.steps()) + encode_turn(int(unseen.last_turn)), _blocks(unseen))

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the whole state, feature level included, by a snapshot's; ValueError, and no change, for others."""
        reader = ExchangeSnapshotReader(chunks)
        # A new kernel, which takes the place of the old one only after the last byte was valid.
        kernel, recording = self._new_kernel(reader.level), self._new_recording()
        recorder = None if recording is None else recording.recorder
        # First of all, because no order may have a later id.
        kernel.set_counters(reader.last_order_id, reader.last_trade_id)
        for _ in reader.table.all():
            kernel.open_book()
        if reader.level:
            _load_sequences(kernel, recorder, reader)
        if reader.level > 1:
            _load_settings(kernel, recorder, reader)
        client_ids = self.client_ids.restored(reader.client_ids() if reader.level > 1 else iter(()))
        grants = reader.grants() if reader.level > 1 else Grants()
        if reader.level > 2:
            kernel.load_steps(reader.steps())
            _load_unseen(kernel, reader)
        _load_orders(kernel, reader, are_stops=False)
        if reader.level:
            _load_orders(kernel, reader, are_stops=True)
            # After all orders, which these name by their ids.
            for block in reader.endings():
                kernel.load_endings(block)
        if reader.level > 1:
            for block in reader.trails():
                kernel.load_trails(block)
        while not kernel.finish_loading(_PIECE):
            pass
        _load_recorded(kernel, recording, reader)
        reader.finish()
        _check_symbols(reader, kernel)
        # Others may be listed now, so those who follow instruments have to look again.
        self.listings += 1
        self._kernel, self._table, self._time, self._level = kernel, reader.table, reader.time, reader.level
        self.client_ids, self.grants, self.gateway_sessions = client_ids, grants, reader.gateway_sessions
        self._recording = recording
        if recording is not None and not reader.has_recorded:
            recording.seeds = self._seeds(self.time)
            recording.settle()

    def check(self) -> None:
        """Check the kernel's data structures; AssertionError if they are inconsistent.  For tests."""
        self._kernel.check()

    # --- queries ---------------------------------------------------------------------------

    def depth(self, instrument: int, levels: int) -> tuple[list[Level], list[Level]]:
        """(bids, asks), each the best ``levels`` as (price, quantity, orders); KeyError for an unknown instrument."""
        bids = self._side_index(instrument, Side.BUY)
        return self._levels(bids, levels), self._levels(bids + 1, levels)

    def _levels(self, side: int, count: int) -> list[Level]:
        """The best ``count`` levels of a side index."""
        found: list[Level] = []
        level = self._kernel.best(side)
        # In pieces, because no other thread can run during a call of the compiled kernel.
        while level and len(found) < count:
            more, level = self._kernel.levels(level, min(count - len(found), _LEVELS))
            found += more
        return found

    def price_level(self, instrument: int, side: int, price: int) -> tuple[int, int]:
        """The quantity and the number of orders at a price; KeyError for an unknown instrument."""
        index = self._side_index(instrument, Side(side))
        return self._kernel.level(index, -price if side == Side.BUY else price)

    def queue(self, instrument: int, side: int, most: int = MAX_INT64) -> tuple[bytes, ...]:
        """The ``most`` orders of a side that trade first, in this order; KeyError for an unknown instrument.

        They are records as :data:`~.layout.BOOK_UPDATE`, which would add them to an empty book, in chunks.
        """
        found: tuple[bytes, ...] = ()
        order = self._kernel.first(self._side_index(instrument, Side(side)))
        # In pieces, because no other thread can run during a call of the compiled kernel.
        while order and most > 0:
            chunks, order = self._kernel.queue(order, min(most, _LEVELS))
            found += chunks
            most -= _LEVELS
        return found

    def quote(self, instrument: int, side: int, quantity: int) -> Quote:
        """What buying (side 1) or selling (side 2) ``quantity`` lots would cost or bring now.

        It takes a tenth of a microsecond or more for each level that it reaches, and lets other threads run in between.
        Raises KeyError for an unknown instrument.
        """
        return self._walk(instrument, side, quantity, MAX_INT64)[0]

    def short_quote(self, instrument: int, side: int, quantity: int) -> Quote | None:
        """As :meth:`quote`, but within a few milliseconds; None if it would reach too many levels for that."""
        quote, is_whole = self._walk(instrument, side, quantity, _LEVELS)
        return quote if is_whole else None

    def _walk(self, instrument: int, side: int, quantity: int, most: int) -> tuple[Quote, bool]:
        """A quote from at most ``most`` levels, and whether that is all it needs."""
        opposite = Side.SELL if side == Side.BUY else Side.BUY
        level = self._kernel.best(self._side_index(instrument, opposite))
        amount, missing, walked = 0, quantity, 0
        # In pieces, because no other thread can run during a call of the compiled kernel.
        while level and missing > 0 and walked < most:
            more, missing, level = self._kernel.take(level, _LEVELS, missing)
            amount += more
            walked += _LEVELS
        return Quote(amount, quantity - missing, not missing), not (level and missing > 0)

    def totals(self) -> tuple[int, int, int]:
        """How many orders are open, how many were ever accepted, and how many trades they have made."""
        return self._kernel.open_orders(), *self._kernel.counters()

    def reasons(self) -> dict[Reason, int]:
        """Why commands were rejected, and orders ended without a request, and how often since the last restore."""
        return {Reason(reason): count for reason, count in enumerate(self._kernel.reasons()) if count}

    def auction_result(self, instrument: int) -> AuctionResult:
        """What an auction would do now; takes some nanoseconds for each order that crosses the book.

        KeyError for an unknown instrument.
        """
        self._kernel.begin_auction_price(self._side_index(instrument, Side.BUY) // 2)
        # In pieces, because no other thread can run during a call of the compiled kernel.
        while (result := self._kernel.auction_price(_LEVELS)) is None:
            pass
        return AuctionResult(*result)

    def order(self, account: int, cl_ord_id: int) -> OpenOrder | None:
        """The account's open order with this id, or None."""
        if not (0 <= account < TWO_32 and 0 <= cl_ord_id < TWO_64):
            return None
        return self._open_order(self._kernel.find(signed(account, TWO_32), signed(cl_ord_id, TWO_64)))

    def open_orders(self, account: int, after: int = 0, most: int | None = None) -> list[OpenOrder]:
        """The account's open orders with ids above ``after``, oldest first, and at most ``most`` of them.

        It takes some nanoseconds for each order of the exchange, and more for each of the account.
        """
        found: list[tuple[int, int]] = []
        if 0 <= account < TWO_32:
            at = 0
            # In pieces, because no other thread can run during a call of the compiled kernel.
            while True:
                slots, at = self._kernel.find_orders(signed(account, TWO_32), at, _LEVELS)
                found += [(each, slot) for slot in slots if (each := self._kernel.order(slot)[0] % TWO_64) > after]
                if not at:
                    break
        # Ids rise, so the lowest one is the oldest order.
        oldest = sorted(found) if most is None else nsmallest(most, found)
        # Only the orders of this page are made.  To make all of them took longer than to find them.
        return [order for _, slot in oldest if (order := self._open_order(slot)) is not None]

    def order_by_id(self, order_id: int) -> OpenOrder | None:
        """The open order with the exchange's id, or None."""
        if not 0 <= order_id < TWO_64:
            return None
        return self._open_order(self._kernel.find_id(signed(order_id, TWO_64)))

    def order_status(self, order: OpenOrder, index: int = 0) -> FullReport:
        """A full report with the state of an order that is open now; RuntimeError unless ``is_recorded``.

        It has the type :data:`~.full_reports.ORDER_STATUS`, no sequence, and the time of the order's last report, or
        0 if that is not known.
        """
        if self._recording is None:
            raise RuntimeError("only an engine that is made with is_recorded has full reports")
        return self._recording.status(order, index, self.client_ids.text)

    def book_sequence(self, instrument: int) -> int:
        """The number of the last report about an instrument; KeyError for an unknown one.

        From level 1 on, reports are numbered without gaps, for each instrument and for each account.  Rejections, which
        only their sender gets, have no number.
        """
        return self._kernel.book_sequence(self._side_index(instrument, Side.BUY) // 2)

    def rule(self, instrument: int, rule: Rule) -> int:
        """The value of an instrument's rule, or 0; KeyError for an unknown instrument."""
        return self._kernel.rule(self._side_index(instrument, Side.BUY) // 2, rule)

    def price_steps(self, instrument: int) -> list[tuple[int, int]]:
        """From which prices on which steps hold, in ticks; KeyError for an unknown instrument."""
        number = self._side_index(instrument, Side.BUY) // 2
        return [(start, step) for other, start, step in STEP.iter_unpack(self._kernel.steps()) if other == number]

    def day_statistics(self, instrument: int) -> DaySummary:
        """What has traded today; KeyError for an unknown instrument."""
        return DaySummary(*self._kernel.statistics(self._side_index(instrument, Side.BUY) // 2, self.time))

    def position(self, account: int, instrument: int) -> Position | None:
        """What the account has traded in an instrument while that was booked, with its limits, or None."""
        if not (0 <= account < TWO_32 and self.instrument(instrument)):
            return None
        found = self._kernel.position(signed(account, TWO_32), instrument)
        return None if found is None else Position(*found[1], *found[0])

    def limit(self, account: int, limit: Limit) -> int:
        """The value of a limit that an account has in all instruments, or 0."""
        return self._kernel.limit(signed(account, TWO_32), limit) if 0 <= account < TWO_32 else 0

    def last_price(self, instrument: int) -> int:
        """The price of the last trade, or 0; KeyError for an unknown instrument."""
        return self._kernel.last_price(self._side_index(instrument, Side.BUY) // 2)

    def account_sequence(self, account: int) -> int:
        """The number of the account's last report; 0 if it has had none."""
        return self._kernel.account_sequence(signed(account, TWO_32)) if 0 <= account < TWO_32 else 0

    def _side_index(self, instrument: int, side: Side) -> int:
        if self.instrument(instrument) is None:
            raise KeyError(instrument)
        # The kernel numbers the sides of all books: those of instrument n are 2n (bids) and 2n + 1 (asks).
        return 2 * instrument + (side == Side.SELL)

    def _open_order(self, slot: int, now: int | None = None) -> OpenOrder | None:
        if not slot:
            return None
        order_id, account, cl_ord_id, side, price, leaves, cum, stop, group = self._kernel.order(slot)
        display, end, trail, choice, partner = self._kernel.terms(slot)
        # An order that waits for the close has a group as well, but follows nothing.
        peg, offset = (reference_of(group) + FLOATING, offset_of(group)) if group and group != FOR_CLOSE else (0, 0)
        auction = self._auction_of(side // 2, group, choice, end)
        # The kernel keeps unsigned ids as the signed numbers with the same bits.
        return OpenOrder(
            order_id % TWO_64,
            account % TWO_32,
            cl_ord_id % TWO_64,
            side // 2,
            side % 2 + 1,
            price,
            leaves,
            cum,
            stop,
            peg,
            offset,
            time_in_force=auction or _time_in_force(end, self.time if now is None else now),
            expire_time=0 if auction else end,
            display=display,
            trail=trail,
            self_trade=choice if choice < AUCTION_ONLY else 0,
            partner=partner % TWO_64,
        )

    def _auction_of(self, instrument: int, group: int, choice: int, end: int) -> TimeInForce | None:
        """The only auction that an order is for, if any; the kernel has that in the place of its SelfTrade."""
        if choice == OPENING_ONLY:
            return TimeInForce.AT_THE_OPENING
        # Below level 4, an order is for whichever auction comes next, and has no end.
        if choice == AUCTION_ONLY and not end and self.rule(instrument, Rule.PHASE) != Phase.CLOSING_AUCTION:
            return TimeInForce.AT_THE_OPENING
        return TimeInForce.AT_THE_CLOSE if choice == AUCTION_ONLY or group == FOR_CLOSE else None


def _time_in_force(end: int, now: int) -> TimeInForce:
    if not end:
        return TimeInForce.GTC
    return TimeInForce.DAY if end % A_DAY == 0 and end - now <= A_DAY else TimeInForce.GTD


class BatchExecution:
    """A batch that is being executed; see :class:`matchengine.replication.contracts.state_machine.Execution`.

    When it has finished, ``reports`` is the answer with all reports, also those that the sender does not get.
    """

    __slots__ = ("_answer", "_granted", "_kernel", "_last_steps", "_recording", "reports")

    def __init__(
        self,
        kernel: Kernel,
        answer: Iterator[bytes | None] | None,
        granted: list[AccountRange] | None,
        recording: Recording | None,
    ) -> None:
        self._granted = granted
        self._kernel = kernel
        self._answer = answer
        self._recording = recording
        self._last_steps: Iterator[tuple[bytes, ...] | None] | None = None
        self.reports: tuple[bytes, ...] = ()

    def step(self) -> tuple[bytes, ...] | None:
        """Execute the next commands and fills; returns the answer in chunks of at most 1 MiB, or None if unfinished."""
        if self._last_steps is not None:
            return next(self._last_steps)
        kernel, recording = self._kernel, self._recording
        if recording is not None and recording.seed_more():
            return None
        if self._answer is not None:
            if (answer := next(self._answer)) is None:
                return None
            self.reports, own = (answer,), None
        elif kernel.step(_WORK):
            self.reports, own = kernel.finish(), kernel.own_reports(BATCH_HEADER_BYTES, self._granted)
        else:
            return None
        steps = iter((self.reports,)) if own is None else _picked(own, self.reports)
        if recording is not None:
            # The answers to definitions and to changes of sessions have no reports.
            reports = self.reports if self.reports[0][1] == KIND_ORDERS else ()
            steps = itertools.chain(recording.record(kernel.take_notices(), reports), steps)
        self._last_steps = steps
        return next(steps)


def _picked(own: OwnReports, answer: tuple[bytes, ...]) -> Iterator[tuple[bytes, ...] | None]:
    """The answer without the reports that its sender may not see; before that, None after each chunk but the last."""
    picked: list[bytes] = []
    for place, chunk in enumerate(answer):
        # Others may run between two chunks, because each has up to 1 MiB.
        if place:
            yield None
        picked.append(own.pick(chunk, 0 if place else ANSWER_HEADER_BYTES))
    yield _answer_with(answer[0], picked)


def _answer_with(answer: bytes, picked: list[bytes]) -> tuple[bytes, ...]:
    """The chunks of an answer that begins like this one, and has other reports."""
    old = answer_header(answer)
    header = pack_answer_header(old.kind, sum(map(len, picked)) // REPORT_BYTES, old.exchange_time)
    return (header + picked[0], *filter(None, picked[1:]))


def _load_sequences(kernel: Kernel, recorder: Recorder | None, reader: ExchangeSnapshotReader) -> None:
    for instrument, book in enumerate(reader.books(), 1):
        kernel.set_book(instrument, *book)
    for block in reader.accounts():
        kernel.load_accounts(block)
        if recorder is not None:
            recorder.load_accounts(block)


def _load_settings(kernel: Kernel, recorder: Recorder | None, reader: ExchangeSnapshotReader) -> None:
    """What comes before the client ids, from level 2 on."""
    kernel.load_statistics(reader.statistics, reader.time)
    kernel.load_rules(reader.rules())
    kernel.load_timers(reader.timers())
    kernel.load_limits(reader.limits())
    for (account, instrument, *limits), sums in reader.positions():
        kernel.load_position(signed(account, TWO_32), instrument, limits, sums)
        if recorder is not None:
            recorder.set_position(account, instrument, _net(sums))


def _net(sums: list[int]) -> int:
    """What was bought less sold, from the sums of a position."""
    return sums[0] - sums[2]


def _load_recorded(kernel: Kernel, recording: Recording | None, reader: ExchangeSnapshotReader) -> None:
    """What comes behind the state, which the kernel has taken in."""
    if recording is None:
        for _ in reader.recorded():
            pass
        return
    for instrument in reader.table.all():
        _tell_instrument(recording.recorder, kernel, instrument.number)
    if reader.has_recorded:
        recording.restore(reader.recorded(), kernel.find_id, kernel.open_orders())


def _tell_instrument(recorder: Recorder, kernel: Kernel, number: int) -> None:
    rules = (kernel.rule(number, rule) for rule in (Rule.POSITIONS, Rule.MAKER_FEE, Rule.TAKER_FEE))
    recorder.set_instrument(number, kernel.book_sequence(number), *rules)


def _load_unseen(kernel: Kernel, reader: ExchangeSnapshotReader) -> None:
    kernel.set_turn(reader.turn())
    for block in reader.unseen():
        for piece in _pieces(block, UNSEEN.size):
            kernel.load_unseen(piece)


def _check_symbols(reader: ExchangeSnapshotReader, kernel: Kernel) -> None:
    """Raise ValueError if a symbol is listed more than once, or a delisted instrument has orders."""
    for instrument in reader.table.all():
        is_delisted = kernel.rule(instrument.number, Rule.PHASE) == Phase.DELISTED
        if not is_delisted and reader.table.find(instrument.symbol) is not instrument:
            raise ValueError(f"snapshot: instrument {instrument.number} has the symbol of a later one")
        if is_delisted and kernel.has_orders(instrument.number):
            raise ValueError(f"snapshot: instrument {instrument.number} is delisted and has orders")


def _load_orders(kernel: Kernel, reader: ExchangeSnapshotReader, *, are_stops: bool) -> None:
    for instrument, orders, terms in reader.orders():
        for piece in _pieces(orders, ORDER.size):
            kernel.load(instrument, are_stops, piece)
        kernel.load_terms(terms)


def _pieces(block: bytes, size: int) -> Iterator[bytes]:
    """A block of records of this size, in parts that are restored without letting other threads run."""
    for start in range(0, len(block), _PIECE * size):
        yield block[start : start + _PIECE * size]


def _chain(first: bytes, others: Iterator[bytes]) -> Iterator[bytes]:
    yield first
    yield from others


def _blocks(frozen: FrozenBooks | FrozenSequences | FrozenPositions | FrozenUnseen) -> Iterator[bytes]:
    while (block := frozen.next_block()) is not None:
        yield block


def signed(number: int, modulus: int) -> int:
    """The signed number with the same bits as the unsigned ``number``."""
    return number - modulus if number >= modulus // 2 else number
