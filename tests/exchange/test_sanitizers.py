"""The compiled kernel under the sanitizers for addresses and undefined behaviour."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from random_batches import answers_hash

from matchengine.exchange.matching_engine import IS_COMPILED, MatchingEngine

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SANITIZERS = "-fsanitize=address,undefined"
#: These compiled modules have all the code.  The others only give it names, so the usual ones will do.
CODE = ("native__mypyc*.so", "fast_path*.so", "fast_recorder*.so")
BUILD = """
import runpy, setuptools
setup = setuptools.setup
has_code = lambda module: module.name.endswith(("__mypyc", ".fast_path", ".fast_recorder"))
setuptools.setup = lambda ext_modules, **options: setup(ext_modules=[*filter(has_code, ext_modules)], **options)
runpy.run_path("setup.py")
"""
SEEDS = range(60)
#: For the fast path, which checks no index.  MATCHENGINE_FAST_PATH_SEEDS asks for a longer run.
FAST_SEEDS = range(int(os.environ.get("MATCHENGINE_FAST_PATH_SEEDS", "10")))
PROGRAM = """
from fast_path_batches import compare_builds
from random_batches import answers_hash
from matchengine.exchange.matching_engine import MatchingEngine
assert sum(compare_builds(seed)["commands"] for seed in {FAST_SEEDS}) > 1000
print(*(answers_hash(MatchingEngine, seed, 40) for seed in {SEEDS}))
"""


def _libraries():
    """The run-time libraries of the sanitizers; None if gcc has none."""
    if shutil.which("gcc") is None:
        return None
    asked = [["gcc", f"-print-file-name={name}.so"] for name in ("libasan", "libubsan")]
    paths = [subprocess.run(each, capture_output=True, text=True, check=True).stdout.strip() for each in asked]
    # gcc repeats the name of a file that it does not find.
    return paths if all(map(os.path.isabs, paths)) else None


@pytest.mark.skipif(
    os.environ.get("MATCHENGINE_SANITIZE") != "1",
    reason="compiling the kernel again takes most of a minute; .ci/run does it, as does MATCHENGINE_SANITIZE=1",
)
@pytest.mark.skipif(not IS_COMPILED, reason="the kernel is not compiled")
def test_the_compiled_kernel_keeps_to_its_memory(tmp_path):
    libraries = _libraries()
    if libraries is None:
        pytest.skip("gcc's libasan is not installed")
    for name in ("setup.py", "pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, tmp_path)
    shutil.copytree(ROOT / "src", tmp_path / "src", ignore=shutil.ignore_patterns(*CODE, "__pycache__", "*.egg-info"))
    # No optimization, because compiling takes longer than the test.
    flags = {"CFLAGS": f"-O0 {SANITIZERS} -fno-sanitize-recover=undefined", "LDFLAGS": SANITIZERS}
    subprocess.run(
        [sys.executable, "-c", BUILD, "--quiet", "build_ext", "--inplace"],
        cwd=tmp_path,
        env=os.environ | flags | {"MATCHENGINE_COMPILE": "1"},
        check=True,
    )
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM.format(SEEDS=SEEDS, FAST_SEEDS=FAST_SEEDS)],
        env=os.environ
        | {
            "PYTHONPATH": os.pathsep.join(map(str, (tmp_path / "src", HERE))),
            "LD_PRELOAD": " ".join(libraries),
            # Every allocation gets its own borders; the interpreter frees little at its end.
            "PYTHONMALLOC": "malloc",
            "ASAN_OPTIONS": "detect_leaks=0",
        },
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    # The reference is not asked here: plain Python is slow under the sanitizers, and other tests compare with it.
    assert done.stdout.split() == [answers_hash(MatchingEngine, seed, 40) for seed in SEEDS]
