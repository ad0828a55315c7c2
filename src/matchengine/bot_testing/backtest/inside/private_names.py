"""All uses of private parts of Python and its library.  The nightly tests run them on Python 3.9 and 3.15."""
# ruff: noqa: SLF001

from __future__ import annotations

import _thread
import gc
import os
import pathlib
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from types import FrameType
from typing import Any, Final

from .wrapping import Original, wrap

#: How many words lie between the head of a ``PyTypeObject`` and its ``tp_new``, and that slot's number in the C API.
_WORDS_BEFORE_NEW: Final = 37
_PY_TP_NEW: Final = 65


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


def await_children_by_sleeping() -> None:
    """From Python 3.15 on, ``Popen.wait`` with a timeout would wait for a descriptor, and so pass the turn on."""
    vars(subprocess).update(_CAN_USE_PIDFD_OPEN=False, _CAN_USE_KQUEUE=False)


def is_main_interpreter() -> bool:
    """False in an interpreter that ``concurrent.interpreters`` has created."""
    return bool(getattr(_thread, "_is_main_interpreter", lambda: True)())


def wrap_constructor(compiled: type, wrapper: Original) -> None:
    """Wrap ``__new__`` of a compiled class, as CPython does when a class that is written in Python gets another one."""
    warning = f"matchengine: warning: in this Python, {compiled.__name__} keeps the computer's time\n"
    try:
        import ctypes  # noqa: PLC0415 - most bots need not load it
    except ImportError:  # this Python was built without libffi
        sys.stderr.write(warning)
        return

    def slot_of(kind: type) -> ctypes.c_void_p:
        offset = object.__basicsize__ + _WORDS_BEFORE_NEW * ctypes.sizeof(ctypes.c_void_p)
        return ctypes.c_void_p.from_address(id(kind) + offset)

    def new(kind: type, /, *arguments: Any, **options: Any) -> Any:
        return wrapper(lambda *own, **own_options: original(kind, own, own_options), *arguments, **options)

    model = type("Model", (), {"__new__": new})
    get_slot = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_int)(("PyType_GetSlot", ctypes.pythonapi))
    if slot_of(model).value != get_slot(model, _PY_TP_NEW):
        sys.stderr.write(warning)
        return
    original = ctypes.PYFUNCTYPE(*[ctypes.py_object] * 4)(slot_of(compiled).value or 0)
    [names] = gc.get_referents(vars(compiled))
    names["__new__"] = staticmethod(new)
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(compiled))
    slot_of(compiled).value = slot_of(model).value


def renew_stat_of_pathlib() -> None:
    """Before Python 3.11, ``pathlib`` keeps the ``os.stat`` and ``os.lstat`` that it found at its import."""
    if accessor := vars(pathlib).get("_NormalAccessor"):
        accessor.stat = os.stat
        accessor.lstat = os.lstat


def before_joining_threads(action: Callable[[], None]) -> None:
    """Call ``action`` when the main thread has ended, just before Python waits for the other threads."""
    vars(threading)["_register_atexit"](action)


def calling_module() -> str:
    """The name of the module that has called the caller."""
    return str(sys._getframe(2).f_globals.get("__name__", ""))


def current_frames() -> dict[int, FrameType]:
    """Where each thread is, by its identifier."""
    return sys._current_frames()
