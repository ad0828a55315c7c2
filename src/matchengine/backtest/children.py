"""Tells whether the child processes of a bot can still run, so that the market's time waits for them."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Final, NamedTuple

import psutil

#: The real time in which a process that works uses some CPU time, even where that is counted in ticks.
_SAMPLE_S: Final = 0.05
_RUNNABLE: Final = (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP)


class _Activity(NamedTuple):
    is_runnable: bool
    cpu_s: float


class Children:
    """A child is idle if all its threads sleep, and it has used no CPU time since the last look."""

    def __init__(self) -> None:
        self._last: dict[int, _Activity] = {}

    def look_at(self, parent: int) -> tuple[bool, bool]:
        """Whether the process has descendants, and whether one of them can run."""
        found = _activities(parent)
        can_run = found != self._last or any(each.is_runnable for each in found.values())
        self._last = found
        if found and can_run:
            time.sleep(_SAMPLE_S)
        return bool(found), bool(found) and can_run


def _is_console_host(process: psutil.Process) -> bool:
    """Windows runs a process's console as its child.  That child never ends, and does none of the bot's work."""
    try:
        command = process.cmdline()
    except (psutil.Error, OSError):
        return False
    return bool(command) and command[0].lower().endswith(r"\conhost.exe")


def _thread_statuses(process: psutil.Process) -> set[str]:
    """Linux gives a process the status of its first thread, which may sleep or have ended while another one runs."""
    statuses: set[str] = {process.status()}
    if psutil.LINUX:
        for thread in process.threads():
            with suppress(psutil.NoSuchProcess):
                statuses.add(psutil.Process(thread.id).status())
    return statuses


def _activities(parent: int) -> dict[int, _Activity]:
    found: dict[int, _Activity] = {}
    try:
        descendants = psutil.Process(parent).children(recursive=True)
    except psutil.Error:
        return found
    for each in descendants:
        if psutil.WINDOWS and _is_console_host(each):
            continue
        try:
            with each.oneshot():
                statuses = _thread_statuses(each)
                times = each.cpu_times()
        except psutil.Error:
            continue
        if statuses != {psutil.STATUS_ZOMBIE}:
            # Windows calls every process running.
            is_runnable = not statuses.isdisjoint(_RUNNABLE) and not psutil.WINDOWS
            found[each.pid] = _Activity(is_runnable, times.user + times.system)
    return found
