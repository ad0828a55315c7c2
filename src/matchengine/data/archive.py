"""Follows the journal and writes its rows into files, each once.

An archive of everything is a drop copy, which only administrators get.  One of some instruments or accounts follows
their feeds, which are the parts of the journal that viewers and traders may read.
"""

from __future__ import annotations

import asyncio
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import msgspec
import pyarrow as pa

from matchengine.data.archive_files import MOST_ROWS, ArchiveFiles, ArchiveGap
from matchengine.data.tables import column_table, joined, order_table, report_table, trade_table
from matchengine.errors import DataDirInUseError, GapError, RefusedError, WrongClusterError, cluster_name
from matchengine.export import rows as journal_rows
from matchengine.export.following import last_index, portions
from matchengine.replication.client.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.leader_finder import parse_addresses
from matchengine.replication.storage.files import OsFileSystem, make_directory
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.venue.client.columns import MOVEMENT_COLUMNS, Column
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.client.feed_batches import ReportBatch
from matchengine.venue.client.feeds import FeedNodes
from matchengine.venue.client.read_nodes import ReadNodes
from matchengine.venue.client.reader import ExchangeReader

#: So many rows are written at once, however little time has passed.  Two such writes do not fit one file, so an archive
#: that is behind writes no row twice.
_MOST_WAITING: Final = MOST_ROWS // 2 + 1
#: How long all nodes may be away.
_TIMEOUT_S: Final = 60
#: The tables of an archive of everything: their columns, and what makes their rows.
_EVERYTHING: Final[dict[str, tuple[Mapping[str, Column], Callable[[LogEntries], Iterator[Sequence[Any]]]]]] = {
    "trades": (journal_rows.ALL_TRADE_COLUMNS, journal_rows.trade_slices),
    "reports": (journal_rows.ALL_REPORT_COLUMNS, journal_rows.report_slices),
    "movements": (journal_rows.ALL_MOVEMENT_COLUMNS, journal_rows.movement_slices),
    "books": (journal_rows.ALL_BOOK_COLUMNS, journal_rows.book_slices),
}


class FeedRows(NamedTuple):
    """The next rows of a feed, and the sequence that they lead to.

    With ``has_gap`` no node keeps what came before; ``complete_since`` is the time at which that ends, or 0.
    """

    rows: pa.Table
    sequence: int
    has_gap: bool
    complete_since: int = 0


class ArchivedFeed(ABC):
    """A feed to follow.  ``kind`` and ``name`` make its directory, and ``row_id`` is the column with rising numbers."""

    kind: str
    row_id: str

    def __init__(self, reader: ExchangeReader, name: str) -> None:
        self.name = name
        self._reader = reader

    @property
    def cluster(self) -> str:
        """The identity of the cluster that has answered."""
        return self._reader.cluster.id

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
    def follow(self, after: int) -> AsyncGenerator[FeedRows]:
        """What comes after a sequence, and at least every few seconds a piece without rows."""

    async def has_row(self, row_id: int, time_ns: int) -> bool:  # noqa: ARG002 - no query tells of books
        """Whether the exchange has a row with this id at this time; GapError if it cannot tell any more."""
        return True


class ArchivedJournal(ArchivedFeed):
    """The trades, the reports, the movements or the books of the whole exchange.  The sequence is the log index."""

    row_id = "log_index"

    def __init__(self, reader: ExchangeReader, kind: str) -> None:
        super().__init__(reader, "all")
        self.kind = kind

    @property
    def directory(self) -> Path:
        """Apart from the others, which have the same rows, and of which one may be that of a symbol ``all``."""
        return Path(self.name, self.kind)

    async def end(self) -> int:
        """See :class:`ArchivedFeed`."""
        return await last_index(self._reader)

    async def follow(self, after: int) -> AsyncGenerator[FeedRows]:
        """See :class:`ArchivedFeed`."""
        columns, slices = _EVERYTHING[self.kind]
        is_reports = self.kind in ("reports", "movements")
        stream = self._reader.drop_copy(after=after, reports=is_reports, updates=not is_reports, gaps=True)
        async with aclosing(portions(stream)) as journal:
            async for entries in journal:
                tables = [column_table(columns, rows) for rows in slices(entries)] or [column_table(columns, [])]
                yield FeedRows(joined(tables), entries.index, bool(entries.complete_since), entries.complete_since)

    async def has_row(self, row_id: int, time_ns: int) -> bool:
        """See :class:`ArchivedFeed`."""
        stream = self._reader.drop_copy(after=row_id - 1, until=row_id, updates=True)
        return time_ns in [batch.exchange_time async for entries in stream for batch in entries.batches]


