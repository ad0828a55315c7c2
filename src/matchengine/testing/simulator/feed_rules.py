"""The rule of feeds: subscribers that go from node to node miss nothing, and see nothing twice."""

from collections import Counter, defaultdict
from itertools import chain
from typing import Final

import msgspec

from matchengine.exchange.codec import batch_header, unpack_batch
from matchengine.exchange.full_reports import FullReport, unpack_full_report
from matchengine.exchange.grants import unpack_traders
from matchengine.exchange.layout import BOOK_UPDATE, KIND_TRADERS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import ExecType, FuturesFlag
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.market_operator import CONTRACTS, FUND, SYMBOLS
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.feeds.feeds import FeedGap, first_behind, has_ended, next_reports, next_steps
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import ExecutedBatch, Step

_SPOT_SYMBOLS: Final = tuple(symbol.decode() for symbol in SYMBOLS)
_CONTRACT_SYMBOLS: Final = tuple(each.symbol.decode() for each in CONTRACTS)
#: Subscribers read once in this many ticks of their node, and at most this many bytes.
_TICKS_PER_READ: Final = 4
_READ_BYTES: Final = 2000
#: How often a subscriber goes to another node although its own one works.
_MOVE_PROBABILITY: Final = 0.02
_REJECTIONS: Final = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
_ABOUT_MONEY: Final = (ExecType.MOVEMENT, ExecType.TRADE_CANCEL)


class _AccountFeed(msgspec.Struct, frozen=True):
    """The reports of an account."""

    account: int

    def __str__(self) -> str:
        return f"account {self.account}"


class _BookFeed(msgspec.Struct, frozen=True):
    """The book updates of all instruments that have a symbol, one after the other."""

    symbol: str

    def __str__(self) -> str:
        return f"book {self.symbol}"


type _Feed = _AccountFeed | _BookFeed


