"""The tables of an export in PostgreSQL; docs/specifications/exports.md describes them.

Rules of this file.  Every change is one transaction, which locks the position, finds it where the exporter has read it,
and moves it.  So rows arrive once, also if a commit is not answered or another exporter writes.  The position
names the newest row of each table, and counts for a table only while that row is there; older rows may be deleted.
"""

import time
from collections import Counter
from collections.abc import AsyncGenerator, Collection, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final

from psycopg import AsyncConnection, AsyncCursor, sql
from psycopg.types.json import Jsonb

from matchengine.errors import DataDirError
from matchengine.exchange.types import ExecType
from matchengine.export.following import ExportPosition
from matchengine.export.rows import (
    EXPORTED_COLUMNS,
    accepted_slices,
    futures_slices,
    movement_slices,
    stored_name,
    trade_slices,
)
from matchengine.export.target import NO_ROWS, BreakKind, ExportWriter, PositionMovedError, RowsEnd, TargetAwayError
from matchengine.venue.client.columns import CellType
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.client.order_tracker import NO_CHANGE
from matchengine.venue.decoder.reports import ReportRows
from matchengine.venue.decoder.rows import PackedRows

# ruff: noqa: S608 - statements are made of our own names of tables and columns
#: Any number that other programs are unlikely to use.
_CREATION_LOCK: Final = int.from_bytes(b"matcheng")

_TYPES: Final = {
    CellType.TIME: "bigint",
    CellType.ID: "numeric(20)",
    CellType.ACCOUNT: "bigint",
    CellType.COUNT: "bigint",
    CellType.DECIMAL: "numeric",
    CellType.WORD: "text",
    CellType.TEXT: "text",
    CellType.FLAG: "boolean",
}
#: A timestamptz has only microseconds, so it is made of the number that is written.
#: Only this way to it is both exact and immutable, as a generated column has to be.
_TIMESTAMP: Final = "(timestamp 'epoch' + {}_ns / 1000 * interval '1 microsecond') AT TIME ZONE 'UTC'"
#: With ``generation``, these are the primary keys.
_KEYS: Final = {
    "orders": ("order_id",),
    "executions": ("trade_id", "side"),
    "trades": ("trade_id",),
    "movements": ("account", "sequence", "asset", "kind"),
    "futures": ("account", "sequence"),
}
_INDEXES: Final = {
    "orders": ("(account, entry_time)", "(account, cl_ord_id)", "(account, text_id) WHERE text_id IS NOT NULL"),
    "executions": ("(account, time)", "(order_id)", "USING brin (time)"),
    "trades": ("(symbol, time)", "USING brin (time)"),
    "movements": ("(account, asset, time)", "(trade_id)", "USING brin (time)"),
    "futures": ("(account, time)", "(order_id)", "USING brin (time)"),
}
_BUSTABLE: Final = ("executions", "trades")
_SPOT_TABLES: Final = ("orders", "executions", "trades", "movements")
#: An export stays at version 3 until its first report about futures.  So a venue without contracts needs neither the
#: right to create a table nor the name ``futures``, and an exporter of an earlier release can still take over.
_TABLES_BY_VERSION: Final = {3: _SPOT_TABLES, 4: (*_SPOT_TABLES, "futures")}
_POSITION: Final = """
CREATE TABLE export_position (
    schema_version integer PRIMARY KEY, generation integer NOT NULL, cluster text NOT NULL,
    log_index bigint NOT NULL, time_ns bigint NOT NULL, written_at timestamptz NOT NULL DEFAULT now()
);
CREATE TABLE export_breaks (
    kind text NOT NULL, generation integer NOT NULL, cluster text NOT NULL, after_index bigint NOT NULL,
    next_cluster text NOT NULL, next_after_index bigint NOT NULL, complete_since_ns bigint,
    written_at timestamptz NOT NULL DEFAULT now(), written_by text NOT NULL DEFAULT current_user
);
INSERT INTO export_position VALUES (3, 1, '', 0, 0);
"""
#: No row is rewritten, and there was no money before.
_FROM_VERSION_1: Final = """
ALTER TABLE executions ADD IF NOT EXISTS fee_asset text, ADD busted boolean NOT NULL DEFAULT false;
ALTER TABLE trades ADD busted boolean NOT NULL DEFAULT false;
UPDATE export_position SET schema_version = 2;
"""
_FROM_VERSION_2: Final = """
ALTER TABLE orders ADD IF NOT EXISTS take_profit boolean, ADD IF NOT EXISTS activation_price numeric,
    ADD IF NOT EXISTS by_amount boolean;
UPDATE export_position SET schema_version = 3;
"""
#: The table of futures begins empty, and is not refilled: the journal of an old export may have expired long ago.
_FROM_VERSION_3: Final = "UPDATE export_position SET schema_version = 4;"
#: Exporters that do not know these columns can still write, so they need no new version.
_ADD_LAST_ROWS: Final = "ALTER TABLE export_position ADD last_rows jsonb, ADD refills jsonb NOT NULL DEFAULT '{}'"
#: An exporter that hangs or is cut off must not keep the position locked.  A wait for a lock ends with an error, so
#: that it is reported, and so that the exporter holds no locks of its own meanwhile.
_SETTINGS: Final = (
    "SET LOCAL search_path = {}; SET LOCAL idle_in_transaction_session_timeout = '60s'; SET LOCAL lock_timeout = '2s'"
)
#: A restored cluster may bust a trade of the generation before it.
_MARK_BUSTED: Final = """
UPDATE {0} SET busted = true WHERE (trade_id, generation) IN
    (SELECT trade_id, max(generation) FROM {0} WHERE trade_id = ANY(%s::numeric[]) GROUP BY trade_id)
"""


