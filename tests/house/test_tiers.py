"""Which tests a tier or a half has, and what a run tells about their times."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tiers import HASHICORP_IN_CI, Cost, broken_rule, half_of, is_moved_to_the_night, tier_of

TESTS = Path(__file__).resolve().parents[1]
BUSY = """
import subprocess, sys, pytest

def burn():
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 1.6: pass"], check=True)

def test_idle(): ...

def test_busy(): burn()

@pytest.mark.ci
def test_marked(): burn()

@pytest.mark.ci
def test_on_hashicorp(): assert False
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


@pytest.mark.parametrize(
    ("test_id", "marks", "is_moved"),
    [
        ("tests/test_a.py::test_b[hashicorp]", {"ci"}, True),
        ("tests/test_hashicorp_port.py::test_b", {"ci"}, True),
        ("tests/test_a.py::test_b[hashicorp]", set(), False),
        ("tests/test_a.py::test_b[matchengine]", {"ci"}, False),
        ("tests/replication/backends/test_backend_contract.py::test_b[hashicorp]", {"ci"}, False),
    ],
)
def test_slow_tests_of_the_hashicorp_backend_run_at_night_except_its_contract(test_id, marks, is_moved):
    assert is_moved_to_the_night(test_id, marks) == is_moved


@pytest.mark.parametrize("test_id", HASHICORP_IN_CI)
def test_the_exceptions_name_only_what_exists(test_id):
    path, function = test_id.split("::")
    assert f"def {function}" in (TESTS.parent / path).read_text()


def test_both_halves_have_files_and_no_file_is_split():
    halves = [{half_of(f"test_{file}.py::test_{test}") for test in range(10)} for file in range(10)]
    assert set(map(tuple, halves)) == {(1,), (2,)}


@pytest.mark.ci
def test_a_run_with_workers_keeps_the_times_and_names_a_slow_test(tmp_path):
    shutil.copy(TESTS / "conftest.py", tmp_path)
    (tmp_path / "test_costs.py").write_text(BUSY)
    times = tmp_path / "times"
    times.write_text("0.1\t0.1\t::test_of_an_earlier_step\n")
    command = [sys.executable, "-m", "pytest", "-c", TESTS.parent / "pyproject.toml", "-n", "1", tmp_path]
    printed = subprocess.check_output([*command, "-m", "not nightly", f"--times={times}"], text=True)
    (line,) = (line for line in printed.partition("too slow for their tier")[2].splitlines() if "CPU time" in line)
    assert "::test_busy: " in line
    rows = [row.split("\t") for row in times.read_text().splitlines()]
    is_busy = {test_id.partition("::")[2]: float(cpu_s) > 1.5 for _, cpu_s, test_id in rows}
    assert len(rows) == len(is_busy), "each test has one row"
    assert is_busy == {"test_of_an_earlier_step": False, "test_idle": False, "test_busy": True, "test_marked": True}
