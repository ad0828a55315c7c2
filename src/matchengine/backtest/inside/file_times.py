"""Gives files the market's dates, by which a bot may decide whether its cache or its cooldown has expired.

Rules of this file.  A file that the bot writes gets the market's time on the disk before that time moves, so later runs
find it there.  Any other date after the market's time is replaced when the bot reads it: by the start of the run in
which the file has changed, or within this run by the time of the bot's first look.
"""

from __future__ import annotations

import atexit
import math
import os
from bisect import bisect_right
from importlib import import_module
from os import stat as real_stat
from pathlib import Path
from stat import S_ISREG
from typing import Any, Final

from .clock import MarketClock
from .link import START, ClockSettings, Link
from .private_names import renew_stat_of_pathlib
from .wrapping import Original, wrap

#: The times that a change of a file sets, with their places in the tuple of its status.
_PLACES: Final = {"st_mtime": 8, "st_ctime": 9}
#: A log or a database stays open, so the files that were written last are checked at each move of the clock.
_MAX_WATCHED: Final = 32


class FileTimes:
    """It learns from audit events which files the bot may write."""

    def __init__(self, settings: ClockSettings, clock: MarketClock, link: Link) -> None:
        self._clock = clock
        self._link = link
        #: The computer's nanoseconds and the market's milliseconds at the start of each run so far.
        self._starts = list(START.iter_unpack(Path(settings.starts_file).read_bytes()))
        self._began_ns, _ = self._starts[-1]
        #: The date that each watched path had at its last check, in the order of their changes.
        self._watched: dict[str, int] = {}
        #: By device and inode: the date on the disk, and the milliseconds that the bot was told instead.
        self._told: dict[tuple[int, int], tuple[int, int]] = {}

    def install(self) -> None:
        """Follow all files from now on."""
        import_module("matchengine_inside.hooks").on_audit_events(
            {
                "open": self._on_open,
                "os.rename": self._on_rename,
                "os.utime": self._watch,
                "sqlite3.connect": self._watch,
            }
        )
        self._clock.before_move = self._date_written_files
        atexit.register(self._date_written_files)
        wrappers = {"stat": self._stat, "lstat": self._stat, "fstat": self._stat, "scandir": self._scandir}
        for name, wrapper in wrappers.items():
            original = getattr(os, name)
            wrap(os, name, wrapper)
            # shutil looks the function up in these.
            for functions in os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks:
                if original in functions:
                    functions.add(getattr(os, name))
        renew_stat_of_pathlib()

    # --- writing ---------------------------------------------------------------------------

    def _on_open(self, path: Any, _mode: object, flags: int) -> None:
        if flags & (os.O_WRONLY | os.O_RDWR):
            self._watch(path)

    def _on_rename(self, _source: object, target: Any, *_: object) -> None:
        self._watch(target)

    def _watch(self, file: Any, *_: object) -> None:
        try:
            path = os.path.abspath(os.fsdecode(file))
        except (TypeError, OSError):
            return  # a descriptor, or a working directory that is gone
        if path in self._watched or "__pycache__" in path:
            return
        if len(self._watched) >= _MAX_WATCHED:
            self._date_written_files()
        self._watched[path] = 0
        for oldest in list(self._watched)[:-_MAX_WATCHED]:
            self._watched.pop(oldest, None)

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
        # An earlier date is from an earlier run, or the bot has chosen it.
        is_written = status.st_mtime_ns != checked_ns and status.st_mtime_ns >= self._began_ns
        if is_written and S_ISREG(status.st_mode):
            now_ns = self._clock.now_ms * 10**6
            os.utime(path, ns=(now_ns, now_ns))
            self._watched.pop(path, None)
            self._watched[path] = now_ns
            self._told.pop((status.st_dev, status.st_ino), None)

    # --- reading ---------------------------------------------------------------------------

    def _scandir(self, scandir: Original, /, *arguments: Any, **options: Any) -> Any:
        """Its entries read their dates from the disk in compiled code."""
        self._date_written_files()
        return scandir(*arguments, **options)

    def _stat(self, stat: Original, /, *arguments: Any, **options: Any) -> Any:
        status = stat(*arguments, **options)
        _, (fields, named) = status.__reduce__()
        fields = list(fields)
        for name, place in _PLACES.items():
            if named[f"{name}_ns"] > self._clock.now_ms * 10**6:
                time_ms = self._changed_ms(status)
                fields[place] = time_ms // 1000
                named.update({name: time_ms / 1000, f"{name}_ns": time_ms * 10**6})
        return os.stat_result(fields, named)

    def _changed_ms(self, status: os.stat_result) -> int:
        disk_ns = status.st_mtime_ns
        if disk_ns <= self._clock.now_ms * 10**6:
            return disk_ns // 10**6
        if disk_ns < self._began_ns:
            return self._start_of_run_ms(disk_ns)
        key = status.st_dev, status.st_ino
        if key not in self._told or self._told[key][0] != disk_ns:
            self._told[key] = disk_ns, self._clock.now_ms
        return self._told[key][1]

    def _start_of_run_ms(self, real_ns: int) -> int:
        """Of the last run that began by this real time, or else of the first run."""
        later = bisect_right(self._starts, (real_ns, math.inf))
        _, start_ms = self._starts[max(later - 1, 0)]
        return int(start_ms)
