"""A book as messages for those who follow it: the whole book, or what has changed."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from itertools import chain, pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from matchengine.exchange.types import MAX_INT64
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.feeds.feeds import FeedGap, next_steps
from matchengine.venue.server.depth_views import last_price_of

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.venue.journal.records import Step
    from matchengine.venue.server.subscribers import Subscribers

#: Levels or orders of one side that are read at once, without other work in between; it takes less than a millisecond.
SMALL: Final = 4096


class Reading[C](NamedTuple):
    """Some of a book, and where it stands; ``checksum`` is None if the book of that moment is gone."""

    sequence: int
    time: int
    content: C
    checksum: int | None
    log_index: int = 0
    last_price: str = ""


class BookChanges[C, S, R: (pb.BookResponse, pb.BookByOrderResponse)](ABC):
    """Reads books for those who follow them.

    Each message is made when it is sent, because a large book has thousands of them.
    """

    #: Steps of this many bytes are read at a time.
    _read_bytes: int

    def __init__(self, subscribers: Subscribers) -> None:
        self._subscribers = subscribers
        self._engine = subscribers.engine
        #: By instrument: the last response, for all subscribers that have come to its ``previous`` sequence.
        self._published: dict[int, R] = {}

    async def whole(self, instrument: Instrument) -> Iterable[R]:
        """The whole book."""
        engine = self._engine
        with self._subscribers.share.working():
            book = self._read(engine, instrument, self._best(engine, instrument.number, SMALL))
        if self._size(book.content) >= SMALL:
            # On a thread, while no entry is applied.
            _, book = await self._subscribers.node.examine(
                lambda: self._read(engine, instrument, self._best(engine, instrument.number, MAX_INT64))
            )
        return self._responses(instrument, 0, book, whole=True)

    async def since(self, sequence: int, instrument: Instrument, *, every_change: bool = False) -> Iterable[R]:
        """The next changes behind ``sequence``, or the whole book if they are not kept.

        Without ``every_change``, also if that costs less.
        """
        subscribers, engine, number = self._subscribers, self._engine, instrument.number
        published = self._published.get(number)
        if published is not None and published.previous == sequence:
            return (published,)
        steps: list[Step] | FeedGap = []
        if (last := engine.book_sequence(number)) > sequence:
            if not every_change and self._is_far_behind(engine, number, last - sequence):
                return await self.whole(instrument)
            steps = await subscribers.read(subscribers.share, next_steps, number, sequence, last, self._read_bytes)
        if isinstance(steps, FeedGap) or (steps and steps[0].previous != sequence):
            return await self.whole(instrument)
        with subscribers.share.working():
            change = self._change(engine, instrument, steps)
        if change is None:
            return await self.whole(instrument)
        responses = self._responses(instrument, sequence, change, whole=False)
        first = next(responses)
        if first.sequence > sequence and not first.more:
            self._published[number] = first
        return chain((first,), responses)

    def _read(self, engine: MatchingEngine, instrument: Instrument, content: C) -> Reading[C]:
        """Say where the book stands now."""
        sequence, checksum = engine.book_sequence(instrument.number), self._checksum(engine, instrument)
        index, last_price = self._subscribers.node.applied, last_price_of(engine, instrument)
        return Reading(sequence, engine.time, content, checksum, index, last_price)

    def _responses(self, instrument: Instrument, previous: int, book: Reading[C], *, whole: bool) -> Iterator[R]:
        """The content in several messages, of which only the last has a checksum."""
        is_first = True
        for part, following in pairwise(chain(self._slices(book.content), (None,))):
            assert part is not None
            with self._subscribers.share.working():
                response = self._message(instrument, part, whole=whole)
            response.previous, response.sequence, response.exchange_time = previous, book.sequence, book.time
            response.whole, response.more = whole and is_first, following is not None
            if isinstance(response, pb.BookResponse):
                response.index, response.last_price = book.log_index, book.last_price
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
    def _is_far_behind(self, engine: MatchingEngine, number: int, reports: int) -> bool:
        """Whether the whole book costs less than the changes of this many reports."""

    @abstractmethod
    def _change(self, engine: MatchingEngine, instrument: Instrument, steps: list[Step]) -> Reading[C] | None:
        """What the next steps have changed; None if the whole book has to be sent instead."""

    @abstractmethod
    def _checksum(self, engine: MatchingEngine, instrument: Instrument) -> int:
        """The checksum of the present book."""

    @abstractmethod
    def _slices(self, content: C) -> Iterator[S]:
        """The content in at least one part; making a message of one takes a few milliseconds."""

    @abstractmethod
    def _message(self, instrument: Instrument, part: S, *, whole: bool) -> R:
        """A slice of the whole book, or of changes."""
