"""``matchengine chaos``."""

import contextlib
import secrets
import shutil
import sys
from importlib import import_module
from pathlib import Path
from typing import Annotated, Final

from cyclopts import Parameter

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run, stop_at_eof
from matchengine.cli.options import Json, Whole
from matchengine.cluster.local import ClusterEngine, require_engine
from matchengine.cluster.processes import PROGRAM
from matchengine.errors import ClusterError
from matchengine.replication.contracts.backend import BackendName
from matchengine.tools.chaos.nodes import backends_named
from matchengine.tools.chaos.run import Options, run_chaos
from matchengine.tools.chaos.sandbox import run_inside, what_is_missing
from matchengine.tools.chaos.schedule import GROUPS, lanes_named
from matchengine.util import system
from matchengine.util.extras import needs_extra
from matchengine.util.printable import json_line

_HIDDEN = Parameter(negative="", show=False)
_ALL_FAULTS: Final = ",".join(GROUPS)


def chaos(
    *,
    minutes: float = 1.0,
    seed: Whole = 0,
    nodes: Whole = 3,
    nonvoters: Whole = 1,
    clients: Whole = 8,
    rate: Whole = 100,
    engine: str = "matchengine",
    faults: str = _ALL_FAULTS,
    json: Json = False,
    work_dir: Path | None = None,
    history: Path | None = None,
    postgres: str = "",
    kafka: Path | None = None,
    inside: Annotated[bool, _HIDDEN] = False,
) -> int:
    """Run real processes under real faults while clients trade and read, then check the whole history.

    Example: `matchengine chaos --minutes 1 --seed 7`

    The command requires Linux, root and iproute2, because every node runs in its own network namespace with a small
    disk. Progress is printed to stderr.

    The exit code is 0 if no order was lost or executed twice, the history is linearizable, all nodes agree, every
    interface reports the same executions, no gateway misled a bot, and no process exited unexpectedly. It is 1 if one
    of these checks failed or was inconclusive, and 3 if namespaces are not available.

    Parameters
    ----------
    minutes
        How long to inject faults, in minutes. The run ends early if a check fails.
    seed
        Random seed for the faults and orders; 0 chooses a seed and prints it.
    nodes
        Number of voters at the start; one more may be added.
    nonvoters
        Number of non-voters. The gateways, the exporters and half of the clients read from them.
    clients
        Number of clients that trade and read.
    rate
        Total calls per second across all clients.
    engine
        Raft backend of the nodes: matchengine, hashicorp, or both, separated by commas, to alternate between them.
    faults
        Kinds of faults, separated by commas: processes, network, operator, clients. With `network,clients` no node is
        restarted, so the run also checks for leaks of memory, file descriptors and threads.
    json
        Print one JSON object as the last line.
    work_dir
        Directory for the nodes' temporary disk images. It must be on a disk, not in memory (tmpfs). The default is the
        system's temporary directory if that is on a disk, and the current directory otherwise.
    history
        Write every call with its times and its result to this file, one JSON array per line.
    postgres
        URL of a database on a Unix socket, in which the run creates and drops a schema. By default the run starts its
        own server if PostgreSQL is installed.
    kafka
        The `libs` directory of Apache Kafka. The run starts a broker from these jars and exports to it.

    """
    if not system.IS_LINUX:
        raise ClusterError("chaos needs Linux, because it runs every node in a network namespace")
    for name, value, low, high in (
        ("minutes", minutes, 0.05, 24 * 60),
        ("nodes", nodes, 3, 7),
        ("clients", clients, 1, 64),
        ("nonvoters", nonvoters, 0, 3),
        ("rate", rate, 1, 2000),
        ("seed", seed, 0, 2**63 - 1),
    ):
        if not low <= value <= high:
            complain(f"--{name} {value:g} is not from {low:g} to {high:g}")
            return Exit.USAGE
    backends = backends_named(engine.split(","))
    if any(each.name is BackendName.HASHICORP for each in backends):
        require_engine(ClusterEngine.HASHICORP)
    try:
        lanes = lanes_named(faults.split(","))
    except ValueError as error:
        complain(f"--{error}")
        return Exit.USAGE
    if kafka is not None:
        _require_kafka(kafka)
    seed = seed or secrets.randbelow(2**31) + 1
    options = Options(
        minutes,
        seed,
        nodes,
        clients,
        rate,
        backends,
        work_dir,
        history,
        lanes,
        postgres=postgres,
        kafka=kafka,
        nonvoters=nonvoters,
    )
    if inside:
        stop_at_eof()
        return run_and_print(options, json=json)
    missing = what_is_missing()
    if missing:
        complain(f"chaos: {missing}")
        return Exit.ENVIRONMENT
    return run_inside(_same_command(options, engine, faults, json=json))


def run_and_print(options: Options, *, json: bool) -> int:
    """Run inside the sandbox; returns the exit code."""
    complain(f"chaos: seed {options.seed}")
    report = run(run_chaos(options, _print_progress))
    print(json_line(report) if json else report.text(), flush=True)
    return Exit.OK if report.good else Exit.FAILED


def _require_kafka(libraries: Path) -> None:
    if not any(libraries.glob("kafka_*.jar")):
        raise ValueError(f"--kafka {libraries} has no kafka_*.jar; give Apache Kafka's libs directory")
    if shutil.which("java") is None:
        raise ClusterError("--kafka needs java in PATH; install Java 25 or newer")
    with needs_extra("kafka"):
        import_module("confluent_kafka")


def _same_command(options: Options, engine: str, faults: str, *, json: bool) -> list[str]:
    command = [*PROGRAM, "chaos", "--inside", "--engine", engine]
    command += ["--faults", faults]
    for name in ("minutes", "seed", "nodes", "nonvoters", "clients", "rate"):
        command += [f"--{name}", str(getattr(options, name))]
    for name in ("work_dir", "history", "postgres", "kafka"):
        value = getattr(options, name)
        command += [f"--{name.replace('_', '-')}", str(value)] if value else []
    return [*command, "--json"] if json else command


def _print_progress(text: str) -> None:
    with contextlib.suppress(OSError):  # the run does not depend on a reader of its progress
        print(text, file=sys.stderr, flush=True)
