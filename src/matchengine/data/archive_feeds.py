"""The feeds that an archive follows, as pieces of tables.

An archive of everything is a drop copy, which only administrators get.  One of some instruments or accounts follows
their feeds, which are the parts of the journal that viewers and traders may read.
"""

from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping
from contextlib import aclosing
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import grpc
import pyarrow as pa
import pyarrow.compute as pc

from matchengine.data.archive_format import ArchivedFile
from matchengine.data.tables import column_table, joined, order_table, report_table, trade_table, with_unknown_busts
from matchengine.errors import RefusedError
from matchengine.export import rows as journal_rows
from matchengine.export.following import last_index, portions
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.v1.journal_pb2 import BatchesRequest
from matchengine.venue.client import landmarks
from matchengine.venue.client.columns import FUTURES_COLUMNS, MOVEMENT_COLUMNS, Column
from matchengine.venue.client.drop_copy import LogEntries, drop_copy
from matchengine.venue.client.feed_batches import names_in, packed_reports, packed_trades
from matchengine.venue.client.feeds import FeedNodes, report_batches, trade_batches
from matchengine.venue.client.landmarks import NO_LANDMARK, Landmark
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.decoder.futures import futures_in
from matchengine.venue.decoder.movements import MovementRows
from matchengine.venue.decoder.reports import ReportRows
from matchengine.venue.decoder.rows import PackedRows
from matchengine.venue.journal.loops import loops
from matchengine.venue.typed_movements import symbols_of

#: The tables of an archive of everything: their columns, and what makes their rows.
JOURNAL_TABLES: Final[dict[str, tuple[Mapping[str, Column], Callable[[LogEntries], Iterator[PackedRows]]]]] = {
    "trades": (journal_rows.ALL_TRADE_COLUMNS, journal_rows.trade_slices),
    "reports": (journal_rows.ALL_REPORT_COLUMNS, journal_rows.report_slices),
    "movements": (journal_rows.ALL_MOVEMENT_COLUMNS, journal_rows.movement_slices),
    "futures": (journal_rows.ALL_FUTURES_COLUMNS, journal_rows.futures_slices),
    "books": (journal_rows.ALL_BOOK_COLUMNS, journal_rows.book_slices),
}


class FeedRows(NamedTuple):
    """The next rows of a feed, the sequence that they lead to, and the landmark there.

    With ``has_gap`` no node keeps what came before; ``complete_since`` is the time at which that ends, or 0.
    """

    rows: pa.Table
    sequence: int
    has_gap: bool
    complete_since: int = 0
    landmark: Landmark | None = None


class ArchivedFeed(ABC):
    """A feed to follow.  ``kind`` and ``name`` make its directory, and ``row_id`` is the column with rising numbers."""

    kind: str
    row_id: str
    #: Columns that the files of earlier versions get even if no row is added.
    schema = pa.schema([])

    def __init__(self, reader: ExchangeReader, name: str, nodes: FeedNodes) -> None:
        self.name = name
        self._reader = reader
        self._nodes = nodes

    @property
    def cluster(self) -> str:
        """The identity of the cluster that has answered."""
        return self._reader.cluster.id

    @property
    def predecessors(self) -> tuple[str, ...]:
        """The identities of that cluster before its recoveries."""
        return self._reader.cluster.predecessors

    @property
    def directory(self) -> Path:
        """Its directory in an archive.

        Symbols may have any printable characters, and names with ``.`` and ``_`` hide.
        """
        name = quote(self.name, safe="")
        return Path(self.kind, f"%{ord(name[0]):02X}{name[1:]}" if name.startswith((".", "_")) else name)

    @abstractmethod
    async def end(self) -> int | None:
        """The sequence now; None if the instrument was delisted, and nodes publish only what is left of its feed."""

    @abstractmethod
    def follow(self, after: int, last: Landmark | None = None) -> AsyncGenerator[FeedRows]:
        """What comes after a sequence, and at least every few seconds a piece without rows.

        HistoryChangedError if it connects to a node that lacks the landmark ``last``, or what it has delivered.
        """

    async def has_history(self, position: int, last: Landmark) -> bool:
        """Whether the cluster has what the feed has delivered up to a position, as far as it can still tell."""
        return await self._nodes.has_history(lambda channel: self._check(channel, position, last))

    @abstractmethod
    async def _check(self, channel: grpc.aio.Channel, position: int, last: Landmark) -> bool | None:
        """See :mod:`matchengine.venue.client.landmarks`."""

    def part_of(self, file: ArchivedFile, piece: FeedRows) -> pa.Table | None:
        """The rows of a piece that belong in a lost file; None if the feed cannot deliver them again."""
        ids = piece.rows[self.row_id]
        first, last = (pa.scalar(each, pa.uint64()) for each in (file.first_id, file.last_id))
        return piece.rows.filter(pc.and_(pc.greater_equal(ids, first), pc.less_equal(ids, last)))


