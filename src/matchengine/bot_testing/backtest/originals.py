"""The directory in which a run keeps the originals of the files that its bot changes.

Rules of this file.  Each run takes a new directory, which only its owner can enter.  The bot may clear it, so the
copies also wait in a temporary directory, from which the run's own is filled anew at the end.  The temporary one is
removed only once each copy has been stored.  A copy of an earlier run that the bot has changed goes back too.
"""

import filecmp
import json
import os
import re
import shutil
from contextlib import suppress
from pathlib import Path
from tempfile import mkdtemp
from typing import Final, NamedTuple

from matchengine.bot_testing.backtest.inside.file_keeper import (
    DATABASE_SUFFIXES,
    NOTE_PREFIX,
    copy_privately,
    place_of_copy,
)
from matchengine.bot_testing.backtest.inside.file_uses import shown_path, state_of

_DIRECTORY_PREFIX: Final = "originals-"
_DIRECTORY_NAME: Final = re.compile(rf"{_DIRECTORY_PREFIX}([0-9]+)")


class Originals(NamedTuple):
    """Sorted paths, which are relative if they are below the working directory."""

    directory: str = ""
    #: Each file with its copy.
    kept: tuple[tuple[str, str], ...] = ()
    #: Each file with the reason.
    lost: tuple[tuple[str, str], ...] = ()

    def place(self) -> str:
        """Where the copies are, in words."""
        is_first = Path(self.directory).name == f"{_DIRECTORY_PREFIX}1"
        return self.directory if is_first else f"{self.directory}; lower numbers have those from before earlier runs"

    def losses(self) -> list[str]:
        """A sentence for each file that could not be kept."""
        return [f"The original of {path} could not be kept: {reason}." for path, reason in self.lost]


class OriginalsStore:
    """Takes the copies of one run from ``waiting`` to ``directory``, which is in the report's directory."""

    def __init__(self, output: Path, notes_directory: Path) -> None:
        self.waiting = Path(mkdtemp(prefix=f"matchengine-{_DIRECTORY_PREFIX}"))
        self._output = output.resolve()
        self._notes_directory = notes_directory
        self.directory = _new_directory(self._output)

    def settle(self) -> Originals:
        """Once the bot has ended, store the copies of the files that it has changed.  Repeat it if interrupted."""
        changed, lost = self._read_notes()
        kept = []
        unstored = []
        shutil.rmtree(self.directory, ignore_errors=True)
        for path in changed:
            try:
                if earlier_directory := self._earlier_directory_of(path):
                    self._store(path, earlier_directory, Path(path))
                else:
                    copy = self.directory / place_of_copy(Path(path))
                    self._store(path, self.directory, copy)
                    kept.append((shown_path(path), shown_path(str(copy))))
            except OSError as error:
                unstored.append((shown_path(path), f"{error.strerror}; save it from {self._waiting_copy_of(path)}"))
        if not unstored:
            shutil.rmtree(self.waiting, ignore_errors=True)
        return Originals(shown_path(str(self.directory)), tuple(sorted(kept)), tuple(sorted(lost + unstored)))

    def _read_notes(self) -> tuple[list[str], list[tuple[str, str]]]:
        """The changed files that have a copy, and the others, each with the reason."""
        changed = []
        lost = []
        notes = (each.read_text(encoding="utf-8") for each in self._notes_directory.glob(f"{NOTE_PREFIX}*"))
        for path, state, obstacle in (json.loads(note) for note in notes if note):
            if not os.path.isfile(self._waiting_copy_of(path)):
                if state is None or state_of(path) != state:
                    lost.append((shown_path(path), obstacle or "its copy could not be stored"))
            elif not all(_are_equal(each, self._waiting_copy_of(each)) for each in _database_of(path)):
                changed.append(path)
        return changed, lost

    def _waiting_copy_of(self, path: str) -> str:
        return str(self.waiting / place_of_copy(Path(path)))

    def _earlier_directory_of(self, path: str) -> Path | None:
        """None unless the file is itself a copy from an earlier run."""
        in_output = (each for each in Path(path).parents if each.parent == self._output)
        return next((each for each in in_output if _DIRECTORY_NAME.fullmatch(each.name)), None)

    def _store(self, path: str, directory: Path, copy: Path) -> None:
        directory.mkdir(0o700, parents=True, exist_ok=True)
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.unlink(missing_ok=True)
        copy_privately(self._waiting_copy_of(path), str(copy))


def _new_directory(output: Path) -> Path:
    """Make a directory with a higher number than all earlier runs have."""
    output.mkdir(parents=True, exist_ok=True)
    names = (_DIRECTORY_NAME.fullmatch(each.name) for each in output.iterdir())
    number = max((int(each[1]) for each in names if each), default=0)
    while True:
        number += 1
        directory = output / f"{_DIRECTORY_PREFIX}{number}"
        with suppress(FileExistsError):  # another run has begun at the same time
            directory.mkdir(0o700)
            return directory


def _database_of(path: str) -> list[str]:
    """The files that belong together, if this one is part of an SQLite database."""
    own_suffix = max(filter(path.endswith, DATABASE_SUFFIXES), key=len)
    return [path.removesuffix(own_suffix) + suffix for suffix in DATABASE_SUFFIXES]


def _are_equal(path: str, copy: str) -> bool:
    try:
        return not os.path.islink(path) and filecmp.cmp(path, copy, shallow=False)
    except OSError:
        return not os.path.lexists(path) and not os.path.lexists(copy)
