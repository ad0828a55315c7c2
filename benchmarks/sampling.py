"""Samples of where processes spend their CPU time, in C and in Python.

The kernel sends SIGPROF to the running thread for every 4 ms of CPU time of its process.  ``sampler.c`` then writes
what the thread runs: the stack in C up to the innermost Python code, and the stack in Python.
"""

from __future__ import annotations

import ctypes
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

ROOT = Path(__file__).resolve().parents[1]
PERIOD_S = 0.004
#: Why there can be no samples here, or "".
MISSING = (
    ""
    if sys.version_info < (3, 13) and shutil.which("cc")
    else "the sampler needs Python 3.11 or 3.12 and a C compiler"
)
_LIBRARY = "sampler.so"
_SAMPLE = re.compile(r"^thread (\d+)\n(.*?)^took (\d+)\n", re.DOTALL | re.MULTILINE)
_ADDRESS = re.compile(r"^0x\w+$", re.MULTILINE)
_PYTHON = re.compile(r'^  File "(.*)", line \d+ in (.*)$', re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Sample:
    """Where a thread was."""

    thread: int
    #: File and function, from the inside out: first the compiled code that the innermost Python code had called, whose
    #: functions have no names here, then all Python code.
    stack: list[tuple[str, str]]
    #: CPU time that the sample itself took.
    took_s: float


@contextmanager
def sampling() -> Iterator[Path]:
    """The directory with samples of this process, and of every Python process that it starts in the meantime.

    Such a process imports ``sitecustomize`` before anything else.  See also :data:`MISSING`.
    """
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        source = Path(__file__).with_name("sampler.c")
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", directory / _LIBRARY, source], check=True)
        (directory / "sitecustomize.py").write_text(
            f"from pathlib import Path\nfrom benchmarks.sampling import start\nstart(Path({name!r}))\n"
        )
        path = os.pathsep.join((name, str(ROOT), os.environ.get("PYTHONPATH", "")))
        with patch.dict(os.environ, PYTHONPATH=path):
            start(directory)
            try:
                yield directory
            finally:
                signal.setitimer(signal.ITIMER_PROF, 0)


def start(directory: Path) -> None:
    """Write samples of this process from now on."""
    output = os.open(_path(directory, os.getpid()), os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    ctypes.CDLL(str(directory / _LIBRARY)).start(output)
    signal.setitimer(signal.ITIMER_PROF, PERIOD_S, PERIOD_S)


def position(directory: Path, pid: int) -> int:
    """The end of the samples that process ``pid`` has written."""
    return _path(directory, pid).stat().st_size


def samples(directory: Path, pid: int, begin: int, end: int) -> Iterator[Sample]:
    """The samples of the running process ``pid`` between two positions."""
    mappings = _mappings(pid)
    for thread, stack, took_ns in _SAMPLE.findall(_path(directory, pid).read_text()[begin:end]):
        addresses = (int(address, 16) for address in _ADDRESS.findall(stack))
        compiled = [(file, "") for a in addresses for first, last, file in mappings if first <= a < last]
        yield Sample(int(thread), [*compiled, *_PYTHON.findall(stack)], int(took_ns) / 1e9)


def _path(directory: Path, pid: int) -> Path:
    return directory / f"{pid}.samples"


def _mappings(pid: int) -> list[tuple[int, int, str]]:
    """First address, end and file of all code of a process."""
    found = []
    for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
        addresses, rights, _, _, _, *name = line.split(maxsplit=5)
        if "x" in rights and name:
            first, last = addresses.split("-")
            found.append((int(first, 16), int(last, 16), name[0]))
    return found
