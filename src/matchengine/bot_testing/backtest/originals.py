"""The directory in which a run keeps the originals of the files that its bot changes.

Rules of this file.  Each run has a new directory, which only its owner can enter, and touches no other one.
"""

from __future__ import annotations

import filecmp
import json
import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from matchengine.bot_testing.backtest.inside.file_keeper import (
    DATABASE_SUFFIXES,
    DIRECTORY_PREFIX,
    NOTE_PREFIX,
    UNFINISHED_PREFIX,
    place_of_copy,
)
from matchengine.bot_testing.backtest.inside.file_uses import shown_path, state_of


class Originals(NamedTuple):
    """Sorted paths, which are relative if they are below the working directory."""

    directory: str = ""
    #: Each file with its copy.
    kept: tuple[tuple[str, str], ...] = ()
    #: Each file with the reason.
    lost: tuple[tuple[str, str], ...] = ()

    def place(self) -> str:
        """Where the copies are, in words."""
        is_first = Path(self.directory).name == f"{DIRECTORY_PREFIX}1"
        return self.directory if is_first else f"{self.directory}; lower numbers have those from before earlier runs"

    def losses(self) -> list[str]:
        """A sentence for each file that could not be kept."""
        return [f"The original of {path} could not be kept: {reason}." for path, reason in self.lost]


def new_directory(output: Path) -> Path:
    """Make a directory with a higher number than all earlier runs have, and return its real path."""
    endings = [each.name.removeprefix(DIRECTORY_PREFIX) for each in output.glob(f"{DIRECTORY_PREFIX}*")]
    number = max((int(each) for each in endings if each.isdecimal()), default=0)
    while True:
        number += 1
        directory = output.resolve() / f"{DIRECTORY_PREFIX}{number}"
        with suppress(FileExistsError):  # another run has begun at the same time
            directory.mkdir(0o700)
            return directory


def settle(directory: Path, notes_directory: Path) -> Originals:
    """Once the bot has ended, remove the copies that are unfinished or needless, and return the rest."""

    def copy_of(path: str) -> str:
        return str(directory / place_of_copy(Path(path)))

    kept = []
    lost = []
    needless = [*directory.glob(f"{UNFINISHED_PREFIX}*")]
    notes = (each.read_text(encoding="utf-8") for each in notes_directory.glob(f"{NOTE_PREFIX}*"))
    for path, state, obstacle in (json.loads(note) for note in notes if note):
        if not os.path.isfile(copy_of(path)):
            if state is None or state_of(path) != state:
                lost.append((shown_path(path), obstacle or "its copy could not be stored"))
        elif all(_are_equal(each, copy_of(each)) for each in _database_of(path)):
            needless.append(Path(copy_of(path)))
        else:
            kept.append((shown_path(path), shown_path(copy_of(path))))
    for copy in needless:
        with suppress(OSError):
            copy.unlink()
    for each, _subdirectories, _names in os.walk(directory, topdown=False):
        with suppress(OSError):  # it is not empty
            os.rmdir(each)
    return Originals(shown_path(str(directory)), tuple(sorted(kept)), tuple(sorted(lost)))


def _database_of(path: str) -> list[str]:
    """The files that belong together, if this one is part of an SQLite database."""
    own_suffix = max(filter(path.endswith, DATABASE_SUFFIXES), key=len)
    return [path.removesuffix(own_suffix) + suffix for suffix in DATABASE_SUFFIXES]


def _are_equal(path: str, copy: str) -> bool:
    try:
        return not os.path.islink(path) and filecmp.cmp(path, copy, shallow=False)
    except OSError:
        return not os.path.lexists(path) and not os.path.lexists(copy)