class PostgresTables(ExportWriter):
    """The tables in ``schema``, through a connection with autocommit.  Methods raise the errors of psycopg."""

    def __init__(self, connection: AsyncConnection, schema: str) -> None:
        self.position = ExportPosition()
        self.generation = 1
        self.refills = {}
        #: When the open transaction last got a response; None between transactions.
        self.waiting_since_s: float | None = None
        self._connection = connection
        self._schema = schema
        #: The row of ``export_position``, as it was last read or written.
        self._stored: dict[str, Any] = {}
        #: The tables that the export's schema version has.
        self._tables: Collection[str] = ()
        #: By table, the key, generation and log index of its newest row.
        self._last_rows: dict[str, dict[str, str]] = {}
        #: They are created with the next change, so that an operator can still restore them after a refusal.
        self._dropped: list[str] = []

    async def open(self) -> None:
        """Create the tables or bring them up to date, and read the position; DataDirError if there is none to use."""
        async with self._transaction():
            # Two exporters may begin at the same time.
            await self._execute("SELECT pg_advisory_xact_lock(%s)", [_CREATION_LOCK])
            await self._create_or_upgrade()
            stored = await self._lock_position()
            self._tables = _TABLES_BY_VERSION[stored["schema_version"]]
            self._dropped = await self._absent(self._tables)
            if "last_rows" not in stored:
                stored = await self._add_last_rows()
            self._stored, self._last_rows, self.generation = stored, dict(stored["last_rows"]), stored["generation"]
            self.position = ExportPosition(stored["cluster"], stored["log_index"], stored["time_ns"])
            self.refills = {table: RowsEnd(*end) for table, end in stored["refills"].items()}
            for table in (*self._dropped, *await self._without_last_row()):
                await self._plan_refill(table)

    async def add(self, entries: LogEntries, cluster: str) -> Counter[str]:
        """See :class:`ExportWriter`.  An order counts whenever its row changes."""
        async with self._change():
            written, last_time = await self._write(_KEYS, entries)
            self.position = ExportPosition(cluster, entries.index, last_time or self.position.time)
        return written

    async def skip(self, kind: BreakKind, to: ExportPosition, complete_since: int = 0) -> None:
        """See :class:`ExportWriter`."""
        async with self._change():
            await self._record(kind, RowsEnd(self.generation, self.position.index), to, complete_since)
            self.generation += kind == "cluster"
            self.position = to

    async def refill(self, kinds: Collection[str], entries: LogEntries, *, is_gap: bool = False) -> Counter[str]:
        """See :class:`ExportWriter`."""
        async with self._change():
            written, _ = await self._write(kinds, entries)
            for table in kinds if is_gap else ():
                to = ExportPosition(self.position.cluster, entries.index)
                await self._record(f"lost_{table}", self.refills[table], to, entries.complete_since)
            self._advance_refills(kinds, entries.index)
        return written

    async def generation_start(self) -> int:
        """See :class:`ExportWriter`."""
        statement = "SELECT next_after_index FROM export_breaks WHERE kind = 'cluster' AND generation = %s"
        async with self._transaction():
            return int(await self._value(statement, [self.generation - 1]) or 0)

    # --- the schema ------------------------------------------------------------------------

    async def _create_or_upgrade(self) -> None:
        if await self._value("SELECT current_schema()") is None:
            await self._execute(sql.SQL("CREATE SCHEMA {}").format(sql.Identifier(self._schema)))
        if await self._absent(["export_position"]):
            absent = await self._absent(_SPOT_TABLES)
            if present := sorted(table for table in _SPOT_TABLES if table not in absent):
                raise DataDirError(
                    f"{self._schema}.{present[0]} exists, but {self._schema}.export_position does not, so rows could "
                    "be duplicated; restore export_position, drop the export's other tables, or use another --schema"
                )
            await self._execute("".join(map(_definition, _SPOT_TABLES)) + _POSITION)
        upgrades = _definition("movements") + _FROM_VERSION_1, _FROM_VERSION_2
        for version, upgrade in enumerate(upgrades, 1):
            older = "SELECT FROM export_position WHERE schema_version = %s FOR UPDATE"
            if (await self._execute(older, [version])).rowcount:
                await self._execute(upgrade)

    async def _add_futures_table(self) -> None:
        if not await self._absent(["futures"]):
            raise DataDirError(
                f"the export needs the table {self._schema}.futures for its first report about futures, but the name "
                "is taken; rename that table, and start the exporter again"
            )
        await self._execute(_definition("futures") + _FROM_VERSION_3)
        self._tables = _TABLES_BY_VERSION[4]

    async def _absent(self, tables: Collection[str]) -> list[str]:
        statement = "SELECT name FROM unnest(%s::text[]) name WHERE to_regclass(name) IS NULL"
        return [name for (name,) in await (await self._execute(statement, [[*tables]])).fetchall()]

    # --- rows that confirm the position ----------------------------------------------------

    async def _add_last_rows(self) -> dict[str, Any]:
        """Begin with the greatest key of each table, which is found without reading a large one."""
        await self._execute(_ADD_LAST_ROWS)
        present = [table for table in self._tables if table not in self._dropped]
        rows = {table: await self._last_row(table, _KEYS[table]) for table in present}
        found = Jsonb({table: row for table, row in rows.items() if row})
        await self._execute("UPDATE export_position SET last_rows = %s", [found])
        return await self._lock_position()

    async def _last_row(self, table: str, order: Sequence[str]) -> dict[str, str] | None:
        names = _identifying(table)
        descending = ", ".join(f"{name} DESC" for name in order)
        found = await self._execute(f"SELECT {', '.join(names)} FROM {table} ORDER BY {descending} LIMIT 1")
        return dict(zip(names, map(str, row), strict=True)) if (row := await found.fetchone()) else None

    async def _without_last_row(self) -> list[str]:
        """The tables that exist, but lack their newest row.  Reading them holds off a TRUNCATE until the commit."""
        lacking = []
        for table, row in self._last_rows.items():
            # An exporter of an earlier release may have changed an order since.
            terms = (f"{name} {'>=' if name == 'log_index' else '='} %({name})s" for name in _identifying(table))
            statement = f"SELECT true FROM {table} WHERE {' AND '.join(terms)}"
            if table not in self._dropped and not await self._value(statement, row):
                lacking.append(table)
        return lacking

    async def _plan_refill(self, table: str) -> None:
        """Go back to where the rows of a table end.  Its last log entry is repeated, as it may have lost a part."""
        self._last_rows.pop(table, None)
        end = NO_ROWS
        if table not in self._dropped and (row := await self._last_row(table, ("generation", "log_index"))):
            self._last_rows[table] = row
            end = RowsEnd(int(row["generation"]), int(row["log_index"]) - 1)
        if end < (self.generation, self.position.index):
            self.refills[table] = end

    # --- transactions ----------------------------------------------------------------------

    @asynccontextmanager
    async def _transaction(self) -> AsyncGenerator[None]:
        self.waiting_since_s = time.monotonic()
        async with self._connection.transaction():
            await self._execute(sql.SQL(_SETTINGS).format(sql.Identifier(self._schema)))
            yield
        self.waiting_since_s = None

    @asynccontextmanager
    async def _change(self) -> AsyncGenerator[None]:
        """A transaction from the known position to the one that the block sets.  After an error, :meth:`open` again."""
        async with self._transaction():
            if await self._lock_position() != self._stored:
                raise PositionMovedError
            if self._dropped:
                await self._execute("".join(map(_definition, self._dropped)))
                self._dropped = []
            if lost := await self._absent(self._tables) or await self._without_last_row():
                raise TargetAwayError(f"PostgreSQL: {self._schema}.{lost[0]} has lost rows")
            yield
            self._stored = await self._value(
                "UPDATE export_position p SET written_at = now(), generation = %s, cluster = %s, log_index = %s, "
                "time_ns = %s, last_rows = %s, refills = %s RETURNING to_json(p)",
                [
                    *(self.generation, self.position.cluster, self.position.index, self.position.time),
                    *(Jsonb(self._last_rows), Jsonb(self.refills)),
                ],
            )

    async def _lock_position(self) -> dict[str, Any]:
        # The other columns may be different ones in another version.
        row: dict[str, Any] = await self._value("SELECT to_json(p) FROM export_position p FOR UPDATE") or {}
        table = f"{self._schema}.export_position"
        version = row.get("schema_version")
        if version is None:
            raise DataDirError(
                f"{table} is empty, so the export's position is unknown; restore that table, or use another --schema"
            )
        if version not in _TABLES_BY_VERSION:
            raise DataDirError(
                f"{table} has schema version {version}, but this matchengine knows versions up to "
                f"{max(_TABLES_BY_VERSION)}; use the version of matchengine that wrote it, or another --schema"
            )
        return row

    async def _execute(self, statement: str | sql.Composed, values: Any = None) -> AsyncCursor:
        cursor = await self._connection.execute(statement, values)
        self.waiting_since_s = time.monotonic()
        return cursor

    async def _value(self, statement: str | sql.Composed, values: Any = None) -> Any:
        """The first value of the first row, or None."""
        return (await (await self._execute(statement, values)).fetchone() or [None])[0]

    # --- writing ---------------------------------------------------------------------------

    async def _record(self, kind: str, end: RowsEnd, to: ExportPosition, complete_since: int) -> None:
        await self._execute(
            "INSERT INTO export_breaks VALUES (%s, %s, %s, %s, %s, %s, %s)",
            [kind, end.generation, self.position.cluster, end.log_index, to.cluster, to.index, complete_since or None],
        )

    async def _write(self, tables: Collection[str], entries: LogEntries) -> tuple[Counter[str], int]:
        """Returns how many rows each of the tables has got, and the time of the last report or 0."""
        written, last_time, busted = Counter[str](), 0, list[int]()

        async def put(table: str, rows: PackedRows) -> None:
            if rows and table in tables:
                await self._put(table, rows)
                written[table] += len(rows)

        for accepted in accepted_slices(entries):
            last_time = accepted.last_time()
            busted += accepted.where(accepted.of_type(ExecType.TRADE_CANCEL)).values("trade_id")
            await put("orders", _last_of_orders(accepted))
            await put("executions", accepted.where(accepted.of_type(ExecType.TRADE)))
        for futures in futures_slices(entries):
            await put("futures", futures.accepted())
        for trades in trade_slices(entries):
            await put("trades", trades)
        for movements in movement_slices(entries):
            await put("movements", movements)
        for table in _BUSTABLE:
            if busted and table in tables:
                await self._execute(sql.SQL(_MARK_BUSTED).format(sql.Identifier(table)), [busted])
        return written, last_time

    async def _put(self, table: str, rows: PackedRows) -> None:
        if table not in self._tables:
            await self._add_futures_table()
        await (self._merge if table == "orders" or table in self.refills else self._copy)(table, rows)
        indexes = rows.values("log_index")
        newest_row = rows.take([indexes.index(max(indexes))])
        newest = dict(zip(_written(table), *self._cells(table, newest_row), strict=True))
        self._last_rows[table] = {name: str(newest[name]) for name in _identifying(table)}

    def _cells(self, table: str, rows: PackedRows) -> Iterator[tuple[Any, ...]]:
        values = (column.values(rows) for column in EXPORTED_COLUMNS[table])
        return zip([self.generation] * len(rows), *values, strict=True)

    async def _copy(self, table: str, rows: PackedRows, into: str = "") -> None:
        """Add rows to a table, or to another one with its columns."""
        statement = f"COPY {into or table} ({', '.join(_written(table))}) FROM STDIN"
        async with self._connection.cursor() as cursor, cursor.copy(statement) as copy:
            for row in self._cells(table, rows):
                await copy.write_row(row)
        self.waiting_since_s = time.monotonic()

    async def _merge(self, table: str, rows: PackedRows) -> None:
        """COPY cannot replace rows, so they pass through a table of the session, which a pooler may have changed."""
        names = ", ".join(_written(table))
        await self._execute(
            f"CREATE TEMPORARY TABLE IF NOT EXISTS changed_{table} ON COMMIT DELETE ROWS "
            f"AS SELECT {names} FROM {table} WITH NO DATA"
        )
        await self._copy(table, rows, into=f"changed_{table}")
        changes = ", ".join(f"{name} = excluded.{name}" for name in _written(table))
        await self._execute(
            f"WITH changed AS (DELETE FROM changed_{table} RETURNING *) INSERT INTO {table} ({names}) TABLE changed "
            f"ON CONFLICT ({', '.join(_KEYS[table])}, generation) DO UPDATE SET {changes}"
        )


