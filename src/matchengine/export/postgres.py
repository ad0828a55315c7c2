"""PostgreSQL as the target of an export: the connection, and which of its errors may pass.

Rules of this file.  No message has the URL, or a part of it that could be a password.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Final

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from matchengine.errors import StorageError
from matchengine.export.postgres_tables import PostgresTables
from matchengine.export.rows import EXPORTED_COLUMNS
from matchengine.export.target import ExportTarget, TargetAwayError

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


class PostgresTarget(ExportTarget):
    """A ``schema`` in the database at ``url``, which is a URL or the parameters of libpq; raises ValueError."""

    kinds = tuple(EXPORTED_COLUMNS)
    name = "the database"
    breaks = "export_breaks"
    option = "--schema"

    def __init__(self, url: str, schema: str) -> None:
        if not 0 < len(schema.encode(errors="replace")) <= _MAX_NAME_BYTES:
            raise ValueError(f"--schema {schema[:80]!r} is not a name of 1 to {_MAX_NAME_BYTES} bytes")
        self._conninfo = _parse_url(url)
        self._schema = schema
        self._has_connected = False

    @asynccontextmanager
    async def connect(self) -> AsyncGenerator[PostgresTables]:
        """See :class:`ExportTarget`."""
        try:
            async with await self._log_in() as connection:
                try:
                    tables = PostgresTables(connection, self._schema)
                    await tables.open()
                    yield tables
                except psycopg.Error as error:
                    # A server that ends the session may give an error of any class for it.
                    if connection.broken:
                        raise TargetAwayError(_message(error)) from None
                    raise
        except psycopg.OperationalError as error:
            raise TargetAwayError(_message(error)) from None
        except psycopg.Error as error:
            raise StorageError(_message(error)) from None

    async def _log_in(self) -> psycopg.AsyncConnection:
        # A failed connection has no code for its cause.  If the server is up and has never let this exporter in, that
        # is a wrong name or password, for which it is no use to wait.  The ping comes first, as the server may start.
        is_up = not self._has_connected and await asyncio.to_thread(_is_up, self._conninfo)
        try:
            connection = await psycopg.AsyncConnection.connect(self._conninfo, autocommit=True)
        except psycopg.OperationalError as error:
            if is_up and await asyncio.to_thread(_is_up, self._conninfo):
                raise StorageError(_message(error)) from None
            raise
        self._has_connected = True
        return connection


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


def _message(error: psycopg.Error) -> str:
    return f"PostgreSQL: {' '.join(str(error).split())}"
