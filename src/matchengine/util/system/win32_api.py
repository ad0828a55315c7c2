"""The functions, structures and constants of Windows' API that ``windows.py`` uses, under Microsoft's names.

Each function raises OSError if it fails.
"""

import ctypes
import sys
from collections.abc import Callable
from ctypes.wintypes import BOOL, DWORD, HANDLE, LARGE_INTEGER, LPCWSTR, LPDWORD, LPVOID, UINT
from typing import Any, Final

assert sys.platform == "win32"  # the type checker skips the rest for other systems

GENERIC_READ: Final = 0x8000_0000
GENERIC_WRITE: Final = 0x4000_0000
FILE_SHARE_READ_WRITE_DELETE: Final = 0x7
CREATE_NEW: Final = 1
OPEN_EXISTING: Final = 3
OPEN_ALWAYS: Final = 4
FILE_FLAG_BACKUP_SEMANTICS: Final = 0x0200_0000
MOVEFILE_REPLACE_EXISTING: Final = 0x1
MOVEFILE_WRITE_THROUGH: Final = 0x8
LOCKFILE_FAIL_IMMEDIATELY: Final = 0x1
LOCKFILE_EXCLUSIVE_LOCK: Final = 0x2
PROCESS_TERMINATE: Final = 0x0001
PROCESS_SET_QUOTA: Final = 0x0100
JOB_OBJECT_EXTENDED_LIMIT_INFORMATION: Final = 9
JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE: Final = 0x2000
STATUS_CONTROL_C_EXIT: Final = 0xC000_013A

ERROR_ACCESS_DENIED: Final = 5
ERROR_SHARING_VIOLATION: Final = 32
ERROR_LOCK_VIOLATION: Final = 33
ERROR_HANDLE_EOF: Final = 38


class Overlapped(ctypes.Structure):
    """``OVERLAPPED``, which gives a read, a write or a lock its position in the file."""

    _fields_ = (
        ("Internal", ctypes.c_size_t),
        ("InternalHigh", ctypes.c_size_t),
        ("Offset", ctypes.c_uint64),  # Offset and OffsetHigh
        ("hEvent", HANDLE),
    )


class _BasicJobLimits(ctypes.Structure):
    _fields_ = (
        ("PerProcessUserTimeLimit", LARGE_INTEGER),
        ("PerJobUserTimeLimit", LARGE_INTEGER),
        ("LimitFlags", DWORD),
        ("MinimumWorkingSetSize", ctypes.c_size_t),
        ("MaximumWorkingSetSize", ctypes.c_size_t),
        ("ActiveProcessLimit", DWORD),
        ("Affinity", ctypes.c_size_t),
        ("PriorityClass", DWORD),
        ("SchedulingClass", DWORD),
    )


class JobLimits(ctypes.Structure):
    """``JOBOBJECT_EXTENDED_LIMIT_INFORMATION``."""

    _fields_ = (
        ("BasicLimitInformation", _BasicJobLimits),
        ("IoInfo", ctypes.c_uint64 * 6),
        ("ProcessMemoryLimit", ctypes.c_size_t),
        ("JobMemoryLimit", ctypes.c_size_t),
        ("PeakProcessMemoryUsed", ctypes.c_size_t),
        ("PeakJobMemoryUsed", ctypes.c_size_t),
    )


_KERNEL32: Final = ctypes.WinDLL("kernel32", use_last_error=True)
_INVALID_HANDLE_VALUE: Final = HANDLE(-1).value
_POSITION: Final = ctypes.POINTER(Overlapped)


def _checked(result: Any, _function: object, _arguments: object) -> Any:
    if not result or result == _INVALID_HANDLE_VALUE:
        raise ctypes.WinError(ctypes.get_last_error())
    return result


def _declare(name: str, result: Any, *parameters: Any) -> Callable[..., int]:
    function = _KERNEL32[name]
    function.restype = result
    function.argtypes = parameters
    function.errcheck = _checked
    return function


CreateFileW: Final = _declare("CreateFileW", HANDLE, LPCWSTR, DWORD, DWORD, LPVOID, DWORD, DWORD, HANDLE)
ReadFile: Final = _declare("ReadFile", BOOL, HANDLE, LPVOID, DWORD, LPDWORD, _POSITION)
WriteFile: Final = _declare("WriteFile", BOOL, HANDLE, LPVOID, DWORD, LPDWORD, _POSITION)
FlushFileBuffers: Final = _declare("FlushFileBuffers", BOOL, HANDLE)
LockFileEx: Final = _declare("LockFileEx", BOOL, HANDLE, DWORD, DWORD, DWORD, DWORD, _POSITION)
MoveFileExW: Final = _declare("MoveFileExW", BOOL, LPCWSTR, LPCWSTR, DWORD)
CloseHandle: Final = _declare("CloseHandle", BOOL, HANDLE)
OpenProcess: Final = _declare("OpenProcess", HANDLE, DWORD, BOOL, DWORD)
CreateJobObjectW: Final = _declare("CreateJobObjectW", HANDLE, LPVOID, LPCWSTR)
SetInformationJobObject: Final = _declare("SetInformationJobObject", BOOL, HANDLE, ctypes.c_int, LPVOID, DWORD)
AssignProcessToJobObject: Final = _declare("AssignProcessToJobObject", BOOL, HANDLE, HANDLE)
TerminateJobObject: Final = _declare("TerminateJobObject", BOOL, HANDLE, UINT)
