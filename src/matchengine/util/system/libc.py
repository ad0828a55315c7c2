"""Calls of Linux for which Python has no function.  Any system can import this module."""

import ctypes
import os
from functools import cache
from typing import Final

_PR_SET_NO_NEW_PRIVS: Final = 38


def call_libc(name: str, *arguments: object) -> int:
    """The result of a function of the C library; OSError if it is negative."""
    words = [ctypes.c_ulong(each) if isinstance(each, int) else each for each in arguments]
    result: int = getattr(_libc(), name)(*words)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def forgo_new_privileges() -> None:
    """A thread may restrict itself without root only if no program that it starts can gain privileges."""
    call_libc("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)


@cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)
