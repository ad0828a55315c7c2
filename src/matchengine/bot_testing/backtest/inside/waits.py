"""Waits for time and for locks.  Conditions, events, queues, futures and timers are built on these."""

from __future__ import annotations

import queue
import signal
import time
from _thread import allocate_lock
from collections import deque
from collections.abc import Callable
from time import sleep as real_sleep
from typing import Any, ClassVar

from .private_names import await_children_by_sleeping, calling_module, replace_locks
from .turns import ThreadTurns, never
from .wrapping import replace_everywhere, wrap


def install_waits(turns: ThreadTurns, on_poll: Callable[[], None]) -> None:
    """Follow these waits from now on.  ``on_poll`` is called for a sleep that takes no time."""

    def sleep(seconds: float) -> None:
        if calling_module() == "subprocess" or not seconds >= 0:
            real_sleep(seconds)  # it waits for a child, or raises the usual error
        elif seconds:
            turns.wait(never, seconds)
        else:
            turns.yield_turn()
            on_poll()

    def pause(_original: object) -> None:
        rings = turns.alarm.rings
        turns.wait(lambda: turns.alarm.rings > rings)

    replace_everywhere(time.sleep, sleep)
    await_children_by_sleeping()
    if hasattr(signal, "pause"):
        wrap(signal, "pause", pause)
    Lock.turns = turns
    SimpleQueue.turns = turns
    replace_locks(Lock)
    vars(queue)["SimpleQueue"] = SimpleQueue


class Lock:
    """Takes the place of ``threading.Lock``.  Threads get it in the order in which they have asked."""

    turns: ClassVar[ThreadTurns]

    def __init__(self) -> None:
        self._at_fork_reinit()

    def _at_fork_reinit(self) -> None:
        """The standard library calls this in the child of a fork."""
        self._lock = allocate_lock()
        self._waiting: deque[object] = deque()

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        """See ``threading.Lock``."""
        if not (blocking and self._waiting) and self._lock.acquire(blocking=False):
            return True
        if not blocking:
            return False
        place = object()
        self._waiting.append(place)

        def is_free() -> bool:
            return self._waiting[0] is place and not self._lock.locked()

        try:
            # A loop, because a thread without turns may be quicker.
            while self.turns.wait(is_free, None if timeout < 0 else timeout):
                if self._lock.acquire(blocking=False):
                    return True
            return False
        finally:
            self._waiting.remove(place)

    def release(self) -> None:
        """See ``threading.Lock``."""
        self._lock.release()

    def locked(self) -> bool:
        """See ``threading.Lock``."""
        return self._lock.locked()

    __enter__ = acquire

    def __exit__(self, *_: object) -> None:
        self._lock.release()


class SimpleQueue(queue.SimpleQueue):  # type: ignore[type-arg]
    """The original waits in C."""

    turns: ClassVar[ThreadTurns]

    def get(self, block: bool = True, timeout: float | None = None) -> Any:
        """See ``queue.SimpleQueue``."""
        while block and self.turns.wait(self.qsize, timeout):
            try:
                return self.get_nowait()
            except queue.Empty:
                continue  # a thread without turns was quicker
        return self.get_nowait()
