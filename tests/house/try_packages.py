"""Install packages in fresh environments, and use them there: ``make wheel`` does this with what it has built.

Orders are traded on a node of each.  For the compiled wheel, the programs of the README and of the library's pages run
as well, and type checkers read the library's.  The plain wheel is also run by pipx.  Where Go is present, the compiled
wheel runs the demonstration on HashiCorp Raft.

python tests/house/try_packages.py PACKAGE...
"""

from __future__ import annotations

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
        is_compiled = "-abi3-" in package.name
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
    return f"{package.name}: matchengine {version}; {said}"


if __name__ == "__main__":
    with ThreadPoolExecutor(2) as pool:
        for line in pool.map(try_package, map(Path, sys.argv[1:])):
            print(line)
