"""When ``make`` compiles the kernel, and how it tags the releases."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from git_history import RELEASES

pytestmark = pytest.mark.ci

ROOT = Path(__file__).resolve().parents[2]
KERNEL = "src/matchengine/exchange/kernel"
#: Stands for the Python of .venv, and writes down what it was to run.
PYTHON = """#!/bin/sh
echo "$*" >>ran
"""
INSTALLED = (".venv/.runnable", ".venv/.installed", ".venv/.compiled")
SOURCE, MODULE = f"{KERNEL}/kernel.pyx", f"{KERNEL}/kernel.so"
OTHER = "src/matchengine/exchange/loops.pyx"


@pytest.mark.parametrize(
    ("target", "touched", "compiles"),
    [
        ("kernel", INSTALLED, 1),
        ("kernel", (*INSTALLED, MODULE), 0),
        ("kernel", (*INSTALLED, MODULE, SOURCE), 1),
        ("kernel", (*INSTALLED, MODULE, f"{KERNEL}/orders.pxd"), 1),
        ("kernel", (*INSTALLED, MODULE, OTHER), 1),
        ("kernel", (OTHER, *INSTALLED, MODULE), 0),
        ("kernel", (*INSTALLED, MODULE, ".venv/.installed"), 0),
        ("up", INSTALLED[:1], 0),
        ("demo", INSTALLED[:1], 0),
        ("demo-web", INSTALLED[:1], 0),
        ("demo", (*INSTALLED, MODULE, SOURCE), 1),
    ],
)
def test_the_kernel_is_compiled_if_it_is_asked_for_or_outdated(tmp_path, target, touched, compiles):
    shutil.copy(ROOT / "Makefile", tmp_path)
    for name in ("pyproject.toml", "constraints.txt", "setup.py", SOURCE, ".venv/bin/python", ".venv/bin/matchengine"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(PYTHON)
        (tmp_path / name).chmod(0o755)
        os.utime(tmp_path / name, (1, 1))
    for time, name in enumerate(touched, 2):
        (tmp_path / name).touch()
        os.utime(tmp_path / name, (time, time))
    subprocess.run(["make", target], cwd=tmp_path, check=True, capture_output=True)
    ran = tmp_path / "ran"
    builds = [line for line in ran.read_text().splitlines() if "build_ext" in line] if ran.exists() else []
    assert len(builds) == compiles


@pytest.fixture
def clone(tmp_path):
    """Has the history without tags, and today's Makefile and table of releases."""
    oldest = ["git", "cat-file", "-e", RELEASES["0.1.0"]]
    if not shutil.which("git") or subprocess.run(oldest, cwd=ROOT, capture_output=True, check=False).returncode:
        pytest.skip("it needs the git history")
    subprocess.run(["git", "clone", "-qn", "--shared", "--no-tags", ROOT, tmp_path], check=True)
    shutil.copy(ROOT / "Makefile", tmp_path)
    shutil.copytree(ROOT / "docs/reference", tmp_path / "docs/reference")
    return tmp_path


def tags_in(clone):
    command = ["git", "tag", "--sort=version:refname", "--format=%(refname:short) %(objectname)"]
    listed = subprocess.check_output(command, cwd=clone, text=True)
    return dict(line.split() for line in listed.splitlines())


def test_every_release_gets_its_tag_once(clone):
    for _ in range(2):
        subprocess.run(["make", "tags"], cwd=clone, check=True)
    tags = tags_in(clone)
    assert list(tags) == [f"v{version}" for version in RELEASES]
    assert all(tags[f"v{version}"].startswith(commit) for version, commit in RELEASES.items())


def test_a_tag_of_another_commit_is_not_moved(clone):
    subprocess.run(["git", "tag", "v0.2.0", RELEASES["0.1.0"]], cwd=clone, check=True)
    done = subprocess.run(["make", "tags"], cwd=clone, capture_output=True, text=True, check=False)
    assert done.returncode
    assert "v0.2.0" in done.stderr
    assert tags_in(clone)["v0.2.0"].startswith(RELEASES["0.1.0"])
