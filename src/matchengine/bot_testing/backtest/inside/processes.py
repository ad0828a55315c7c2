"""The beginning of the bot's processes.

Rules of this file.  A process has the same clock whether it comes from a fork, from a fork server or from a new Python.
It begins as a worker, with seeded random numbers and a watchdog, and the process that has asked for it waits for its
work.  A fork server needs no rule of its own: it is a worker that waits only for other processes.
"""

from __future__ import annotations

import os
import random
import subprocess
import sys
from _thread import start_new_thread
from collections.abc import Callable
from multiprocessing.process import BaseProcess
from typing import Any, Final

from .link import Link
from .private_names import wrap_process_starts
from .turns import ThreadTurns
from .wrapping import Original, wrap

#: Each system has only some of them.
_STARTS_IN_OS: Final = ("posix_spawn", "posix_spawnp", "spawnv", "spawnve")


class Processes:
    """``watch`` is the watchdog's loop."""

    def __init__(self, link: Link, turns: ThreadTurns, seed: int, watch: Callable[[], None]) -> None:
        self._link = link
        self._turns = turns
        self._watch = watch
        #: The seed of the backtest, and the number of each fork that has led to this process.
        self._lineage = str(seed)
        self._forks = 0

    def install(self) -> None:
        """Follow all starts from now on, and watch this process."""
        wrap(subprocess.Popen, "__init__", self._start)
        # With a fork server, the process that asks for a child neither forks nor starts a program.
        wrap(BaseProcess, "start", self._start)
        wrap_process_starts(self._start)
        for name in _STARTS_IN_OS:
            if hasattr(os, name):
                wrap(os, name, self._start)
        if sys.platform != "win32":
            os.register_at_fork(
                before=self._count_fork, after_in_parent=self._link.note_child, after_in_child=self._begin_after_fork
            )
        self._start_watchdog()

    def _start(self, start: Original, /, *arguments: Any, **options: Any) -> Any:
        started = start(*arguments, **options)
        self._link.note_child()
        return started

    def _count_fork(self) -> None:
        self._forks += 1

    def _begin_after_fork(self) -> None:
        self._link.reset()
        self._turns.reset()
        self._lineage += f"/{self._forks}"
        # Python has just seeded the child from the system.
        random.seed(self._lineage)
        self._start_watchdog()

    def _start_watchdog(self) -> None:
        # Without `threading`, so that the bot does not find it among its own threads.
        start_new_thread(self._watch, ())
