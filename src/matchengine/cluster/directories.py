"""Temporary directories on a real disk, because a sync to a file system in memory proves nothing."""

import os
import re
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from matchengine.errors import ClusterError

_MOUNTS = Path("/proc/self/mounts")
#: A space, for example, is written as \040.
_ESCAPED = re.compile(r"\\([0-7]{3})")
_IN_MEMORY = frozenset({"tmpfs", "ramfs"})


def file_system(path: Path) -> str:
    """The type of the file system of ``path``, or ``""`` if it is unknown."""
    try:
        mounts = [line.split(" ") for line in os.fsdecode(_MOUNTS.read_bytes()).split("\n") if line]
    except OSError:
        return ""
    best, kind = -1, ""
    for _, written, name, *_ in mounts:
        point = _ESCAPED.sub(lambda code: chr(int(code[1], 8)), written)
        if path.resolve().is_relative_to(point) and len(point) >= best:
            best, kind = len(point), name
    return kind


@contextmanager
def work_directory(parent: Path | None) -> Iterator[Path]:
    """A temporary directory in ``parent``, by default in the system's or the current one, if that is on a disk."""
    directory = _new_directory(_on_disk(parent) if parent else _real_disk())
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _new_directory(parent: Path) -> Path:
    try:
        return Path(tempfile.mkdtemp(prefix="matchengine-", dir=parent))
    except OSError as error:
        raise ClusterError(f"work directory: cannot create a directory in {parent}: {error.strerror}") from error


def _on_disk(place: Path) -> Path:
    kind = file_system(place)
    if kind in _IN_MEMORY:
        raise ClusterError(f"work directory: {place} is in memory ({kind}); choose a directory on a disk")
    return place


def _real_disk() -> Path:
    places = (Path(tempfile.gettempdir()), Path.cwd())
    for place in places:
        if place.is_dir() and file_system(place) not in _IN_MEMORY:
            return place
    names = ", ".join(map(str, places))
    raise ClusterError(f"work directory: neither is on a disk: {names}; choose one with --work-dir")
