"""The tables of an export in PostgreSQL; docs/data.md describes them.

Rules of this file.  Every change is one transaction, which locks the position, finds it where the exporter has read it,
and moves it.  So rows arrive once, also if a commit is not answered or another exporter writes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final

from psycopg import AsyncConnection, sql

from matchengine.errors import DataDirError
from matchengine.export.following import ExportPosition
from matchengine.export.rows import EXPORTED_COLUMNS, accepted_slices, movement_slices, stored_name, trade_slices
from matchengine.export.target import BreakKind, ExportWriter, PositionMovedError
from matchengine.venue.client.columns import CellType
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.client.order_tracker import changes_order
from matchengine.venue.typed_records import ReportRow

SCHEMA_VERSION: Final = 3
#: Any number that other programs are unlikely to use.
_CREATION_LOCK: Final = int.from_bytes(b"matcheng")

_TYPES: Final = {
    CellType.TIME: "bigint",
    CellType.ID: "numeric(20)",
    CellType.ACCOUNT: "bigint",
    CellType.DECIMAL: "numeric",
    CellType.WORD: "text",
    CellType.TEXT: "text",
    CellType.FLAG: "boolean",
}
#: A timestamptz has only microseconds, so it is made of the number that is written.
#: Only this way to it is both exact and immutable, as a generated column has to be.
_TIMESTAMP: Final = "(timestamp 'epoch' + {}_ns / 1000 * interval '1 microsecond') AT TIME ZONE 'UTC'"
_KEYS_AND_POSITION: Final = """
ALTER TABLE orders ADD PRIMARY KEY (order_id, generation);
CREATE INDEX ON orders (account, entry_time);
CREATE INDEX ON orders (account, cl_ord_id);
CREATE INDEX ON orders (account, text_id) WHERE text_id IS NOT NULL;
ALTER TABLE executions ADD PRIMARY KEY (trade_id, side, generation);
CREATE INDEX ON executions (account, time);
CREATE INDEX ON executions (order_id);
CREATE INDEX ON executions USING brin (time);
ALTER TABLE trades ADD PRIMARY KEY (trade_id, generation);
CREATE INDEX ON trades (symbol, time);
CREATE INDEX ON trades USING brin (time);
CREATE TABLE export_position (
    schema_version integer PRIMARY KEY, generation integer NOT NULL, cluster text NOT NULL,
    log_index bigint NOT NULL, time_ns bigint NOT NULL, written_at timestamptz NOT NULL DEFAULT now()
);
CREATE TABLE export_breaks (
    kind text NOT NULL, generation integer NOT NULL, cluster text NOT NULL, after_index bigint NOT NULL,
    next_cluster text NOT NULL, next_after_index bigint NOT NULL, complete_since_ns bigint,
    written_at timestamptz NOT NULL DEFAULT now(), written_by text NOT NULL DEFAULT current_user
);
"""
#: For new tables as well.  No row is rewritten, and there was no money before.
_FROM_VERSION_1: Final = """
ALTER TABLE executions ADD IF NOT EXISTS fee_asset text, ADD busted boolean NOT NULL DEFAULT false;
ALTER TABLE trades ADD busted boolean NOT NULL DEFAULT false;
ALTER TABLE movements ADD PRIMARY KEY (account, sequence, asset, kind, generation);
CREATE INDEX ON movements (account, asset, time);
CREATE INDEX ON movements (trade_id);
CREATE INDEX ON movements USING brin (time);
UPDATE export_position SET schema_version = 2;
"""
_FROM_VERSION_2: Final = """
ALTER TABLE orders ADD IF NOT EXISTS take_profit boolean, ADD IF NOT EXISTS activation_price numeric,
    ADD IF NOT EXISTS by_amount boolean;