async def _end_of_book(reader: ExchangeReader, symbol: str) -> int | None:
    try:
        return (await reader.depth(symbol, 1)).sequence
    except RefusedError:
        known = (await reader.instruments()).instruments
        if any(each.symbol == symbol and each.delisted for each in known):
            return None
        raise


class ArchivedTrades(ArchivedFeed):
    """The trades of an instrument."""

    kind = "trades"
    row_id = "trade_id"

    async def end(self) -> int | None:
        """See :class:`ArchivedFeed`."""
        return await _end_of_book(self._reader, self.name)

    async def follow(self, after: int) -> AsyncGenerator[FeedRows]:
        """See :class:`ArchivedFeed`."""
        async with aclosing(self._reader.trade_batches(self.name, after=after)) as batches:
            async for batch in batches:
                yield FeedRows(trade_table(batch.trades), batch.sequence, batch.gap, batch.complete_since)

    async def has_row(self, row_id: int, time_ns: int) -> bool:
        """See :class:`ArchivedFeed`."""
        page = await self._reader.past_trades(
            self.name, first_trade_id=row_id, since=time_ns, until=time_ns + 1, limit=1
        )
        return bool(page.trades)


class ArchivedReports(ArchivedFeed):
    """The reports about the orders of the reader's account."""

    kind = "reports"
    row_id = "sequence"

    async def end(self) -> int:
        """See :class:`ArchivedFeed`."""
        return await self._reader.last_report()

    async def follow(self, after: int) -> AsyncGenerator[FeedRows]:
        """See :class:`ArchivedFeed`."""
        async with aclosing(self._reader.report_batches(after=after)) as batches:
            async for batch in batches:
                yield FeedRows(self._rows(batch), batch.sequence, batch.gap, batch.complete_since)

    def _rows(self, batch: ReportBatch) -> pa.Table:
        reports = batch.rows()
        return report_table(reports, batch.sequence - len(reports) + 1)

    async def has_row(self, row_id: int, time_ns: int) -> bool:  # noqa: ARG002 - a time tells enough
        """See :class:`ArchivedFeed`."""
        return bool((await self._reader.past_reports(since=time_ns, until=time_ns + 1, limit=1)).reports)


class ArchivedMovements(ArchivedReports):
    """The changes of the balances of the reader's account.  Those of one report have its sequence."""

    kind = "movements"

    def _rows(self, batch: ReportBatch) -> pa.Table:
        return column_table(MOVEMENT_COLUMNS, batch.movements())


class ArchivedBooks(ArchivedFeed):
    """Each change of an instrument's orders, and behind a gap the whole book again."""

    kind = "books"
    row_id = "sequence"

    def __init__(self, reader: ExchangeReader, name: str, nodes: FeedNodes) -> None:
        super().__init__(reader, name)
        self._nodes = nodes

    async def end(self) -> int | None:
        """See :class:`ArchivedFeed`."""
        return await _end_of_book(self._reader, self.name)

    async def follow(self, after: int) -> AsyncGenerator[FeedRows]:
        """See :class:`ArchivedFeed`."""
        parts: list[pb.BookByOrderResponse] = []

        def open_stream(stub: FeedsStub, sequence: int | None) -> Any:
            parts.clear()  # a change that was interrupted comes again
            return stub.BookByOrder(pb.BookByOrderRequest(symbol=self.name, after=sequence, every_change=True))

        def behind_gap(response: pb.BookByOrderResponse) -> int | None:
            return response.sequence if response.whole and response.sequence > after else None

        async with aclosing(self._nodes.stream(open_stream, lambda: after, behind_gap=behind_gap)) as responses:
            async for response in responses:
                parts.append(response)
                if not response.more:
                    has_gap, after = behind_gap(parts[0]) is not None, response.sequence
                    yield FeedRows(joined([*map(order_table, parts)]), after, has_gap)
                    parts.clear()


