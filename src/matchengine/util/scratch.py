"""Directories whose data is thrown away, so that nothing in them waits for the disk.

The name of such a directory says what it is, so child processes know it too, and no option has to turn syncs off.
The name contains a checksum of the directory's place: a directory that is renamed, moved or copied is synced again.
"""

import os
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory


def scratch_path(path: Path) -> Path:
    """The path of a scratch directory beside ``path``.  It is the same at each call, and is not created."""
    checksum = zlib.crc32(os.fsencode(os.path.realpath(path)))
    return path.with_name(f"{path.name}.scratch-{checksum:08x}")


def is_scratch(path: Path) -> bool:
    """Whether ``path`` is a scratch directory or lies in one.  A link that leads out of it does not."""
    real = Path(os.path.realpath(path))
    candidates = (each for each in (real, *real.parents) if each.suffix.startswith(".scratch-"))
    return any(each == scratch_path(each.with_name(each.stem)) for each in candidates)


@contextmanager
def scratch_directory() -> Iterator[Path]:
    """An empty scratch directory among the system's temporary files, which is removed at the end."""
    with TemporaryDirectory(prefix="matchengine-") as parent:
        directory = scratch_path(Path(parent, "data"))
        directory.mkdir(0o700)
        yield directory
