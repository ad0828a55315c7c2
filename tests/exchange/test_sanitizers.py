"""The compiled kernel and order book under the sanitizers for addresses and undefined behaviour."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from implementations import needs_kernel
from sanitized import digest_of, fixed_digest

from compiled_copies import check_book, compile_copy

HERE = Path(__file__).resolve().parent
SANITIZERS = "-fsanitize=address,undefined"
#: The code for processors without AVX2 runs in no other test, and has to give the results of the usual build.
WITHOUT_AVX2 = "'-D__builtin_cpu_supports(feature)=0'"


def _libraries():
    """The run-time libraries of the sanitizers; None if gcc has none."""
    if shutil.which("gcc") is None:
        return None
    asked = [["gcc", f"-print-file-name={name}.so"] for name in ("libasan", "libubsan")]
    paths = [subprocess.run(each, capture_output=True, text=True, check=True).stdout.strip() for each in asked]
    # gcc repeats the name of a file that it does not find.
    return paths if all(map(os.path.isabs, paths)) else None


@pytest.fixture(scope="module")
def sanitized_copy(tmp_path_factory):
    """A checkout whose modules are compiled with the sanitizers."""
    if _libraries() is None:
        pytest.skip("gcc's libasan is not installed")
    directory = tmp_path_factory.mktemp("sanitized")
    # No optimization, because compiling takes longer than the test.
    flags = f"-O0 {SANITIZERS} -fno-sanitize-recover=undefined {WITHOUT_AVX2}"
    compile_copy(directory, CFLAGS=flags, LDFLAGS=SANITIZERS)
    for source in directory.glob("src/**/*.pyx"):
        (module,) = source.parent.glob(f"{source.stem}.*.so")
        assert b"__asan_report_load" in module.read_bytes()
    return directory


@pytest.fixture
def sanitized_environment(sanitized_copy):
    """The variables for a Python that uses those modules."""
    return os.environ | {
        "PYTHONPATH": str(sanitized_copy / "src"),
        "LD_PRELOAD": " ".join(_libraries()),
        # Every allocation gets its own borders; the interpreter frees little at its end.
        "PYTHONMALLOC": "malloc",
        "ASAN_OPTIONS": "detect_leaks=0",
    }


@pytest.mark.nightly
@pytest.mark.timeout(1500)  # compiling comes before the search
@needs_kernel
def test_the_compiled_kernel_keeps_to_its_memory(sanitized_environment, search, capfd):
    """Plain Python is slow under the sanitizers, so the results are compared with the usual build of the kernel."""
    command = [sys.executable, HERE / "sanitized.py"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, env=sanitized_environment, **pipes) as sanitized:
        assert fixed_digest() == sanitized.stdout.readline().strip()
        for seed in search(seconds=360, at_least=30):
            print(seed, file=sanitized.stdin, flush=True)
            assert digest_of(seed) == sanitized.stdout.readline().strip()
    assert (sanitized.returncode, capfd.readouterr().err) == (0, "")


@pytest.mark.nightly
@pytest.mark.timeout(1500)
def test_the_compiled_book_keeps_to_its_memory(sanitized_copy, sanitized_environment):
    check_book(sanitized_copy, sanitized_environment)
