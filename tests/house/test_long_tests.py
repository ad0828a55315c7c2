"""``make test`` leaves out long tests, and ``.ci/run`` does not."""

import shlex
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from long_tests import skip_marked

ROOT = Path(__file__).resolve().parents[2]


def test_a_brief_run_has_the_first_of_some_cases_of_each_long_test():
    marks = {"short": None, "long": pytest.mark.long.mark, "a": pytest.mark.long(every=2).mark}
    marks["b"] = marks["a"]
    skipped = set()

    def item(test, case):
        name = f"{test}[{case}]"
        return SimpleNamespace(
            nodeid=name, get_closest_marker=lambda _: marks[test], add_marker=lambda _: skipped.add(name)
        )

    skip_marked((item(test, case) for test in marks for case in range(3)), "long")
    assert skipped == {"long[0]", "long[1]", "long[2]", "a[1]", "b[1]"}


def test_ci_runs_the_long_tests():
    commands = [line for line in (ROOT / ".ci/run").read_text().splitlines() if line.startswith("make test")]
    dry_runs = [[*shlex.split(command), "--dry-run", "--no-print-directory"] for command in commands]
    shown = "".join(subprocess.check_output(each, cwd=ROOT, text=True) for each in dry_runs)
    assert " tests " in shown
    assert "--skip=long" not in shown