class ArchivedJournal(ArchivedFeed):
    """One of the JOURNAL_TABLES, for the whole exchange.  The sequence is the log index."""

    row_id = "log_index"

    def __init__(self, reader: ExchangeReader, kind: str, nodes: FeedNodes) -> None:
        super().__init__(reader, "all", nodes)
        self.kind = kind

    @property
    def directory(self) -> Path:
        """Apart from the others, which have the same rows, and of which one may be that of a symbol ``all``."""
        return Path(self.name, self.kind)

    async def end(self) -> int:
        """See :class:`ArchivedFeed`."""
        return await last_index(self._reader)

    async def follow(self, after: int, last: Landmark | None = None) -> AsyncGenerator[FeedRows]:
        """See :class:`ArchivedFeed`."""
        columns, slices = JOURNAL_TABLES[self.kind]
        stream = drop_copy(self._nodes, self._request(after), has_gaps=True, landmark=last)
        async with aclosing(portions(stream)) as journal:
            async for entries in journal:
                tables = [column_table(columns, rows) for rows in slices(entries)] or [column_table(columns, [])]
                since = entries.complete_since
                yield FeedRows(joined(tables), entries.index, bool(since), since, entries.landmark)

    async def _check(self, channel: grpc.aio.Channel, position: int, last: Landmark) -> bool | None:
        return await landmarks.has_batches(channel, self._request(position), last)

    def _request(self, after: int) -> BatchesRequest:
        is_reports = self.kind in ("reports", "movements", "futures")
        return BatchesRequest(after=after, reports=is_reports, updates=not is_reports)


async def _end_of_book(reader: ExchangeReader, symbol: str) -> int | None:
    try:
        return (await reader.depth(symbol, 1)).sequence
    except RefusedError:
        known = (await reader.instruments(symbol=symbol)).instruments
        if any(each.delisted for each in known):
            return None
        raise


class ArchivedTrades(ArchivedFeed):
    """The trades of an instrument."""

    kind = "trades"
    row_id = "trade_id"
    schema = trade_table([]).schema

    async def end(self) -> int | None:
        """See :class:`ArchivedFeed`."""
        return await _end_of_book(self._reader, self.name)

    async def follow(self, after: int, last: Landmark | None = None) -> AsyncGenerator[FeedRows]:
        """See :class:`ArchivedFeed`."""
        async with aclosing(trade_batches(self._nodes, self.name, after, last or NO_LANDMARK)) as batches:
            async for batch in batches:
                if batch.gap or batch.count:
                    last = Landmark(batch.last_id, batch.last_time) if batch.count else NO_LANDMARK
                rows = trade_table(packed_trades(batch))
                yield FeedRows(rows, batch.sequence, batch.gap, batch.complete_since, last)

    async def _check(self, channel: grpc.aio.Channel, position: int, last: Landmark) -> bool | None:
        return await landmarks.has_trades(channel, self.name, position, last)


