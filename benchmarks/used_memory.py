"""Gives a process memory that it has used before, so that a timed loop has no page faults.

The first write to a fresh page can cost more than an order.  Whether a loop gets fresh pages would otherwise depend on
what the allocators have happened to return to the system.
"""

import ctypes
from collections.abc import Iterator
from contextlib import contextmanager

#: glibc's numbers for the options of ``mallopt``.
_M_TRIM_THRESHOLD = -1
_M_MMAP_MAX = -4
_NEVER = -1
#: Python keeps objects of up to 512 bytes in arenas of 1 MiB, and returns an arena to the system when it is empty.
_SMALL_OBJECT_BYTES = 400
#: These take less than an arena.
_OBJECTS_FOR_EACH_KEPT = 1000


@contextmanager
def used_memory(size_bytes: int) -> Iterator[None]:
    """Write to this many bytes for ``malloc``, and as many for Python's small objects, and leave them free for reuse.

    glibc then returns no memory to the system for the rest of the process.  Another C library may return it at once.
    """
    library = ctypes.CDLL(None)
    if hasattr(library, "mallopt"):
        library.mallopt(_M_MMAP_MAX, 0)
        library.mallopt(_M_TRIM_THRESHOLD, _NEVER)
    # Not zeros, for which calloc may write nothing.
    large = b"x" * size_bytes
    del large
    small = [bytes(_SMALL_OBJECT_BYTES) for _ in range(size_bytes // _SMALL_OBJECT_BYTES)]
    kept = small[::_OBJECTS_FOR_EACH_KEPT]
    del small
    yield
    del kept
