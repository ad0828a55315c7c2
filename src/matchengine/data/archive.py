"""Follows the journal and writes its rows into files, each once."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from pathlib import Path
from typing import Final

import msgspec
import pyarrow as pa

from matchengine.data.archive_feeds import (
    JOURNAL_TABLES,
    ArchivedBooks,
    ArchivedFeed,
    ArchivedJournal,
    ArchivedMovements,
    ArchivedReports,
    ArchivedTrades,
    FeedRows,
)
from matchengine.data.archive_files import MAX_ROWS, ArchiveFiles
from matchengine.data.archive_format import ArchivedFile, ArchiveGap
from matchengine.data.tables import joined
from matchengine.errors import (
    DataDirInUseError,
    HistoryChangedError,
    MatchEngineError,
    RefusedError,
    WrongClusterError,
    cluster_name,
)
from matchengine.export.following import last_index
from matchengine.export.monitor import ExportMonitor
from matchengine.replication.client.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.known_nodes import KnownNodes
from matchengine.replication.client.leader_finder import parse_addresses
from matchengine.replication.client.session import TIMEOUT_S
from matchengine.replication.storage.files import OsFileSystem, make_directory
from matchengine.venue.client.exchange_reads import is_current
from matchengine.venue.client.feeds import FeedNodes
from matchengine.venue.client.landmarks import NO_LANDMARK, Landmark
from matchengine.venue.client.reader import ExchangeReader

#: So many rows are written at once, however little time has passed.  Two such writes do not fit one file, so an archive
#: that is behind writes no row twice.
_MAX_WAITING: Final = MAX_ROWS // 2 + 1
#: How long all nodes may be away.
_TIMEOUT_S: Final = 60
#: How often the monitor learns how far the archive has come.
_MONITOR_S: Final = 2.0
_OTHER_HISTORY: Final = "it is another one, or was restored or recovered: use another directory"


class ArchiveProgress(msgspec.Struct, frozen=True):
    """What was written: ``rows`` new ones into ``file``, up to ``sequence``.

    Without a file, the archive lacks what came before ``sequence``: so many steps of it are ``missing``, or with 0, a
    new archive begins there.  ``complete_since`` is the time at which that ends, or 0 if it is not known.  If
    the archive once had those rows, ``lost_file`` is the file that is gone.
    """

    feed: str
    name: str
    rows: int
    sequence: int
    file: str | None = None
    missing: int = 0
    complete_since: int = 0
    lost_file: str | None = None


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
        self.feed = feed
        self._files = files
        self._every_s = every_s
        self._on_progress = on_progress
        self._waiting: list[FeedRows] = []
        self._rows = 0

    @property
    def received(self) -> int:
        """The sequence that the feed has reached, with the rows that wait for the next write."""
        return self._waiting[-1].sequence if self._waiting else self._files.sequence

    async def check(self) -> None:
        """Raise RefusedError unless the files are of this exchange."""
        feed, files = self.feed, self._files
        end = await feed.end()
        if files.cluster not in ("", feed.cluster):
            raise _other_cluster(files.cluster, feed.cluster)
        if end is not None and end < (reached := max(files.sequence, files.unconfirmed)):
            raise HistoryChangedError(
                f"{feed.kind} of {feed.name}: the files go up to sequence {reached}, but the exchange only to {end}; "
                f"{_OTHER_HISTORY}"
            )
        # A restore gives an identity as an upgrade does, and a recovery from a lost majority keeps it.
        files.landmark = files.landmark or files.last_row()
        if files.landmark and not await feed.has_history(files.sequence, files.landmark):
            raise self._other_history()

    def _other_history(self) -> HistoryChangedError:
        what = f"{self.feed.kind} of {self.feed.name}"
        return HistoryChangedError(f"{what}: the exchange lacks the last row, or has others after it; {_OTHER_HISTORY}")

    async def run(self, *, once: bool) -> None:
        """After :meth:`check`, write lost files again, and follow the feed until cancelled, or with ``once`` until now.

        What has arrived is written in any case.  Returns at the end of a delisted instrument.
        """
        feed, files = self.feed, self._files
        for gap in files.gaps:
            self._tell(gap)
        end = await feed.end()
        files.cluster = feed.cluster
        files.add_columns(feed.schema)
        try:
            for file in [*files.lost]:
                await self._write_again(file, end)
            while not (once and end == files.sequence) and await self._follow(end if once else None):
                pass
            files.save()
        except HistoryChangedError as error:
            raise self._other_history() from error

    async def _pieces(self, after: int, last: Landmark | None = None) -> AsyncGenerator[FeedRows]:
        """The feed, which ends with a delisted instrument."""
        try:
            async with aclosing(self.feed.follow(after, last)) as pieces:
                async for piece in pieces:
                    yield piece
        except RefusedError as error:
            if isinstance(error, HistoryChangedError) or await self.feed.end() is not None:
                raise

    async def _write_again(self, file: ArchivedFile, end: int | None) -> None:
        """Restore a lost file from the feed, which ends at ``end``, or record a gap."""
        feed, files = self.feed, self._files
        end = file.last_id if files.has_sequence_ids else end
        parts: list[pa.Table] = []
        count = gap_until = complete_since = 0
        async with aclosing(self._pieces(file.after)) as pieces:
            async for piece in pieces:
                if piece.has_gap:
                    gap_until, complete_since = piece.sequence, piece.complete_since
                if (part := feed.part_of(file, piece)) is None:
                    parts, count = [], 0
                    break
                parts.append(part)
                count += part.num_rows
                is_past = piece.rows.num_rows and piece.rows[feed.row_id][-1].as_py() > file.last_id
                if count >= file.rows or is_past or (end is not None and piece.sequence >= end):
                    break
        rows = joined(parts).slice(0, file.rows) if count else None
        if count >= file.rows:
            files.restore(file, rows)
            self._on_progress(ArchiveProgress(feed.kind, feed.name, file.rows, file.sequence, self._path(file.name)))
        else:
            self._tell(files.forget(file, rows, gap_until, complete_since))

    async def _follow(self, until: int | None) -> bool:
        """Write the feed up to a sequence, or as long as it lasts; returns whether it has to be opened again."""
        files = self._files
        # The first piece is written at once: from then on, what the archive misses is a gap.
        due_s = 0.0
        try:
            async with aclosing(self._pieces(files.sequence, files.landmark)) as pieces:
                async for piece in pieces:
                    if piece.has_gap:
                        self._write()
                        if files.sequence < files.unconfirmed:
                            self._pass_unconfirmed(piece)
                            return True
                        self._tell(files.skip(piece.sequence, piece.complete_since))
                    self._waiting.append(piece)
                    self._rows += piece.rows.num_rows
                    if until is not None and piece.sequence >= until:
                        break
                    if self._rows >= _MAX_WAITING or time.monotonic() >= due_s:
                        self._write()
                        due_s = time.monotonic() + self._every_s
        finally:
            self._write()
        return False

    def _pass_unconfirmed(self, gap: FeedRows) -> None:
        """An earlier version has read what the journal has dropped since, so nothing suggests that rows are missing."""
        files = self._files
        files.sequence, files.landmark = min(gap.sequence, files.unconfirmed), NO_LANDMARK
        if files.path is None:
            self._tell(ArchiveGap(files.sequence, files.sequence, gap.complete_since))

    def _path(self, name: str) -> str:
        return str(self._files.directory / name)

    def _tell(self, gap: ArchiveGap) -> None:
        feed, missing, lost = self.feed, gap.until - gap.after, self._path(gap.file) if gap.file else None
        self._on_progress(ArchiveProgress(feed.kind, feed.name, 0, gap.until, None, missing, gap.complete_since, lost))

    def _write(self) -> None:
        if not self._waiting:
            return
        # None of them waits any longer, also if this fails: the new file may be there nevertheless, and the next start
        # finds out.  Another attempt could add the same rows once more.
        waiting, self._waiting, self._rows = self._waiting, [], 0
        sequence = waiting[-1].sequence
        self._files.cluster = self.feed.cluster  # it gets one when it is upgraded
        rows = self._files.add(joined([piece.rows for piece in waiting]), sequence, waiting[-1].landmark)
        if rows:
            self._on_progress(ArchiveProgress(self.feed.kind, self.feed.name, rows, sequence, str(self._files.path)))


def _other_cluster(own: str, found: str) -> RefusedError:
    return RefusedError(
        f"the archive is of {cluster_name(own)}, but the nodes are of another one, {cluster_name(found)}; "
        "correct --addresses, or after a restore use another directory, because ids are given a second time"
    )


class ArchiveSettings(msgspec.Struct, frozen=True):
    """What to archive, and where: ``directory`` gets a directory for each feed.

    Without symbols and accounts it is everything.  ``probes`` is the address for probes and metrics, if any.
    """

    directory: Path
    symbols: Sequence[str]
    accounts: Sequence[int] = ()
    has_books: bool = False
    every_s: float = 10
    once: bool = False
    probes: str = ""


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
            monitor = ExportMonitor()
            await stack.enter_async_context(monitor.serving(settings.probes, addresses, tls))
            reader = ExchangeReader(addresses, timeout_s=_TIMEOUT_S, tls=tls, cluster=cluster)
            read_nodes = KnownNodes(parse_addresses(addresses), Channels(tls, cluster=cluster), is_current)
            stack.push_async_callback(reader.close)
            stack.push_async_callback(read_nodes.close)
            feeds = _feeds(settings, reader, FeedNodes(read_nodes, _TIMEOUT_S))
            files = [ArchiveFiles(fs, settings.directory, feed.directory, feed.row_id) for feed in feeds]
            cluster.id = max(each.cluster for each in files)
            # A wrong address is reported at once.  An archive that has been written before waits as in any outage.
            timeout_s = _TIMEOUT_S if cluster.id else TIMEOUT_S
            async with ExchangeReader(addresses, timeout_s=timeout_s, tls=tls, cluster=cluster) as first_reader:
                await first_reader.instruments()
            archivers = [Archiver(*pair, settings.every_s, on_progress) for pair in zip(feeds, files, strict=True)]
            for archiver in archivers:  # all of them, before any writes
                await archiver.check()
            jobs = [asyncio.create_task(archiver.run(once=settings.once)) for archiver in archivers]
            tasks = [*jobs, asyncio.create_task(_inform(monitor, reader, archivers))] if settings.probes else jobs
            try:
                await asyncio.gather(*jobs)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)
    except WrongClusterError as error:
        if not cluster.id:  # the addresses are of several clusters
            raise
        raise _other_cluster(error.expected, error.found) from error
    finally:
        fs.close(lock)


def _feeds(settings: ArchiveSettings, reader: ExchangeReader, nodes: FeedNodes) -> list[ArchivedFeed]:
    if not (settings.symbols or settings.accounts):
        return [
            ArchivedJournal(reader, kind, nodes) for kind in JOURNAL_TABLES if kind != "books" or settings.has_books
        ]
    symbols = dict.fromkeys(settings.symbols)  # two writers of one feed would disturb each other
    return [
        *(ArchivedTrades(reader, symbol, nodes) for symbol in symbols),
        *(ArchivedBooks(reader, symbol, nodes) for symbol in symbols if settings.has_books),
        *(
            feed(reader.for_account(account), str(account), nodes)
            for account in dict.fromkeys(settings.accounts)
            for feed in (ArchivedReports, ArchivedMovements)
        ),
    ]


async def _inform(monitor: ExportMonitor, reader: ExchangeReader, archivers: list[Archiver]) -> None:
    """Keep telling the monitor which log index all feeds have reached."""
    while True:
        if isinstance(archivers[0].feed, ArchivedJournal):
            monitor.advance(min(each.received for each in archivers))
        else:
            with suppress(MatchEngineError):  # the archivers meet the same error
                await _reach_last_index(monitor, reader, archivers)
        await asyncio.sleep(_MONITOR_S)


async def _reach_last_index(monitor: ExportMonitor, reader: ExchangeReader, archivers: list[Archiver]) -> None:
    """Feeds of instruments and accounts tell no log index.  They have reached one when they pass their end of then."""
    index = await last_index(reader)
    ends = {each: await each.feed.end() or 0 for each in archivers}
    before = None
    while behind := [each.received for each, end in ends.items() if each.received < end]:
        if before not in (None, behind):
            monitor.note_progress()
        before = behind
        await asyncio.sleep(_MONITOR_S)
    monitor.advance(index)
