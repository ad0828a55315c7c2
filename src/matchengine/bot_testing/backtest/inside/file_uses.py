"""Notes the files that the bot uses, so that the report can name those that it has read or changed.

A note has the file's state from before the backtest.  A file has changed if its state at the end is another one.
"""

from __future__ import annotations

import json
import os
import re
from contextlib import suppress
from os import stat as real_stat
from pathlib import Path
from stat import S_ISDIR, S_ISREG
from typing import Final, NamedTuple

#: Code, and the files of libraries and of the system, are not the bot's data.
_NO_DATA: Final = re.compile(r"__pycache__|(site|dist)-packages|\.pyc?$|^/(dev|proc|sys|etc|usr/share|usr/lib)/")


class BotFiles(NamedTuple):
    """Sorted paths, which are relative if they are in the ``directory`` in which the bot ran."""

    directory: str = ""
    #: Written, created, renamed or removed.
    changed: tuple[str, ...] = ()
    #: Only those that were there before the backtest.
    read: tuple[str, ...] = ()


class FileUses:
    """Appends to ``uses_file``, as all processes of all starts do."""

    def __init__(self, uses_file: str, first_start_ns: int) -> None:
        self._uses_file = uses_file
        self._first_start_ns = first_start_ns
        self._noted: set[tuple[str, bool]] = set()

    def note(self, path: str, is_read: bool) -> None:
        """The bot is about to use this absolute path."""
        if (path, is_read) in self._noted or _NO_DATA.search(path):
            return
        self._noted.add((path, is_read))
        state = _state_of(path)
        was_there = state is not None and is_older(real_stat(path), self._first_start_ns)
        with open(self._uses_file, "a", encoding="utf-8") as file:
            file.write(json.dumps([path, is_read, state if was_there else None]) + "\n")


def is_older(status: os.stat_result, real_ns: int) -> bool:
    """Whether a file was last written before this time of the computer."""
    # A file from a computer whose clock is ahead has a date in the future.  On Windows, `st_ctime` is the creation.
    has_older_status = os.name != "nt" and status.st_ctime_ns < real_ns
    return status.st_mtime_ns < real_ns or has_older_status


def read_uses(uses_file: Path, directory: Path, temporary: Path) -> BotFiles:
    """What the notes say, once the bot has ended.  Its ``temporary`` files are left out."""
    before: dict[str, list[int] | None] = {}
    read = set()
    for line in uses_file.read_text(encoding="utf-8").splitlines():
        path, is_read, state = json.loads(line)
        if before.setdefault(path, state) and is_read:
            read.add(path)
    changed = {path for path, state in before.items() if _state_of(path) != state}

    def shown(paths: set[str]) -> tuple[str, ...]:
        lasting = (each for each in paths if not Path(each).is_relative_to(temporary))
        return tuple(sorted(each.removeprefix(os.path.join(directory, "")) for each in lasting))

    return BotFiles(str(directory), shown(changed), shown(read))


def _state_of(path: str) -> list[int] | None:
    """What tells whether a file has changed; None if there is none."""
    try:
        status = real_stat(path)
    except (OSError, ValueError):
        return None
    if not S_ISREG(status.st_mode) and not S_ISDIR(status.st_mode):
        return None
    size = status.st_size
    # SQLite may keep a database's changes in a second file.
    with suppress(OSError):
        size += real_stat(f"{path}-wal").st_size
    return [status.st_ino, status.st_mtime_ns, size]
