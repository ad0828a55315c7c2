"""Memory that runs out changes nothing or ends the use of the engine, and never leads to a wrong answer."""

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest
from implementations import BUILDS

pytestmark = pytest.mark.ci

HERE = Path(__file__).resolve().parent
SOURCE = HERE.parents[1] / "src"
#: With the distance between the allocations that fail.  Python, as in a restore, allocates for nearly every number.
CASES = [("kernel", "batch", 1), ("kernel", "snapshot", 1), ("kernel", "restore", 23), ("reference", "batch", 2003)]


@pytest.fixture(scope="module")
def allocator(tmp_path_factory):
    """The allocator that fails on demand, compiled."""
    if shutil.which("gcc") is None:
        pytest.skip("gcc is not installed; it compiles the allocator that fails")
    library = tmp_path_factory.mktemp("allocator") / "failing_allocator.so"
    headers = f"-I{sysconfig.get_path('include')}"
    subprocess.run(["gcc", "-shared", "-fPIC", headers, HERE / "failing_allocator.c", "-o", library], check=True)
    return library


@pytest.mark.parametrize(("build", "change", "stride"), [case for case in CASES if case[0] in BUILDS])
def test_a_failed_allocation_is_never_followed_by_a_wrong_answer(build, change, stride, allocator):
    done = subprocess.run(
        [sys.executable, HERE / "failing_allocations.py", allocator, build, change, str(stride)],
        env=os.environ | {"PYTHONPATH": os.pathsep.join(map(str, (SOURCE, HERE)))},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout
