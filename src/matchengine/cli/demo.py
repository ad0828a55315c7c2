"""``matchengine demo``."""

from __future__ import annotations

from pathlib import Path

from matchengine.cli.exits import Exit, complain, missing_package
from matchengine.cli.loop import run
from matchengine.cli.options import Whole
from matchengine.cluster.local import ClusterEngine
from matchengine.tools.demo.demonstration import run_demo
from matchengine.tools.demo.screen import screen

_BEGIN = "starting three nodes ..."


def demo(
    *,
    seconds: float = 12.0,
    seed: Whole = 1,
    rate: Whole = 2000,
    work_dir: Path | None = None,
    engine: ClusterEngine = ClusterEngine.MATCHENGINE,
    web: str = "",
) -> int:
    """Run three nodes under a stream of orders; kill the leader half-way and start it again.

    Example: `matchengine demo --seconds 12 --seed 7`

    Exit code 0 if no order was lost or executed twice, no unit of money was made or lost, and all nodes agree. With
    the extra `web`, it prints the address of a page that shows the run.

    With `--web 127.0.0.1:8080` it opens a market with simulated traders instead, and a page to trade there.

    Parameters
    ----------
    seconds
        How long to send orders.
    seed
        Determines the stream of orders.
    rate
        Commands per second.
    work_dir
        Directory for the nodes' temporary data; must be on a disk.
    engine
        Raft backend of the nodes: matchengine, hashicorp, or mixed for both in one cluster.
    web
        host:port for the page. The market is open until Ctrl-C; only `seed` and `work_dir` count.

    """
    for name, value, low, high in (("seconds", seconds, 2, 3600), ("rate", rate, 50, 50_000)):
        if not low <= value <= high:
            complain(f"--{name} {value:g} is not from {low} to {high}")
            return Exit.USAGE
    if web:
        try:
            from matchengine.tools.demo.open_market import run_open_market  # noqa: PLC0415 - its packages are optional
        except ModuleNotFoundError as error:
            raise missing_package(error, "web") from error
        print(_BEGIN, flush=True)
        run(run_open_market(web, seed, work_dir))
        return Exit.OK
    print(_BEGIN, flush=True)
    result = run(run_demo(seconds, seed, rate, screen(), work_dir, engine))
    print(result.text(), flush=True)
    return Exit.OK if result.good else Exit.FAILED
