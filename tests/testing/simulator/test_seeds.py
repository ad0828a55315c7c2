"""Fixed seeds: every rule holds, and the same seed is the same run."""

from __future__ import annotations

import gc
import os
import shutil
import subprocess
import sys
import tomllib
from functools import cache
from hashlib import sha256
from itertools import product
from pathlib import Path

import pytest

from matchengine.replication.replica.replica import Replica
from matchengine.testing.simulator.report import command
from matchengine.testing.simulator.simulation import Plan, run
from tiers import ci, nightly

ROOT = Path(__file__).resolve().parents[3]
#: Of this checkout, also where another one is installed.
SOURCES = str(ROOT / "src")
PRINT_TRACE = "from matchengine.testing.simulator import Plan, run; print(*run(Plan(5, 6000), traced=True).trace)"


@pytest.mark.parametrize(("nodes", "seed"), [(3, 0), *ci([(5, 0)]), *nightly([(0, 0), *product([0, 3, 5], [1, 2, 3])])])
def test_every_rule_holds(seed: int, nodes: int) -> None:
    """A few runs that are the same every time; ``make nightly`` has many more."""
    plan = Plan(seed=1000 * nodes + seed, steps=8000, nodes=nodes)
    assert run(plan).failure is None, command(plan)


@cache
def trace_hash(python: str | Path = sys.executable, hash_seed: str = "0") -> str:
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": SOURCES}
    return sha256(subprocess.check_output([python, "-c", PRINT_TRACE], env=environment)).hexdigest()


@pytest.mark.ci
@pytest.mark.parametrize("hash_seed", ["1", *nightly(["2"])])
def test_a_seed_is_the_same_run_everywhere(hash_seed: str) -> None:
    """Byte for byte, whatever order the interpreter gives to sets of strings."""
    assert trace_hash(hash_seed=hash_seed) == trace_hash()


@pytest.mark.nightly
@pytest.mark.parametrize("version", ["3.12", "3.13", "3.14"])
def test_a_seed_is_the_same_run_on_every_python(version: str) -> None:
    """On every interpreter that this machine has, with the same packages in an environment of its own."""
    assert trace_hash(environment_of(version)) == trace_hash()


def environment_of(version: str) -> Path:
    """The interpreter of an environment for this Python, kept for the next time; skips where it cannot be made."""
    name = f"python{version}"
    found = [*Path.home().glob(f".pyenv/versions/{version}*/bin/{name}"), shutil.which(name)]
    if not found[0]:
        pytest.skip(f"there is no {name} on this machine")
    python = ROOT / "build" / name / "bin" / "python"
    installed = ROOT / "build" / name / "installed"
    if installed.exists() and installed.stat().st_mtime > (ROOT / "constraints.txt").stat().st_mtime:
        return python
    # The sources are found by their path, and pip works from here for all environments: building the project and
    # installing pip would take longer than the run.
    dependencies = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    pip = [sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--disable-pip-version-check"]
    for step in (
        [found[0], "-m", "venv", "--clear", "--without-pip", python.parents[1]],
        [*pip, "--no-compile", "-c", ROOT / "constraints.txt", *dependencies],
    ):
        done = subprocess.run(step, capture_output=True, text=True, check=False)
        if done.returncode:
            pytest.skip(f"no environment for {name}: {done.stderr.strip()[-200:]}")
    installed.touch()
    return python


@pytest.mark.ci
def test_a_run_that_is_over_leaves_nothing_behind() -> None:
    """Commands are in flight when this run ends; what waits for them must not keep the nodes in memory for ever."""

    def replicas() -> int:
        gc.collect()
        return sum(isinstance(each, Replica) for each in gc.get_objects())

    before = replicas()
    run(Plan(seed=4))
    assert replicas() == before
