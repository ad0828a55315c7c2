"""The trades of an instrument as messages for one subscriber, packed or typed."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, Final

from matchengine.exchange.kernel.public_trades import pack_trades
from matchengine.exchange.layout import BOOK_UPDATE, TRADE
from matchengine.util.answers import pieces, size_of, whole
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.feeds.history import AppliedBatch
from matchengine.venue.server.subscribers import UPDATES_PER_SLICE, Subscribers
from matchengine.venue.typed_records import add_trades, trade_rows

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.venue.feeds.feed import Feed, Span

#: What is looked through without a pause; either takes a millisecond or two.
_READ_BYTES: Final = 1024 * 1024
_READ_SPANS: Final = 512
#: So many reads of a feed share a message.  The trades of a single one would cost less than their message.
_READS: Final = 24


class TradeStream:
    """Sends the trades of ``instrument``; they are packed if there is a ``description`` of it for the client."""

    def __init__(
        self,
        subscribers: Subscribers,
        recent: RecentTrades,
        instrument: Instrument,
        description: pb.Instrument | None,
        send: Callable[[pb.TradesResponse], Awaitable[None]],
    ) -> None:
        self._subscribers = subscribers
        self._recent = recent
        self._instrument = instrument
        self._description = description
        self._send = send
        self._share = subscribers.share if description is None else subscribers.trades_share
        #: Packed trades that are not sent yet.
        self._found = bytearray()

    async def send_updates(self, feed: Feed, sequence: int) -> int:
        """Send what comes after a sequence, or some of it, or that there is a gap; returns the new sequence."""
        if sequence < feed.start:
            # The feed may move on while this is sent, and the client must hear of that as well.
            gap = pb.TradesResponse(sequence=feed.start, gap=True)
            await self._send(gap)
            return gap.sequence
        reached = sequence
        for _ in range(_READS):
            if not feed.start <= reached < feed.sequence:
                break
            reached, rest = self._read(feed, reached)
            # One batch may have made a million trades.
            while len(self._found) > self._slice_bytes:
                await self._send_slice(sequence, more=True)
                with self._share.working():
                    self._fill(rest, self._slice_bytes)
            if reached < feed.sequence:
                await asyncio.sleep(0)
        if reached > sequence:
            await self._send_slice(reached, more=False)
        return reached

    def _read(self, feed: Feed, sequence: int) -> tuple[int, Iterator[bytes]]:
        """Find trades until a slice is full; returns the sequence of the last span, and the rest of its trades.

        A client that hangs so keeps only this span in memory.
        """
        rest: Iterator[bytes] = iter(())
        most_bytes = self._slice_bytes
        with self._share.working():
            for span in feed.since(sequence, _READ_BYTES, _READ_SPANS) or ():
                sequence, rest = span.sequence, self._recent.of(self._instrument.number, span)
                self._fill(rest, most_bytes)
                if len(self._found) > most_bytes:
                    break
        return sequence, rest

    def _fill(self, trades: Iterator[bytes], most_bytes: int) -> None:
        """Take pieces of ``trades`` until more than ``most_bytes`` are found, or there are none."""
        while len(self._found) <= most_bytes and (piece := next(trades, None)) is not None:
            self._found += piece

    @property
    def _slice_bytes(self) -> int:
        return TRADE.size * (UPDATES_PER_SLICE if self._description is None else self._subscribers.packed_per_slice)

    async def _send_slice(self, sequence: int, *, more: bool) -> None:
        """Send the next slice, or without ``more`` all the rest, and wait until there is time for another one."""
        with self._share.working():
            size = self._slice_bytes if more else len(self._found)
            packed = bytes(self._found[:size])
            del self._found[:size]
            response = pb.TradesResponse(sequence=sequence, more=more)
            if self._description is None:
                add_trades(response, trade_rows(packed, self._instrument))
            elif packed:
                response.packed = packed
                response.instrument.CopyFrom(self._description)
        if self._description is not None:
            self._share.count_packed(len(packed))
        await self._send(response)
        await self._share.wait()


# --- recent trades -------------------------------------------------------------------------
# The trades of an instrument, as records that everyone may see; the latest are kept for further subscribers.

#: Updates that are looked through at a time; if all of them are trades, they fill two messages.
_PIECE_BYTES: Final = 4096 * BOOK_UPDATE.size
#: What is kept, and what each span counts beside its trades.
_KEPT_BYTES: Final = 4 * 2**20
_OVERHEAD: Final = 300


class RecentTrades:
    """Finds the trades of spans, and keeps the latest, so that further subscribers of an instrument cost little."""

    def __init__(self) -> None:
        self._kept: OrderedDict[tuple[int, int, int], bytes] = OrderedDict()
        self._bytes = 0

    def of(self, instrument: int, span: Span) -> Iterator[bytes]:
        """The packed trades of a span, in pieces of bounded work; a piece may be empty."""
        key = (instrument, span.index, span.sequence)
        if (kept := self._kept.get(key)) is not None:
            yield kept
            return
        # Picking the instrument's updates out of a batch would cost more than finding its trades among all.
        updates = span.kept.updates if isinstance(span.kept, AppliedBatch) else span.kept
        if size_of(updates) > _PIECE_BYTES:
            yield from (pack_trades(some, instrument, span.index, span.time) for some in pieces(updates, _PIECE_BYTES))
        else:
            trades = pack_trades(whole(updates), instrument, span.index, span.time)
            self._keep(key, trades)
            yield trades

    def _keep(self, key: tuple[int, int, int], trades: bytes) -> None:
        self._kept[key] = trades
        self._bytes += _OVERHEAD + len(trades)
        while self._bytes > _KEPT_BYTES:
            self._bytes -= _OVERHEAD + len(self._kept.popitem(last=False)[1])
