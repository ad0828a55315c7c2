"""Follows the journal, and writes each of its rows into a file exactly once."""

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
    ArchivedFutures,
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
    BusyError,
    DataDirInUseError,
    HistoryChangedError,
    MatchEngineError,
    RefusedError,
    WrongClusterError,
    cluster_name,
)
from matchengine.export.following import last_index
from matchengine.export.monitor import ExportMonitor
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.nodes.cluster_check import latest_of
from matchengine.replication.client.nodes.connecting import parse_addresses
from matchengine.replication.client.nodes.distances import time_call
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.storage.files import OsFileSystem, make_directory
from matchengine.util.durable_files import FileInUseError
from matchengine.venue.client.exchange_reads import is_current
from matchengine.venue.client.feeds import FeedNodes
from matchengine.venue.client.landmarks import NO_LANDMARK, Landmark
from matchengine.venue.client.reader import ExchangeReader

#: When this many rows are waiting, they are written without waiting for ``every_s``.  Two such writes do not fit into
#: one file, so an archive that is catching up never has to rewrite a file in order to add rows to it.
_MAX_WAITING: Final = MAX_ROWS // 2 + 1
#: How long the archive waits while no node can be reached.
_TIMEOUT_S: Final = 60
#: How often the archive reports its progress to the monitor.
_MONITOR_S: Final = 2.0
#: How often the archive tries again to rewrite a file that a reader has open.
_RETRY_S: Final = 10.0
_OTHER_HISTORY: Final = "this is a different exchange, or it was restored or recovered; use another directory"
_OTHER_ROWS: Final = "the exchange does not have the archive's last row, or has different rows after it"


