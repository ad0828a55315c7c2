"""PostgreSQL as the target of an export: the connection, and which of its errors may pass.

Rules of this file.  No message has the URL, or a part of it that could be a password.
"""

import asyncio
import re
import socket
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager, suppress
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
#: A failed login has no error code, so its text has to tell that a name, a password or a parameter is wrong.
_WRONG_LOGIN: Final = re.compile(
    "authentication failed|password|does not exist|no such (user|database)|pg_hba.conf|permission denied for"
    "|not permitted to log in|certificate|does not support|invalid "
)
#: A read-only server is a standby that may be promoted, or a primary that is being replaced.
_PASSING: Final = (psycopg.OperationalError, psycopg.errors.ReadOnlySqlTransaction)
#: After so long without a response, the operator is told and ``--timeout`` begins to count.
_SILENCE_S: Final = 10.0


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
    async def connect(self, on_wait: Callable[[TargetAwayError], None]) -> AsyncGenerator[PostgresTables]:
        """See :class:`ExportTarget`."""
        async with await self._log_in() as connection:
            tables = PostgresTables(connection, self._schema)
            watchdog = asyncio.create_task(_watch(tables, connection, on_wait))
            try:
                await tables.open()
                yield tables
            except psycopg.errors.LockNotAvailable:
                raise TargetAwayError(f"PostgreSQL: another session holds a lock in schema {self._schema}") from None
            except psycopg.Error as error:
                if watchdog.done():
                    raise watchdog.result() from None
                # A server that ends the session may give an error of any class for it.
                is_passing = connection.broken or isinstance(error, _PASSING)
                raise (TargetAwayError if is_passing else StorageError)(_message(error)) from None
            finally:
                watchdog.cancel()

    async def _log_in(self) -> psycopg.AsyncConnection:
        try:
            # Nothing is prepared, because a pooler may give each transaction another session of the server.
            connection = await psycopg.AsyncConnection.connect(self._conninfo, autocommit=True, prepare_threshold=None)
        except psycopg.Error as error:
            # A login that has worked before may fail while a server is restored or its passwords are changed.
            is_wrong = not self._has_connected and _WRONG_LOGIN.search(str(error))
            is_passing = isinstance(error, _PASSING) and not is_wrong
            raise (TargetAwayError if is_passing else StorageError)(_message(error)) from None
        self._has_connected = True
        return connection


async def _watch(
    tables: PostgresTables, connection: psycopg.AsyncConnection, on_wait: Callable[[TargetAwayError], None]
) -> TargetAwayError:
    """Report a statement without a response; when ``on_wait`` gives up, cut the connection and return the error.

    No setting of the server bounds the wait for a synchronous standby, in a pooler's queue, or for a frozen process.
    """
    try:
        while True:
            await asyncio.sleep(_SILENCE_S / 10)
            if tables.waiting_since_s is not None and time.monotonic() - tables.waiting_since_s >= _SILENCE_S:
                on_wait(TargetAwayError(f"PostgreSQL: no response for {_SILENCE_S:g} s"))
    except TargetAwayError as error:
        # Cancelling the statement would wait for the server as well.
        with suppress(OSError, psycopg.Error), socket.socket(fileno=socket.dup(connection.fileno())) as duplicate:
            duplicate.shutdown(socket.SHUT_RDWR)
        return error


def _parse_url(url: str) -> str:
    """The parameters of a connection.  libpq's own errors would quote the URL."""
    try:
        given = None if _MISPLACED_AT.match(url) else conninfo_to_dict(url)
    except psycopg.ProgrammingError, UnicodeError:
        given = None
    if given is None:
        raise ValueError(
            "URL is not of the form postgresql://user@host:5432/database; in a name or password, write %40 for @ and "
            "%2F for /. The URL is not shown, because it may contain a password"
        )
    # By default a connection has the database's encoding, and with SQL_ASCII psycopg returns every text as bytes.
    return make_conninfo("", **{**_CONNECTION, **given, "client_encoding": "UTF8"})


def _message(error: psycopg.Error) -> str:
    return f"PostgreSQL: {' '.join(str(error).split())}"
