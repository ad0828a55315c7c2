"""Which Python ``make`` takes, when it compiles the kernel, and how it tags the releases."""

import os
import shutil
import subprocess
import sys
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


def copy_makefile(directory):
    for name in ("Makefile", ".python-version"):
        shutil.copy(ROOT / name, directory)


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
    copy_makefile(tmp_path)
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


@pytest.mark.parametrize("target", ["demo", "install"])
def test_without_a_recent_python_make_says_how_to_get_one(tmp_path, target):
    copy_makefile(tmp_path)
    (tmp_path / ".python-version").write_text("3.100\n")
    for name in ("pyproject.toml", "constraints.txt"):
        (tmp_path / name).touch()
    command = ["make", target, f"PYTHON={sys.executable}", "PREFIX=prefix"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode
    assert "uv python install 3.100" in done.stderr
    assert not [*tmp_path.glob("**/pyvenv.cfg")]


def test_an_environment_of_an_older_python_is_replaced(tmp_path):
    copy_makefile(tmp_path)
    for name in ("pyproject.toml", "constraints.txt"):
        (tmp_path / name).touch()
    old_python = tmp_path / ".venv/bin/python"
    old_python.parent.mkdir(parents=True)
    old_python.symlink_to(shutil.which("false"))
    # There is no project here, so the installation that follows fails.
    command = ["make", "demo", f"PYTHON={sys.executable}", "PIP_NO_INDEX=1"]
    subprocess.run(command, cwd=tmp_path, capture_output=True, check=False)
    assert old_python.resolve() == Path(sys.executable).resolve()


@pytest.fixture
def clone(tmp_path):
    """Has the history without tags, and today's Makefile and table of releases."""
    oldest = ["git", "cat-file", "-e", RELEASES["0.1.0"]]
    if not shutil.which("git") or subprocess.run(oldest, cwd=ROOT, capture_output=True, check=False).returncode:
        pytest.skip("it needs the git history")
    subprocess.run(["git", "clone", "-qn", "--shared", "--no-tags", ROOT, tmp_path], check=True)
    copy_makefile(tmp_path)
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
