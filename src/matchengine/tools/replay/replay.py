"""One replay from beginning to end: load, run, check."""

import contextlib
import re
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any, Final, Literal

import msgspec

from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.errors import InputError
from matchengine.exchange.layout import MAX_COMMANDS
from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.readers.recordings.flash import load_flash
from matchengine.readers.recordings.lobster import load_lobster
from matchengine.readers.recordings.order_file import load_orders
from matchengine.readers.recordings.workload import RecordingFormat, ReplayWorkload
from matchengine.replication.client.commands.session import WINDOW
from matchengine.tools.replay.comparison import lobster_trades, order_trades, trade_differences, write_trades
from matchengine.tools.replay.files import ReportsFile, open_reports
from matchengine.tools.replay.flash_reports import judge_flash
from matchengine.tools.replay.plan import ReplayPlan, make_plan
from matchengine.tools.replay.recorded_answers import rejections_of
from matchengine.tools.replay.run import ClusterRun, RunOutcome, run_in_process
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

NODES: Final = (0, 1, 3)
MIN_WINDOW: Final = 16
MAX_WINDOW: Final = 512
_SHA256: Final = re.compile(r"[0-9a-f]{64}")


class ReplayOptions(msgspec.Struct, frozen=True):
    """Options of a replay; raises InputError for invalid values and combinations."""

    path: Path
    format: RecordingFormat
    nodes: int
    batch: int = 1000
    kill_leader_at: tuple[float, ...] = ()
    expect_sha256: str | None = None
    reports: Path | None = None
    work_dir: Path | None = None
    window: int = WINDOW
    engine: ClusterEngine = ClusterEngine.MATCHENGINE
    ignored_columns: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if self.nodes not in NODES:
            raise InputError(f"--nodes {self.nodes} is not 0 (this process), 1 or 3")
        if not 1 <= self.batch <= MAX_COMMANDS:
            raise InputError(f"--batch {self.batch} is not from 1 to {MAX_COMMANDS}, the maximum of a log entry")
        if not MIN_WINDOW <= self.window <= MAX_WINDOW:
            raise InputError(f"--window {self.window} is not from {MIN_WINDOW} to {MAX_WINDOW}")
        if self.engine != ClusterEngine.MATCHENGINE and self.nodes == 0:
            raise InputError(f"--engine {self.engine} needs nodes: --nodes 0 has no log")
        if self.engine == ClusterEngine.MIXED and self.nodes < 3:
            raise InputError(f"--engine mixed needs --nodes 3, not {self.nodes}")
        self._check_kills()
        self._check_expected()
        self._check_reports()

    def _check_kills(self) -> None:
        if self.kill_leader_at and self.nodes < 3:
            raise InputError(f"--kill-leader-at needs --nodes 3; with {self.nodes} no other node can take over")
        for fraction in self.kill_leader_at:
            if not 0 < fraction < 1:
                raise InputError(f"--kill-leader-at {fraction:g} is not between 0 and 1")
        if len(set(self.kill_leader_at)) != len(self.kill_leader_at):
            raise InputError("--kill-leader-at names a fraction twice")

    def _check_expected(self) -> None:
        if self.expect_sha256 is None:
            return
        if self.format != "flash":
            raise InputError(f"--expect-sha256 is for the flash format, not for {self.format}")
        if not _SHA256.fullmatch(self.expect_sha256.lower()):
            raise InputError(f"--expect-sha256 {self.expect_sha256[:80]!r} is not 64 hexadecimal digits")

    def _check_reports(self) -> None:
        if self.reports is not None and _is_part_of(self.reports, self.path):
            raise InputError(f"--reports {self.reports}: it would overwrite the recording {self.path}")


def _is_part_of(file: Path, recording: Path) -> bool:
    """Whether ``file`` is the recording or part of it, also through a hard link."""
    if file.resolve().is_relative_to(recording.resolve()):
        return True
    parts = [recording, *(recording.iterdir() if recording.is_dir() else ())]
    return file.exists() and any(part.exists() and part.samefile(file) for part in parts)


class ReplayResult(msgspec.Struct, frozen=True):
    """The object that ``--json`` prints; fields that do not apply are null."""

    format: RecordingFormat
    nodes: int
    batch: int
    messages: int
    trades: int
    reports_sha256: str | None
    trade_differences: int | None
    book_differences: int | None
    state_hashes: list[str]
    seconds: float
    messages_per_second: float
    failover_ms: list[float]
    in_flight_at_kill: list[int]
    engine: ClusterEngine
    leader_engines: list[str]
    fsync: bool
    fsync_us: float | None
    kernel: Literal["compiled", "plain"]
    #: How many commands were rejected, by reason.
    rejections: dict[str, int] | None

    def problems(self, expect_sha256: str | None) -> list[str]:
        """A description of each difference."""
        found = []
        if expect_sha256 is not None and self.reports_sha256 != expect_sha256.lower():
            found.append(f"the report stream's SHA-256 is {self.reports_sha256}, not {expect_sha256.lower()}")
        if self.trade_differences:
            found.append(f"{self.trade_differences} trades differ")
        if self.book_differences:
            found.append(f"{self.book_differences} cells of the book differ")
        if len(set(self.state_hashes)) != 1:
            found.append("the nodes' state hashes differ")
        if self.engine == ClusterEngine.MIXED and len(set(self.leader_engines)) < 2:
            found.append(f"only nodes on {', '.join(set(self.leader_engines))} have led, not on both engines")
        return found


