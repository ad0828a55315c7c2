"""Finds and reads the files that a user has named."""

import re
from pathlib import Path

from matchengine.errors import InputError
from matchengine.util.user_files import read_bytes


def read_recording(path: Path, max_bytes: int | None = None) -> bytes:
    """The content of ``path``, unpacked; raises InputError."""
    try:
        return read_bytes(path, max_bytes)
    except ValueError as error:
        raise InputError(str(error)) from error


def find_file(directory: Path, *patterns: str) -> Path | None:
    """The file whose name matches, in any letter case, the first of the patterns that some file matches.

    Raises InputError if several do.
    """
    # macOS and office programs keep files of their own beside a user's.
    files = sorted(path for path in directory.iterdir() if path.is_file() and not path.name.startswith((".", "~$")))
    for pattern in patterns:
        found = [path for path in files if re.fullmatch(pattern, path.name, re.IGNORECASE)]
        if len(found) > 1:
            raise InputError(
                f"{directory}: contains both {found[0].name} and {found[1].name}; keep one day in a directory"
            )
        if found:
            return found[0]
    return None
