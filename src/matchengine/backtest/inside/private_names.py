"""All uses of private names of the standard library.  The nightly tests run them on Python 3.9 and 3.14."""
# ruff: noqa: SLF001

from __future__ import annotations

import _thread
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from types import FrameType

from .wrapping import Original, wrap


def replace_locks(lock: type) -> None:
    """Make ``threading`` build all its kinds of locks and conditions from this class."""
    # Without the reentrant lock that is written in C, `RLock` takes the one that is written in Python.
    vars(threading).update(Lock=lock, _allocate_lock=lock, _CRLock=None)


def wrap_thread_starts(wrapper: Original) -> None:
    """Wrap each function that starts a thread; its first argument is what the thread runs."""
    wrap(_thread, "start_new_thread", wrapper)
    # Python 3.13 has replaced the first with the second.
    for name in ("_start_new_thread", "_start_joinable_thread"):
        if hasattr(threading, name):
            wrap(threading, name, wrapper)


def wrap_process_starts(wrapper: Original) -> None:
    """Wrap the functions with which ``multiprocessing`` starts a new Python without ``subprocess``."""
    for module, name in (("_posixsubprocess", "fork_exec"), ("_winapi", "CreateProcess")):
        with suppress(ImportError):
            wrap(import_module(module), name, wrapper)


def before_joining_threads(action: Callable[[], None]) -> None:
    """Call ``action`` when the main thread has ended, just before Python waits for the other threads."""
    vars(threading)["_register_atexit"](action)


def calling_module() -> str:
    """The name of the module that has called the caller."""
    return str(sys._getframe(2).f_globals.get("__name__", ""))


def current_frames() -> dict[int, FrameType]:
    """Where each thread is, by its identifier."""
    return sys._current_frames()
