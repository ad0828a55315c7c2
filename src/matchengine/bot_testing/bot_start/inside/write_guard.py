"""Fails the bot's writes outside its writable places, on every system.  Linux also refuses those of compiled code."""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from .hooks import on_audit_events
from .settings import WRITE, BotSettings

_WRITE_FLAGS: Final = os.O_WRONLY | os.O_RDWR | os.O_TRUNC | os.O_CREAT
#: Python does without its bytecode, so a refusal would only confuse.  The others are devices, such as /dev/stderr.
_HARMLESS: Final = re.compile(r"__pycache__|^/dev/|^\\\\\.\\")
_READ_ONLY_URI: Final = re.compile(r"file:.*[?&](mode=ro|mode=memory|immutable=1)\b")
#: The slash that a URI has before a drive of Windows.
_BEFORE_DRIVE: Final = re.compile(r"^/(?=[A-Za-z]:)")
_FILE_EVENTS: Final = ("os.chflags", "os.chmod", "os.chown", "os.removexattr", "os.setxattr", "os.truncate", "os.utime")


class WriteGuard:
    """It learns of each write from an audit event."""

    def __init__(self, settings: BotSettings, on_refused: Callable[[str], None]) -> None:
        self._places = tuple(os.path.join(os.path.normcase(each), "") for each in settings.writable)
        self._on_refused = on_refused

    def install(self) -> None:
        """Guard the rest of the process."""
        on_audit_events(
            {
                **dict.fromkeys(_FILE_EVENTS, self._check_file),
                "open": self._check_open,
                "os.link": self._check_link,
                "os.mkdir": self._check_new_directory,
                "os.remove": self._check_removal,
                "os.rename": self._check_rename,
                "os.rmdir": self._check_removal,
                "os.symlink": lambda _, link, directory: self._check_entry(link, directory),
                "shutil.rmtree": lambda top, *_: self._check_removal(top, -1),
                "sqlite3.connect": self._check_database,
                "_winapi.CopyFile2": lambda _, target, *__: self._check_file(target),
            }
        )

    def _check_open(self, file: Any, _mode: object, flags: int) -> None:
        if flags & _WRITE_FLAGS:
            self._check_file(file)

    def _check_database(self, database: Any) -> None:
        """SQLite writes in compiled code, so this is the last moment."""
        name = os.fsdecode(database)
        file = file_of_database(name)
        if file not in ("", ":memory:") and not _READ_ONLY_URI.match(name):
            self._check_file(file)

    def _check_link(self, source: Any, link: Any, _source_directory: int, directory: int) -> None:
        """A hard link would be a writable name of its source."""
        self._check_file(source)
        self._check_entry(link, directory)

    def _check_new_directory(self, path: Any, _mode: int, directory: int) -> None:
        # `makedirs` also tries those that exist.
        if not os.path.lexists(path):
            self._check_entry(path, directory)

    def _check_removal(self, path: Any, directory: int) -> None:
        if os.path.lexists(path):
            self._check_entry(path, directory)

    def _check_rename(self, source: Any, target: Any, source_directory: int, target_directory: int) -> None:
        self._check_removal(source, source_directory)
        self._check_entry(target, target_directory)

    def _check_file(self, file: Any, *_: object) -> None:
        """A write follows a link.  A descriptor was checked when it was opened."""
        if not isinstance(file, int):
            self._check(os.fsdecode(file), os.path.realpath)

    def _check_entry(self, path: Any, directory: int) -> None:
        """The place of a descriptor of a ``directory`` is unknown.  ``rmtree`` uses those, and has its own event."""
        if directory < 0:
            self._check(os.fsdecode(path), _entry_of)

    def _check(self, name: str, resolve: Callable[[str], str]) -> None:
        if _HARMLESS.search(os.path.abspath(name)):
            return
        path = resolve(name)
        if not os.path.join(os.path.normcase(path), "").startswith(self._places):
            self._on_refused(f"{WRITE} {path}")
            raise PermissionError(errno.EACCES, "matchengine blocked a write outside the bot's copy", path)


def file_of_database(name: str) -> str:
    """The path in the first argument of ``sqlite3.connect``, which may be a URI."""
    return _BEFORE_DRIVE.sub("", unquote(urlsplit(name).path)) if name.startswith("file:") else name


def _entry_of(path: str) -> str:
    """The real path, without following a link at its end."""
    if not os.path.islink(path):
        return os.path.realpath(path)
    directory, name = os.path.split(path)
    return os.path.join(os.path.realpath(directory), name)
