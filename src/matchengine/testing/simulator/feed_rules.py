"""The rule of feeds: subscribers that go from node to node miss nothing, and see nothing twice."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Final, TypeAlias

from matchengine.exchange.codec import unpack_reports
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import ExecType
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.market_operator import SYMBOLS
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.feeds.feed import Span
from matchengine.venue.feeds.feeds import AccountFeeds, BookFeeds, Feeds, first_behind, has_ended
from matchengine.venue.feeds.history import AppliedBatch, reports_of

#: The kind of a feed, and the place of its symbol or the number of its account.
_Name: TypeAlias = tuple[type[Feeds], int]

_SYMBOLS: Final = tuple(symbol.decode() for symbol in SYMBOLS)
#: Subscribers read once in so many ticks of their node, and at most so many bytes.
_EVERY: Final = 4
_READ_BYTES: Final = 2000
#: How often a subscriber goes to another node although its own one works.
_MOVES: Final = 0.02
_REJECTIONS: Final = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)


class FollowedFeeds(Checker):
    """Each span that a subscriber gets is the next one that the machine without restarts has made."""

    name = "feeds"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._judge = _Judge()
        self._chance = context.stream("subscribers")
        self._feeds: dict[SimulatedProcess, dict[type[Feeds], Feeds]] = {}
        accounts = [_Subscriber(AccountFeeds, number) for number in range(1, context.client_count + 1)]
        self._subscribers = [*accounts, *(_Subscriber(BookFeeds, place) for place in range(len(SYMBOLS)))]

    def applied(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        del process, entry, answer
        if isinstance(self.oracle.user, RecordedExchange):
            self._judge.read(self.oracle.user)

    def ticked(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if process.ticks % _EVERY:
            return
        for subscriber in self._subscribers:
            if subscriber.is_lost or (subscriber.process is process and self._chance.happens(_MOVES)):
                subscriber.leave()
            self._read(subscriber, process)

    def settled(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`; here, too, every subscriber gets all that there is."""
        for subscriber in self._subscribers:
            subscriber.leave()
            last = self._judge.sequences[subscriber.name]
            # Every instrument that the symbol has had since then is followed to its end.
            while self._read(subscriber, process, to_the_end=True):
                pass
            if self._feeds_of(process) is not None and subscriber.sequence != last:
                self.broken(f"{process.id} ends {subscriber} at {subscriber.sequence}, not at {last}")

    def _read(self, subscriber: _Subscriber, process: SimulatedProcess, *, to_the_end: bool = False) -> bool:
        """Let a subscriber read at this process, if it is there or can go there; True if its instrument has ended."""
        feeds, exchange = self._feeds_of(process), process.user
        if feeds is None or not isinstance(exchange, RecordedExchange):
            return False
        if subscriber.process is None and not subscriber.go_to(process, exchange.engine, feeds[subscriber.name[0]]):
            return False
        while subscriber.process is process and (spans := subscriber.updates()) != []:
            if spans is None:
                self.context.count("gaps in feeds")
                continue
            for span in spans:
                if span.index > self._judge.index:
                    return False  # the process has executed an entry of which the checkers will hear later
                self._compare(subscriber, process, span)
            if not to_the_end:
                return False
        has_ended = subscriber.process is process and subscriber.has_ended
        if has_ended:
            self.context.count("instruments followed to their end")
            subscriber.leave()
        return has_ended

    def _compare(self, subscriber: _Subscriber, process: SimulatedProcess, span: Span) -> None:
        right = self._judge.spans.get((subscriber.name, subscriber.sequence))
        if (span.previous, span.sequence, b"".join(span.records)) != (subscriber.sequence, *(right or ())):
            self.broken(f"{process.id} goes on with {span} in {subscriber} behind {subscriber.sequence}, not {right}")
        subscriber.sequence = span.sequence
        self.context.count("spans followed")

    def _feeds_of(self, process: SimulatedProcess) -> dict[type[Feeds], Feeds] | None:
        """The feeds of a process, up to date; None while they are not, or have no sequences yet."""
        machine = process.user
        if not isinstance(machine, RecordedExchange) or not machine.engine.level:
            return None
        if process not in self._feeds:
            self._feeds = {other: feeds for other, feeds in self._feeds.items() if not other.ended}
            self._feeds[process] = {kind: kind(machine.engine, machine.history) for kind in (AccountFeeds, BookFeeds)}
        for feeds in self._feeds[process].values():
            _finish(feeds.catch_up())
        return self._feeds[process] if len(machine.engine.instruments) > 1 else None


