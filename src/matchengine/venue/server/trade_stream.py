"""The trades of an instrument as messages for one subscriber, packed or typed."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import TYPE_CHECKING, Final
from weakref import WeakValueDictionary

from matchengine.exchange.layout import BOOK_UPDATE, TRADE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.feeds.feeds import FeedGap, next_steps
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import MARK, Match, Step
from matchengine.venue.server.instrument_status import wire_instrument
from matchengine.venue.server.subscribers import READ_BYTES, UPDATES_PER_SLICE, FeedKind, Subscribers
from matchengine.venue.typed_records import add_trades, trade_rows

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument

#: Book updates that are looked through at a time.  A step with more is large.
_PIECE_BYTES: Final = READ_BYTES // BOOK_UPDATE.size * BOOK_UPDATE.size
#: While a book changes without trades, its subscribers get an empty response with its sequence at this interval.
_PROGRESS_S: Final = 0.05


class _Steps(list[Step]):
    """A list to which there can be weak references."""


class TradeStreams:
    """Reads trades for those who follow them."""

    def __init__(self, subscribers: Subscribers) -> None:
        self._subscribers = subscribers
        #: One batch may make a million trades.  All clients that hang in such a step keep one copy of it, which is
        #: here under the instrument and the sequence before it.
        self._large = WeakValueDictionary[tuple[int, int], _Steps]()

    def volume(self, instrument: Instrument) -> int:
        """A number that each trade changes."""
        return self._subscribers.engine.day_statistics(instrument.number).volume

    async def until_traded(self, instrument: Instrument, volume: int) -> None:
        """Wait for a trade after :meth:`volume` has returned ``volume``, or until an empty response is due."""
        feed = (FeedKind.BOOK, instrument.number)
        await self._subscribers.until(feed, lambda: self.volume(instrument) != volume, _PROGRESS_S)

    async def since(
        self, sequence: int, instrument: Instrument, *, is_packed: bool
    ) -> AsyncIterator[pb.TradesResponse]:
        """Some of what has come behind a sequence, or that there is a gap; the last response has the new sequence."""
        subscribers, share = self._subscribers, self._subscribers.share
        description = wire_instrument(subscribers.engine, instrument) if is_packed else None
        steps = await self._steps(instrument.number, sequence)
        if isinstance(steps, FeedGap):
            yield pb.TradesResponse(sequence=steps.sequence, gap=True, complete_since=steps.complete_since)
            return
        size = TRADE.size * (subscribers.read_bytes // TRADE.size if is_packed else UPDATES_PER_SLICE)
        found = b""
        for place, piece in enumerate(_pieces(steps, instrument.number)):
            if place:
                await asyncio.sleep(0)
            with share.working():
                found += loops.trades(piece, Match(key=instrument.number))
            while len(found) > size:
                yield self._message(found[:size], instrument, description, sequence, more=True)
                found = found[size:]
        yield self._message(found, instrument, description, steps[-1].sequence, more=False)

    async def _steps(self, number: int, sequence: int) -> list[Step] | FeedGap:
        """The next steps; a large one comes alone."""
        if (large := self._large.get((number, sequence))) is not None:
            return large
        subscribers = self._subscribers
        last = subscribers.engine.book_sequence(number)
        steps: list[Step] | FeedGap = await subscribers.read(
            subscribers.share, next_steps, number, sequence, last, subscribers.read_bytes
        )
        # A read ends with the first step that exceeds it.
        if isinstance(steps, FeedGap) or len(steps[-1].records) <= _PIECE_BYTES:
            return steps
        return steps[:-1] or self._large.setdefault((number, steps[0].previous), _Steps(steps))

    def _message(
        self, trades: bytes, instrument: Instrument, description: pb.Instrument | None, sequence: int, *, more: bool
    ) -> pb.TradesResponse:
        """Trades as records if there is a ``description`` of their instrument for the client."""
        with self._subscribers.share.working():
            response = pb.TradesResponse(sequence=sequence, more=more)
            if description is None:
                add_trades(response, trade_rows(trades, instrument))
            elif trades:
                response.packed = trades
                response.instrument.CopyFrom(description)
        return response


def _pieces(steps: list[Step], instrument: int) -> Iterator[bytes]:
    """Steps as the journal has them, each behind its mark; a large one in pieces."""
    marks = [MARK.pack(instrument, step.previous, step.sequence, step.index, step.time) for step in steps]
    if len(steps) > 1:
        yield b"".join([mark + step.records for mark, step in zip(marks, steps, strict=True)])
        return
    for start in range(0, len(steps[0].records), _PIECE_BYTES):
        yield marks[0] + steps[0].records[start : start + _PIECE_BYTES]