def _last_of_orders(reports: ReportRows) -> ReportRows:
    """For each order, the last of the reports that tell how it stands."""
    changes = reports.where(~reports.of_type(*map(ord, NO_CHANGE)))
    places = {order_id: place for place, order_id in enumerate(changes.values("order_id"))}
    return changes.take(places.values())


def _written(table: str) -> list[str]:
    """The names of the columns that are not generated."""
    return ["generation", *map(stored_name, EXPORTED_COLUMNS[table])]


def _identifying(table: str) -> list[str]:
    """The columns that tell a row from all others, and from earlier states of an order."""
    return [*_KEYS[table], "generation", "log_index"]


def _definition(table: str) -> str:
    """The statements that create a table with its indexes."""
    columns = EXPORTED_COLUMNS[table]
    times = (column.name for column in columns if column.kind is CellType.TIME)
    definitions = [
        *(f"{name} timestamptz GENERATED ALWAYS AS ({_TIMESTAMP.format(name)}) STORED" for name in times),
        *(f"{stored_name(column)} {_TYPES[column.kind]}" for column in columns),
        "generation integer NOT NULL",
        *(["busted boolean NOT NULL DEFAULT false"] if table in _BUSTABLE else []),
        f"PRIMARY KEY ({', '.join(_KEYS[table])}, generation)",
    ]
    indexes = "".join(f"CREATE INDEX ON {table} {index};" for index in _INDEXES[table])
    return f"CREATE TABLE {table} ({', '.join(definitions)}); {indexes}"