class ArchiveProgress(msgspec.Struct, frozen=True):
    """What was written: ``rows`` new ones into ``file``, up to ``sequence``.

    Without a file, the archive lacks what came before ``sequence``: so many steps of it are ``missing``, or with 0, a
    new archive begins there.  ``complete_since`` is the time at which that ends, or 0 if it is not known.
    """

    feed: str
    name: str
    rows: int
    sequence: int
    file: str | None = None
    missing: int = 0
    complete_since: int = 0


class Archiver:
    """Writes one feed into its files.

    ``on_progress`` is called after every write, and for every gap, also those of earlier runs.  ``every_s`` is the
    time between two writes.

    Files are written on the event loop, because only other feeds wait for it.  On a thread, a write could go on after
    a cancellation.
    """

    def __init__(
        self, feed: ArchivedFeed, files: ArchiveFiles, every_s: float, on_progress: Callable[[ArchiveProgress], None]
    ) -> None:
        self._feed = feed
        self._files = files
        self._every_s = every_s
        self._on_progress = on_progress
        self._waiting: list[FeedRows] = []
        self._rows = 0

    async def check(self) -> None:
        """Raise RefusedError unless the files are of this exchange."""
        feed, files = self._feed, self._files
        end = await feed.end()
        if files.cluster not in ("", feed.cluster):
            raise _other_cluster(files.cluster, feed.cluster)
        what, remedy = f"{feed.kind} of {feed.name}", "it is another one, or was restored or recovered"
        if end is not None and end < files.sequence:
            raise RefusedError(
                f"{what}: the files go up to sequence {files.sequence}, but the exchange only to {end}; "
                f"{remedy}: use another directory"
            )
        # A restore gives an identity as an upgrade does, and a recovery from a lost majority keeps it.
        if feed.cluster and (last := files.last_row()):
            with suppress(GapError):
                if not await feed.has_row(*last):
                    raise RefusedError(f"{what}: the exchange lacks the last row; {remedy}: use another directory")

    async def run(self, *, once: bool) -> None:
        """After :meth:`check`, follow the feed until cancelled, or with ``once`` until now.

        What has arrived is written in any case.  Returns at the end of a delisted instrument.
        """
        feed, files = self._feed, self._files
        for gap in files.gaps:
            self._tell(gap)
        end = await feed.end()
        files.cluster = feed.cluster
        if once and end == files.sequence:
            files.save()
            return
        # The first piece is written at once: from then on, what the archive misses is a gap.
        due_s = 0.0
        try:
            async with aclosing(feed.follow(files.sequence)) as pieces:
                async for piece in pieces:
                    self._take(piece)
                    if once and end is not None and piece.sequence >= end:
                        return
                    if self._rows >= _MOST_WAITING or time.monotonic() >= due_s:
                        self._write()
                        due_s = time.monotonic() + self._every_s
        except RefusedError:
            if await feed.end() is not None:
                raise
        finally:
            self._write()

    def _take(self, piece: FeedRows) -> None:
        if piece.has_gap:
            self._write()
            gap = ArchiveGap(self._files.sequence, piece.sequence, piece.complete_since)
            # A new archive begins where the nodes do.
            self._tell(msgspec.structs.replace(gap, after=gap.until) if self._files.is_new else gap)
            self._files.skip(gap)
        self._waiting.append(piece)
        self._rows += piece.rows.num_rows

    def _tell(self, gap: ArchiveGap) -> None:
        feed, missing = self._feed, gap.until - gap.after
        self._on_progress(ArchiveProgress(feed.kind, feed.name, 0, gap.until, None, missing, gap.complete_since))

    def _write(self) -> None:
        if not self._waiting:
            return
        # None of them waits any longer, also if this fails: the new file may be there nevertheless, and the next start
        # finds out.  Another attempt could add the same rows once more.
        waiting, self._waiting, self._rows = self._waiting, [], 0
        sequence = waiting[-1].sequence
        self._files.cluster = self._feed.cluster  # it gets one when it is upgraded
        rows = self._files.add(joined([piece.rows for piece in waiting]), sequence)
        if rows:
            self._on_progress(ArchiveProgress(self._feed.kind, self._feed.name, rows, sequence, str(self._files.path)))


