"""Tells whether the child processes of a bot can still run, so that the market's time waits for them."""

import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import psutil

from matchengine.bot_testing.backtest.inside.link import ABSENT, IDLE, TRADING, WORKING

#: The real time in which a process that works uses some CPU time, even where that is counted in ticks.
_SAMPLE_S: Final = 0.05
_RUNNABLE: Final = (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP)


class _Activity(NamedTuple):
    is_runnable: bool
    cpu_s: float


class Children:
    """A child is idle if all its threads sleep, none waits for us, and it has used no CPU time since the last look."""

    def __init__(self) -> None:
        #: The descendants of each process that has some.
        self._last: dict[int, dict[int, _Activity]] = {}
        #: Whether there was a child on Windows, where one that the computer starves looks idle.
        self.has_unwatched = False

    def look_at(self, parent: int, served: Collection[int] = (), trader: int = 0) -> int:
        """What the descendants of a process do.  The ``served`` ones are at work even asleep, as they wait for us.

        The work of the ``trader`` does not count, because a launcher waits for all its other descendants.
        """
        found = _activities(parent)
        last = self._last.pop(parent, {})
        if not found:
            return ABSENT
        self._last[parent] = found
        self.has_unwatched = psutil.WINDOWS
        workers = _without(trader, found)
        has_worked = workers != _without(trader, last)
        can_run = has_worked or any(each.is_runnable or pid in served for pid, each in workers.items())
        if not can_run and trader not in found:
            return IDLE
        time.sleep(_SAMPLE_S)
        return WORKING if can_run else TRADING


def is_descendant(process: int, ancestor: int) -> bool:
    """False if the process has ended."""
    try:
        return any(each.pid == ancestor for each in psutil.Process(process).parents())
    except psutil.Error:
        return False


def _without(process: int, activities: dict[int, _Activity]) -> dict[int, _Activity]:
    return {pid: each for pid, each in activities.items() if pid != process}


def _is_console_host(process: psutil.Process) -> bool:
    """Windows runs a process's console as its child.  That child never ends, and does none of the bot's work."""
    try:
        command = process.cmdline()
    except psutil.Error, OSError:
        return False
    return bool(command) and command[0].lower().endswith(r"\conhost.exe")


def _thread_statuses(process: psutil.Process) -> set[str]:
    """Linux gives a process the status of its first thread, which may sleep or have ended while another one runs."""
    statuses: set[str] = {process.status()}
    if psutil.LINUX:
        for thread in process.threads():
            with suppress(psutil.NoSuchProcess):
                task = psutil.Process(thread.id)
                statuses.add(task.status())
                # The status is read again, because the fence may have let the thread continue just now.
                statuses.add(psutil.STATUS_RUNNING if _waits_for_fence(thread.id) else task.status())
    return statuses


def _waits_for_fence(thread: int) -> bool:
    """Such a thread sleeps for as long as a busy computer keeps our own thread from deciding its call."""
    try:
        return b"seccomp" in Path(f"/proc/{thread}/wchan").read_bytes()
    except OSError:
        return False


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
