"""A run names the tests that are too slow for their tier."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tiers import Cost, broken_rule, tier_of

TESTS = Path(__file__).resolve().parents[1]
BUSY = """
import subprocess, sys, pytest

def burn():
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 1.6: pass"], check=True)

def test_idle(): ...

def test_busy(): burn()

@pytest.mark.ci
def test_marked(): burn()
"""


@pytest.mark.parametrize(
    ("marks", "cost", "is_broken"),
    [
        (set(), Cost(0.1, 0.2), False),
        (set(), Cost(3, 3), True),
        (set(), Cost(0.1, 30), True),
        ({"ci"}, Cost(3, 30), False),
        ({"ci"}, Cost(300, 200), True),
        ({"ci", "nightly"}, Cost(3000, 3000), False),
    ],
)
def test_each_tier_has_its_own_rule(marks, cost, is_broken):
    assert bool(broken_rule(tier_of(marks), cost)) == is_broken


@pytest.mark.ci
def test_a_run_with_workers_names_a_slow_test_and_passes(tmp_path):
    shutil.copy(TESTS / "conftest.py", tmp_path)
    (tmp_path / "test_costs.py").write_text(BUSY)
    command = [sys.executable, "-m", "pytest", "-c", TESTS.parent / "pyproject.toml", "-m", "", "-n", "1", tmp_path]
    printed = subprocess.check_output(command, text=True)
    (line,) = (line for line in printed.partition("too slow for their tier")[2].splitlines() if "CPU time" in line)
    assert "::test_busy: " in line
