"""``matchengine demo``."""

from pathlib import Path

from matchengine.cli.exits import Exit, complain
from matchengine.cli.kernel_build import check_kernel
from matchengine.cli.loop import run
from matchengine.cli.options import Whole
from matchengine.cli.up import run_venue
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine
from matchengine.replication.config import check_address
from matchengine.tools.demo.demonstration import run_demo
from matchengine.tools.demo.screen import screen
from matchengine.up.declared import DeclaredVenue
from matchengine.up.venue_file.reading import read_venue
from matchengine.util.printable import json_line
from matchengine.util.system import kill_line

_VENUE = """
venue = {{ port = 0, web = {web}, insecure = true, engine = "{engine}" }}
assets = {{ USD.decimals = 2, DEMO.decimals = 0 }}
accounts.visitor = {{ number = 1, funds = {{ USD = "1000000", DEMO = "10000" }}, key = true }}

[instruments.DEMO]
base = "DEMO"
quote = "USD"
maker_fee = 100
taker_fee = 300
flow = {{ price = "100", volatility = 1, rate = 60, seed = {seed} }}
"""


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

    The exit code is 0 if no order was lost or executed twice, no money was created or lost, and all nodes agree. If the
    `web` extra is installed, the command prints the address of a page where you can watch the run.

    With `--web 127.0.0.1:8080`, the command instead opens a market with simulated traders and a page where you can
    trade.

    Parameters
    ----------
    seconds
        How long to send orders, in seconds.
    seed
        Random seed for the orders.
    rate
        Number of commands, such as new orders and cancellations, per second.
    work_dir
        Directory for the nodes' temporary data. It must be on a disk, not in memory (tmpfs). The default is the
        system's temporary directory if that is on a disk, and the current directory otherwise.
    engine
        Raft backend of the nodes: matchengine, hashicorp, or mixed for both in one cluster.
    web
        host:port for the trading page. The market stays open until Ctrl-C; `--seconds` and `--rate` are ignored.

    """
    for name, value, low, high in (("seconds", seconds, 2, 3600), ("rate", rate, 50, 50_000)):
        if not low <= value <= high:
            complain(f"--{name} {value:g} is not from {low} to {high}")
            return Exit.USAGE
    if web:
        check_address("--web", web)
        with work_directory(work_dir) as directory:
            file = directory / "demo.toml"
            file.write_text(_VENUE.format(web=json_line(web), seed=seed % 2**63, engine=engine), encoding="utf-8")
            run_venue(read_venue(file), _welcome)
        return Exit.OK
    check_kernel()
    print("starting three nodes ...", flush=True)
    result = run(run_demo(seconds, seed, rate, screen(), work_dir, engine))
    print(result.text(), flush=True)
    return Exit.OK if result.good else Exit.FAILED


def _welcome(venue: DeclaredVenue) -> str:
    key = venue.keys["visitor"]
    lines = [
        f"http://{venue.web}/",
        f"  to trade there: API key {key.key}",
        f"                  secret  {key.secret}",
        "  to see it survive, kill a node; it is started again:",
        *(f"    {node.id}: {kill_line(node.pid)}" for node in venue.children[: len(venue.nodes)]),
    ]
    return "\n".join(lines)