class FollowedFeeds(Checker):
    """Each step that a subscriber gets is the next one that the machine without restarts has made."""

    name = "feeds"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._judge = _Judge()
        self._chance = context.stream("subscribers")
        accounts = [*range(1, context.client_count + 1)]
        symbols = [*_SPOT_SYMBOLS]
        if context.has_futures:
            accounts.append(FUND)
            symbols += _CONTRACT_SYMBOLS
        self._subscribers = [_Subscriber(_AccountFeed(account)) for account in accounts]
        self._subscribers += [_Subscriber(_BookFeed(symbol)) for symbol in symbols]

    def applied(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        del process, entry, answer
        if isinstance(self.oracle.user, RecordedExchange):
            self._judge.read(self.oracle.user)

    def ticked(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if process.ticks % _TICKS_PER_READ:
            return
        for subscriber in self._subscribers:
            if subscriber.is_lost or (subscriber.process is process and self._chance.happens(_MOVE_PROBABILITY)):
                subscriber.process = None
            self._read(subscriber, process)

    def settled(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`; here, too, every subscriber gets all that there is."""
        for subscriber in self._subscribers:
            subscriber.process = None
            last = self._judge.sequences[subscriber.feed]
            # Every instrument that the symbol has had since then is followed to its end.
            while self._read(subscriber, process, to_the_end=True):
                pass
            if _exchange_of(process) is not None and subscriber.sequence != last:
                self.broken(f"{process.id} ends {subscriber.feed} at {subscriber.sequence}, not at {last}")

    def _read(self, subscriber: _Subscriber, process: SimulatedProcess, *, to_the_end: bool = False) -> bool:
        """Let a subscriber read at this process, if it is there or can go there; True if its instrument has ended."""
        exchange = _exchange_of(process)
        if exchange is None:
            return False
        if subscriber.process is None:
            subscriber.go_to(process, exchange.engine)
        if subscriber.process is not process:
            return False
        while (steps := subscriber.updates(exchange)) != []:
            if isinstance(steps, FeedGap):
                self._check_gap(subscriber, process, exchange, steps)
                continue
            for step in steps:
                if step.index > self._judge.index:
                    return False  # the process has executed an entry of which the checkers will hear later
                self._compare(subscriber, process, step)
            if not to_the_end:
                return False
        if not subscriber.has_ended(exchange.engine):
            return False
        self.context.count("instruments followed to their end")
        subscriber.process = None
        return True

    def _compare(self, subscriber: _Subscriber, process: SimulatedProcess, step: Step) -> None:
        feed = subscriber.feed
        expected = self._judge.steps.get((feed, subscriber.sequence))
        if step != expected:
            self.broken(f"{process.id} goes on with {step} in {feed} behind {subscriber.sequence}, not {expected}")
        subscriber.sequence = step.sequence
        self.context.count("spans followed")

    def _check_gap(
        self, subscriber: _Subscriber, process: SimulatedProcess, exchange: RecordedExchange, gap: FeedGap
    ) -> None:
        """A subscriber is skipped only over entries of which the journal knows that it lacks them."""
        feed = subscriber.feed
        skipped = self._judge.steps.get((feed, subscriber.sequence))
        should_be_kept = skipped is not None and gap.complete_since <= skipped.time
        if should_be_kept and not self.context.may_repair_time:
            lacking = exchange.journal.view.gaps
            self.broken(f"{process.id} skips {skipped} in {feed} with {gap}, and its journal lacks {lacking}")
        subscriber.sequence = gap.sequence
        self.context.count("gaps in feeds")


def _exchange_of(process: SimulatedProcess) -> RecordedExchange | None:
    """The exchange of a process; None while it cannot be read, or has no instruments yet."""
    machine = process.user
    if not isinstance(machine, RecordedExchange) or not process.replica.machine_is_readable:
        return None
    return machine if len(machine.engine.instruments) > 1 else None


class _Subscriber:
    """Follows one feed at one process after the other."""

    def __init__(self, feed: _Feed) -> None:
        self.feed = feed
        self.sequence = 0
        self.process: SimulatedProcess | None = None
        #: For a book, the number of the instrument that is followed at that process.
        self._instrument = 0

    @property
    def is_lost(self) -> bool:
        """Whether its process has ended."""
        return self.process is not None and self.process.ended

    def go_to(self, process: SimulatedProcess, engine: MatchingEngine) -> None:
        """Continue at a process, unless that is behind, or nothing more will come."""
        if isinstance(self.feed, _BookFeed):
            symbol = self.feed.symbol
            found = first_behind(engine, symbol, self.sequence) or engine.find_instrument(symbol)
            if found is None or has_ended(engine, found.number, self.sequence):
                return
            self._instrument = found.number
        if self._last_sequence(engine) >= self.sequence:
            self.process = process

    def _last_sequence(self, engine: MatchingEngine) -> int:
        if isinstance(self.feed, _BookFeed):
            return engine.book_sequence(self._instrument)
        return engine.account_sequence(self.feed.account)

    def has_ended(self, engine: MatchingEngine) -> bool:
        """Whether it has seen all of an instrument that is delisted."""
        return isinstance(self.feed, _BookFeed) and has_ended(engine, self._instrument, self.sequence)

    def updates(self, exchange: RecordedExchange) -> list[Step] | FeedGap:
        """The next steps, of which an account has one for each report; or what the process lacks."""
        last = self._last_sequence(exchange.engine)
        if last <= self.sequence:
            return []
        if isinstance(self.feed, _BookFeed):
            steps = exchange.journal.read(next_steps, self._instrument, self.sequence, last, _READ_BYTES)
            assert steps is not None
            return steps
        found = exchange.journal.read(next_reports, self.feed.account, self.sequence, last, _READ_BYTES)
        assert found is not None
        return found if isinstance(found, FeedGap) else [*map(_step_of, loops.split(found.records))]


def _step_of(record: bytes) -> Step:
    """A full report as a step."""
    report = unpack_full_report(record)
    return Step(report.sequence - 1, report.sequence, report.index, report.exchange_time, record)


def _counts_in_book(report: FullReport, batch: ExecutedBatch, *, is_contract: bool) -> bool:
    """Whether a report that is no rejection counts in the sequence of an instrument."""
    # Neither a cancellation of everything that an account has, nor a report about money alone.
    if not report.instrument or report.exec_type in _ABOUT_MONEY:
        return False
    # Nor one that the clearing house writes itself.
    if report.futures is not None:
        return not report.futures.flags & (FuturesFlag.CONDITIONAL | FuturesFlag.LIQUIDATION)
    if report.exec_type != ExecType.ALL_CANCELED:
        return True
    if is_contract:
        return False
    orders = batch.command
    if batch_header(orders).kind == KIND_TRADERS:
        _, orders = unpack_traders(orders)
    terms = unpack_batch(orders)[report.command].futures
    return terms is None or terms.flags != FuturesFlag.ONLY_CONDITIONAL


class _Judge:
    """The steps of all feeds, as the batches of the exchange without restarts say."""

    def __init__(self) -> None:
        #: The last entry that was read.
        self.index = 0
        self.sequences = defaultdict[_Feed, int](int)
        #: For each feed and sequence, the next step.
        self.steps: dict[tuple[_Feed, int], Step] = {}
        #: The symbol of each instrument, by its number.
        self._symbols: dict[int, str] = {}

    def read(self, exchange: RecordedExchange) -> None:
        """Read the new batches."""
        for instrument in exchange.engine.instruments[len(self._symbols) :]:
            self._symbols[instrument.number] = instrument.symbol
        for table in exchange.journal.view.tables:
            for batch in table.batches(self.index):
                self._add(batch)
        self.index = exchange.index

    def _add(self, batch: ExecutedBatch) -> None:
        report_counts = Counter[int]()
        for record in chain.from_iterable(map(loops.split, batch.reports)):
            report = unpack_full_report(record)
            if report.exec_type in _REJECTIONS:
                continue
            is_contract = self._symbols.get(report.instrument) in _CONTRACT_SYMBOLS
            if _counts_in_book(report, batch, is_contract=is_contract):
                report_counts[report.instrument] += 1
            self._add_step(_AccountFeed(report.account), 1, batch, record)
        updates = _updates_by_instrument(batch)
        for instrument, count in report_counts.items():
            self._add_step(_BookFeed(self._symbols[instrument]), count, batch, updates[instrument])

    def _add_step(self, feed: _Feed, count: int, batch: ExecutedBatch, records: bytes) -> None:
        previous = self.sequences[feed]
        self.sequences[feed] += count
        self.steps[feed, previous] = Step(previous, previous + count, batch.index, batch.time, records)


def _updates_by_instrument(batch: ExecutedBatch) -> defaultdict[int, bytes]:
    updates = defaultdict[int, bytes](bytes)
    for update in BOOK_UPDATE.iter_unpack(b"".join(batch.updates)):
        _action, _side, _reserved, instrument, *_ = update
        updates[instrument] += BOOK_UPDATE.pack(*update)
    return updates
