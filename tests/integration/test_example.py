"""The counter of the README counts, and goes on where it stopped."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.ci

ROOT = Path(__file__).resolve().parents[2]


def test_the_counter(tmp_path):
    def run():
        program = [sys.executable, str(ROOT / "examples" / "counter.py")]
        environment = {"PYTHONPATH": str(ROOT / "src")}
        return subprocess.run(
            program, env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=200, check=True
        ).stdout

    assert [run(), run()] == ["1 3 6\n", "7 9 12\n"]
