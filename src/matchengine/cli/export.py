"""``matchengine export``."""

import asyncio
import contextlib
import math
import os
import re
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Final

from cyclopts import App, Parameter

from matchengine.cli.exits import Exit, announce, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Flag, Json, ProbesAndMetrics, Tls, whole
from matchengine.export.exporter import NO_IDENTITY, Exporter, ExportProgress, ExportSettings
from matchengine.export.kafka_properties import read_properties
from matchengine.export.monitor import ExportMonitor
from matchengine.export.target import ExportTarget
from matchengine.util.extras import needs_extra
from matchengine.util.printable import json_line

app = App(name="export", help="Copy executions, trades and movements from the journal into PostgreSQL or Kafka.")

_ONCE_TIMEOUT_S: Final = 60
_LINE_S: Final = 5


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class _Options:
    """The options of every export.

    Parameters
    ----------
    once
        Exit when everything up to now has been exported.
    timeout
        Maximum seconds to wait while the target or the nodes are unreachable, or a table is locked. The default is no
        limit, or 60 with `--once`.
    accept_gap
        Skip the gap in the journal that starts after this log index, and record the gap. The error message about a gap
        gives the index.
    accept_cluster
        Continue with the cluster that has this identity, for example after a restore, and record the change. The error
        message about a different cluster gives the identity.

    """

    once: Flag = False
    timeout: float | None = None
    accept_gap: Annotated[int | None, whole(0, 2**63 - 1)] = None
    accept_cluster: str = ""
    probes: ProbesAndMetrics = ""
    addresses: Addresses = DEFAULT_ADDRESSES
    tls: Tls = ""
    json: Json = False


_DEFAULTS: Final = _Options()


@app.command
def postgres(
    url: Annotated[str, Parameter(env_var="MATCHENGINE_POSTGRES_URL")],
    /,
    *,
    schema: str = "matchengine",
    options: _Options = _DEFAULTS,
) -> int:
    """Write the orders, executions, trades, movements and futures of all accounts into PostgreSQL until Ctrl-C.

    Example: `matchengine export postgres postgresql://exporter@localhost/venue`

    You can restart the command at any time, and it resumes where the tables end. Each row is written exactly once, no
    matter how the command was stopped. A table that was dropped or truncated is refilled.

    The exit code is 1 if the journal has a gap, or if the nodes belong to a different cluster.
    See docs/guides/exporters.md.

    Parameters
    ----------
    url
        The database URL. Put the password in `~/.pgpass` or `PGPASSWORD`, because other users can see a command line.
    schema
        The schema for the tables. It is created if it is missing.

    """
    with needs_extra("postgres"):
        from matchengine.export.postgres import PostgresTarget  # noqa: PLC0415 - optional
    return _export(PostgresTarget(url, schema), options)


@app.command
def kafka(
    brokers: Annotated[str, Parameter(env_var="MATCHENGINE_KAFKA_BROKERS")],
    /,
    *,
    prefix: str = "matchengine",
    properties: Annotated[Path | None, Parameter(env_var="MATCHENGINE_KAFKA_PROPERTIES")] = None,
    options: _Options = _DEFAULTS,
) -> int:
    """Publish the executions, trades, movements and futures of all accounts to Kafka until Ctrl-C.

    Example: `matchengine export kafka localhost:9092`

    You can restart the command at any time, and it resumes where the topics end. A consumer that reads committed
    records sees each event exactly once, no matter how the command was stopped. A deleted topic is refilled.

    The exit code is 1 if the journal has a gap, the nodes belong to a different cluster, or another exporter has taken
    over. See docs/guides/exporters.md.

    Parameters
    ----------
    brokers
        Brokers as host:port, separated by commas.
    prefix
        Prefix of the topic names: PREFIX.executions, .trades, .movements, .futures and .position. Missing topics are
        created.
    properties
        A file of librdkafka properties for TLS and SASL, one name=value per line. You can also set `sasl.password`
        through `MATCHENGINE_KAFKA_PASSWORD`.

    """
    with needs_extra("kafka"):
        from matchengine.export.kafka import KafkaTarget  # noqa: PLC0415 - optional
    given = read_properties(properties) if properties else {}
    if password := os.environ.get("MATCHENGINE_KAFKA_PASSWORD"):
        given["sasl.password"] = password
    return _export(KafkaTarget(brokers, prefix, given, complain), options)


def _export(target: ExportTarget, options: _Options) -> int:
    timeout, accept_cluster = options.timeout, options.accept_cluster
    if timeout is None:
        timeout = _ONCE_TIMEOUT_S if options.once else math.inf
    if not timeout >= 0:
        raise ValueError(f"--timeout {timeout:g} is not 0 or more seconds")
    if not re.fullmatch(f"|{NO_IDENTITY}|[0-9a-f]{{16}}", accept_cluster):
        raise ValueError(f"--accept-cluster {accept_cluster[:40]!r} is not an identity of 16 hexadecimal digits")
    lines = _ProgressLines(json=options.json)
    settings = ExportSettings(options.once, timeout, options.accept_gap, accept_cluster)
    monitor = ExportMonitor()

    def on_progress(progress: ExportProgress) -> None:
        monitor.advance(progress.position.index)
        lines.take(progress)

    async def work() -> None:
        with contextlib.suppress(asyncio.CancelledError):  # Ctrl-C and SIGTERM are the way to end it
            async with monitor.serving(options.probes, options.addresses, options.tls):
                await Exporter(target, settings, on_progress, complain).run(options.addresses, options.tls)

    try:
        run(work(), watches_sockets=True)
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
            announce(_json(progress) if self._json else _text(progress))


def _json(progress: ExportProgress) -> str:
    return json_line({**progress.written, "index": progress.position.index, "exchange_time": progress.position.time})


def _text(progress: ExportProgress) -> str:
    position = progress.position
    last = f" ({datetime.fromtimestamp(position.time // 10**9, UTC):%Y-%m-%dT%H:%M:%SZ})" if position.time else ""
    counts = ", ".join(f"{count:,} {kind}" for kind, count in progress.written.items())
    return f"up to log index {position.index}{last}: {counts} written"
