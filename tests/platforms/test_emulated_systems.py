"""The built wheel on a Python for Windows under Wine, and on a Python for ARM under qemu."""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from released_histories import HISTORIES

from matchengine.exchange.levels import KERNEL_LEVEL

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(3600)]

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
WINDOWS_PYTHON = ROOT / "build/wine/python"
ARM_PYTHON = ROOT / "build/qemu/python"
WINE = HERE / "wine.sh"
#: Where Debian's package has the C library for ARM.
ARM_SYSTEM = "/usr/aarch64-linux-gnu"

KERNEL_HISTORIES = [(first, last, seed) for first, last, seed in HISTORIES if last >= KERNEL_LEVEL]
#: Prints lines of released_histories.txt.
DIGESTS = """
import matchengine.venue.journal.fast_loops
from matchengine.exchange.matching_engine import IS_COMPILED, MatchingEngine
from released_histories import digest

assert IS_COMPILED
for history in {histories}:
    print(*history, digest(MatchingEngine, *history))
"""


def run(*command, cwd=None, **variables):
    """The output of a command, which finds nothing of this process's Python."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST"))}
    ended = subprocess.run(
        command, cwd=cwd, env=inherited | variables, stdin=subprocess.DEVNULL, capture_output=True, check=False
    )
    assert ended.returncode == 0, (ended.stdout + ended.stderr).decode(errors="replace")
    return ended.stdout.decode(errors="replace")


def require(name, python, *programs):
    if not python.exists() or not all(map(shutil.which, programs)):
        pytest.skip(f"{name} is not installed: tests/install.sh {name} installs it")


def build_wheel(directory):
    """The wheel without compiled modules.  It is built in a copy, because a build writes into its source."""
    source = directory / "source"
    left_out = shutil.ignore_patterns(".*", "build", "dist", "tests", "*.so", "*.egg-info", "__pycache__")
    shutil.copytree(ROOT, source, ignore=left_out)
    options = ["--quiet", "--no-build-isolation", "--no-deps", "--wheel-dir", directory]
    run(sys.executable, "-m", "pip", "wheel", *options, source, MATCHENGINE_COMPILE="0")
    [wheel] = directory.glob("*.whl")
    return wheel


def cross_compile(directory, packages, *, compiler, headers, flags=(), link_with=(), suffix):
    """Have setup.py compile the modules with another compiler, and put them into the installed package."""
    built = directory / "modules"
    run(
        *(sys.executable, "setup.py", "--quiet", "build_ext", "--build-lib", built),
        cwd=directory / "source",
        MATCHENGINE_COMPILE="1",
        CC=compiler,
        CFLAGS=shlex.join([f"-I{headers}", *flags]),
        LDSHARED=shlex.join([compiler, "-shared", *map(str, link_with)]),
    )
    for module in built.rglob("*.so"):
        # The file's name has the suffix of this Python.
        name = module.name.partition(".")[0]
        shutil.copy(module, packages / module.parent.relative_to(built) / f"{name}{suffix}")


def check_digests(python, histories):
    printed = run(*python, "-c", DIGESTS.format(histories=histories), cwd=ROOT / "tests/exchange").splitlines()
    released = (ROOT / "tests/exchange/released_histories.txt").read_text("utf-8").splitlines()
    wanted = [line for line in released if tuple(map(int, line.split()[:3])) in histories]
    assert len(wanted) == len(histories)
    assert printed == wanted


@pytest.fixture(scope="module")
def windows_python(tmp_path_factory):
    """The command of a virtual environment in which pip for Windows has installed the wheel."""
    require("wine", WINDOWS_PYTHON, "wine", "x86_64-w64-mingw32-gcc")
    directory = tmp_path_factory.mktemp("windows")
    wheel = build_wheel(directory)
    run(WINE, "python", "-m", "venv", "--system-site-packages", "--without-pip", "venv", cwd=directory)
    python = [WINE, directory / "venv/Scripts/python.exe"]
    run(*python, "-m", "pip", "install", "--no-index", f"{wheel.name}[web,data]", cwd=directory)
    cross_compile(
        directory,
        directory / "venv/Lib/site-packages",
        compiler="x86_64-w64-mingw32-gcc",
        headers=WINDOWS_PYTHON / "include",
        # What setup.py adds when it runs on Windows.
        flags=["-DMS_WIN64", "-mno-ms-bitfields"],
        link_with=["-static", WINDOWS_PYTHON / "python3.dll"],
        suffix=".pyd",
    )
    return python


def test_the_kernel_tells_on_windows_what_was_released(windows_python):
    check_digests(windows_python, KERNEL_HISTORIES)


def test_the_package_works_on_windows(windows_python, tmp_path):
    options = ["-c", "laptop.ini", "-p", "no:cacheprovider", "--basetemp", f"Z:{tmp_path}"]
    report = run(*windows_python, "-m", "pytest", *options, "test_laptop.py", cwd=HERE)
    assert "platform win32" in report
    assert "SKIPPED" not in report, report


def test_the_kernel_tells_on_arm_what_was_released(tmp_path):
    require("qemu", ARM_PYTHON, "qemu-aarch64", "aarch64-linux-gnu-gcc")
    packages = tmp_path / "packages"
    run(
        sys.executable, "-m", "pip", "install", "--no-deps", "--no-compile", "--target", packages, build_wheel(tmp_path)
    )
    headers = ARM_PYTHON / "include/python3.13"
    cross_compile(tmp_path, packages, compiler="aarch64-linux-gnu-gcc", headers=headers, suffix=".so")
    python = ["qemu-aarch64", "-L", ARM_SYSTEM, "-E", f"PYTHONPATH={packages}", ARM_PYTHON / "bin/python3.13"]
    # Only some, because emulation is slow.
    check_digests(python, KERNEL_HISTORIES[::4])
