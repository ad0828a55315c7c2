"""Locks between threads that Ctrl-C cannot leave held.

Rules of this file.  Every lock between threads comes from here, and is taken by a ``with`` statement.  Python handles
signals after a call of compiled code and at the start of a Python function.  So ``__enter__`` must be Python and
``__exit__`` must be compiled.  The ``__enter__`` of ``threading.Lock`` is compiled, and Python 3.14 can raise
KeyboardInterrupt after it without calling ``__exit__``.
"""

import operator
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from types import TracebackType


class SafeLock:
    """A context manager for ``bare``, a lock whose methods are compiled."""

    __slots__ = ("__exit__", "_steps")

    __exit__: Callable[[type[BaseException] | None, BaseException | None, TracebackType | None], None]

    def __init__(self, bare: AbstractContextManager[object, None]) -> None:
        self._steps = (bare.__enter__,)
        self.__exit__ = bare.__exit__

    def __enter__(self) -> None:
        # Python handles no signal after a call that unpacking makes, nor when this function returns.
        (_,) = map(operator.call, self._steps)


class Lock(SafeLock):
    """Takes the place of ``threading.Lock``."""

    __slots__ = ("_bare",)

    def __init__(self) -> None:
        self._bare = threading.Lock()
        super().__init__(self._bare)

    def wait_until_free(self, timeout_s: float) -> None:
        """Wait for the holder, if there is one, but at most ``timeout_s``."""
        (is_taken,) = map(operator.call, [partial(self._bare.acquire, timeout=timeout_s)])
        if is_taken:
            self._bare.release()


class RLock(SafeLock):
    """Takes the place of ``threading.RLock``."""

    __slots__ = ()

    def __init__(self) -> None:
        super().__init__(threading.RLock())