class ArchivedReports(ArchivedFeed):
    """The reports about the orders of the reader's account."""

    kind = "reports"
    row_id = "sequence"
    schema = with_unknown_busts(report_table([])).schema

    async def end(self) -> int:
        """See :class:`ArchivedFeed`."""
        return await self._reader.last_report()

    async def follow(self, after: int, last: Landmark | None = None) -> AsyncGenerator[FeedRows]:
        """See :class:`ArchivedFeed`."""
        stream = report_batches(self._nodes, self._reader.account, after, last=last or NO_LANDMARK)
        async with aclosing(stream) as batches:
            async for batch in batches:
                if time := batch.last_time:
                    last = Landmark(batch.sequence, time)
                rows = self._rows(packed_reports(batch))
                yield FeedRows(rows, batch.sequence, batch.gap, batch.complete_since, last)

    def _rows(self, packed: pb.PackedReports) -> pa.Table:
        return with_unknown_busts(report_table(ReportRows(packed.full, *names_in(packed))))

    async def _check(self, channel: grpc.aio.Channel, position: int, last: Landmark) -> bool | None:
        return await landmarks.has_reports(channel, self._reader.account, "", position, last)


class ArchivedMovements(ArchivedReports):
    """The changes of the balances of the reader's account.  Those of one report have its sequence."""

    kind = "movements"
    schema = column_table(MOVEMENT_COLUMNS, []).schema

    def _rows(self, packed: pb.PackedReports) -> pa.Table:
        instruments, assets = names_in(packed)
        return column_table(
            MOVEMENT_COLUMNS, MovementRows(loops.movements(packed.full), symbols_of(instruments), assets)
        )


class ArchivedFutures(ArchivedReports):
    """The reports about the contracts and the futures wallet of the reader's account."""

    kind = "futures"
    schema = column_table(FUTURES_COLUMNS, []).schema

    def _rows(self, packed: pb.PackedReports) -> pa.Table:
        return column_table(FUTURES_COLUMNS, futures_in(packed.full, *names_in(packed)))


class ArchivedBooks(ArchivedFeed):
    """Each change of an instrument's orders, and behind a gap the whole book again."""

    kind = "books"
    row_id = "sequence"

    async def end(self) -> int | None:
        """See :class:`ArchivedFeed`."""
        return await _end_of_book(self._reader, self.name)

    async def follow(self, after: int, last: Landmark | None = None) -> AsyncGenerator[FeedRows]:
        """See :class:`ArchivedFeed`."""
        parts: list[pb.BookByOrderResponse] = []

        def open_stream(stub: FeedsStub, sequence: int | None) -> Any:
            parts.clear()  # a change that was interrupted comes again
            return stub.BookByOrder(pb.BookByOrderRequest(symbol=self.name, after=sequence, every_change=True))

        def behind_gap(response: pb.BookByOrderResponse) -> int | None:
            return response.sequence if response.whole and response.sequence > after else None

        async def has_history(channel: grpc.aio.Channel) -> bool | None:
            return None if last is None else await self._check(channel, after, last)

        stream = self._nodes.stream(open_stream, lambda: after, behind_gap=behind_gap, has_history=has_history)
        async with aclosing(stream) as responses:
            async for response in responses:
                parts.append(response)
                if not response.more:
                    has_gap, after = behind_gap(parts[0]) is not None, response.sequence
                    last = landmarks.book_landmark(parts) or last or NO_LANDMARK
                    yield FeedRows(joined([*map(order_table, parts)]), after, has_gap, landmark=last)
                    parts.clear()

    async def _check(self, channel: grpc.aio.Channel, position: int, last: Landmark) -> bool | None:
        return await landmarks.has_book_changes(channel, self.name, position, last)

    def part_of(self, file: ArchivedFile, piece: FeedRows) -> pa.Table | None:
        """See :class:`ArchivedFeed`.  Messages end at other changes each time, so only their number tells the last."""
        # No node has the whole book of an earlier moment, with which the rows after a gap begin.
        if piece.has_gap or file.first_id <= file.after:
            return None
        ids = pc.min_element_wise(piece.rows[self.row_id], pa.scalar(file.last_id, pa.uint64()))
        return piece.rows.set_column(piece.rows.column_names.index(self.row_id), self.row_id, ids)
