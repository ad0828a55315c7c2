"""Has Linux refuse a thread's writes outside some places, as ``man landlock`` describes.

Rules of this file.  The restriction is inherited by all descendants, and cannot be removed.  Any system can import this
module.
"""

import errno
import os
import platform
import struct
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from matchengine.util.system.libc import call_libc, forgo_new_privileges

# From linux/landlock.h.  These system calls have the same numbers on every processor.
_CREATE_RULESET: Final = 444
_ADD_RULE: Final = 445
_RESTRICT_SELF: Final = 446
_ASK_VERSION: Final = 1
_PATH_BENEATH: Final = 1
_WRITE_FILE: Final = 1 << 1
#: To remove and to make each kind of file, and to move one to another directory.
_CHANGE_DIRECTORY: Final = (1 << 14) - (1 << 4)
_TRUNCATE: Final = 1 << 14
#: The first version refuses every move to another directory, also within a writable place.
_MIN_VERSION: Final = 2
_TRUNCATE_VERSION: Final = 3
_O_PATH: Final = 0o10000000


def write_only_in(places: Iterable[Path]) -> None:
    """Restrict this thread, and the processes that it starts, to these directories and files.  OSError says why not."""
    version = _version()
    if version < _MIN_VERSION:
        raise OSError(errno.ENOSYS, "it needs Linux 5.19 with Landlock")
    change_file = _WRITE_FILE | (_TRUNCATE if version >= _TRUNCATE_VERSION else 0)
    change_all = change_file | _CHANGE_DIRECTORY
    with ExitStack() as descriptors:
        attributes = struct.pack("=Q", change_all)
        ruleset = call_libc("syscall", _CREATE_RULESET, attributes, len(attributes), 0)
        descriptors.callback(os.close, ruleset)
        for place in places:
            descriptor = os.open(place, _O_PATH)
            descriptors.callback(os.close, descriptor)
            rule = struct.pack("=Qi", change_all if place.is_dir() else change_file, descriptor)
            call_libc("syscall", _ADD_RULE, ruleset, _PATH_BENEATH, rule, 0)
        forgo_new_privileges()
        call_libc("syscall", _RESTRICT_SELF, ruleset, 0)


def _version() -> int:
    """0 on another system, and if the kernel lacks Landlock or has it turned off."""
    if platform.system() != "Linux":
        return 0
    try:
        return call_libc("syscall", _CREATE_RULESET, None, 0, _ASK_VERSION)
    except OSError:
        return 0
