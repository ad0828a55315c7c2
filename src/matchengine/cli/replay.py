"""``matchengine replay``."""

from pathlib import Path
from typing import Annotated

from cyclopts import Parameter

from matchengine.cli.exits import Exit, complain
from matchengine.cli.kernel_build import check_kernel
from matchengine.cli.loop import run
from matchengine.cli.options import Whole
from matchengine.cluster.local import ClusterEngine
from matchengine.errors import InputError
from matchengine.readers.recordings.workload import RecordingFormat
from matchengine.replication.client.commands.session import WINDOW
from matchengine.tools.replay.replay import ReplayOptions, ReplayResult
from matchengine.tools.replay.replay import replay as run_replay
from matchengine.util.printable import json_line
from matchengine.util.user_files import expand_home


def replay(
    path: Path,
    /,
    *,
    format: RecordingFormat,  # noqa: A002 - the option's name
    nodes: Whole,
    batch: Whole = 1000,
    kill_leader_at: str | None = None,
    expect_sha256: str | None = None,
    reports: Path | None = None,
    json: Annotated[bool, Parameter(negative="")] = False,
    work_dir: Path | None = None,
    window: Whole = WINDOW,
    engine: ClusterEngine = ClusterEngine.MATCHENGINE,
    ignore_column: Annotated[tuple[str, ...], Parameter(negative="")] = (),
) -> int:
    """Replay a recording of order flow and check the fills.

    Example: `matchengine replay normal.bin.xz --format flash --nodes 3 --kill-leader-at 0.3,0.7 --json`

    The exit code is 0 if there are no differences, and 1 if there are. It is 2 if the input is invalid, empty or
    truncated, and 3 if the nodes failed.

    Parameters
    ----------
    path
        The recording, which may be compressed. For csv, a table of orders as in docs/guides/order-flow.md. For
        flash, a `.bin` file. For lobster, a directory with one day's message and orderbook files, or with
        `commands.csv`, `trades.csv` and `book.csv`.
    format
        Format of the recording: `csv` for a table of orders, `flash` for a workload of the flash1-dev matching engine
        benchmark, or `lobster` for LOBSTER market data.
    nodes
        Number of nodes: 0 to match in this process without a log, 1 for a single durable node, or 3 for a cluster.
    batch
        Maximum number of messages per batch.
    kill_leader_at
        When to kill the leader, as fractions of the recording separated by commas. Once that fraction of the messages
        is acknowledged, the leader is killed with SIGKILL and restarted.
    expect_sha256
        For the flash format, the SHA-256 that the stream of execution reports must have.
    reports
        Write the results to this file: the stream of execution reports for flash, and the fills for csv and lobster.
    json
        Print one JSON object as the last line.
    work_dir
        Directory for the nodes' temporary data. It must be on a disk, not in memory (tmpfs). The default is the
        system's temporary directory if that is on a disk, and the current directory otherwise.
    window
        Maximum number of batches in flight.
    engine
        Raft backend of the nodes: matchengine, hashicorp, or mixed for both in one cluster.
    ignore_column
        Ignore this column of the order table, without an error or a warning. Can be repeated.

    """
    check_kernel()
    path = Path(expand_home(path))
    try:
        kills = _fractions(kill_leader_at)
        options = ReplayOptions(
            path, format, nodes, batch, kills, expect_sha256, reports, work_dir, window, engine, ignore_column
        )
        result = run_replay(options, run)
    except InputError as error:
        complain(error)
        return Exit.USAGE
    print(json_line(result) if json else _summary(result), flush=True)
    problems = result.problems(expect_sha256)
    for problem in problems:
        complain(problem)
    return Exit.FAILED if problems else Exit.OK


def _fractions(text: str | None) -> tuple[float, ...]:
    if text is None:
        return ()
    try:
        return tuple(float(part) for part in text.split(","))
    except ValueError:
        raise InputError(f"--kill-leader-at {text[:80]!r} is not a list of numbers separated by commas") from None


def _summary(result: ReplayResult) -> str:
    rate = f"{result.messages_per_second:,.0f} messages/s on {result.nodes} nodes, batches of {result.batch}"
    lines = [f"{result.messages:,} messages, {result.trades:,} trades in {result.seconds:.3f} s: {rate}"]
    if result.reports_sha256 is not None:
        lines.append(f"SHA-256 of the report stream: {result.reports_sha256}")
    elif result.rejections is not None:
        reasons = [f"{count:,} {reason}" for reason, count in result.rejections.items()]
        lines.append(f"rejected commands: {', '.join(reasons) or 'none'}")
    else:
        lines.append(f"differences: {result.trade_differences} trades, {result.book_differences} cells of the book")
    for killed, (failover, in_flight) in enumerate(zip(result.failover_ms, result.in_flight_at_kill, strict=False), 1):
        lines.append(f"kill {killed}: {in_flight} batches in flight, {failover:g} ms to the next acknowledgement")
    if len(result.leader_engines) > 1:
        lines.append(f"led by nodes on: {', '.join(result.leader_engines)}")
    lines += [f"state hash: {state_hash}" for state_hash in result.state_hashes]
    return "\n".join(lines)
