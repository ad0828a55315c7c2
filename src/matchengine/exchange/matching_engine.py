"""The matching engine: a deterministic state machine that turns a packed batch into a packed answer.

Matching itself is done by the :class:`~.books.Books`, which are either the compiled kernel or the reference book.  The
engine handles everything around it: batch headers, exchange time, instruments, calendars, grants, gateway sessions, the
treasury and the clearing house.
"""

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from copy import deepcopy
from functools import partial
from itertools import chain
from typing import Final, NoReturn, Protocol, cast

from msgspec.structs import replace

from matchengine.exchange import layout, levels
from matchengine.exchange.batch_execution import BatchExecution, Steps, joined, outcome_of
from matchengine.exchange.bookings import Bookings
from matchengine.exchange.books import BatchOutcome, Books, FrozenBooks
from matchengine.exchange.calendars import NEVER, CalendarContext, Calendars, RuleChange
from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    REPORT_BYTES,
    ReportRecord,
    command_types,
    pack_answer_header,
    pack_batch,
    pack_listed,
    pack_setting,
)
from matchengine.exchange.engine_queries import EngineQueries
from matchengine.exchange.freezes import spot_cancels
from matchengine.exchange.full_reports import FullReport
from matchengine.exchange.futures import snapshot as futures_snapshot
from matchengine.exchange.futures.contracts import Contract, ContractTerms, unpack_listing
from matchengine.exchange.futures.house import ClearingHouse
from matchengine.exchange.futures.state import State
from matchengine.exchange.gateway_sessions import GatewaySessions, split_session_orders
from matchengine.exchange.grants import AccountRange, Grants
from matchengine.exchange.instruments import (
    InstrumentTable,
    is_definition,
    max_instruments,
    parse_definition,
    ratios,
    split_listing,
)
from matchengine.exchange.recent_trades import converted_trades, only_median
from matchengine.exchange.redemptions import MarketControls
from matchengine.exchange.snapshot import ExchangeSnapshotReader, bounded_chunks, encode_head, encode_header
from matchengine.exchange.snapshot_loading import load_snapshot
from matchengine.exchange.spot_listing import SpotListing, unpack_spot_listing
from matchengine.exchange.treasury import Treasury
from matchengine.exchange.types import (
    MAX_INT64,
    OPERATOR_FUTURES_COMMANDS,
    CommandType,
    ExecType,
    Listing,
    OrdStatus,
    Reason,
    Rule,
)

#: Whether the kernel is compiled.  If not, the reference book executes all levels, with the same results.
IS_COMPILED = True
try:
    from matchengine.exchange.kernel import kernel as compiled
except ImportError:
    IS_COMPILED = False

#: The work budget of one step, in commands and fills.  A node pauses between steps, which adds latency, so the budget
#: is large enough for the kernel to execute nearly any batch of orders in one step.
_WORK: Final = 8192
#: The work budget of the fast path, which answers a small batch at once instead of in steps.
_LITTLE_WORK: Final = _WORK // 8
#: Maximum number of freezes, or of rule changes from calendars, that one step applies.
_SETTINGS_AT_ONCE: Final = 64

#: The command types that a batch of rules may contain.
_SETTINGS: Final = bytes([CommandType.SET_RULE, CommandType.SET_LIMIT])
_SETTINGS_AND_CANCEL: Final = _SETTINGS + bytes([CommandType.CANCEL_ALL])
_SETTINGS_WITH_FUTURES: Final = _SETTINGS_AND_CANCEL + bytes(sorted(OPERATOR_FUTURES_COMMANDS))
_ORDER_KINDS: Final = (layout.KIND_ORDERS, layout.KIND_TEXT_ORDERS, layout.KIND_SESSION_ORDERS)
#: Each of their requests that takes effect has a report, so the journal needs none for a refusal.
_KINDS_WITH_REPORTS: Final = (layout.KIND_FUNDING, layout.KIND_FUNDING_GROUP, layout.KIND_BUST)
_NOTHING: Final = pack_batch(b"")
_REPAIR: Final = pack_batch(b"", layout.KIND_TIME)
_NOT_SOUND: Final = "the books are not sound: a batch ended in the middle"


