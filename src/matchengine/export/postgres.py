"""Exports the journal to PostgreSQL, through outages of the nodes and of the database.

Rules of this file.  The exporter keeps nothing that counts: after every interruption it reads the position from the
database again.  It passes a gap, or goes on with another cluster, only if the operator has named that very one.  No
message has the URL, or a part of it that could be a password.
"""

from __future__ import annotations

import asyncio
import math
import re
import time
from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import Final

import msgspec
import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from matchengine.errors import GapError, NoLeaderError, RefusedError, StorageError, WrongClusterError, cluster_name
from matchengine.export.following import ExportPosition, has_history_of, index_behind, last_index, portions
from matchengine.export.postgres_tables import PositionMovedError, PostgresTables, WrittenRows
from matchengine.replication.client.channel_pool import ClusterIdentity
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.client.journal_queries import no_longer_kept
from matchengine.venue.client.reader import ExchangeReader

#: How the operator names a cluster that has no identity.
NO_IDENTITY: Final = "none"
_RETRY_S: Final = 1.0
#: Without these, libpq waits for hours for a server whose machine is gone.  The URL may have others.
_CONNECTION: Final = {
    "fallback_application_name": "matchengine export",
    "connect_timeout": "10",
    "keepalives_idle": "10",
    "keepalives_interval": "5",
    "keepalives_count": "4",
    "tcp_user_timeout": "60000",
}
#: libpq ends the password at the first @ or /, and would show the rest of it as a host, a port or a database.
_MISPLACED_AT: Final = re.compile(r"postgres(ql)?://[^@/]*[@/].*@", re.DOTALL)
_MAX_NAME_BYTES: Final = 63


class PostgresSettings(msgspec.Struct, frozen=True):
    """See ``matchengine export postgres``.  ``timeout_s`` is how long the database or the nodes may be away."""

    schema: str = "matchengine"
    once: bool = False
    timeout_s: float = math.inf
    accept_gap: int | None = None
    accept_cluster: str = ""


class ExportProgress(WrittenRows):
    """What this run has written, and the position: a log ``index``, and the time of the last report."""

    index: int = 0
    exchange_time: int = 0


