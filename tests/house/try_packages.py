"""Install packages in fresh environments, and use them there: ``make wheel`` does this with what it has built.

Orders are traded on a node of each.  For the compiled wheel, the programs of the README and of the library's pages run
as well, and type checkers read the library's.  The plain wheel is also run by pipx.  Where Go is present, the compiled
wheel runs the demonstration on HashiCorp Raft.  It also runs a backtest, a drill and the pytest fixtures, which need
files of the package that are not Python.

python tests/house/try_packages.py PACKAGE...
"""

import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = """
import asyncio
from pathlib import Path

from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from matchengine.cluster.local import LocalCluster

async def trade():
    cluster = LocalCluster(1, Path())
    try:
        await cluster.start()
        async with ExchangeClient(cluster.addresses) as client:
            await client.add_instrument("ACME", "0.01", "1")
            await client.new_order("ACME", SELL, "5", "99.95", cl_ord_id=1)
            fills = (await client.new_order("ACME", BUY, "3", "100.00", cl_ord_id=2))[1:]
    finally:
        await cluster.stop()
    assert [(fill.last_qty, fill.last_px, fill.leaves_qty) for fill in fills] == [
        ("3", "99.95", "0"), ("3", "99.95", "2")
    ], fills

asyncio.run(trade())
"""
#: It connects nowhere, so that a broken package cannot send it to the real Binance.
BACKTEST_BOT = "import time; time.sleep(120); assert time.gmtime().tm_year == 2024"
#: It buys at the drill's venue, where any key and signature pass, and looks the order up if the response is lost.
DRILL_BOT = """
import os, time
from contextlib import suppress
from urllib.request import Request, urlopen

def call(method, query):
    url = f"{os.environ['MATCHENGINE_URL']}/api/v3/order?symbol=BTCUSDT&{query}&timestamp={time.time_ns() // 10**6}"
    urlopen(Request(f"{url}&signature=00", method=method, headers={"X-MBX-APIKEY": "any"}), timeout=30).read()

with suppress(KeyboardInterrupt):
    for number in range(100):
        try:
            call("POST", f"side=BUY&type=MARKET&quantity=0.0002&newClientOrderId=buy{number}")
        except OSError:
            call("GET", f"origClientOrderId=buy{number}")
        time.sleep(1)
"""
CANDLES = "time,open,high,low,close,volume\n" + "".join(
    f"{1_709_251_200 + 60 * minute},50000,50030,49980,50000,5\n" for minute in range(8)
)
#: The default market without its past, which takes longest to make.
DRILL_VENUE = """
extends = "drill"
[instruments]
BTCUSDT.flow.past = false
ETHUSDT.flow = false
ETHBTC.flow = false
"""
FIXTURE_TEST = """
def test_the_venues_start(venue, binance, binance_futures):
    assert binance.balances("alice")
"""


def try_bot_testing(run, commands: Path, directory: Path) -> None:
    """Run a backtest, a drill and the pytest fixtures with the installed package."""
    files = {
        "sleeps.py": BACKTEST_BOT,
        "buys.py": DRILL_BOT,
        "BTCUSDT-1m.csv": CANDLES,
        "drill.toml": DRILL_VENUE,
        "test_it.py": FIXTURE_TEST,
    }
    for name, text in files.items():
        (directory / name).write_text(text)
    program, python = commands / "matchengine", commands / "python"
    run(program, "backtest", "BTCUSDT-1m.csv", "--", python, "sleeps.py")
    assert "new uPlot(" in (directory / "backtest/report.html").read_text("utf-8")
    run(program, "drill", "drill.toml", "--seed=1", "--faults=lost-answer", "--hold=BTC=1", "--", python, "buys.py")
    run(commands / "pytest", "-q", "test_it.py")


def try_package(package: Path) -> str:
    """What has happened; raises AssertionError if the package is of no use."""
    # The source archive is installed as where no compiler is.  Nothing of this checkout is imported.
    # Python compiles what is used when it is first used.
    environment = {**os.environ, "MATCHENGINE_COMPILE": "0", "PYTHONPATH": "", "PYTHONDONTWRITEBYTECODE": ""}
    environment["MATCHENGINE_HASHICORP"], said = "", "orders were traded on a node"
    with tempfile.TemporaryDirectory(prefix="matchengine-package-") as directory:

        def run(*command: str | Path) -> str:
            done = subprocess.run(
                command, cwd=directory, env=environment, stdout=subprocess.PIPE, text=True, check=False
            )
            assert done.returncode == 0, f"{command} ended with {done.returncode}:\n{done.stdout}"
            return done.stdout

        run(sys.executable, "-m", "venv", "--without-pip", "venv")
        commands = Path(directory, "venv", "bin")
        pip = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", "--python", commands / "python")
        run(*pip, "install", "--no-compile", "-c", ROOT / "constraints.txt", package.resolve())
        version = run(commands / "matchengine", "--version").strip()
        is_compiled = "-cp3" in package.name
        kernel = "compiled" if is_compiled else "plain Python"
        assert f"(kernel: {kernel}" in version, f"{package.name}: the kernel of {version} is not {kernel}"
        run(commands / "python", "-c", PROGRAM)
        if package.name.endswith("-any.whl"):
            run(*pip, "install", "--no-compile", "-c", ROOT / "constraints.txt", "pipx")
            environment |= {"PIPX_HOME": f"{directory}/pipx", "PIP_CONSTRAINT": str(ROOT / "constraints.txt")}
            pipx = (commands / "pipx", "run", "--pip-args=--no-compile", "--spec", f"{package.resolve()}[web]")
            assert run(*pipx, "matchengine", "--version").strip() == version
        if is_compiled:
            run(*pip, "install", "--no-compile", "-c", ROOT / "constraints.txt", "pyright[nodejs]")
            environment["MATCHENGINE_INSTALLED"] = str(commands / "python")
            run(sys.executable, "-m", "pytest", "-qm", "", "--rootdir", ROOT, ROOT / "tests/docs/test_library_page.py")
            if shutil.which("go"):
                run(commands / "matchengine", "demo", "--engine=hashicorp", "--seconds=2", "--rate=200")
                said += ", and on three with HashiCorp Raft"
            # Last, because the programs above must run without an extra.
            for_bots = (f"{package.resolve()}[web]", "pytest", "time-machine")
            run(*pip, "install", "--no-compile", "-c", ROOT / "constraints.txt", *for_bots)
            try_bot_testing(run, commands, Path(directory))
            said += "; a backtest, a drill and the fixtures ran"
    return f"{package.name}: matchengine {version}; {said}"


if __name__ == "__main__":
    with ThreadPoolExecutor(2) as pool:
        for line in pool.map(try_package, map(Path, sys.argv[1:])):
            print(line)