class MatchingEngine(EngineQueries):
    """Matches the orders of several instruments in price-time priority or pro rata, at the feature level ``level``.

    The cost of most queries grows with the size of the result; a depth query costs per price level, not per order.
    ``seed`` seeds the kernel's hash tables.  If it is secret, clients cannot choose ids that collide.  Answers and
    state do not depend on it.  ``is_recorded`` says whether the engine produces book updates and full reports.

    The kernel executes the levels from :data:`~.levels.KERNEL_LEVEL` on, if it is compiled and ``kernel`` is True.
    Otherwise the reference book does.  If an exception interrupts a state change, the engine raises RuntimeError until
    :meth:`restore` is called.
    """

    def __init__(
        self, seed: int = 0, *, level: int = levels.NEWEST_LEVEL, is_recorded: bool = False, kernel: bool = True
    ) -> None:
        self._seed = seed & MAX_INT64
        self._is_recorded = is_recorded
        self._has_kernel = kernel and IS_COMPILED
        self._level = level
        self._time = 0
        self._table = InstrumentTable()
        self._treasury = Treasury()
        #: The accounts that each trader may act for.
        self.grants = Grants()
        #: Which gateway owns each client session, and the session's sequence numbers.
        self.gateway_sessions = GatewaySessions()
        #: The trading calendars, which schedule the phases of instruments.
        self.calendars = Calendars()
        #: A node-local counter that rises whenever the listings may have changed, so that watchers know to re-read
        #: them.
        self.listings = 0
        self._adopt(self._new_books(level), State())

    def _new_books(self, level: int) -> Books:
        if self._has_kernel and level >= levels.KERNEL_LEVEL:
            return compiled.Kernel(level, self._seed, self._is_recorded)
        # Imported late: most programs never use the reference book, and it would add a tenth to OrderBook's import
        # time.
        from matchengine.exchange.reference.books import ReferenceBooks  # noqa: PLC0415

        return ReferenceBooks(level, self._seed, self._is_recorded)

    def _use(self, books: Books, futures: State) -> None:
        self._books = books
        self._house = ClearingHouse(books, futures, is_recorded=self._is_recorded)
        self._house.set_level(self._level, self._treasury.freezes.accounts)
        self._orders = self._house if futures.markets else books
        self._plan_freezes()

    def _plan_freezes(self) -> None:
        #: The frozen accounts that the books have to learn of before the next batch, after a restore or a new level.
        self._pending_freezes = sorted(self._treasury.freezes.accounts)

    def _adopt(self, books: Books, futures: State) -> None:
        self._use(books, futures)
        self._outcome = outcome_of(())
        #: Outcomes of the internal batches, such as scheduled phase changes, that ran ahead of the current batch.
        self._ahead: list[BatchOutcome] = []
        #: The reason counts that the reference book had collected before the kernel took over.
        self._earlier_reasons: Counter[int] = Counter()
        self._is_changing = self._must_change_over = False

    @property
    def level(self) -> int:
        """The feature level in force."""
        return self._level

    @property
    def time(self) -> int:
        """Exchange time: the highest timestamp since the last clock repair, in nanoseconds since the epoch, or 0."""
        return self._time

    @property
    def is_on_kernel(self) -> bool:
        """Whether the orders are currently in the kernel rather than in the reference book."""
        return self._has_kernel and isinstance(self._books, compiled.Kernel)

    @property
    def kernel(self) -> Books | None:
        """The kernel, for compiled callers, or None while the reference book is in use.  A restore replaces it."""
        return self._books if self.is_on_kernel else None

    # --- batches -----------------------------------------------------------------------------

    def execute(self, batch: bytes, time_ns: int, index: int = 0) -> bytes:
        """Execute one packed batch at the leader's timestamp, in nanoseconds; only a clock repair sets time back.

        :mod:`matchengine.exchange.layout` describes the batch and the answer.  Invalid bytes are answered with a
        rejection.  Only a newer layout version raises an error, NewerLayoutError, and changes nothing.  ``index`` is
        the index of the log entry, which full reports carry.
        """
        execution = self.begin(batch, time_ns, None, index)
        while (chunks := execution.step()) is None:
            pass
        return b"".join(chunks)

    def begin(
        self, batch: bytes, time_ns: int, granted: list[AccountRange] | None = None, index: int = 0
    ) -> BatchExecution:
        """Begin to execute a batch in steps, with the same errors and the same answer as :meth:`execute`.

        Call the result's ``step`` until it returns the answer.  Until then, do not use the engine, because a command
        may be half executed.  If an execution is abandoned, only :meth:`restore` makes the engine usable again.

        With ``granted``, a report is in the answer only if its account is in these ranges or sent the command.  The
        answer to an operator's batch of rules is never filtered.
        """
        self._require_sound()
        if batch and batch[0] > layout.VERSION:
            # Do not reject the batch: replicas that know the version will execute it, and this one would diverge.
            raise layout.NewerLayoutError(
                f"batch: layout version {batch[0]} is above {layout.VERSION}, the newest known here"
            )
        self._is_changing = True
        return BatchExecution(self._steps(batch, time_ns, granted, index), self._lose_books)

    def begin_few(
        self, batch: bytes, time_ns: int, granted: list[AccountRange] | None, index: int = 0
    ) -> bytes | BatchExecution:
        """Like :meth:`begin`, with a fast path: return the answer directly if the batch's orders need little work."""
        due, (kind, count) = self.calendars.due, _kind_and_count(batch)
        is_calendar_due = time_ns >= due and due != NEVER
        has_work_ahead = self._must_change_over or self._pending_freezes or is_calendar_due
        if kind not in _ORDER_KINDS or self._is_changing or has_work_ahead:
            return self.begin(batch, time_ns, granted, index)
        if time_ns > self._time:
            self._time = min(time_ns, MAX_INT64)
        books, self._is_changing = self._orders, True
        try:
            if (orders := self._orders_in(batch, kind, count)) is None:
                return BatchExecution(self._steps(batch, time_ns, granted, index), self._lose_books)
            books.begin(orders, self._time, index)
            if not books.step(_LITTLE_WORK):
                return BatchExecution(self._match(granted, is_screened=True), self._lose_books)
            self._outcome = books.finish()
            answer = b"".join(self._outcome.answer)
            if granted is not None or self._books.has_anonymous():
                own = books.own_reports(answer, ANSWER_HEADER_BYTES, granted)
                answer = pack_answer_header(layout.KIND_ORDERS, len(own) // REPORT_BYTES, self._time) + own
        except Exception:
            self._lose_books()
            raise
        self._is_changing = False
        return answer

    def _steps(self, batch: bytes, time_ns: int, granted: list[AccountRange] | None, index: int) -> Steps:
        if self._must_change_over:
            yield from self._change_over()
        # Before time passes, or these accounts could still trade in an auction that is due now.
        if self._pending_freezes:
            yield from self._enforce_freezes(self._pending_freezes, index)
            self._pending_freezes = []
        # A new leader's clock may be behind, so time only moves forward.  It is capped at what a snapshot can hold.
        if time_ns > self._time:
            self._time = min(time_ns, MAX_INT64)
        if self._time >= self.calendars.due:
            yield from self._set_ahead(self.calendars.pass_time(self._market()), index)
        kind, count = _kind_and_count(batch)
        if batch == _REPAIR and self._level >= levels.TRADING_DAYS:
            yield from self._turn_back(time_ns)
            batch, kind = _NOTHING, layout.KIND_ORDERS
        if kind == layout.KIND_RULES and self._treasury.redemptions.would_resume(batch):
            outcome = self._refused(Reason.ASSET_RETIRED, index)
        elif (orders := self._orders_in(batch, kind, count)) is not None:
            self._orders.begin(orders, self._time, index)
            # Rules are set by operators, who may see all accounts.
            yield from self._match(granted, is_screened=kind != layout.KIND_RULES)
            return
        else:
            outcome = yield from self._administer(batch, kind, count, index)
        self._conclude(outcome)
        self._is_changing = False
        yield self._outcome.answer, self._outcome.answer

    def _match(self, granted: list[AccountRange] | None, *, is_screened: bool) -> Steps:
        """Step through a batch that the books have begun, and filter the answer for its sender if ``is_screened``."""
        books = self._orders
        while not books.step(_WORK):
            yield None
        self._conclude(books.finish())
        answer = reports = self._outcome.answer
        # The outcome is kept until the next batch, so drop its reference to the answer, which may be large.
        self._outcome.answer = ()
        if is_screened and (granted is not None or self._books.has_anonymous()):
            own = [books.own_reports(reports[0], ANSWER_HEADER_BYTES, granted)]
            for chunk in reports[1:]:
                yield None
                own.append(books.own_reports(chunk, 0, granted))
            header = pack_answer_header(layout.KIND_ORDERS, sum(map(len, own)) // REPORT_BYTES, self._time)
            answer = (header + own[0], *filter(None, own[1:]))
        self._is_changing = False
        yield reports, answer

    def _set_ahead(self, settings: Iterable[RuleChange | None], index: int) -> Generator[None]:
        """Apply rule changes ahead of the current batch.  Their reports become notices of that batch.

        A None among ``settings`` changes no rule, and only lets the books process the timed events that are due.
        """
        for place, setting in enumerate(settings, 1):
            # One batch per change: the next change depends on the resulting phase, and every notice must have the
            # command position 0.
            record = (
                pack_setting(CommandType.SET_RULE, setting.rule, setting.value, setting.instrument) if setting else b""
            )
            outcome = yield from self._run_ahead(index, pack_batch(record, layout.KIND_RULES))
            if not place % _SETTINGS_AT_ONCE or len(outcome.answer[0]) > ANSWER_HEADER_BYTES or outcome.answer[1:]:
                yield

    def _run_ahead(self, index: int, batch: bytes) -> Generator[None, None, BatchOutcome]:
        """Execute an internal batch ahead of the current one, and keep its outcome for :meth:`_conclude`."""
        self._orders.begin(batch, self._time, index)
        while not self._orders.step(_WORK):
            yield
        self._ahead.append(outcome := self._orders.finish())
        return outcome

    def _enforce_freezes(self, accounts: Iterable[int], index: int) -> Generator[None]:
        """Tell the books whether these accounts are frozen, and cancel the spot orders of those that are."""
        if self._level < levels.FROZEN_SPOT_ORDERS:
            return
        for place, account in enumerate(accounts, 1):
            is_frozen = self.is_frozen(account)
            self._books.set_frozen(account, is_frozen=is_frozen)
            if is_frozen:
                yield from self._cancel_spot_orders(account, index)
            if not place % _SETTINGS_AT_ONCE:
                yield

    def _cancel_spot_orders(self, account: int, index: int) -> Generator[None]:
        batches = yield from spot_cancels(account, self._books, self.futures.markets)
        if batches:
            # What is due comes first, and has its own reasons.
            yield from self._run_ahead(index, _NOTHING)
        for batch in batches:
            yield from self._cancel_ahead(index, batch, Reason.ACCOUNT_FROZEN, 0)

    def _cancel_ahead(self, index: int, batch: bytes, reason: Reason, most: int) -> Generator[None]:
        """Like :meth:`_run_ahead`, for a mass cancel in a spot instrument; see :meth:`Books.begin_cancel`."""
        self._books.begin_cancel(batch, self._time, index, reason, most)
        while not self._books.step(_WORK):
            yield
        self._ahead.append(self._books.finish())
        yield

    def _conclude(self, outcome: BatchOutcome) -> None:
        """Store the batch's outcome, merged with the outcomes of the internal batches that ran ahead of it."""
        self._outcome = joined(self._ahead, outcome, self._time) if self._ahead else outcome
        self._ahead = []

    def _turn_back(self, stamp: int) -> Iterator[None]:
        """Repair the clock: set exchange time back to ``stamp`` if it is ahead.  A stamp of 0 is ignored."""
        if 0 < stamp < self._time:
            by, self._time = self._time - stamp, stamp
            self.calendars.turn_back()
            self._house.turn_back(stamp, by)
            yield from self._books.turn_back(stamp, by)

    def _market(self) -> CalendarContext:
        phase_of = partial(self.rule, rule=Rule.PHASE)
        return CalendarContext(self._level, self._time, self._books, phase_of, self.futures.markets)

    def _orders_in(self, batch: bytes, kind: int, count: int) -> bytes | None:
        """The header and the command records of a batch; None if the batch is administrative or malformed."""
        end = BATCH_HEADER_BYTES + count * COMMAND_BYTES
        if kind == layout.KIND_ORDERS or (kind == layout.KIND_RULES and self._has_only_rules(batch)):
            return batch if end == len(batch) else None
        # Text ids are registered only after all other checks, because a malformed batch must change nothing.
        if kind == layout.KIND_TEXT_ORDERS and self._level >= levels.TEXT_IDS:
            return batch[:end] if end <= len(batch) and self._books.add_texts(batch[end:]) else None
        if kind != layout.KIND_SESSION_ORDERS or self._level < levels.GATEWAY_SESSIONS:
            return None
        try:
            records, changes, texts = split_session_orders(batch, count, self._level)
        except ValueError:
            return None
        return pack_batch(self.gateway_sessions.screened(records, changes)) if self._books.add_texts(texts) else None

    def _has_only_rules(self, batch: bytes) -> bool:
        allowed = _SETTINGS_AND_CANCEL if self._level >= levels.OPERATOR_CANCEL else _SETTINGS
        if self.futures.markets:
            allowed = _SETTINGS_WITH_FUTURES
        # Each byte is a command type, so ``strip`` leaves nothing if and only if all the types are allowed.
        return self._level >= levels.RULES_AND_LIMITS and not command_types(batch[BATCH_HEADER_BYTES:]).strip(allowed)

    def _administer(self, batch: bytes, kind: int, count: int, index: int) -> Generator[None, None, BatchOutcome]:
        """Execute an administrative batch, which has no command records; yields between pieces of long work."""
        if count == 1 and (listed := (yield from self._list(kind, batch[BATCH_HEADER_BYTES:], index))):
            self.listings += 1
            number, reason = listed
            outcome = self._answered(kind, [pack_listed(number, reason)])
            self._record_refusal(outcome, reason, index)
            return outcome
        if kind == layout.KIND_GRANTS and self._level >= levels.GRANTS:
            reason = self.grants.execute(batch, count, self._level)
            return self._refused(reason, index) if reason else self._answered(layout.KIND_ORDERS, [])
        if kind == layout.KIND_SESSIONS and self._level >= levels.GATEWAY_SESSIONS:
            sessions = self.gateway_sessions.execute(batch, count, self._level)
            if sessions is not None:
                return self._answered(kind, sessions)
        if kind == layout.KIND_CALENDAR and self._level >= levels.TRADING_DAYS:
            settings = self.calendars.execute(batch, count, self._market())
            if isinstance(settings, Reason):
                return self._refused(settings, index)
            yield from self._set_ahead(settings, index)
            return self._answered(layout.KIND_ORDERS, [])
        is_money = kind in layout.MONEY_KINDS and self._level >= levels.BALANCES
        if is_money and (executed := (yield from self._execute_money(batch, kind, count, index))):
            return executed
        # Reject rather than raise: the batch is already in the log, and every replica has to continue past it.
        return self._refused(Reason.MALFORMED_BATCH, index)

    def _execute_money(
        self, batch: bytes, kind: int, count: int, index: int
    ) -> Generator[None, None, BatchOutcome | None]:
        """Execute a batch of the treasury; None if it is malformed."""
        body = batch[BATCH_HEADER_BYTES:]
        bookings = Bookings(self._books, self._level, self._time, index)
        controls = self._controls(index)
        outcomes = yield from self._treasury.execute(kind, count, body, self._table, bookings, controls)
        if outcomes is None:
            return None
        if kind == layout.KIND_INSTRUMENT_ASSETS:
            self.listings += 1
        if kind == layout.KIND_FREEZE:
            if self._house.note_freezes():
                yield from controls.run_ahead(_NOTHING)
            yield from self._enforce_freezes([each.account for each in outcomes], index)
        outcome = self._answered(kind, [each.pack() for each in outcomes])
        outcome.full_reports = (b"".join(bookings.reports),) if self._is_recorded and bookings.reports else ()
        if kind not in _KINDS_WITH_REPORTS:
            (only,) = outcomes
            self._record_refusal(outcome, Reason.DONE_BEFORE if only.is_repeat else only.reason, index)
        return outcome

    def _controls(self, index: int) -> MarketControls:
        contracts = self.futures.markets
        asset = self.futures.any_contract().asset.number if contracts else 0
        run_ahead = partial(self._run_ahead, index)
        return MarketControls(contracts, asset, run_ahead, partial(self._cancel_ahead, index), self._delist)

    def _answered(self, kind: int, records: Sequence[bytes]) -> BatchOutcome:
        return outcome_of((pack_answer_header(kind, len(records), self._time) + b"".join(records),))

    def _refused(self, reason: Reason, index: int) -> BatchOutcome:
        """The outcome of a batch that is rejected as a whole and changes nothing."""
        rejected = ExecType.REJECTED, OrdStatus.REJECTED
        outcome = self._answered(layout.KIND_ORDERS, [ReportRecord(*rejected, reason=reason).pack()])
        if self._is_recorded:
            outcome.full_reports = (FullReport(*rejected, reason=reason, index=index, exchange_time=self._time).pack(),)
        return outcome

    def _record_refusal(self, outcome: BatchOutcome, reason: int, index: int) -> None:
        """Let the journal tell of a refusal that only the answer has; ``reason`` is 0 if there was none."""
        if reason and self._level >= levels.RECORDED_REFUSALS:
            outcome.full_reports += self._refused(Reason(reason), index).full_reports

    def _require_sound(self) -> None:
        if self._is_changing:
            raise RuntimeError(_NOT_SOUND)

    def _lose_books(self) -> None:
        self._orders = self._books = cast("Books", _LostBooks())

    # --- the outputs of the last batch; each can be taken once ---------------------------------

    def take_notices(self) -> tuple[bytes, ...]:
        """The reports of events that ran before the last batch's commands, such as expiries and phase changes.

        They are packed and chunked like an answer.  The result is empty if there were no such events.
        """
        notices, self._outcome.notices = self._outcome.notices, ()
        return notices

    def take_full_reports(self) -> tuple[bytes, ...]:
        """The last batch's full reports, notices first, in chunks of at most 1 MiB; empty unless ``is_recorded``."""
        reports, self._outcome.full_reports = self._outcome.full_reports, ()
        return reports

    def take_updates(self) -> tuple[bytes, ...]:
        """The last batch's :data:`~.layout.BOOK_UPDATE` records, in chunks; empty unless ``is_recorded``."""
        updates, self._outcome.updates = self._outcome.updates, ()
        return updates

    def take_sequences(self) -> list[tuple[int, int, int]]:
        """The books that the last batch advanced, as (instrument, old sequence, new sequence), if ``is_recorded``."""
        sequences, self._outcome.sequences = self._outcome.sequences, []
        return sequences

    def take_phases(self) -> list[tuple[int, int]]:
        """The last batch's phase changes, as (instrument, new phase); empty unless ``is_recorded``."""
        phases, self._outcome.phases = self._outcome.phases, []
        return phases

    # --- instruments -------------------------------------------------------------------------

    def _list(self, kind: int, body: bytes, index: int) -> Generator[None, None, tuple[int, Reason] | None]:
        """Execute a batch that defines an instrument; for any other batch, return None and change nothing."""
        if kind == layout.KIND_INSTRUMENT and is_definition(body):
            return (yield from self._define(body))
        is_contract = kind == layout.KIND_CONTRACT and self._level >= levels.FUTURES
        if is_contract and (contract := unpack_listing(body)):
            return (yield from self._list_contract(*contract, index))
        is_spot = kind == layout.KIND_SPOT_LISTING and self._level >= levels.LISTING_WITH_ASSETS
        if is_spot and (spot := unpack_spot_listing(body, self._level)):
            return (yield from self._list_spot(spot, index))
        return None

    def _list_spot(self, listing: SpotListing, index: int) -> Generator[None, None, tuple[int, Reason]]:
        assets = self._treasury.assets
        number, reason = listing.check(self._table, assets, self._books, self.futures.markets, self._level)
        if not reason:
            number, reason = yield from self._define(listing.definition)
        if not reason and listing.naming:
            reason = assets.name(replace(listing.naming, instrument=number), self._table, self._books)
        if not reason and listing.rules:
            yield from self._run_ahead(index, listing.rules_batch(number))
        return number, reason

    def _define(self, definition: bytes) -> Generator[None, None, tuple[int, Reason]]:
        """Add, change or delist an instrument; the result is as for :meth:`InstrumentTable.define`."""
        # Below feature level RELISTING, the action byte is reserved: a definition in which it is not 0 is invalid.
        if self._level >= levels.RELISTING:
            action, definition = split_listing(definition)
            if action != Listing.ADD:
                return (yield from self._relist(definition, action))
        number, reason = self._table.define(definition, self._level, self.is_delisted)
        if number:
            # Subscribers resume a symbol's feed from their last sequence number, so a relisting must not reset it.
            before = self._table.before(self._table.all()[-1])
            self._books.open_book(0 if before is None else before.number)
        return number, reason

    def _relist(self, definition: bytes, action: int) -> Generator[None, None, tuple[int, Reason]]:
        """Change or delist the instrument whose symbol the definition names."""
        wanted = parse_definition(definition, len(self._table) + 1)
        if wanted is None or action not in (Listing.CHANGE, Listing.DELIST):
            return 0, Reason.INVALID_INSTRUMENT
        listed = self._table.find(wanted.symbol)
        if listed is None:
            return 0, Reason.UNKNOWN_INSTRUMENT
        if self.is_delisted(listed.number):
            return 0, Reason.INSTRUMENT_DELISTED
        if listed.number in self.futures.markets:
            return 0, Reason.NOT_FOR_CONTRACTS
        # The operator must cancel the open orders first, so that their owners get cancel reports.
        if self._books.has_orders(listed.number):
            return 0, Reason.ORDERS_ARE_OPEN
        if action == Listing.DELIST:
            self._delist(listed.number)
            return listed.number, Reason.NONE
        if len(self._table) == max_instruments(self._level):
            return 0, Reason.TOO_MANY_INSTRUMENTS
        named = self._books.assets(listed.number)
        if named is not None and (named := self._treasury.assets.fitted(named, wanted)) is None:
            return 0, Reason.UNITS_DO_NOT_FIT
        units = ratios(listed, wanted)
        # The instrument gets a new number, so that orders in flight, which carry the old number, are rejected rather
        # than read in the new units.
        if not (yield from self._books.replace_instrument(listed.number, units, self._time)):
            return 0, Reason.UNITS_DO_NOT_FIT
        if named is not None:
            self._books.set_assets(wanted.number, named)
            self._treasury.assets.add_market(wanted.number, named)
        self._books.set_recent_trades(wanted.number, converted_trades(self._books.recent_trades(listed.number), units))
        self._retire(listed.number, wanted.number)
        return self._table.define(definition, self._level, self.is_delisted)

    def _delist(self, number: int) -> None:
        self._books.delist(number)
        self._retire(number, 0)
        self.listings += 1

    def _retire(self, number: int, successor: int) -> None:
        if named := self._books.assets(number):
            self._treasury.assets.remove_market(number, named)
        self._treasury.assets.add_past_market(number, named)
        self._books.set_recent_trades(number, only_median(self._books.recent_trades(number), self.is_busted))
        self._table.delist(number)
        self.calendars.relist(number, successor)

    def _list_contract(
        self, definition: bytes, terms: ContractTerms, index: int
    ) -> Generator[None, None, tuple[int, Reason]]:
        """Add a contract, or change a listed contract's terms; the result is as for :meth:`InstrumentTable.define`."""
        instrument = parse_definition(definition, len(self._table) + 1)
        asset = self.asset(terms.asset)
        if instrument is None:
            return 0, Reason.INVALID_INSTRUMENT
        if asset is None:
            return 0, Reason.UNKNOWN_ASSET
        if self.redemption(asset.number):
            return 0, Reason.ASSET_RETIRED
        listed = self._table.find(instrument.symbol)
        if listed is not None and listed.number in self.futures.markets:
            instrument = replace(instrument, number=listed.number)
        contract = Contract(instrument, asset, terms)
        if reason := self._house.fault_of(contract):
            return 0, reason
        if contract.number in self.futures.markets:
            # Funding that is due is paid on the old terms.
            yield from self._run_ahead(index, _NOTHING)
        else:
            _, reason = yield from self._define(definition)
            if reason:
                return 0, reason
        self._house.list_contract(contract, self._time)
        self._orders = self._house
        yield from self._run_ahead(index, _NOTHING)
        return contract.number, Reason.NONE

    # --- the state as a whole ----------------------------------------------------------------

    def raise_level(self, level: int) -> None:
        """Put a higher feature level in force.

        If the kernel takes over from the reference book at this level, the state moves during the next batch's steps,
        or at once if no order was ever accepted.
        """
        self._require_sound()
        if not self._level <= level <= levels.NEWEST_LEVEL:
            raise ValueError(f"level {level} is not one from {self._level} to {levels.NEWEST_LEVEL}")
        if level == self._level:
            return
        self._is_changing = True
        try:
            self._books.raise_level(level, self._time)
            self._house.set_level(level, self._treasury.freezes.accounts)
            self._level = level
            self._plan_freezes()
            self._must_change_over = self._has_kernel and level >= levels.KERNEL_LEVEL and not self.is_on_kernel
            # An exchange that has never accepted an order is small enough to move into the kernel at once.
            if self._must_change_over and not self._books.totals()[1]:
                _finish(self._change_over())
        except Exception:
            self._lose_books()
            raise
        self._is_changing = False

    def _change_over(self) -> Generator[None]:
        """Move the state from the reference book into a kernel, by writing and loading a snapshot."""
        kernel = self._new_books(self._level)
        _, _, futures = yield from load_snapshot(kernel, ExchangeSnapshotReader(self._snapshot()))
        self._earlier_reasons.update(self._books.reasons())
        self._use(kernel, futures)
        self._must_change_over = False

    def state_hash(self) -> bytes:
        """SHA-256 of the replicated state: instruments, rules, accounts, money, open orders and counters.

        Exchange time itself is not hashed.  So the same commands give the same hash however they were batched and
        timestamped, unless they use features that depend on time, such as expiries, schedules, rate limits or
        contracts.  The other exception is a full table of text client ids, because old ids are evicted once per batch.
        """
        return self.begin_state_hash()()

    def begin_state_hash(self) -> Callable[[], bytes]:
        """Copy the state as :meth:`snapshot` does, and return a function that hashes the copy, once, on any thread."""
        self._require_sound()
        state = self._state(self._books.freeze(self._time))
        # Gateway sessions are left out until one is claimed, and contracts and their cancel timers while there are
        # none.  Otherwise their empty sections would make the hash differ from the hash at lower levels.
        sessions = self.gateway_sessions.pack() if self.gateway_sessions.last_epoch else b""
        has_timers = bool(self.futures.timer_count)
        futures = futures_snapshot.freeze(self.futures, with_timers=has_timers) if self.futures.markets else []

        def finish() -> bytes:
            import hashlib  # noqa: PLC0415 - it loads OpenSSL, which an order book does not need

            digest = hashlib.sha256()
            for chunk in chain(state, (sessions,), futures):
                digest.update(chunk)
            return digest.digest()

        return finish

    def snapshot(self) -> Iterator[bytes]:
        """The state at the time of this call, in chunks of at most 1 MiB.

        The call copies the books, and lets other threads run meanwhile.  The chunks are made on demand, on any thread.
        """
        self._require_sound()
        return self._snapshot()

    def _snapshot(self) -> Iterator[bytes]:
        frozen = self._books.freeze(self._time)
        header = encode_header(self._level, self._time, frozen.statistics())
        sessions = self.gateway_sessions.pack() if self._level >= levels.GATEWAY_SESSIONS else b""
        has_timers = self._level >= levels.FAIR_CONTRACTS
        futures = futures_snapshot.freeze(self.futures, with_timers=has_timers) if self._level >= levels.FUTURES else []
        return bounded_chunks(chain((header + sessions,), self._state(frozen), frozen.recorded(), futures))

    def _state(self, frozen: FrozenBooks) -> Iterator[bytes]:
        """The ``state`` section of a snapshot."""
        _, last_order_id, last_trade_id = self._books.totals()
        head = encode_head(last_order_id, last_trade_id, tuple(self.instruments))
        grants = (self.grants.pack(),) if self._level >= levels.GRANTS else ()
        calendars = self.calendars.pack() if self._level >= levels.TRADING_DAYS else ()
        treasury = self._treasury.freeze(self._level) if self._level >= levels.BALANCES else ()
        return chain(head, frozen.accounts(), grants, calendars, treasury, frozen.orders())

    def clone(self) -> MatchingEngine:
        """An independent engine in the same state; on the kernel, this is much faster than a snapshot and restore.

        The engine must have only instruments, rules and orders: no money, contract, calendar, grant or session.
        """
        self._require_sound()
        twin = MatchingEngine(self._seed, level=self._level, is_recorded=self._is_recorded, kernel=self._has_kernel)
        if not self.is_on_kernel:
            twin.restore(self.snapshot())
            return twin
        twin._table = deepcopy(self._table)
        twin._time = self._time
        twin._adopt(cast("_Kernel", self._books).clone(), State())
        return twin

    def bytes_to_copy(self) -> int:
        """About how much memory :meth:`snapshot` needs to copy the books and the clearing house."""
        return self._books.bytes_to_copy() + futures_snapshot.bytes_to_copy(self.futures)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the whole state and the feature level from a snapshot; an invalid one raises ValueError.

        After that error, the engine is unchanged.
        """
        reader = ExchangeSnapshotReader(chunks)
        # Load into new books, which replace the old ones only after the whole snapshot has proved valid.
        books = self._new_books(reader.level)
        grants, self._treasury, futures = _finish(load_snapshot(books, reader))
        self._table, self._time, self._level = reader.table, reader.time, reader.level
        self.grants, self.gateway_sessions, self.calendars = grants, reader.gateway_sessions, reader.calendars
        self._adopt(books, futures)
        # The snapshot may list different instruments, so watchers have to re-read them.
        self.listings += 1

    def check(self) -> None:
        """Check the books, and that all money adds up; AssertionError if anything is inconsistent.  For tests."""
        self._books.check()
        try:
            list(futures_snapshot.verify(self.futures, self._books))
            list(self._treasury.verify(self._table, self._books, self.futures.money()))
        except ValueError as error:
            raise AssertionError(error) from None

    # --- queries about the exchange ----------------------------------------------------------

    def totals(self) -> tuple[int, int, int]:
        """The number of open orders, of orders ever accepted, and of trades."""
        in_books, last_order_id, last_trade_id = self._books.totals()
        return in_books + len(self.futures.conditional_orders), last_order_id, last_trade_id

    def reasons(self) -> dict[Reason, int]:
        """The number of reports with each reason since the last restore.

        These are mostly rejections and unsolicited cancels, but auction fills carry a reason too.  A batch that is
        rejected as a whole is not counted.
        """
        counts = self._earlier_reasons + Counter(self._books.reasons()) + Counter(self._house.reasons())
        return {Reason(reason): count for reason, count in sorted(counts.items())}

    def next_end(self) -> int:
        """The time of the next expiry, timer or scheduled event, in nanoseconds; 0 if there is none."""
        first = min(self._orders.next_end() or NEVER, self.calendars.due)
        return 0 if first == NEVER else first


class _Kernel(Protocol):
    def clone(self) -> Books:
        """An independent kernel in the same state."""


class _LostBooks:
    """Replaces books that an exception has left half-changed; every use raises RuntimeError."""

    def __getattr__(self, name: str) -> NoReturn:
        raise RuntimeError(_NOT_SOUND)


def _kind_and_count(batch: bytes) -> tuple[int, int]:
    """The kind and count in a batch's header; (0, 0), which matches no kind, if the header or length is invalid."""
    if not BATCH_HEADER_BYTES <= len(batch) <= layout.MAX_BATCH_BYTES:
        return 0, 0
    version, kind, reserved, count = layout.BATCH_HEADER.unpack_from(batch)
    return (kind, count) if version == layout.VERSION and not reserved else (0, 0)


def _finish[T](work: Generator[None, None, T]) -> T:
    """Run a generator to its end without pausing, and return its result."""
    try:
        while True:
            next(work)
    except StopIteration as end:
        return cast("T", end.value)