def _other_cluster(own: str, found: str) -> RefusedError:
    return RefusedError(
        f"the archive is of {cluster_name(own)}, but the nodes are of another one, {cluster_name(found)}; "
        "correct --addresses, or after a restore use another directory, because ids are given a second time"
    )


class ArchiveSettings(msgspec.Struct, frozen=True):
    """What to archive, and where: ``directory`` gets a directory for each feed.

    Without symbols and accounts it is everything.
    """

    directory: Path
    symbols: Sequence[str]
    accounts: Sequence[int] = ()
    has_books: bool = False
    every_s: float = 10
    once: bool = False


async def archive(
    addresses: str | Sequence[str],
    settings: ArchiveSettings,
    on_progress: Callable[[ArchiveProgress], None],
    tls: str = "",
) -> None:
    """Follow feeds until cancelled, or with ``once`` until now.  The first error ends all."""
    fs, lock_path = OsFileSystem(), settings.directory / ".lock"
    make_directory(fs, settings.directory)
    lock, cluster = fs.create(lock_path), ClusterIdentity()
    try:
        if not fs.lock(lock):
            raise DataDirInUseError(f"{lock_path}: another process writes this archive")
        async with AsyncExitStack() as stack:
            feeds = await _feeds(addresses, settings, tls, cluster, stack)
            files = [ArchiveFiles(fs, settings.directory, feed.directory, feed.row_id) for feed in feeds]
            cluster.id = max(each.cluster for each in files)
            # A wrong address is reported at once, not after the timeout for an outage.
            async with ExchangeReader(addresses, tls=tls, cluster=cluster) as hasty:
                await hasty.instruments()
            archivers = [Archiver(*pair, settings.every_s, on_progress) for pair in zip(feeds, files, strict=True)]
            for archiver in archivers:  # all of them, before any writes
                await archiver.check()
            jobs = [asyncio.create_task(archiver.run(once=settings.once)) for archiver in archivers]
            try:
                await asyncio.gather(*jobs)
            finally:
                for job in jobs:
                    job.cancel()
                await asyncio.gather(*jobs, return_exceptions=True)
    except WrongClusterError as error:
        if not cluster.id:  # the addresses are of several clusters
            raise
        raise _other_cluster(error.expected, error.found) from error
    finally:
        fs.close(lock)


async def _feeds(
    addresses: str | Sequence[str], settings: ArchiveSettings, tls: str, cluster: ClusterIdentity, stack: AsyncExitStack
) -> list[ArchivedFeed]:
    """The feeds to follow; ``stack`` closes their connections."""
    reader = await stack.enter_async_context(ExchangeReader(addresses, timeout_s=_TIMEOUT_S, tls=tls, cluster=cluster))
    if not (settings.symbols or settings.accounts):
        return [ArchivedJournal(reader, kind) for kind in _EVERYTHING if kind != "books" or settings.has_books]
    read_nodes = ReadNodes(parse_addresses(addresses), Channels(tls, cluster=cluster))
    stack.push_async_callback(read_nodes.close)
    nodes = FeedNodes(read_nodes, _TIMEOUT_S)
    symbols = dict.fromkeys(settings.symbols)  # two writers of one feed would disturb each other
    return [
        *(ArchivedTrades(reader, symbol) for symbol in symbols),
        *(ArchivedBooks(reader, symbol, nodes) for symbol in symbols if settings.has_books),
        *(
            feed(reader.for_account(account), str(account))
            for account in dict.fromkeys(settings.accounts)
            for feed in (ArchivedReports, ArchivedMovements)
        ),
    ]
