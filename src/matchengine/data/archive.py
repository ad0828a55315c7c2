"""Follows feeds and writes all of their rows into files, each once."""

from __future__ import annotations

import asyncio
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import AsyncExitStack, aclosing
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import msgspec
import pyarrow as pa

from matchengine.data.archive_files import ArchiveFiles
from matchengine.data.tables import joined, order_table, report_table, trade_table
from matchengine.errors import DataDirInUseError, RefusedError
from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.leader_finder import parse_addresses
from matchengine.replication.storage.files import OsFileSystem, make_directory
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.feeds import FeedNodes

#: So many rows are written at once, however little time has passed.
_MOST_WAITING: Final = 2**16
#: How long all nodes may be away.
_TIMEOUT_S: Final = 60


class FeedRows(NamedTuple):
    """The next rows of a feed, and the sequence that they lead to.

    With ``has_gap`` the nodes have forgotten what came before.
    """

    rows: pa.Table
    sequence: int
    has_gap: bool


class ArchivedFeed(ABC):
    """A feed to follow.  ``kind`` and ``name`` make its directory, and ``row_id`` is the column with rising numbers."""

    kind: str
    row_id: str

    def __init__(self, reader: ExchangeReader, name: str) -> None:
        self.name = name
        self._reader = reader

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
                yield FeedRows(trade_table(batch.trades), batch.sequence, batch.gap)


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
                first = batch.sequence - len(batch.reports) + 1
                yield FeedRows(report_table(batch.reports, first), batch.sequence, batch.gap)


class ArchivedBooks(ArchivedFeed):
    """Each change of an instrument's orders, as long as the nodes publish them; otherwise the whole book again."""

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
        parts: list[pa.Table] = []

        def open_stream(stub: FeedsStub, sequence: int | None) -> Any:
            parts.clear()  # a change that was interrupted comes again
            return stub.BookByOrder(pb.BookByOrderRequest(symbol=self.name, after=sequence))

        async with aclosing(self._nodes.stream(open_stream, lambda: after)) as responses:
            async for response in responses:
                parts.append(order_table(response))
                if not response.more:
                    after = response.sequence
                    yield FeedRows(joined(parts), after, False)
                    parts.clear()


class ArchiveProgress(msgspec.Struct, frozen=True):
    """What was written: ``rows`` new ones into ``file``, up to ``sequence``.

    With ``missing`` nothing was written: the nodes have forgotten so many steps of the sequence.
    """

    feed: str
    name: str
    rows: int
    sequence: int
    file: str | None = None
    missing: int = 0


class Archiver:
    """Writes one feed into its files.

    ``on_progress`` is called after every write; ``every_s`` is the time between two.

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

    async def run(self, *, once: bool) -> None:
        """Follow the feed until cancelled, or with ``once`` until all that has happened so far is in the files.

        What has arrived is written in any case.  Returns at the end of a delisted instrument.  RefusedError if the
        files have more than the exchange.
        """
        feed, files = self._feed, self._files
        end = await feed.end()
        if end is not None and end < files.span.sequence:
            raise RefusedError(
                f"{feed.kind} of {feed.name}: the files go up to sequence {files.span.sequence}, but the exchange "
                f"only to {end}; it is another one, or was restored from a backup: use another directory"
            )
        if once and end == files.span.sequence:
            return
        due_s = time.monotonic() + self._every_s
        try:
            async with aclosing(feed.follow(files.span.sequence)) as pieces:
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
            missing = piece.sequence - self._files.span.sequence
            if self._files.path is not None:  # a new archive begins where the nodes do
                self._on_progress(ArchiveProgress(self._feed.kind, self._feed.name, 0, piece.sequence, missing=missing))
            self._files.skip(piece.sequence)
        self._waiting.append(piece)
        self._rows += piece.rows.num_rows

    def _write(self) -> None:
        if not self._waiting:
            return
        # None of them waits any longer, also if this fails: the new file may be there nevertheless, and the next start
        # finds out.  Another attempt could add the same rows once more.
        waiting, self._waiting, self._rows = self._waiting, [], 0
        sequence = waiting[-1].sequence
        rows = self._files.add(joined([piece.rows for piece in waiting]), sequence)
        if rows:
            self._on_progress(ArchiveProgress(self._feed.kind, self._feed.name, rows, sequence, str(self._files.path)))


class ArchiveSettings(msgspec.Struct, frozen=True):
    """What to archive, and where: ``directory`` gets a directory for each feed."""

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
    lock = fs.create(lock_path)
    try:
        if not fs.lock(lock):
            raise DataDirInUseError(f"{lock_path}: another process writes this archive")
        async with AsyncExitStack() as stack:
            jobs = [
                asyncio.create_task(
                    Archiver(
                        feed,
                        ArchiveFiles(fs, settings.directory / feed.directory, feed.row_id),
                        settings.every_s,
                        on_progress,
                    ).run(once=settings.once)
                )
                for feed in await _feeds(addresses, settings, tls, stack)
            ]
            try:
                await asyncio.gather(*jobs)
            finally:
                for job in jobs:
                    job.cancel()
                await asyncio.gather(*jobs, return_exceptions=True)
    finally:
        fs.close(lock)


async def _feeds(
    addresses: str | Sequence[str], settings: ArchiveSettings, tls: str, stack: AsyncExitStack
) -> list[ArchivedFeed]:
    """The feeds to follow; ``stack`` closes their connections."""

    async def reader(account: int) -> ExchangeReader:
        return await stack.enter_async_context(
            ExchangeReader(addresses, account=account, timeout_s=_TIMEOUT_S, tls=tls)
        )

    async with ExchangeReader(addresses, tls=tls) as hasty:
        await hasty.instruments()  # a wrong address is reported at once, not after the timeout for an outage
    market, channels = await reader(0), Channels(tls)
    stack.push_async_callback(channels.close)
    nodes = FeedNodes(parse_addresses(addresses), channels, _TIMEOUT_S)
    symbols = dict.fromkeys(settings.symbols)  # two writers of one feed would disturb each other
    return [
        *(ArchivedTrades(market, symbol) for symbol in symbols),
        *(ArchivedBooks(market, symbol, nodes) for symbol in symbols if settings.has_books),
        *[ArchivedReports(await reader(account), str(account)) for account in dict.fromkeys(settings.accounts)],
    ]
