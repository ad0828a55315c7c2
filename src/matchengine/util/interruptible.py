"""Waits for another thread or process that Ctrl-C ends, on every system.

On Windows, a wait for a lock or a process lets no signal handler run.  Elsewhere it misses a signal that the system
has given to another thread.  So these waits return to the interpreter at short intervals.
"""

import asyncio
import subprocess
import threading
from collections.abc import Coroutine
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Final

from matchengine.util.locks import SafeCondition

#: The longest time for which a wait keeps Ctrl-C waiting.
STEP_S: Final = 0.1


class InterruptibleFuture[T](Future[T]):
    """A future whose waits without a timeout end at Ctrl-C, and whose lock Ctrl-C cannot leave held."""

    def __init__(self) -> None:
        super().__init__()
        _make_lock_safe(self)

    def result(self, timeout: float | None = None) -> T:
        """See :meth:`concurrent.futures.Future.result`."""
        if timeout is None:
            self.exception()
        return super().result(timeout)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """See :meth:`concurrent.futures.Future.exception`."""
        while timeout is None:
            with suppress(TimeoutError):
                return super().exception(STEP_S)
        return super().exception(timeout)


def run_on[T](loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> Future[T]:
    """Begin ``work`` on the loop of another thread, and return an :class:`InterruptibleFuture` of its result."""
    future = asyncio.run_coroutine_threadsafe(work, loop)
    # asyncio takes no class for it, and a second future would slow every call of a blocking client.
    future.__class__ = InterruptibleFuture
    _make_lock_safe(future)
    return future


def _make_lock_safe(future: Future[Any]) -> None:
    """A lock that stayed held would stop the thread that sets the result, and so its whole event loop."""
    # Another thread may use the condition already, so it must stay the same object.
    future._condition.__class__ = SafeCondition  # noqa: SLF001 - a future has no public way to choose its lock


def is_on(loop: asyncio.AbstractEventLoop | None) -> bool:
    """Whether this thread runs ``loop``, and so must not wait for it."""
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False


def join(thread: threading.Thread) -> None:
    """Wait for the end of a thread, if it has started."""
    while thread.is_alive():
        thread.join(STEP_S)


def reap(process: subprocess.Popen[bytes]) -> None:
    """Wait for the end of a process."""
    while process.returncode is None:
        with suppress(subprocess.TimeoutExpired):
            process.wait(STEP_S)