class ArchiveProgress(msgspec.Struct, frozen=True):
    """A write to the archive, or rows that the archive lacks.

    After a write, ``rows`` new rows are in ``file``, and the archive has reached ``sequence``.

    Without a file, the archive lacks rows up to ``sequence``.  ``missing`` is the number of sequences in that gap, or
    0 if the archive starts after ``sequence``.  ``complete_since`` is the time from which the nodes have all rows, or 0
    if it is not known.  If the archive once had the rows, ``lost_file`` is the file that contained them.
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

    ``on_progress`` is called after every write and for every gap, including the gaps of earlier runs.  ``every_s`` is
    the time between two writes.  ``on_notice`` gets the reason for a wait.

    Files are written on the event loop, which delays only the other feeds.  On a thread, a write could continue after
    a cancellation.
    """

    def __init__(
        self,
        feed: ArchivedFeed,
        files: ArchiveFiles,
        every_s: float,
        on_progress: Callable[[ArchiveProgress], None],
        on_notice: Callable[[str], None],
    ) -> None:
        self.feed = feed
        self._files = files
        self._every_s = every_s
        self._on_progress = on_progress
        self._on_notice = on_notice
        self._waiting: list[FeedRows] = []
        self._waiting_rows = 0

    @property
    def received(self) -> int:
        """The sequence that the feed has reached, including the rows that wait for the next write."""
        return self._waiting[-1].sequence if self._waiting else self._files.sequence

    async def check(self) -> None:
        """Raise RefusedError unless the files were written from this exchange."""
        files = self._files
        end = await self.feed.end()
        if files.cluster not in ("", self.feed.cluster, *self.feed.predecessors):
            raise _other_cluster(files.cluster, self.feed.cluster)
        reached = max(files.sequence, files.unconfirmed)
        if end is not None and end < reached:
            raise self._other_history(f"the archive has reached sequence {reached}, but the exchange is only at {end}")
        # The identity alone proves nothing: a cluster without one gets it from a restore as well as from an upgrade,
        # and a cluster keeps its identity when it is recovered from a lost majority.
        files.landmark = files.landmark or files.last_row()
        if files.landmark and not await self.feed.has_history(files.sequence, files.landmark):
            raise self._other_history(_OTHER_ROWS)

    def _other_history(self, evidence: str) -> HistoryChangedError:
        return HistoryChangedError(f"{self.feed.kind} of {self.feed.name}: {evidence}; {_OTHER_HISTORY}")

    async def run(self, *, once: bool) -> None:
        """Rewrite lost files, and follow the feed until cancelled, or with ``once`` up to its current end.

        Call :meth:`check` first.  Rows that have arrived are written however the call ends.  It also returns when the
        feed of a delisted instrument ends.  If a file has to be rewritten while a reader has it open, the call waits
        for that reader, or with ``once`` raises FileInUseError.
        """
        task = asyncio.current_task()
        assert task is not None
        for gap in self._files.gaps:
            self._report_gap(gap)
        told = ""
        while True:
            try:
                if told:
                    await self._reopen()
                await self._write_feed(once=once)
            except FileInUseError as error:
                # The last write of a cancelled task may fail too.
                if once or task.cancelling():
                    raise
                if told != str(error):
                    self._on_notice(f"{error}; until then, the {self.feed.kind} of {self.feed.name} wait")
                told = str(error)
                await asyncio.sleep(_RETRY_S)
            else:
                return

    async def _reopen(self) -> None:
        """Continue after a failed write in the same way as after a crash."""
        self._files = self._files.reopened()
        await self.check()

    async def _write_feed(self, *, once: bool) -> None:
        files = self._files
        end = await self.feed.end()
        files.cluster = self.feed.cluster
        files.add_columns(self.feed.schema)
        until = end if once else None
        try:
            for file in [*files.lost]:
                await self._rewrite(file, end)
            while files.sequence != until:
                must_reopen = await self._follow(until)
                if not must_reopen:
                    break
            files.save()
        except HistoryChangedError as error:
            raise self._other_history(_OTHER_ROWS) from error

    async def _pieces(self, after: int, last: Landmark | None = None) -> AsyncGenerator[FeedRows]:
        """The feed after a sequence.  It ends without an error if its instrument is delisted."""
        try:
            async with aclosing(self.feed.follow(after, last)) as pieces:
                async for piece in pieces:
                    yield piece
        except BusyError, HistoryChangedError:
            raise
        except RefusedError:
            is_delisted = await self.feed.end() is None
            if not is_delisted:
                raise

    async def _rewrite(self, file: ArchivedFile, end: int | None) -> None:
        """Restore a lost file from the feed, which currently ends at ``end``, or record a gap."""
        until = file.last_id if self._files.has_sequence_ids else end
        parts: list[pa.Table] = []
        count = 0
        gap_until = 0
        complete_since = 0
        async with aclosing(self._pieces(file.after)) as pieces:
            async for piece in pieces:
                if piece.has_gap:
                    gap_until = piece.sequence
                    complete_since = piece.complete_since
                part = self.feed.part_of(file, piece)
                if part is None:  # the feed cannot deliver this file again, so no part of it is written
                    count = 0
                    break
                parts.append(part)
                count += part.num_rows
                is_at_end = until is not None and piece.sequence >= until
                if count >= file.rows or is_at_end or self._has_later_rows(piece, file):
                    break
        rows = joined(parts).slice(0, file.rows) if count else None
        if count >= file.rows:
            self._files.restore(file, rows)
            self._report_rows(file.rows, file.sequence, self._path(file.name))
        else:
            gap = self._files.forget(file, rows, gap_until, complete_since)
            self._report_gap(gap)

    def _has_later_rows(self, piece: FeedRows, file: ArchivedFile) -> bool:
        """Whether the piece has a row that comes after the last row of the file."""
        if not piece.rows.num_rows:
            return False
        last_id: int = piece.rows[self.feed.row_id][-1].as_py()
        return last_id > file.last_id

    async def _follow(self, until: int | None) -> bool:
        """Write the feed up to the sequence ``until``, or to its end; returns whether it must be opened again."""
        files = self._files
        # The first piece is written immediately.  That stores a position, so rows that are missed later count as a gap.
        due_s = 0.0
        try:
            async with aclosing(self._pieces(files.sequence, files.landmark)) as pieces:
                async for piece in pieces:
                    if piece.has_gap:
                        self._write()
                        if files.sequence < files.unconfirmed:
                            self._skip_unconfirmed(piece)
                            return True
                        gap = files.skip(piece.sequence, piece.complete_since)
                        self._report_gap(gap)
                    self._waiting.append(piece)
                    self._waiting_rows += piece.rows.num_rows
                    if until is not None and piece.sequence >= until:
                        break
                    if self._waiting_rows >= _MAX_WAITING or time.monotonic() >= due_s:
                        self._write()
                        due_s = time.monotonic() + self._every_s
        finally:
            self._write()
        return False

    def _skip_unconfirmed(self, gap: FeedRows) -> None:
        """Skip the part of a gap in the journal that an earlier version of the archive had already read.

        That part can no longer be compared with the files.  Nothing suggests that they lack rows, so no gap is stored.
        """
        files = self._files
        files.sequence = min(gap.sequence, files.unconfirmed)
        files.landmark = NO_LANDMARK
        if files.path is None:
            self._report_gap(ArchiveGap(files.sequence, files.sequence, gap.complete_since))

    def _write(self) -> None:
        if not self._waiting:
            return
        # The pieces stop waiting even if the write fails.  The new file may exist despite the error, and a retry would
        # then duplicate its rows.  The next run finds out what was written.
        pieces = self._waiting
        self._waiting = []
        self._waiting_rows = 0
        # A cluster that had no identity gets one when it is upgraded.
        self._files.cluster = self.feed.cluster
        last = pieces[-1]
        rows = joined([piece.rows for piece in pieces])
        added = self._files.add(rows, last.sequence, last.landmark)
        if added:
            self._report_rows(added, last.sequence, str(self._files.path))

    def _path(self, name: str) -> str:
        return str(self._files.directory / name)

    def _report_rows(self, rows: int, sequence: int, file: str) -> None:
        self._on_progress(ArchiveProgress(self.feed.kind, self.feed.name, rows, sequence, file))

    def _report_gap(self, gap: ArchiveGap) -> None:
        progress = ArchiveProgress(
            self.feed.kind,
            self.feed.name,
            rows=0,
            sequence=gap.until,
            missing=gap.until - gap.after,
            complete_since=gap.complete_since,
            lost_file=self._path(gap.file) if gap.file else None,
        )
        self._on_progress(progress)


def _other_cluster(own: str, found: str) -> RefusedError:
    return RefusedError(
        f"the archive was written from {cluster_name(own)}, but the nodes belong to {cluster_name(found)}; "
        "correct --addresses, or use another directory if the cluster was restored, because it may reuse ids"
    )


class ArchiveSettings(msgspec.Struct, frozen=True):
    """What to archive, and where: ``directory`` gets a subdirectory for each feed.

    Without symbols and accounts, everything is archived.  ``probes`` is the address for probes and metrics, if any.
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
    on_notice: Callable[[str], None] = lambda _: None,
) -> None:
    """Archive feeds until cancelled, or with ``once`` up to their current ends.  An error in one feed stops all."""
    fs = OsFileSystem()
    cluster = ClusterIdentity()
    make_directory(fs, settings.directory)
    lock_path = settings.directory / ".lock"
    lock = fs.create(lock_path)
    try:
        if not fs.lock(lock):
            raise DataDirInUseError(f"{lock_path}: another process is writing to this archive")
        async with AsyncExitStack() as stack:
            monitor = ExportMonitor()
            await stack.enter_async_context(monitor.serving(settings.probes, addresses, tls))
            reader = ExchangeReader(addresses, timeout_s=_TIMEOUT_S, tls=tls, cluster=cluster)
            stack.push_async_callback(reader.close)
            read_nodes = KnownNodes(parse_addresses(addresses), Channels(tls, cluster=cluster), is_current, time_call)
            stack.push_async_callback(read_nodes.close)
            feeds = _feeds(settings, reader, FeedNodes(read_nodes, _TIMEOUT_S))
            files = [ArchiveFiles(fs, settings.directory, feed.directory, feed.row_id) for feed in feeds]
            # The files of a new feed have no identity, and those of an idle one may have one from before a recovery.
            stored = {each.cluster for each in files} - {""}
            cluster.id = await latest_of(stored, read_nodes.given, read_nodes.channels)
            await _wait_for_nodes(addresses, tls, cluster)
            archivers = [
                Archiver(feed, feed_files, settings.every_s, on_progress, on_notice)
                for feed, feed_files in zip(feeds, files, strict=True)
            ]
            # Every feed is checked before any feed is written.
            for archiver in archivers:
                await archiver.check()
            await _run_all(archivers, settings, monitor, reader)
    except WrongClusterError as error:
        if not cluster.id:  # the archive has no identity yet, so the addresses belong to different clusters
            raise
        raise _other_cluster(error.expected, error.found) from error
    finally:
        fs.close(lock)


def _feeds(settings: ArchiveSettings, reader: ExchangeReader, nodes: FeedNodes) -> list[ArchivedFeed]:
    if not (settings.symbols or settings.accounts):
        kinds = [kind for kind in JOURNAL_TABLES if kind != "books" or settings.has_books]
        return [ArchivedJournal(reader, kind, nodes) for kind in kinds]
    # Without duplicates, because two archivers of one feed would overwrite each other's files.
    symbols = dict.fromkeys(settings.symbols)
    accounts = dict.fromkeys(settings.accounts)
    feeds: list[ArchivedFeed] = [ArchivedTrades(reader, symbol, nodes) for symbol in symbols]
    if settings.has_books:
        feeds += [ArchivedBooks(reader, symbol, nodes) for symbol in symbols]
    for account in accounts:
        own = reader.for_account(account)
        feeds += [kind(own, str(account), nodes) for kind in (ArchivedReports, ArchivedMovements, ArchivedFutures)]
    return feeds


async def _wait_for_nodes(addresses: str | Sequence[str], tls: str, cluster: ClusterIdentity) -> None:
    """Wait until a node responds.

    A new archive gives up sooner, because its addresses may be wrong.  An existing archive waits as in any outage.
    """
    timeout_s = _TIMEOUT_S if cluster.id else TIMEOUT_S
    async with ExchangeReader(addresses, timeout_s=timeout_s, tls=tls, cluster=cluster) as reader:
        await reader.current_index()


async def _run_all(
    archivers: list[Archiver], settings: ArchiveSettings, monitor: ExportMonitor, reader: ExchangeReader
) -> None:
    """Run the archivers until all have ended, or one has failed."""
    jobs = [asyncio.create_task(archiver.run(once=settings.once)) for archiver in archivers]
    tasks = [*jobs]
    if settings.probes:
        tasks.append(asyncio.create_task(_update_monitor(monitor, reader, archivers)))
    try:
        await asyncio.gather(*jobs)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _update_monitor(monitor: ExportMonitor, reader: ExchangeReader, archivers: list[Archiver]) -> None:
    """Keep reporting to the monitor which log index all feeds have reached."""
    are_sequences_log_indexes = isinstance(archivers[0].feed, ArchivedJournal)
    while True:
        if are_sequences_log_indexes:
            monitor.advance(min(each.received for each in archivers))
        else:
            with suppress(MatchEngineError):  # the archivers get the same error, and report it
                await _reach_last_index(monitor, reader, archivers)
        await asyncio.sleep(_MONITOR_S)


async def _reach_last_index(monitor: ExportMonitor, reader: ExchangeReader, archivers: list[Archiver]) -> None:
    """Wait until all feeds have reached the current log index, and report that index to the monitor.

    The feeds of instruments and accounts have their own sequences, and carry no log index.  So this reads the log index
    first, and then the end of each feed.  A feed that has reached that end has all of its rows up to the index.
    """
    index = await last_index(reader)
    # The feed of a delisted instrument has no end to wait for.
    ends = {each: await each.feed.end() or 0 for each in archivers}
    lagging = _lagging(ends)
    while lagging:
        await asyncio.sleep(_MONITOR_S)
        before = lagging
        lagging = _lagging(ends)
        if lagging != before:
            monitor.note_progress()
    monitor.advance(index)


def _lagging(ends: dict[Archiver, int]) -> list[int]:
    """The sequences of the archivers that have not reached their ends yet."""
    return [archiver.received for archiver, end in ends.items() if archiver.received < end]
