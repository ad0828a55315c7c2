"""A node's process uses freed memory again instead of asking the system for new pages."""

import ctypes
import subprocess
import sys

import pytest

PROGRAM = """
import resource
from matchengine.util.system import keep_freed_memory

keep_freed_memory()
for _ in range(2):
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    large = b"x" * 8_000_000
    del large
    print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
"""
WARMED = """
import resource
from concurrent.futures import ThreadPoolExecutor
from matchengine.replication.replica.snapshotter import warm_memory
from matchengine.util.system import keep_freed_memory

def copy():
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    arrays = [b"x" * 8_000_000 for _ in range(3)]
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before

keep_freed_memory()
with ThreadPoolExecutor(1) as worker:
    worker.submit(warm_memory, 24_000_000)
    print(worker.submit(copy).result())
"""

pytestmark = pytest.mark.skipif(
    not hasattr(ctypes.CDLL(None), "mallopt"), reason="only glibc can be told to keep memory"
)


@pytest.mark.ci
def test_large_pieces_cause_page_faults_only_once() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    # There are 1,953 pages.
    assert int(done.stdout.split()[1]) < 100


@pytest.mark.ci
def test_copies_into_warmed_memory_cause_no_page_faults() -> None:
    done = subprocess.run([sys.executable, "-c", WARMED], capture_output=True, text=True, check=True)
    assert int(done.stdout) < 100