class PostgresExport:
    """An export to the database at ``url``, which is a URL or the parameters of libpq; ValueError if it is neither.

    ``on_progress`` is called after each transaction, and every few seconds without one.  ``on_notice`` gets what an
    operator should know, such as the reason for a wait.
    """

    def __init__(
        self,
        url: str,
        settings: PostgresSettings,
        on_progress: Callable[[ExportProgress], None],
        on_notice: Callable[[str], None],
    ) -> None:
        if not 0 < len(settings.schema.encode(errors="replace")) <= _MAX_NAME_BYTES:
            raise ValueError(f"--schema {settings.schema[:80]!r} is not a name of 1 to {_MAX_NAME_BYTES} bytes")
        self._conninfo = _parse_url(url)
        self._settings = settings
        self._on_progress = on_progress
        self._on_notice = on_notice
        self._progress = ExportProgress()
        self._has_connected = False
        #: Since when nothing works, and the last reason that was told.
        self._away_since_s: float | None = None
        self._reason = ""

    async def run(self, addresses: str | Sequence[str], tls: str = "") -> None:
        """Export until cancelled, or with ``once`` until now.

        GapError at a gap, RefusedError for another cluster, StorageError if the database refuses or stays away, and
        NoLeaderError if the nodes do.
        """
        while True:
            try:
                async with await self._connect() as connection:
                    await self._export(connection, addresses, tls)
            except PositionMovedError:
                self._tell("another exporter writes these tables; each row arrives once, but one exporter is enough")
            except NoLeaderError as error:
                self._wait_for("the nodes", error)
            except psycopg.OperationalError as error:
                self._wait_for("the database", _database_error(error))
            except psycopg.Error as error:
                raise _database_error(error) from None
            else:
                return
            await asyncio.sleep(_RETRY_S)

    async def _connect(self) -> psycopg.AsyncConnection:
        # A failed connection has no code for its cause.  If the server is up and has never let this exporter in, that
        # is a wrong name or password, for which it is no use to wait.  The ping comes first, as the server may start.
        is_up = not self._has_connected and await asyncio.to_thread(_is_up, self._conninfo)
        try:
            connection = await psycopg.AsyncConnection.connect(self._conninfo, autocommit=True)
        except psycopg.OperationalError as error:
            if is_up and await asyncio.to_thread(_is_up, self._conninfo):
                raise _database_error(error) from None
            raise
        self._has_connected = True
        return connection

    async def _export(self, connection: psycopg.AsyncConnection, addresses: str | Sequence[str], tls: str) -> None:
        tables = PostgresTables(connection, self._settings.schema)
        try:
            await tables.open()
            while True:
                async with ExchangeReader(addresses, tls=tls, cluster=ClusterIdentity(tables.position.cluster)) as own:
                    try:
                        if await has_history_of(own, tables.position):
                            return await self._follow(own, tables)
                        found = own.cluster.id
                    except WrongClusterError as error:
                        # Without an identity of its own, the export has only met addresses of several clusters.
                        if not tables.position.cluster:
                            raise
                        found = error.found
                async with ExchangeReader(addresses, tls=tls, cluster=ClusterIdentity(found)) as other:
                    await self._change_cluster(other, tables)
        except psycopg.Error as error:
            # A server that ends the session may give an error of any class for it.
            if connection.broken:
                raise psycopg.OperationalError(str(error)) from None
            raise

    async def _follow(self, reader: ExchangeReader, tables: PostgresTables) -> None:
        until = await last_index(reader) if self._settings.once else None
        stream = reader.drop_copy(after=tables.position.index, until=until, updates=True, gaps=True)
        self._report(tables.position, WrittenRows())
        async with aclosing(portions(stream)) as journal:
            async for entries in journal:
                written = WrittenRows()
                if entries.complete_since:
                    await self._pass_gap(entries, reader.cluster.id, tables)
                elif (reader.cluster.id, entries.index) != (tables.position.cluster, tables.position.index):
                    written = await tables.add(entries, reader.cluster.id)
                if self._away_since_s is not None:
                    self._away_since_s = None
                    self._tell("the export goes on")
                self._report(tables.position, written)

    async def _pass_gap(self, gap: LogEntries, cluster: str, tables: PostgresTables) -> None:
        lost = no_longer_kept(f"log entries {gap.after + 1} to {gap.index}", gap.complete_since)
        is_start = not gap.after and tables.generation == 1
        if not is_start and gap.after != self._settings.accept_gap:
            raise GapError(
                f"{lost}; the database lacks them. Give --addresses a node that has them, "
                f"or go on without them: --accept-gap {gap.after}",
                gap.complete_since,
            )
        behind = ExportPosition(cluster, gap.index, tables.position.time)
        await tables.skip("start" if is_start else "gap", behind, gap.complete_since)
        self._tell(f"{lost}; the export {'begins' if is_start else 'goes on'} behind them, see export_breaks")

    async def _change_cluster(self, reader: ExchangeReader, tables: PostgresTables) -> None:
        old, found = tables.position, reader.cluster.id
        if self._settings.accept_cluster != (found or NO_IDENTITY):
            raise RefusedError(
                f"the database has rows of {cluster_name(old.cluster)} that the nodes lack; they answer for "
                f"{cluster_name(found)}. Correct --addresses, or use another --schema. If the cluster was restored "
                f"or recovered, go on with it: --accept-cluster {found or NO_IDENTITY}"
            )
        await tables.skip("cluster", ExportPosition(found, await index_behind(reader, old)))
        self._tell(f"generation {tables.generation} begins with {cluster_name(found)}, see export_breaks")

    def _report(self, position: ExportPosition, written: WrittenRows) -> None:
        before = self._progress
        self._progress = ExportProgress(
            before.orders + written.orders,
            before.executions + written.executions,
            before.trades + written.trades,
            before.movements + written.movements,
            position.index,
            position.time,
        )
        self._on_progress(self._progress)

    def _wait_for(self, what: str, error: Exception) -> None:
        """Say why the export waits; raises the error once that has taken too long."""
        if self._away_since_s is None:
            self._away_since_s = time.monotonic()
        if time.monotonic() - self._away_since_s >= self._settings.timeout_s:
            raise error from None
        self._tell(f"waiting for {what}: {error}")

    def _tell(self, text: str) -> None:
        if text != self._reason:
            self._reason = text
            self._on_notice(text)


def _parse_url(url: str) -> str:
    """The parameters of a connection.  libpq's own errors would quote the URL."""
    try:
        given = None if _MISPLACED_AT.match(url) else conninfo_to_dict(url)
    except (psycopg.ProgrammingError, UnicodeError):
        given = None
    if given is None:
        raise ValueError(
            "URL is not of the form postgresql://user@host:5432/database, with %40 for @ and %2F for / in its parts; "
            "it is not shown, because it may have a password"
        )
    return make_conninfo("", **{**_CONNECTION, **given})


def _is_up(conninfo: str) -> bool:
    """Whether the server accepts connections, or it makes no sense to ask, as with an invalid parameter."""
    return psycopg.pq.PGconn.ping(conninfo.encode()) in (psycopg.pq.Ping.OK, psycopg.pq.Ping.NO_ATTEMPT)


def _database_error(error: psycopg.Error) -> StorageError:
    return StorageError(f"PostgreSQL: {' '.join(str(error).split())}")