#: Runs a coroutine.  A replay without nodes uses no event loop, because there Ctrl-C would wait for the next ``await``.
Runner = Callable[[Coroutine[Any, Any, RunOutcome]], RunOutcome]


def replay(options: ReplayOptions, runner: Runner) -> ReplayResult:
    """Run one replay.  Raises InputError for an invalid recording, ClusterError if the nodes fail."""
    if options.format == "flash":
        return _replay_flash(options, runner)
    if options.format == "csv":
        return _replay_csv(options, runner)
    return _replay_lobster(options, runner)


def _replay_flash(options: ReplayOptions, runner: Runner) -> ReplayResult:
    recording = load_flash(options.path)
    with _run(options, runner, recording.workload) as (outcome, reports):
        judged = judge_flash(recording, outcome.answers, reports)
    return _result(options, recording.workload, outcome, judged.trades, sha256=judged.sha256)


def _replay_lobster(options: ReplayOptions, runner: Runner) -> ReplayResult:
    recording = load_lobster(options.path, options.ignored_columns)
    with _run(options, runner, recording.workload) as (outcome, reports):
        trades = lobster_trades(recording, outcome.answers)
        if reports is not None:
            write_trades(trades, reports)
    different = trade_differences(recording.trades, trades)
    return _result(options, recording.workload, outcome, len(trades), trades_differ=different)


def _replay_csv(options: ReplayOptions, runner: Runner) -> ReplayResult:
    workload, ids = load_orders(options.path, options.ignored_columns)
    with _run(options, runner, workload) as (outcome, reports):
        trades = order_trades(workload, ids, outcome.answers)
        if reports is not None:
            write_trades(trades, reports)
    return _result(options, workload, outcome, len(trades), rejections=rejections_of(outcome.answers))


@contextlib.contextmanager
def _run(
    options: ReplayOptions, runner: Runner, workload: ReplayWorkload
) -> Iterator[tuple[RunOutcome, ReportsFile | None]]:
    """The outcome of the run, and the file for its reports, which is open before the run begins."""
    if not workload.messages:
        raise InputError(f"{options.path}: the recording is empty; there is nothing to replay")
    mixed = options.engine == ClusterEngine.MIXED
    # Attributes take the room of a command.
    batch = min(options.batch, MAX_COMMANDS // 2) if workload.attributes else options.batch
    plan = make_plan(workload, batch, options.kill_leader_at, options.window, handover=mixed)
    with open_reports(options.reports) as reports:
        yield (
            runner(_run_on_nodes(options, workload, plan)) if options.nodes else run_in_process(workload, plan),
            reports,
        )


async def _run_on_nodes(options: ReplayOptions, workload: ReplayWorkload, plan: ReplayPlan) -> RunOutcome:
    with work_directory(options.work_dir) as directory:
        cluster = LocalCluster(options.nodes, directory, options.engine)
        try:
            await cluster.start()
            async with (
                ExchangeClient(cluster.addresses, name="replay", window=options.window, recv_window_s=None) as client,
                ExchangeReader(cluster.addresses) as reader,
            ):
                return await ClusterRun(workload, plan, cluster, client, reader).run()
        finally:
            await cluster.stop()


def _result(
    options: ReplayOptions,
    workload: ReplayWorkload,
    outcome: RunOutcome,
    trades: int,
    *,
    sha256: str | None = None,
    trades_differ: int | None = None,
    rejections: dict[str, int] | None = None,
) -> ReplayResult:
    seconds = outcome.seconds
    return ReplayResult(
        format=options.format,
        nodes=options.nodes,
        batch=options.batch,
        messages=workload.messages,
        trades=trades,
        reports_sha256=sha256,
        trade_differences=trades_differ,
        book_differences=None if trades_differ is None else outcome.book_differences,
        state_hashes=outcome.state_hashes,
        seconds=round(seconds, 6),
        messages_per_second=round(workload.messages / seconds, 1) if seconds else 0.0,
        failover_ms=outcome.failover_ms,
        in_flight_at_kill=outcome.in_flight_at_kill,
        engine=options.engine,
        leader_engines=outcome.leader_engines,
        fsync=options.nodes > 0,
        fsync_us=outcome.fsync_us,
        kernel="compiled" if IS_COMPILED else "plain",
        rejections=rejections,
    )
