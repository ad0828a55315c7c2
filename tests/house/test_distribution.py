"""What others get: a source distribution from which everything can be built and tested, and all commands installed."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]


@pytest.mark.long
def test_the_source_distribution_has_every_file(tmp_path):
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=False)
    if listed.returncode != 0:
        pytest.skip("not a git checkout")
    subprocess.run(
        [sys.executable, "setup.py", "--quiet", "sdist", "--dist-dir", tmp_path],
        cwd=ROOT,
        env={**os.environ, "MATCHENGINE_COMPILE": "0"},
        capture_output=True,
        check=True,
    )
    (archive,) = tmp_path.iterdir()
    with tarfile.open(archive) as packed:
        inside = {name.partition("/")[2] for name in packed.getnames()}
    kept = {name for name in listed.stdout.decode().split("\0") if name and not name.startswith(".")}
    assert {name for name in kept - inside if (ROOT / name).exists()} == set()


def test_a_wheel_for_any_platform_has_every_module(tmp_path):
    """``make wheel`` also installs what it builds; this test only looks into it."""
    subprocess.run(
        [sys.executable, "setup.py", "--quiet", "bdist_wheel", "--dist-dir", tmp_path],
        cwd=ROOT,
        env={**os.environ, "MATCHENGINE_COMPILE": "0"},
        capture_output=True,
        check=True,
    )
    (wheel,) = tmp_path.iterdir()
    assert wheel.name.endswith("-py3-none-any.whl")
    with zipfile.ZipFile(wheel) as packed:
        inside = set(packed.namelist())
    assert inside >= {str(path.relative_to(ROOT / "src")) for path in (ROOT / "src" / "matchengine").rglob("*.py")}
    page = (path for path in (ROOT / "src" / "matchengine" / "gateways" / "web" / "page").rglob("*") if path.is_file())
    assert inside >= {str(path.relative_to(ROOT / "src")) for path in page}
    assert not any(name.endswith(".so") for name in inside)


@pytest.mark.long(every=2)
@pytest.mark.parametrize(("choice", "status"), [("", 0), ("1", 1)])
def test_a_build_without_a_compiler_goes_on_unless_it_has_to_compile(tmp_path, choice, status):
    shutil.copy(ROOT / "setup.py", tmp_path)
    (package := tmp_path / "src" / "small").mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "module.pyx").touch()
    built = subprocess.run(
        [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"],
        cwd=tmp_path,
        env={**os.environ, "MATCHENGINE_COMPILE": choice, "CC": "no-such-compiler"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert built.returncode == status, built.stderr
    assert ("no-such-compiler" if status else "plain Python will run") in built.stderr
    assert not list(package.glob("*.so"))


def test_every_command_is_installed():
    steps = subprocess.run(
        ["make", "--no-print-directory", "-n", "install", "PREFIX=/prefix"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    last = steps.rstrip().replace("\\\n", "").splitlines()[-1]
    assert all(f"/bin/{command} " in last for command in PROJECT["scripts"])


def test_the_examples_can_be_installed_with_what_they_import():
    assert "num2words" in "".join(PROJECT["optional-dependencies"]["examples"])