UPDATE export_position SET schema_version = 3;
"""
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
        self._connection = connection
        self._schema = schema

    async def open(self) -> None:
        """Create the tables or bring them up to date, and read the position; DataDirError for a newer schema."""
        async with self._transaction():
            # Two exporters may begin at the same time.
            await self._connection.execute("SELECT pg_advisory_xact_lock(%s)", [_CREATION_LOCK])
            found = await self._connection.execute("SELECT current_schema(), to_regclass('export_position')")
            schema, table = await found.fetchone() or (None, None)
            if schema is None:
                await self._connection.execute(sql.SQL("CREATE SCHEMA {}").format(sql.Identifier(self._schema)))
            if table is None:
                await self._connection.execute("".join(_definitions()) + _KEYS_AND_POSITION)
                await self._connection.execute("INSERT INTO export_position VALUES (1, 1, '', 0, 0)")
            for version, upgrade in enumerate((_FROM_VERSION_1, _FROM_VERSION_2), 1):
                older = "SELECT FROM export_position WHERE schema_version = %s FOR UPDATE"
                if (await self._connection.execute(older, [version])).rowcount:
                    await self._connection.execute("".join(_definitions()) + upgrade)
            self.generation, self.position = await self._lock_position()

    async def add(self, entries: LogEntries, cluster: str) -> Counter[str]:
        """See :class:`ExportWriter`.  An order counts whenever its row changes."""
        written, time, busted = Counter[str](), self.position.time, list[int]()
        async with self._change():
            for accepted in accepted_slices(entries):
                time = accepted[-1].exchange_time
                busted += [report.trade_id for report in accepted if report.exec_type == "H"]
                if orders := {report.order_id: report for report in accepted if changes_order(report)}:
                    written["orders"] += await self._merge_orders([*orders.values()])
                if fills := [report for report in accepted if report.exec_type == "F"]:
                    written["executions"] += await self._copy("executions", fills)
            for trades in trade_slices(entries):
                written["trades"] += await self._copy("trades", trades)
            for movements in movement_slices(entries):
                written["movements"] += await self._copy("movements", movements)
            for table in ("executions", "trades") if busted else ():
                await self._connection.execute(sql.SQL(_MARK_BUSTED).format(sql.Identifier(table)), [busted])
            await self._move(ExportPosition(cluster, entries.index, time))
        return written

    async def skip(self, kind: BreakKind, to: ExportPosition, complete_since: int = 0) -> None:
        """See :class:`ExportWriter`."""
        async with self._change():
            await self._connection.execute(
                "INSERT INTO export_breaks VALUES (%s, %s, %s, %s, %s, %s, %s)",
                [
                    kind,
                    self.generation,
                    self.position.cluster,
                    self.position.index,
                    to.cluster,
                    to.index,
                    complete_since or None,
                ],
            )
            self.generation += kind == "cluster"
            await self._move(to)

    @asynccontextmanager
    async def _transaction(self) -> AsyncGenerator[None]:
        async with self._connection.transaction():
            # An exporter that hangs or is cut off must not keep the position locked.
            settings = "SET LOCAL search_path = {}; SET LOCAL idle_in_transaction_session_timeout = '60s'"
            await self._connection.execute(sql.SQL(settings).format(sql.Identifier(self._schema)))
            yield

    @asynccontextmanager
    async def _change(self) -> AsyncGenerator[None]:
        """A transaction from the known position on.  After any error, only :meth:`open` tells where that is."""
        async with self._transaction():
            if await self._lock_position() != (self.generation, self.position):
                raise PositionMovedError
            yield

    async def _lock_position(self) -> tuple[int, ExportPosition]:
        # The other columns may be different ones in another version.
        found = await self._connection.execute("SELECT schema_version, to_json(p) FROM export_position p FOR UPDATE")
        version, row = await found.fetchone() or (None, {})
        if version != SCHEMA_VERSION:
            state = "is empty" if version is None else f"has schema version {version}"
            raise DataDirError(
                f"{self._schema}.export_position {state}, but this matchengine writes version {SCHEMA_VERSION}; "
                "use the matchengine that has written it, or another --schema"
            )
        return row["generation"], ExportPosition(row["cluster"], row["log_index"], row["time_ns"])

    async def _move(self, position: ExportPosition) -> None:
        await self._connection.execute(
            "UPDATE export_position SET written_at = now(), "
            "generation = %s, cluster = %s, log_index = %s, time_ns = %s",
            [self.generation, position.cluster, position.index, position.time],
        )
        self.position = position

    async def _copy(self, table: str, rows: Sequence[Any], into: str = "") -> int:
        """Add rows to a table, or to another one with its columns."""
        values = [[self.generation] * len(rows), *(column.values(rows) for column in EXPORTED_COLUMNS[table])]
        statement = f"COPY {into or table} ({', '.join(_written(table))}) FROM STDIN"
        async with self._connection.cursor() as cursor, cursor.copy(statement) as copy:
            for row in zip(*values, strict=True):
                await copy.write_row(row)
        return len(rows)

    async def _merge_orders(self, reports: Sequence[ReportRow]) -> int:
        """COPY cannot replace rows, so they pass through a table of this session."""
        names = ", ".join(_written("orders"))
        await self._connection.execute(
            "CREATE TEMPORARY TABLE IF NOT EXISTS changed_orders ON COMMIT DELETE ROWS "  # noqa: S608 - our own names
            f"AS SELECT {names} FROM orders WITH NO DATA"
        )
        await self._copy("orders", reports, into="changed_orders")
        changes = ", ".join(f"{name} = excluded.{name}" for name in _written("orders"))
        await self._connection.execute(
            "WITH changed AS (DELETE FROM changed_orders RETURNING *) "  # noqa: S608 - as above
            f"INSERT INTO orders ({names}) TABLE changed ON CONFLICT (order_id, generation) DO UPDATE SET {changes}"
        )
        return len(reports)


def _written(table: str) -> list[str]:
    """The names of the columns that are not generated."""
    return ["generation", *map(stored_name, EXPORTED_COLUMNS[table])]


def _definitions() -> Iterator[str]:
    for table, columns in EXPORTED_COLUMNS.items():
        times = (column.name for column in columns if column.kind is CellType.TIME)
        definitions = [
            *(f"{name} timestamptz GENERATED ALWAYS AS ({_TIMESTAMP.format(name)}) STORED" for name in times),
            *(f"{stored_name(column)} {_TYPES[column.kind]}" for column in columns),
        ]
        yield f"CREATE TABLE IF NOT EXISTS {table} ({', '.join(definitions)}, generation integer NOT NULL);\n"
