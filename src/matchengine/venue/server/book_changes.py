"""A book as messages for those who follow it: the whole book, or what has changed."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from itertools import chain, pairwise
from typing import TYPE_CHECKING, Final, Generic, NamedTuple, TypeVar
from weakref import WeakKeyDictionary

from matchengine.exchange.types import MAX_INT64
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.node_exchange import engine_of

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.feeds.feed import Feed
    from matchengine.venue.server.subscribers import Subscribers

#: Levels or orders of one side that are read at once, without other work in between; it takes less than a millisecond.
SMALL: Final = 4096

#: What is read of a book, and a slice of it, which fits a message.
C = TypeVar("C")
S = TypeVar("S")
R = TypeVar("R", pb.BookResponse, pb.BookByOrderResponse)


class Reading(NamedTuple, Generic[C]):
    """Some of a book, and where it stands; ``checksum`` is None if the book of that moment is gone."""

    sequence: int
    time: int
    content: C
    checksum: int | None


class _Published(NamedTuple, Generic[R]):
    """The response behind a sequence, for all subscribers that have come that far."""

    previous: int
    response: R


class BookChanges(ABC, Generic[C, S, R]):
    """Reads books for those who follow them.

    Each message is made when it is sent, because a large book has thousands of them.
    """

    def __init__(self, node: RaftNode, subscribers: Subscribers) -> None:
        self._node = node
        self._subscribers = subscribers
        self._published: WeakKeyDictionary[Feed, _Published[R]] = WeakKeyDictionary()

    async def whole(self, instrument: Instrument) -> Iterable[R]:
        """The whole book."""
        engine = engine_of(self._node)
        book = await self._subscribers.when_current(
            self._subscribers.books,
            lambda: self._read(engine, instrument, self._best(engine, instrument.number, SMALL)),
        )
        if self._size(book.content) >= SMALL:
            # On a thread, while no entry is applied.
            _, book = await self._node.examine(
                lambda: self._read(engine, instrument, self._best(engine, instrument.number, MAX_INT64))
            )
        return self._responses(instrument, 0, book, whole=True)

    async def since(self, sequence: int, feed: Feed, instrument: Instrument) -> Iterable[R]:
        """The next changes behind ``sequence``, or the whole book if they are not known or cost more."""
        published = self._published.get(feed)
        if published is not None and published.previous == sequence:
            return (published.response,)
        engine = engine_of(self._node)

        def look() -> Reading[C] | None:
            with self._subscribers.share.working():
                return self._change(engine, instrument, feed, sequence)

        change = await self._subscribers.when_current(self._subscribers.books, look)
        if change is None:
            return await self.whole(instrument)
        responses = self._responses(instrument, sequence, change, whole=False)
        first = next(responses)
        if first.sequence > sequence and not first.more:
            self._published[feed] = _Published(sequence, first)
        return chain((first,), responses)

    def _read(self, engine: MatchingEngine, instrument: Instrument, content: C) -> Reading[C]:
        """Say where the book stands now."""
        checksum = self._checksum(engine, instrument)
        return Reading(engine.book_sequence(instrument.number), engine.time, content, checksum)

    def _responses(self, instrument: Instrument, previous: int, book: Reading[C], *, whole: bool) -> Iterator[R]:
        """The content in several messages, of which only the last has a checksum."""
        is_first = True
        for part, following in pairwise(chain(self._slices(book.content), (None,))):
            assert part is not None
            with self._subscribers.share.working():
                response = self._message(instrument, part, whole=whole)
            response.previous, response.sequence, response.exchange_time = previous, book.sequence, book.time
            response.whole, response.more = whole and is_first, following is not None
            if book.checksum is not None and not response.more:
                response.checksum = book.checksum
            yield response
            is_first = False

    # --- what kinds of books differ in -----------------------------------------------------

    @abstractmethod
    def _best(self, engine: MatchingEngine, number: int, most: int) -> C:
        """The best ``most`` levels or orders of each side."""

    @abstractmethod
    def _size(self, content: C) -> int:
        """The number of levels or orders."""

    @abstractmethod
    def _change(self, engine: MatchingEngine, instrument: Instrument, feed: Feed, sequence: int) -> Reading[C] | None:
        """What comes behind ``sequence``; None if it is not known, or costs more than the whole book."""

    @abstractmethod
    def _checksum(self, engine: MatchingEngine, instrument: Instrument) -> int:
        """The checksum of the present book."""

    @abstractmethod
    def _slices(self, content: C) -> Iterator[S]:
        """The content in at least one part; making a message of one takes a few milliseconds."""

    @abstractmethod
    def _message(self, instrument: Instrument, part: S, *, whole: bool) -> R:
        """A slice of the whole book, or of changes."""
