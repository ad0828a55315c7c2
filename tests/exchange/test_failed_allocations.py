"""Memory that runs out within a batch ends the process or the use of the engine, never with a wrong answer."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest
from kernel_builds import BUILDS

HERE = Path(__file__).resolve().parent
SOURCE = HERE.parents[1] / "src"
#: The compiled kernel allocates rarely.  Plain Python allocates for nearly every number.
STRIDES = {"compiled": 1, "plain": 401}


@pytest.fixture(scope="module")
def allocator(tmp_path_factory):
    """The allocator that fails on demand, compiled."""
    if shutil.which("gcc") is None:
        reason = "gcc is not installed; it compiles the allocator that fails"
        if os.environ.get("MATCHENGINE_REQUIRE_COMPILED") == "1":
            pytest.fail(reason)
        pytest.skip(reason)
    library = tmp_path_factory.mktemp("allocator") / "failing_allocator.so"
    headers = f"-I{sysconfig.get_path('include')}"
    subprocess.run(["gcc", "-shared", "-fPIC", headers, HERE / "failing_allocator.c", "-o", library], check=True)
    return library


@pytest.mark.long(every=2)
@pytest.mark.parametrize("build", BUILDS)
def test_a_failed_allocation_is_never_followed_by_a_wrong_answer(build, allocator):
    done = subprocess.run(
        [sys.executable, HERE / "failing_allocations.py", allocator, build, str(STRIDES[build])],
        env=os.environ | {"PYTHONPATH": os.pathsep.join(map(str, (SOURCE, HERE)))},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout
