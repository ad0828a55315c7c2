"""Keeps the feeds that have subscribers up to date with the history."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Generator, Iterator
from itertools import starmap
from typing import TYPE_CHECKING, Final, TypeAlias

from matchengine.exchange.codec import REPORT_BYTES
from matchengine.exchange.kernel.record_splitter import RecordSplitter
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.venue.feeds.feed import Feed, Records
from matchengine.venue.feeds.history import HISTORY_BYTES, AppliedBatch, reports_of

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.venue.feeds.history import History

#: Batches that are read without a pause, and what they may add to feeds; either takes a millisecond or two.
_BATCHES: Final = 64
_SPANS: Final = 512
#: So many records of one batch are kept in the pieces in which they came.
_FEW: Final = 4
#: A chunk above this size is followed by a pause.
_LARGE: Final = 2**18

#: By instrument or account: how far a batch takes the sequence, and its records, or the batch if they are most of it.
Parts: TypeAlias = dict[int, tuple[int, Records | AppliedBatch]]


class Feeds(ABC):
    """The feeds of one kind.

    They are read when :meth:`catch_up` is called.  That is a generator, which pauses often enough for other work; no
    two may run at a time.  All feeds together keep about ``most_bytes``, and each at most as many batches as the
    history may.  A feed gives room back only when it has updates, so one that has become quiet may double the total.
    """

    def __init__(self, engine: MatchingEngine, history: History, most_bytes: int = HISTORY_BYTES) -> None:
        self._engine = engine
        self._history = history
        self._most_bytes = most_bytes
        self._feeds: dict[int, Feed] = {}
        #: The sizes of these feeds together.
        self._bytes = 0
        #: Knows the numbers of all feeds, or None if feeds have come or gone since it was made.
        self._splitter: RecordSplitter | None = None
        self._position = history.end
        #: Feeds with updates; emptied by those who publish to the subscribers.
        self.changed = set[Feed]()

    #: Size of a record.
    _record_bytes: int

    @abstractmethod
    def _sequence_of(self, number: int) -> int:
        """The engine's last sequence."""

    @abstractmethod
    def _counts(self, splitter: RecordSplitter, chunk: bytes, start: int) -> list[tuple[int, int]]:
        """How far the reports from ``start`` on take the sequences of the numbers that ``splitter`` knows."""

    @staticmethod
    @abstractmethod
    def _records(splitter: RecordSplitter, batch: AppliedBatch) -> Iterator[list[tuple[int, bytes]]]:
        """The records of these numbers in each chunk of a batch."""

    # --- subscribers -------------------------------------------------------------------------

    @property
    def is_caught_up(self) -> bool:
        """Whether all feeds are where the engine is; only then may :meth:`follow` be called."""
        return self._history.is_current and self._position == self._history.end

    @property
    def has_subscribers(self) -> bool:
        """Whether anybody follows any of the feeds."""
        return bool(self._feeds)

    def follow(self, number: int) -> Feed:
        """The feed of an instrument or account; to be given back with :meth:`leave`."""
        feed = self._feeds.get(number)
        if feed is None:
            feed = self._feeds[number] = self._new(number)
            self._splitter = None
        feed.subscribers += 1
        return feed

    def detached(self, number: int) -> Feed:
        """A feed of its own, which ends now; :meth:`reach_back` fills it as far as the history goes.

        As :meth:`follow`, only when all feeds are where the engine is.
        """
        feed = self._new(number)
        feed.most_bytes = self._most_bytes
        return feed

    def leave(self, feed: Feed) -> None:
        """One subscriber less; a feed without any is forgotten."""
        feed.subscribers -= 1
        if not feed.subscribers:
            del self._feeds[feed.number]
            self._bytes -= feed.size
            self._splitter = None

    def _new(self, number: int) -> Feed:
        """A feed that ends now."""
        splitter, records = RecordSplitter([number]), self._records

        # Spans keep this function, and the garbage collector does not look into them: it must not lead back to a feed.
        def pick(batch: AppliedBatch) -> Records:
            return _joined([part for found in records(splitter, batch) for _, part in found])

        return Feed(
            number, self._sequence_of(number), self._position, pick, self._record_bytes, self._history.most_batches
        )

    def _split(self) -> RecordSplitter:
        # Made only when there is something to read: a gateway begins and ends thousands of feeds at the same time.
        if self._splitter is None:
            self._splitter = RecordSplitter(list(self._feeds))
        return self._splitter

    def _share_with(self, feed: Feed) -> None:
        """Give a feed that has subscribers the room that the others do not use, and at least an equal part of all."""
        feed.most_bytes = max(self._most_bytes // len(self._feeds), self._most_bytes - self._bytes + feed.size)

    # --- reading the history ---------------------------------------------------------------

    def catch_up(self) -> Generator[None]:
        """Read the batches that are new; nothing while the engine is half-way through one, or restores a snapshot."""
        self._history.forget_if_outdated()
        if self._position < self._history.begin:
            if not self._history.is_current:
                return
            self._position, self._bytes = self._history.end, 0
            for feed in self._feeds.values():
                feed.restart(self._sequence_of(feed.number), self._position)
                self.changed.add(feed)
        if not self._feeds:
            self._position = self._history.end
            return
        read = added = 0
        while self._history.begin <= self._position < self._history.end:
            batch = self._history[self._position]
            parts = yield from self._parts_of(self._split(), batch)
            for number, (count, kept) in parts.items():
                followed = self._feeds.get(number)
                # Its last subscriber may have left during a pause, or an earlier reader gave up in one.
                if followed is not None and not followed.has(self._position):
                    self._share_with(followed)
                    before = followed.size
                    followed.add(self._position, batch, count, kept)
                    self._bytes += followed.size - before
                    self.changed.add(followed)
                added += 1
                if added % _SPANS == 0:
                    yield
            self._position += 1
            read += 1
            if read % _BATCHES == 0:
                yield

    def reach_back(self, feed: Feed, sequence: int) -> Generator[None]:
        """Extend a feed to an earlier sequence, as far as the history goes and there is room."""
        if feed.subscribers:
            self._share_with(feed)
        splitter, read = RecordSplitter([feed.number]), 0
        while feed.start > sequence and feed.position > self._history.begin and not feed.is_full:
            position = feed.position - 1
            batch = self._history[position]
            parts = yield from self._parts_of(splitter, batch)
            if feed.position != position + 1:
                return  # somebody else has extended it, or it has begun again
            feed.position = position
            if feed.number in parts:
                before = feed.size
                feed.add_before(position, batch, *parts[feed.number])
                if feed.subscribers:
                    self._bytes += feed.size - before
            read += 1
            if read % _BATCHES == 0:
                yield

    def _parts_of(self, splitter: RecordSplitter, batch: AppliedBatch) -> Generator[None, None, Parts]:
        """What a batch has for the numbers that ``splitter`` knows; pauses after each large chunk."""
        counts: dict[int, int] = {}
        for chunk, start in reports_of(batch):
            for number, count in self._counts(splitter, chunk, start):
                counts[number] = counts.get(number, 0) + count
            if len(chunk) > _LARGE:
                yield
        # Copying thousands of records would cost more than all else here, and subscribers may never read them.  A
        # feed must not keep a batch of which it has only a small part, though.
        size = batch.size
        if len(counts) == 1 and size <= min(_LARGE, 2 * REPORT_BYTES * sum(counts.values())):
            return {number: (count, batch) for number, count in counts.items()}
        records = defaultdict[int, list[bytes]](list)
        if counts:
            for found in self._records(splitter, batch):
                for number, part in found:
                    records[number].append(part)
                if size > _LARGE:
                    yield
        return {number: (count, _joined(records[number])) for number, count in counts.items()}


class BookFeeds(Feeds):
    """The book updates of instruments."""

    _record_bytes = BOOK_UPDATE.size

    def _sequence_of(self, number: int) -> int:
        return self._engine.book_sequence(number)

    def _counts(self, splitter: RecordSplitter, chunk: bytes, start: int) -> list[tuple[int, int]]:
        return splitter.counts(chunk, start, False)

    @staticmethod
    def _records(splitter: RecordSplitter, batch: AppliedBatch) -> Iterator[list[tuple[int, bytes]]]:
        return map(splitter.updates, batch.updates)


class AccountFeeds(Feeds):
    """The reports of accounts."""

    _record_bytes = REPORT_BYTES

    def _sequence_of(self, number: int) -> int:
        return self._engine.account_sequence(number)

    def _counts(self, splitter: RecordSplitter, chunk: bytes, start: int) -> list[tuple[int, int]]:
        return splitter.counts(chunk, start, True)

    @staticmethod
    def _records(splitter: RecordSplitter, batch: AppliedBatch) -> Iterator[list[tuple[int, bytes]]]:
        return starmap(splitter.reports, reports_of(batch))


def _joined(parts: list[bytes]) -> Records:
    """Few parts as they are; many small ones as one."""
    return tuple(parts) if len(parts) <= _FEW else (b"".join(parts),)


# --- changed instruments -------------------------------------------------------------------
# How subscribers of a symbol go on when its instrument is changed, or delisted and listed again.
#
# The sequence of a symbol's latest instrument begins where that of the one before it has ended.


def first_behind(engine: MatchingEngine, symbol: str, sequence: int) -> Instrument | None:
    """The earliest instrument with this symbol that has something behind ``sequence``, or None."""
    found, earlier = None, engine.find_instrument(symbol)
    while earlier is not None and engine.book_sequence(earlier.number) > sequence:
        found, earlier = earlier, engine.instrument_before(earlier)
    return found


def has_ended(engine: MatchingEngine, instrument: int, sequence: int) -> bool:
    """Whether nothing will come behind ``sequence`` in this instrument; subscribers then ask for the symbol again."""
    return engine.is_delisted(instrument) and sequence >= engine.book_sequence(instrument)
