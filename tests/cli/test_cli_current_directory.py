"""An installed command imports no file of the current directory, and neither do the processes that it starts."""

import json
import os
import re
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

import matchengine

COMMAND = Path(sysconfig.get_path("scripts"), "matchengine")
PACKAGE = Path(matchengine.__file__).parent


@pytest.fixture
def directory(tmp_path, monkeypatch):
    """The current directory, with a file for each module of Python.  A file that is imported leaves a trace."""
    for name in (*sys.stdlib_module_names, "matchengine", "grpc"):
        (tmp_path / f"{name}.py").write_text(f"open('{name}.imported', 'w').close()\nraise SystemExit(9)\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONSAFEPATH", raising=False)
    monkeypatch.setenv("PYTHONPATH", os.fspath(PACKAGE.parent))
    return tmp_path


def test_every_python_that_the_source_starts_leaves_out_the_current_directory():
    unsafe = re.compile(r'sys\.executable,(?! "-[PI]")|ProcessPoolExecutor\(|multiprocessing\.\w')
    found = {path.name for path in PACKAGE.rglob("*.py") if unsafe.search(path.read_text())}
    # The first only prints a command for pip, the workers of the second are tested below, and the others start none.
    assert found == {"extras.py", "campaign.py", "descriptor_waits.py", "processes.py"}


@pytest.mark.ci
def test_the_node_and_the_gateways_of_up(directory):
    settings = 'venue = { nodes = 1, port = 0, web = "127.0.0.1:0", fix = "127.0.0.1:0" }'
    (directory / "venue.toml").write_text(f"{settings}\naccounts.a = {{ number = 1, fix = true }}")
    with subprocess.Popen([COMMAND, "up", "venue.toml", "--json"], stdout=subprocess.PIPE) as up:
        try:
            ready = up.stdout.readline()
        finally:
            up.terminate()
    assert [*directory.glob("*.imported")] == []
    assert json.loads(ready)["pids"].keys() == {"node1", "web", "fix"}


@pytest.mark.ci
def test_the_workers_of_a_simulation(directory):
    program = """
from matchengine.testing.simulator import campaign
with campaign._worker_pool(1) as pool:
    print(pool.submit(abs, -7).result(), end=" ")
print("PYTHONSAFEPATH" in campaign.os.environ)
"""
    printed = subprocess.run([sys.executable, "-P", "-c", program], stdout=subprocess.PIPE, text=True, check=False)
    assert [*directory.glob("*.imported")] == []
    assert printed.stdout == "7 False\n"
