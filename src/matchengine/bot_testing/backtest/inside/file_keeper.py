"""Copies each file from before the backtest, just before the bot first changes, replaces or removes it.

Rules of this file.  The first change of a path, in any thread, process or start of the bot, leaves a note, and only the
writer of that note may store a copy.  A copy is complete before the note is written, and gets its name afterwards.
So a change waits for no lock.  Nothing here stops the bot's change, not even a note that cannot be written.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from os import lstat as real_lstat
from os import utime as real_utime
from pathlib import PurePath
from stat import S_ISLNK, S_ISREG
from typing import Any, Final

from .file_uses import is_older, state_of

NOTE_PREFIX: Final = "original-"
_UNFINISHED_PREFIX: Final = "unfinished-copy-"
#: The files that make up one SQLite database.
DATABASE_SUFFIXES: Final = ("", "-journal", "-wal", "-shm")
_NOT_THE_OWNERS: Final = re.compile(r"__pycache__|^/(proc/|sys/|dev/fd/|dev/std)")


def place_of_copy(path: PurePath) -> PurePath:
    """The place of an absolute path's copy in the directory of a run.  A drive or a share becomes a directory."""
    return type(path)(*re.findall(r"[^\\/:?]+", path.drive), *path.parts[1:])


def copy_privately(path: str, copy: str) -> None:
    """Make a new file that only its owner can read, with the dates of ``path``.  A failure leaves no part of it."""
    status = real_lstat(path)
    try:
        with open(path, "rb") as source, open(copy, "xb", opener=_open_privately) as target:
            shutil.copyfileobj(source, target)
    except BaseException:
        _discard(copy)
        raise
    # Some file systems have no permissions.
    with suppress(OSError):
        real_utime(copy, ns=(status.st_atime_ns, status.st_mtime_ns))
        os.chmod(copy, status.st_mode & 0o700 | 0o600)


class FileKeeper:
    """Its methods take paths as the bot gives them."""

    def __init__(self, directory: str, waiting_directory: str, notes_directory: str, first_start_ns: int) -> None:
        self._directory = directory
        self._waiting_directory = waiting_directory
        self._notes_directory = notes_directory
        self._first_start_ns = first_start_ns
        self._thread = threading.local()

    def is_at_work(self) -> bool:
        """Whether this thread's use of a file is ours, and not the bot's."""
        return getattr(self._thread, "is_at_work", False)

    def before_write(self, file: Any) -> None:
        """A write follows links."""
        if path := self._path_of(file, os.path.realpath):
            self._keep(path)

    def before_connect(self, database: Any) -> None:
        """SQLite writes in compiled code, so this is the last moment."""
        if path := self._path_of(database, os.path.realpath):
            for suffix in DATABASE_SUFFIXES:
                self._keep(path + suffix)

    def before_remove(self, file: Any) -> None:
        """Of a link, only the link is lost."""
        if path := self._path_of(file, _entry_of):
            self._keep(path)

    def before_remove_tree(self, top: Any) -> None:
        """``top`` may also be a single file."""
        if path := self._path_of(top, _entry_of):
            for each in _tree(path):
                self._keep(each)

    def before_rename(self, source: Any, target: Any) -> None:
        """The new paths get notes too, or else a moved file would pass for their original."""
        old = self._path_of(source, _entry_of)
        new = self._path_of(target, _entry_of)
        if not old or not new:
            return
        for each in _tree(old):
            self._keep(each)
            self._keep(new + each.removeprefix(old))

    def _path_of(self, file: Any, resolve: Callable[[str], str]) -> str | None:
        """None if there is nothing to keep."""
        try:
            name = os.fsdecode(file)
            # Not `abspath`, which misreads ".." after a link.
            path = name if os.path.isabs(name) else os.path.join(os.getcwd(), name)
            is_ours = self.is_at_work() or path.startswith(self._notes_directory)
            return None if not name or is_ours or _NOT_THE_OWNERS.search(path) else resolve(path)
        except (TypeError, ValueError, OSError):
            return None  # a descriptor, a name that no file can have, or a working directory that is gone

    def _keep(self, path: str) -> None:
        key = os.path.normcase(path).encode(errors="surrogatepass")
        note = os.path.join(self._notes_directory, NOTE_PREFIX + hashlib.sha256(key).hexdigest())
        if os.access(note, os.F_OK) or PurePath(path).is_relative_to(self._directory):
            return
        unfinished = os.path.join(self._waiting_directory, _UNFINISHED_PREFIX + os.urandom(8).hex())
        try:
            self._thread.is_at_work = True
            with suppress(OSError):
                self._keep_first(path, note, unfinished)
        finally:
            _discard(unfinished)
            self._thread.is_at_work = False

    def _keep_first(self, path: str, note: str, unfinished: str) -> None:
        status = self._status_to_keep(path)
        if status is None:
            _write_first(note, "")
            return
        state = state_of(path)
        copy = os.path.join(self._waiting_directory, place_of_copy(PurePath(path)))
        obstacle = self._try_copy(path, status, unfinished)
        if _write_first(note, json.dumps([path, state, obstacle])) and not obstacle:
            # If this fails, the report names the file, which has a note and no copy.
            os.makedirs(os.path.dirname(copy), exist_ok=True)
            os.replace(unfinished, copy)
            self._copy_beside_report(path, copy)

    def _copy_beside_report(self, path: str, waiting_copy: str) -> None:
        """The owner finds the original there also if the backtest is killed."""
        # A bot that is emptying the report's directory would fail if new files appeared in it.
        if PurePath(path).is_relative_to(os.path.dirname(self._directory)):
            return
        copy = os.path.join(self._directory, place_of_copy(PurePath(path)))
        unfinished = os.path.join(self._directory, _UNFINISHED_PREFIX + os.urandom(8).hex())
        os.makedirs(self._directory, 0o700, exist_ok=True)
        os.makedirs(os.path.dirname(copy), exist_ok=True)
        copy_privately(waiting_copy, unfinished)
        os.replace(unfinished, copy)

    def _status_to_keep(self, path: str) -> os.stat_result | None:
        try:
            status = real_lstat(path)
        except (OSError, ValueError):
            return None
        is_earlier_link = S_ISLNK(status.st_mode) and is_older(status, self._first_start_ns)
        return status if S_ISREG(status.st_mode) or is_earlier_link else None

    def _try_copy(self, path: str, status: os.stat_result, copy: str) -> str:
        """Returns what has prevented the copy, if anything."""
        if not is_older(status, self._first_start_ns):
            return "compiled code or another program had written it during the run"
        try:
            if S_ISLNK(status.st_mode):
                return f"it was a link to {os.readlink(path)}"
            copy_privately(path, copy)
        except OSError as error:
            return error.strerror or str(error)
        return ""


def _tree(top: str) -> Iterator[str]:
    yield top
    if not os.path.islink(top):
        for directory, subdirectories, names in os.walk(top):
            yield from (os.path.join(directory, name) for name in subdirectories + names)


def _entry_of(path: str) -> str:
    """The real path, without following a link at its end."""
    if not os.path.islink(path):
        return os.path.realpath(path)
    directory, name = os.path.split(path)
    return os.path.join(os.path.realpath(directory), name)


def _write_first(note: str, text: str) -> bool:
    """False if another thread or process was first."""
    try:
        with open(note, "x", encoding="utf-8") as file:
            file.write(text)
    except FileExistsError:
        return False
    except OSError:
        _discard(note)
        raise
    return True


def _open_privately(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _discard(path: str) -> None:
    with suppress(OSError):
        os.remove(path)
