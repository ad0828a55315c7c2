"""When ``make`` compiles the kernel."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
KERNEL = "src/matchengine/exchange/kernel"
#: Stands for the Python of .venv, and writes down what it was to run.
PYTHON = """#!/bin/sh
echo "$*" >>ran
"""
INSTALLED = (".venv/.runnable", ".venv/.installed", ".venv/.compiled")
SOURCE, MODULE = f"{KERNEL}/kernel.py", f"{KERNEL}/kernel.so"


@pytest.mark.parametrize(
    ("target", "touched", "compiles"),
    [
        ("kernel", INSTALLED, True),
        ("kernel", (*INSTALLED, MODULE), False),
        ("kernel", (*INSTALLED, MODULE, f"{KERNEL}/fast_path.pyx"), True),
        ("kernel", (*INSTALLED, MODULE, f"{KERNEL}/fast_state.pxd"), True),
        ("demo", INSTALLED[:1], False),
        ("demo-web", INSTALLED[:1], False),
        ("demo", (*INSTALLED, MODULE, SOURCE), True),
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
    assert (ran.exists() and "build_ext" in ran.read_text()) is compiles
