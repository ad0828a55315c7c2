"""Tells whether a file still is what the running node wrote, in words for the operator."""

from collections.abc import Callable
from pathlib import Path

from matchengine.replication.storage.files import FileSystem, reading


def find_loss(fs: FileSystem, path: Path, is_intact: Callable[[int], bool], held: int | None = None) -> list[str]:
    """What has happened to the file, as a list of at most one text; raises OSError if the file cannot be read.

    ``is_intact`` gets a handle for reading.  ``held`` is the handle through which the node writes the file, if any.
    """
    try:
        if held is not None and not fs.is_same_file(held, path):
            return [f"{path} was replaced"]
        with reading(fs, path) as handle:
            return [] if is_intact(handle) else [f"{path} was shortened or overwritten"]
    except FileNotFoundError:
        return [f"{path} is gone"]
