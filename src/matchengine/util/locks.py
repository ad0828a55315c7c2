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
from typing import TYPE_CHECKING


class SafeLock:
    """A context manager for ``bare``, a lock whose methods are compiled."""

    __slots__ = ("__exit__", "_steps")

    def __init__(self, bare: AbstractContextManager[object, None]) -> None:
        self._steps = (bare.__enter__,)
        self.__exit__ = bare.__exit__  # type: ignore[method-assign, assignment]

    def __enter__(self) -> None:
        # Python handles no signal after a call that unpacking makes, nor when this function returns.
        (_,) = map(operator.call, self._steps)

    if TYPE_CHECKING:
        # mypy cannot see a slot as this method.
        def __exit__(self, *error: object) -> None: ...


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


class SafeCondition(threading.Condition):
    """A condition with a reentrant lock, as in a future.

    ``threading.Condition`` takes and releases its lock in Python functions, which Ctrl-C can interrupt on any version.
    """

    _lock: threading.RLock
    _is_owned: Callable[[], bool]

    def __enter__(self) -> bool:
        (is_taken,) = map(operator.call, [self.acquire])
        return is_taken

    @property
    def __exit__(self) -> Callable[..., None]:  # noqa: PLE0302, PYI036 - with calls the result
        return self._lock.__exit__

    def wait(self, timeout: float | None = None) -> bool:
        """See :meth:`threading.Condition.wait`."""
        try:
            return super().wait(timeout)
        except BaseException:
            # Ctrl-C can come after the wait has released the lock, and before the ``try`` that takes it again.
            if not self._is_owned():
                self.acquire()
            raise
