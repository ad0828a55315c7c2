"""Write the files of keys, certificates and settings so that a loss of power undoes nothing that has been reported.

A node writes its data through :mod:`replication.storage.files`, whose file system the simulator can replace.  Nothing
is synced in a scratch directory (:mod:`util.scratch`).
"""

import os
import secrets
from contextlib import suppress
from pathlib import Path

from matchengine.errors import MatchEngineError
from matchengine.util import system
from matchengine.util.scratch import is_scratch


class FileInUseError(MatchEngineError, PermissionError):
    """A file cannot be replaced or renamed, as on Windows while another program has it open.  It is unchanged."""

    def __str__(self) -> str:
        return f"{self.filename}: {self.strerror}"


def replace_file(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Create or replace a file, which is durable on return.  A reader finds either the old or the new content.

    A file that has this content already is left alone, because it may be open.  Raises FileInUseError.
    """
    if not _has_content(path, data):
        _write(path, data, mode)
    _sync_directory(path.parent)


def rename_file(source: Path, target: Path) -> None:
    """Like :func:`system.rename`, but raises FileInUseError, which names the file that the user knows."""
    try:
        system.rename(source, target)
    except PermissionError as error:
        held = target if os.path.lexists(target) else source
        text = "another program has this file open, or it is write-protected; close it there, or allow writing"
        raise FileInUseError(error.errno, text, str(held)) from error


def _has_content(path: Path, data: bytes) -> bool:
    try:
        return path.is_file() and path.read_bytes() == data
    except OSError:
        return False


def _write(path: Path, data: bytes, mode: int) -> None:
    temporary = path.with_name(f".{path.name}.{secrets.token_hex(8)}")
    handle = system.open_file(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with open(handle, "wb") as file:
            # If root took the file over, a service that reads it would keep the old content.  A file system
            # without owners refuses the call, with one error or another.
            with suppress(OSError):
                system.set_owner(handle, path.stat().st_uid)
            file.write(data)
            file.flush()
            if not is_scratch(path.parent):
                system.sync_file(handle)
        rename_file(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)  # it may contain secrets


def make_directory(directory: Path, mode: int = 0o700) -> None:
    """Create a directory and its parents, unless they exist.  They are durable on return."""
    missing = [each for each in (directory, *directory.parents) if not each.exists()]
    directory.mkdir(mode, parents=True, exist_ok=True)
    for each in missing:
        _sync_directory(each.parent)


def _sync_directory(directory: Path) -> None:
    """Make the names in a directory durable."""
    if is_scratch(directory):
        return
    handle = system.open_file(directory, os.O_RDONLY)
    try:
        system.sync_names(handle)
    finally:
        os.close(handle)
