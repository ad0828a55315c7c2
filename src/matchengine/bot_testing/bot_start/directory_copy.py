"""The copy of a bot's directory, in which the bot runs.

Rules of this file.  Nothing is copied until the whole directory is known to fit the limits.  A link to a file
elsewhere becomes a file of the copy, unless that file is unreadable, or a place that the owner has made writable.
"""

import os
import re
import shutil
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.util import system

_MAX_FILES: Final = 20_000
_MAX_BYTES: Final = 2**30
#: The directory in a run's output that has a numbered copy for each run.
_COPIES: Final = "bot-copies"
#: What a backtest writes beside that directory.
_REPORT: Final = re.compile(r"(report\.html|fills\.csv|closed_trades\.csv)(\.old)?")
#: One of these marks a virtual environment, one of conda, or a cache such as that of cargo.
_ENVIRONMENT_MARKS: Final = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")


class _Entry(NamedTuple):
    """A path in the bot's directory.  With a ``target``, the copy has a link in its place."""

    path: Path
    size: int = 0
    target: Path | None = None


class DirectoryCopy:
    """Copies ``original`` into ``output``, but for what lies in a ``writable`` place.  InputError says why not."""

    def __init__(self, original: Path, output: Path, writable: Collection[Path]) -> None:
        self._original = original.resolve()
        self._writable = writable
        self.path = self._original
        self.is_in_place = any(map(self._original.is_relative_to, writable))
        if not self.is_in_place:
            self._copy_into(output)

    def _copy_into(self, output: Path) -> None:
        try:
            entries = list(self._within_limits(self._entries_in(self._original)))
            self.path = _new_directory(output.resolve() / _COPIES)
            for entry in entries:
                with suppress(FileNotFoundError):  # the real bot may be running, and remove a file
                    self._copy(entry)
            # A directory's date changes with each file that it gets.
            for entry in reversed(entries):
                if entry.target is None and entry.path.is_dir():
                    shutil.copystat(entry.path, self._in_copy(entry.path))
        except OSError as error:
            raise InputError(f"the bot's directory cannot be copied into --output {output}: {error}") from error

    def translate(self, word: str) -> str:
        """A word of the bot's command, changed so that a path in it leads from the copy to what its owner means."""
        option, equals, text = word.partition("=") if word.startswith("-") else ("", "", word)
        leaves_directory = os.path.isabs(text) or text.replace(os.sep, "/").partition("/")[0] == os.pardir
        # A single name may be no path at all, such as a subcommand that has the name of a file.
        is_path = leaves_directory or (os.path.dirname(text) and os.path.exists(text))
        if not is_path:
            return word
        # A file is not resolved, because the Python of a virtual environment is a link.
        directory, name = (text, "") if os.path.isdir(text) else os.path.split(text)
        real = Path(os.path.realpath(directory))
        if self._has_copied(real):
            return f"{option}{equals}{self._in_copy(real / name)}" if leaves_directory else word
        return word if os.path.isabs(text) else f"{option}{equals}{real / name}"

    def _has_copied(self, directory: Path) -> bool:
        if not directory.is_relative_to(self._original):
            return False
        copy = self._in_copy(directory)
        return copy.is_dir() and copy.resolve() == copy

    def _entries_in(self, directory: Path) -> Iterator[_Entry]:
        is_output = (directory / _COPIES).is_dir()
        for path in directory.iterdir():
            is_left_out = path.name in (".git", _COPIES) or (is_output and _REPORT.fullmatch(path.name))
            if not is_left_out:
                with suppress(FileNotFoundError):
                    yield from self._entries_at(path)

    def _entries_at(self, path: Path) -> Iterator[_Entry]:
        """Sockets, pipes and devices are left out, because they lead to other programs."""
        is_link = path.is_symlink() or path.is_junction()
        real = Path(os.path.realpath(path)) if is_link else path
        leads_inside = is_link and real.is_relative_to(self._original)
        if leads_inside or real in self._writable or not os.access(path, os.R_OK):
            yield _Entry(path, target=real)
        elif path.is_file():
            yield _Entry(path, path.stat().st_size)
        elif path.is_dir() and (is_link or _is_environment(path)):
            yield _Entry(path, target=real)
        elif path.is_dir():
            yield _Entry(path)
            yield from self._entries_in(path)

    def _within_limits(self, entries: Iterator[_Entry]) -> Iterator[_Entry]:
        size = 0
        shares: Counter[str] = Counter()
        for count, entry in enumerate(entries, 1):
            size += entry.size
            top = entry.path.parts[len(self._original.parts)]
            # The sum of its shares of the two limits.
            shares[top] += _MAX_BYTES + entry.size * _MAX_FILES
            if count > _MAX_FILES or size > _MAX_BYTES:
                limit = f"{_MAX_FILES:,} files" if count > _MAX_FILES else f"{_MAX_BYTES // 2**30} GiB"
                [(largest, _)] = shares.most_common(1)
                raise InputError(
                    f"the bot runs in a copy of the current directory, and {self._original} has more than {limit}, "
                    f"above all in {largest}. Start the command in the bot's own directory, or move large data into a "
                    "directory elsewhere, and leave a link to that: the bot can still read it."
                )
            yield entry

    def _copy(self, entry: _Entry) -> None:
        copy = self._in_copy(entry.path)
        if entry.target is not None:
            leads_into_copy = entry.target != entry.path and entry.target.is_relative_to(self._original)
            target = self._in_copy(entry.target) if leads_into_copy else entry.target
            system.try_link(copy, target)
        elif entry.path.is_dir():
            copy.mkdir()
        else:
            shutil.copy2(entry.path, copy)

    def _in_copy(self, path: Path) -> Path:
        return self.path / path.relative_to(self._original)


def _is_environment(directory: Path) -> bool:
    return directory.name == "node_modules" or any((directory / mark).exists() for mark in _ENVIRONMENT_MARKS)


def _new_directory(copies: Path) -> Path:
    """Make a directory with a higher number than all earlier runs have."""
    # A copy has the bot's keys, which neither other users nor a repository must get.
    copies.mkdir(0o700, parents=True, exist_ok=True)
    (copies / ".gitignore").write_text("*\n", encoding="utf-8")
    number = max((int(each.name) for each in copies.iterdir() if each.name.isdecimal()), default=0)
    while True:
        number += 1
        with suppress(FileExistsError):  # another run has begun at the same time
            (copies / str(number)).mkdir()
            return copies / str(number)
