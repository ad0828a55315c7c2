"""The order books are timed in memory that costs no page faults."""

import platform
import subprocess
import sys

import pytest
from tests.docs.page_blocks import ROOT

PROGRAM = """
import resource
import sys

from benchmarks.used_memory import used_memory

with used_memory(int(sys.argv[1])):
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    large = b"x" * 8_000_000
    small = [bytes(100) for _ in range(60_000)]
    print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
"""


def page_faults(used_bytes):
    return int(subprocess.check_output([sys.executable, "-c", PROGRAM, str(used_bytes)], cwd=ROOT))


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc can be told to keep freed memory")
def test_large_and_small_objects_get_no_fresh_pages():
    assert page_faults(32_000_000) < page_faults(0) / 20