class _Subscriber:
    """Follows one feed at one process after the other."""

    def __init__(self, kind: type[Feeds], number: int) -> None:
        self.name: _Name = (kind, number)
        self.sequence = 0
        self.process: SimulatedProcess | None = None

    def __str__(self) -> str:
        kind, number = self.name
        return f"account {number}" if kind is AccountFeeds else f"book {_SYMBOLS[number]}"

    @property
    def is_lost(self) -> bool:
        """Whether its process has ended."""
        return self.process is not None and self.process.ended

    def go_to(self, process: SimulatedProcess, engine: MatchingEngine, feeds: Feeds) -> bool:
        """Continue at a process, unless that is behind."""
        number = self._number(engine) if feeds.is_caught_up else None
        if number is None:
            return False
        feed = feeds.follow(number)
        if feed.sequence < self.sequence:
            feeds.leave(feed)
            return False
        _finish(feeds.reach_back(feed, self.sequence))
        self.process, self._engine, self._feeds, self._feed = process, engine, feeds, feed
        return True

    def _number(self, engine: MatchingEngine) -> int | None:
        """Of the account, or of the instrument that has what comes next; None if there will be nothing."""
        kind, number = self.name
        if kind is AccountFeeds:
            return number
        found = first_behind(engine, _SYMBOLS[number], self.sequence) or engine.find_instrument(_SYMBOLS[number])
        return None if found is None or has_ended(engine, found.number, self.sequence) else found.number

    @property
    def has_ended(self) -> bool:
        """Whether it has seen all of an instrument that is delisted."""
        return self.name[0] is BookFeeds and has_ended(self._engine, self._feed.number, self.sequence)

    def leave(self) -> None:
        """Stop following."""
        if self.process is not None:
            self.process = None
            self._feeds.leave(self._feed)

    def updates(self) -> list[Span] | None:
        """The next spans; None if the process has forgotten them, and then those that it still has follow."""
        spans = self._feed.since(self.sequence, _READ_BYTES)
        if spans is None:
            self.sequence = self._feed.start
        return spans


class _Judge:
    """The spans of all feeds, as the records of the exchange without restarts say."""

    def __init__(self) -> None:
        self._position = 0
        #: The last entry that was read.
        self.index = 0
        self.sequences = defaultdict[_Name, int](int)
        #: For each feed and sequence, where the next span ends, and its records.
        self.spans: dict[tuple[_Name, int], tuple[int, bytes]] = {}
        #: Of each instrument, the place of its symbol.
        self._places: dict[int, int] = {}

    def read(self, exchange: RecordedExchange) -> None:
        """Read the new batches."""
        for instrument in exchange.engine.instruments[len(self._places) :]:
            self._places[instrument.number] = _SYMBOLS.index(instrument.symbol)
        while self._position < exchange.history.end:
            batch = exchange.history[self._position]
            if exchange.engine.level:
                self._add(batch)
            self.index = batch.index
            self._position += 1

    def _add(self, batch: AppliedBatch) -> None:
        counts, records = defaultdict[_Name, int](int), defaultdict[_Name, bytes](bytes)
        places = self._places
        for report in (each for chunk, start in reports_of(batch) for each in unpack_reports(chunk[start:])):
            if report.exec_type not in _REJECTIONS:
                if report.instrument:  # not a cancellation of everything that an account has
                    counts[BookFeeds, places[report.instrument]] += 1
                counts[AccountFeeds, report.account] += 1
                records[AccountFeeds, report.account] += report.pack()
        for chunk in batch.updates:
            for update in BOOK_UPDATE.iter_unpack(chunk):
                records[BookFeeds, places[update[3]]] += BOOK_UPDATE.pack(*update)
        for name, count in counts.items():
            end = self.sequences[name] + count
            self.spans[name, self.sequences[name]] = (end, records[name])
            self.sequences[name] = end


def _finish(work: Iterator[None]) -> None:
    for _ in work:
        pass
