"""Everything that the exchange does, in the order of the log.

Rules of this file.  Only whole log entries are handed on, because another node can go on only behind an entry.
"""

import logging
from bisect import bisect_right
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import grpc

from matchengine.errors import NoLeaderError
from matchengine.exchange.instruments import Instrument
from matchengine.replication.client.nodes.connecting import pause
from matchengine.v1.journal_pb2 import BatchesRequest, JournalBatch, Movement
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client.feed_batches import instrument_of
from matchengine.venue.client.feeds import FeedNodes
from matchengine.venue.client.journal_queries import no_longer_kept
from matchengine.venue.client.lag import NO_EVENTS, Lag
from matchengine.venue.client.landmarks import Landmark, has_batches
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal_compression import expanded
from matchengine.venue.typed_movements import symbols_of, wire_movements
from matchengine.venue.typed_records import Assets, NamedAsset, ReportRow, full_rows

logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class LogEntries:
    """The log entries behind the index ``after`` and up to ``index``.  Reports are translated when they are read."""

    after: int
    index: int
    #: As the node has sent them: a large batch comes in parts, see ``more``.
    batches: list[JournalBatch]
    #: By their numbers; at least those that the entries name.
    instruments: Mapping[int, Instrument]
    #: Above 0 if no node keeps these entries: the time from which on the journal is complete.
    complete_since: int = 0
    #: As ``instruments``.
    assets: Assets = field(default_factory=dict)
    #: What identifies the history up to ``index``.
    landmark: Landmark | None = None

    @cached_property
    def packed(self) -> bytes:
        """The full reports of all batches (docs/specifications/layout.md)."""
        return b"".join([batch.reports for batch in self.batches])

    @property
    def count(self) -> int:
        """The number of reports; it does not translate them."""
        return len(loops.split(self.packed))

    def rows(self) -> list[ReportRow]:
        """The reports of all accounts, in order.  Rejections have the ``sequence`` 0."""
        numbers, _ = loops.instruments_in(self.packed)
        return full_rows(self.packed, filter(None, map(self.instruments.get, numbers)), self.assets)

    def movements(self) -> list[Movement]:
        """The changes of all balances, in order."""
        return wire_movements(loops.movements(self.packed), symbols_of(self.instruments), self.assets)


class _ExpandingStream:
    """A stream of batches that gives compressed responses in their plain form."""

    def __init__(self, call: Any) -> None:
        self._call = call
        self.cancel = call.cancel

    async def read(self) -> Any:
        response = await self._call.read()
        return response if response is grpc.aio.EOF else expanded(response)


async def drop_copy(
    nodes: FeedNodes, request: BatchesRequest, *, has_gaps: bool, landmark: Landmark | None = None
) -> AsyncGenerator[LogEntries]:
    """See :meth:`matchengine.ExchangeReader.drop_copy`.  It advances ``request.after`` with each element."""
    instruments: dict[int, Instrument] = {}
    assets: dict[int, NamedAsset] = {}
    #: Batches of entries that are not whole yet.
    pending: list[JournalBatch] = []

    def open_stream(stub: JournalStub, _after: int | None) -> Any:
        pending.clear()
        request.compressed = True
        return _ExpandingStream(stub.Batches(request))

    def has_ended() -> bool:
        return request.HasField("until") and request.after >= request.until

    async def has_history(channel: grpc.aio.Channel) -> bool | None:
        return None if landmark is None else await has_batches(channel, request, landmark)

    if has_ended():
        return
    lag = Lag(lambda response: response.index if response.batches else NO_EVENTS)
    stream = nodes.stream(open_stream, lambda: request.after, is_journal=True, has_history=has_history, lag=lag)
    async with aclosing(stream) as responses:
        async for response in responses:
            after = request.after
            if response.complete_since and not has_gaps:
                raise no_longer_kept(f"log entries after index {after}", response.complete_since)
            instruments.update((each.instrument, instrument_of(each)) for each in response.instruments)
            assets.update((each.asset, each) for each in response.assets)
            pending.extend(response.batches)
            if response.batches and response.index <= after:
                continue
            # A node that lags behind the one before it has nothing to add yet.
            request.after = max(after, response.index)
            whole = bisect_right(pending, request.after, key=lambda batch: batch.index)
            batches, pending[:] = pending[:whole], pending[whole:]
            if batches:
                landmark = Landmark(batches[-1].index, batches[-1].exchange_time)
            elif response.complete_since:
                landmark = Landmark(request.after)
            elif landmark is None and request.after > after:
                landmark = Landmark(after)
            yield LogEntries(after, request.after, batches, instruments, response.complete_since, assets, landmark)
            if has_ended():
                return


async def retrying_drop_copy(
    nodes: FeedNodes, request: BatchesRequest, *, has_gaps: bool, landmark: Landmark | None
) -> AsyncGenerator[LogEntries]:
    """A :func:`drop_copy` that resumes after each outage."""
    if landmark is None:
        # A position beyond the end of the log would look like an outage, and the entries up to it would be skipped.
        landmark = Landmark(request.after)
    while True:
        try:
            async with aclosing(drop_copy(nodes, request, has_gaps=has_gaps, landmark=landmark)) as stream:
                async for entries in stream:
                    landmark = entries.landmark
                    yield entries
        except NoLeaderError as error:
            fields = {"index": request.after, "error": error}
            logger.warning("the drop copy waits at log index %(index)d: %(error)s", fields)
            await pause()
        else:
            return
