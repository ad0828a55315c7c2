"""Shows the bot the market's dates for the files that it writes, by which it may decide whether a cache has expired.

Rules of this file.  A file from before the backtest shows its real date.  The market's dates never reach the bot's
files on the disk: they are recorded in the backtest's own directory, where later starts of the bot find them.
"""

from __future__ import annotations

import atexit
import math
import os
import struct
from bisect import bisect_right
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from os import stat as real_stat
from os import utime as real_utime
from pathlib import Path
from stat import S_ISREG
from typing import Any, Final

from .clock import MarketClock
from .file_uses import FileUses, is_older
from .link import START, ClockSettings, Link
from .private_names import renew_stat_of_pathlib
from .wrapping import Original, wrap

#: The times that a change of a file sets, with their places in the tuple of its status.
_PLACES: Final = {"st_mtime": 8, "st_ctime": 9}
#: A log or a database stays open, so the files that were written last are checked at each move of the clock.
_MAX_WATCHED: Final = 32
#: A file's date on the disk, and the one that the bot sees instead, in nanoseconds.
_RECORD: Final = struct.Struct("qq")


class FileTimes:
    """It learns from audit events which files the bot uses."""

    def __init__(self, settings: ClockSettings, clock: MarketClock, link: Link) -> None:
        self._clock = clock
        self._link = link
        self._own_directory = os.path.dirname(settings.starts_file)
        #: The computer's nanoseconds and the market's milliseconds at the start of each run so far.
        self._starts = list(START.iter_unpack(Path(settings.starts_file).read_bytes()))
        self._first_start_ns, _ = self._starts[0]
        self._began_ns, _ = self._starts[-1]
        self._uses = FileUses(settings.uses_file, self._first_start_ns)
        #: The date that each watched path had at its last check, in the order of their changes.
        self._watched: dict[str, int] = {}
        #: For files without a record, by device and inode: the date on the disk, and the time of the bot's first look.
        self._told: dict[tuple[int, int], tuple[int, int]] = {}
        #: The dates of earlier files that the bot has seen, in seconds and in nanoseconds.
        self._real_dates: set[float] = set()

    def install(self) -> None:
        """Follow all files from now on."""
        import_module("matchengine_inside.hooks").on_audit_events(
            {
                "open": self._on_open,
                "os.remove": self._on_remove,
                "os.rename": self._on_rename,
                "os.truncate": self._on_write,
                "os.utime": self._on_write,
                "shutil.rmtree": self._on_rmtree,
                "sqlite3.connect": self._on_connect,
                "_winapi.CopyFile2": self._on_copy,
            }
        )
        self._clock.before_move = self._date_written_files
        atexit.register(self._date_written_files)
        wrappers: dict[str, Original] = dict.fromkeys(("stat", "lstat", "fstat"), self._stat)
        wrappers.update(scandir=self._scandir, utime=self._utime)
        for name, wrapper in wrappers.items():
            original = getattr(os, name)
            wrap(os, name, wrapper)
            # shutil looks the function up in these.
            for functions in os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks:
                if original in functions:
                    functions.add(getattr(os, name))
        renew_stat_of_pathlib()
        _hide_statx()

    # --- using -----------------------------------------------------------------------------

    def _on_open(self, file: Any, _mode: object, flags: int) -> None:
        with suppress(OSError, ValueError):
            if not S_ISREG(real_stat(file).st_mode):
                return
        is_read = not flags & (os.O_WRONLY | os.O_TRUNC)
        is_write = bool(flags & (os.O_WRONLY | os.O_RDWR | os.O_TRUNC | os.O_CREAT))
        self._use(file, is_read=is_read, is_write=is_write)

    def _on_connect(self, database: Any) -> None:
        file = import_module("matchengine_inside.write_guard").file_of_database(os.fsdecode(database))
        self._use(file, is_read=True, is_write=True)

    def _on_write(self, file: Any, *_: object) -> None:
        self._use(file, is_read=False, is_write=True)

    def _on_copy(self, _source: Any, target: Any, *_: object) -> None:
        """On Windows, ``shutil.copy2`` opens no file."""
        self._on_write(target)

    def _on_rename(self, source: Any, target: Any, _source_directory: int, target_directory: int) -> None:
        self._use(source, is_read=False, is_write=True)
        self._on_remove(target, target_directory)

    def _on_remove(self, file: Any, directory: int) -> None:
        self._use(file, is_read=False, is_write=True)
        if directory < 0:
            # Otherwise a bot that keeps replacing its state would leave a record each time.
            with suppress(OSError, ValueError):
                os.remove(self._record_path(real_stat(file, follow_symlinks=False)))

    def _on_rmtree(self, top: Any, *_: object) -> None:
        """Its own calls of ``os.remove`` have only the files' names, without their directories."""
        for directory, _subdirectories, names in os.walk(top):
            for name in names:
                self._use(os.path.join(directory, name), is_read=False, is_write=False)

    def _use(self, file: Any, *, is_read: bool, is_write: bool) -> None:
        try:
            path = os.path.abspath(os.fsdecode(file))
            if path.startswith(self._own_directory) or "__pycache__" in path:
                return
            self._uses.note(path, is_read)
        except (TypeError, OSError):
            return  # a descriptor, or a working directory that is gone
        if not is_write or path in self._watched:
            return
        if len(self._watched) >= _MAX_WATCHED:
            self._date_written_files()
        self._watched[path] = 0
        for oldest in list(self._watched)[:-_MAX_WATCHED]:
            self._watched.pop(oldest, None)

    # --- writing dates ---------------------------------------------------------------------

    def _date_written_files(self) -> None:
        if self._link.is_worker():
            return  # its clock may be behind
        for path, checked_ns in list(self._watched.items()):
            try:
                self._date_if_written(path, checked_ns)
            except (OSError, ValueError):
                self._watched.pop(path, None)

    def _date_if_written(self, path: str, checked_ns: int) -> None:
        status = real_stat(path)
        disk_ns = status.st_mtime_ns
        if disk_ns == checked_ns or is_older(status, self._began_ns) or not S_ISREG(status.st_mode):
            return
        if self._recorded_ns(status) is None:
            disk_ns = self._record(path, self._clock.now_ms * 10**6)
            self._told.pop((status.st_dev, status.st_ino), None)
        self._watched.pop(path, None)
        self._watched[path] = disk_ns

    def _utime(self, utime: Original, /, path: Any, times: Any = None, **options: Any) -> None:
        """A date that the bot chooses comes from the market's clock, unless it is copied from an earlier file."""
        chosen = times or options.get("ns")
        if not chosen or chosen[1] in self._real_dates:
            utime(path, times, **options)
            return
        shown_ns = round(times[1] * 10**6) * 1000 if times else options.pop("ns")[1]
        utime(path, **options)
        self._record(path, shown_ns, **options)

    def _record(self, file: Any, shown_ns: int, **options: Any) -> int:
        """Let a file that was just written show this date.  Returns its date on the disk."""
        status = real_stat(file, **options)
        # The disk's clock ticks only every few milliseconds, in which hours may pass in the market.  Setting the date
        # back by a microsecond makes a second write within the same tick visible.
        with suppress(PermissionError):
            real_utime(file, ns=(status.st_atime_ns, status.st_mtime_ns - 1000), **options)
        disk_ns = real_stat(file, **options).st_mtime_ns
        # Without truncating, because another process may be reading the record.
        with open(os.open(self._record_path(status), os.O_WRONLY | os.O_CREAT, 0o600), "wb") as record:
            record.write(_RECORD.pack(disk_ns, shown_ns))
        return disk_ns

    def _record_path(self, status: os.stat_result) -> str:
        return os.path.join(self._own_directory, f"date-{status.st_dev}-{status.st_ino}")

    # --- reading dates ---------------------------------------------------------------------

    def _scandir(self, scandir: Original, /, *arguments: Any, **options: Any) -> _Entries:
        return _Entries(scandir(*arguments, **options), self._stat)

    def _stat(self, stat: Original, /, *arguments: Any, **options: Any) -> Any:
        status = stat(*arguments, **options)
        if is_older(status, self._first_start_ns):
            self._real_dates.update((status.st_mtime, status.st_mtime_ns))
            return status
        time_ns = self._recorded_ns(status)
        if time_ns is None:
            time_ns = self._estimated_ms(status) * 10**6
        _, (fields, named) = status.__reduce__()
        fields = list(fields)
        for name, place in _PLACES.items():
            fields[place] = time_ns // 10**9
            named.update({name: time_ns / 10**9, f"{name}_ns": time_ns})
        return os.stat_result(fields, named)

    def _recorded_ns(self, status: os.stat_result) -> int | None:
        """None if the file has no record, or was written after it."""
        try:
            disk_ns, shown_ns = _RECORD.unpack(Path(self._record_path(status)).read_bytes())
        except (OSError, struct.error):
            return None
        return shown_ns if disk_ns == status.st_mtime_ns else None

    def _estimated_ms(self, status: os.stat_result) -> int:
        """The start of the earlier run that has written the file, or else the time of the bot's first look."""
        disk_ns = status.st_mtime_ns
        if disk_ns < self._began_ns:
            _, start_ms = self._starts[bisect_right(self._starts, (disk_ns, math.inf)) - 1]
            return int(start_ms)
        key = status.st_dev, status.st_ino
        if key not in self._told or self._told[key][0] != disk_ns:
            self._told[key] = disk_ns, self._clock.now_ms
        return self._told[key][1]


def _hide_statx() -> None:
    """It would show the computer's dates.  Only some builds of Python 3.15 have it, so its callers can do without."""
    if vars(os).pop("statx", None):
        vars(os)["__all__"].remove("statx")


class _Proxy:
    """Stands in for an object of ``os.scandir``, which reads dates in compiled code and cannot be subclassed."""

    def __init__(self, original: Any, stat: Callable[..., Any]) -> None:
        self._original = original
        self._stat = stat

    def __getattr__(self, name: str) -> Any:
        return getattr(self._original, name)


class _Entry(_Proxy):
    # For `isinstance`.
    __class__ = os.DirEntry  # type: ignore[assignment]

    def __fspath__(self) -> Any:
        return self._original.path

    def stat(self, **options: Any) -> Any:
        if os.name == "nt":  # there, an entry's status lacks the inode
            return os.stat(self, **options)
        return self._stat(self._original.stat, **options)


class _Entries(_Proxy):
    def __iter__(self) -> _Entries:
        return self

    def __next__(self) -> _Entry:
        return _Entry(next(self._original), self._stat)

    def __enter__(self) -> _Entries:  # noqa: PYI034 - Python 3.9
        return self

    def __exit__(self, *_: object) -> None:
        self._original.close()
