"""Keeps the computer's time out of the dates of files, by which a bot may decide whether its cache has expired.

A file that was changed after the market's time counts as changed when the bot first looks at it.
"""

from __future__ import annotations

import os
from typing import Any, Final

from .clock import MarketClock
from .wrapping import Original, wrap

#: The times that a change of a file sets, with their places in the tuple of its status.
_PLACES: Final = {"st_mtime": 8, "st_ctime": 9}


def install_file_times(clock: MarketClock) -> None:
    """Replace ``os.stat``, through which ``os.path`` and ``pathlib`` read those dates."""
    # By the file and the kind of time: the real time, and the one that the bot was told instead.
    told: dict[tuple[int, int, str], tuple[int, int]] = {}

    def stat(original: Original, /, *arguments: Any, **options: Any) -> Any:
        status = original(*arguments, **options)
        _, (fields, named) = status.__reduce__()
        fields = list(fields)
        for name, place in _PLACES.items():
            real_ns = named[f"{name}_ns"]
            if real_ns <= clock.now_ms * 10**6:
                continue
            key = status.st_dev, status.st_ino, name
            if key not in told or told[key][0] != real_ns:
                told[key] = real_ns, clock.now_ms
            _, time_ms = told[key]
            fields[place] = time_ms // 1000
            named.update({name: time_ms / 1000, f"{name}_ns": time_ms * 10**6})
        return os.stat_result(fields, named)

    real_stat = os.stat
    wrap(os, "stat", stat)
    # shutil looks the function up in these.
    for functions in os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks:
        if real_stat in functions:
            functions.add(os.stat)
