"""``matchengine export``."""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated, Final

from cyclopts import App, Parameter

from matchengine.cli.exits import Exit, complain, missing_package
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.util.printable import json_line

if TYPE_CHECKING:
    from matchengine.export.postgres import ExportProgress

app = App(name="export", help="Copy orders, executions, trades and movements from the journal into a database.")

_ONCE_TIMEOUT_S: Final = 60
_LINE_S: Final = 5


@app.command
def postgres(
    url: Annotated[str, Parameter(env_var="MATCHENGINE_POSTGRES_URL")],
    /,
    *,
    schema: str = "matchengine",
    once: Annotated[bool, Parameter(negative="")] = False,
    timeout: float | None = None,
    accept_gap: Annotated[int | None, whole(0, 2**63 - 1)] = None,
    accept_cluster: str = "",
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Write the orders, executions, trades and movements of all accounts into PostgreSQL until Ctrl-C.

    Example: `matchengine export postgres postgresql://exporter@localhost/venue`

    Start it again at any time: it goes on where the tables end. However it was stopped, each row is in them once. Exit
    code 1 at a gap in the journal, or if the nodes are of another cluster. See docs/data.md.

    Parameters
    ----------
    url
        The database. Put its password in `~/.pgpass` or `PGPASSWORD`, because others can see a command line.
    schema
        The schema for the tables. It is created if it is missing.
    once
        End when everything that has happened until now is in the tables.
    timeout
        Seconds for which the database or the nodes may be away. No limit by default, and 60 with `--once`.
    accept_gap
        Go on behind the gap that follows this log index, and record it.
    accept_cluster
        Go on with the cluster of this identity, as after a restore, and record it.

    """
    try:
        from matchengine.export.postgres import NO_IDENTITY, PostgresExport, PostgresSettings  # noqa: PLC0415 - optional
    except ModuleNotFoundError as error:
        raise missing_package(error, "postgres") from error
    if timeout is None:
        timeout = _ONCE_TIMEOUT_S if once else math.inf
    if not timeout >= 0:
        raise ValueError(f"--timeout {timeout:g} is not a number of seconds, from 0 on")
    if not re.fullmatch(f"|{NO_IDENTITY}|[0-9a-f]{{16}}", accept_cluster):
        raise ValueError(f"--accept-cluster {accept_cluster[:40]!r} is not an identity, 16 hexadecimal digits")
    lines = _ProgressLines(json=json)
    settings = PostgresSettings(schema, once, timeout, accept_gap, accept_cluster)
    export = PostgresExport(url, settings, lines.take, complain)

    async def work() -> None:
        with contextlib.suppress(asyncio.CancelledError):  # Ctrl-C and SIGTERM are the way to end it
            await export.run(addresses, tls)

    try:
        run(work())
    finally:
        lines.show()
    return Exit.OK


class _ProgressLines:
    """Prints the progress every few seconds, if there is any."""

    def __init__(self, *, json: bool) -> None:
        self._json = json
        self._latest: ExportProgress | None = None
        self._shown: ExportProgress | None = None
        self._due_s = 0.0

    def take(self, progress: ExportProgress) -> None:
        self._latest = progress
        if time.monotonic() >= self._due_s:
            self.show()

    def show(self) -> None:
        if (progress := self._latest) is not None and progress != self._shown:
            self._shown, self._due_s = progress, time.monotonic() + _LINE_S
            print(json_line(progress) if self._json else _text(progress), flush=True)


def _text(progress: ExportProgress) -> str:
    last = datetime.fromtimestamp(progress.exchange_time // 10**9, UTC)
    return (
        f"up to log index {progress.index}{f' ({last:%Y-%m-%dT%H:%M:%SZ})' if progress.exchange_time else ''}: "
        f"{progress.orders:,} orders, {progress.executions:,} executions and {progress.trades:,} trades written"
    ) + f", and {progress.movements:,} movements" * bool(progress.movements)
