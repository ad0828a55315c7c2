"""File descriptors that a process keeps for its storage.

Connections of clients may take all descriptors that a process can have.  A node that could not open its next file then
would stop, so anyone who can connect could stop a cluster.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path
from threading import Lock
from typing import Final

_COUNT: Final = 16


class SpareFiles:
    """Opens files with descriptors that nothing else gets; for all threads of a process.

    A spare descriptor is an open ``/dev/null``.  A file that is closed leaves its own as a spare if one is missing,
    with no moment in between in which a connection could take it.
    """

    def __init__(self, count: int = _COUNT) -> None:
        self._count = count
        self._null = -1
        self._spares: list[int] = []
        self._lock = Lock()

    def open(self, path: Path, flags: int, mode: int = 0o777) -> int:
        """See :func:`os.open`."""
        self._prepare()
        while True:
            try:
                return os.open(path, flags, mode)
            except OSError as error:
                if error.errno not in (errno.EMFILE, errno.ENFILE) or not self._give_up_one():
                    raise

    def close(self, handle: int) -> None:
        """See :func:`os.close`."""
        with self._lock:
            if len(self._spares) < self._count:
                os.dup2(self._null, handle, inheritable=False)
                self._spares.append(handle)
            else:
                os.close(handle)

    def _prepare(self) -> None:
        if self._null < 0:
            with self._lock:
                if self._null < 0:
                    null = os.open(os.devnull, os.O_RDWR | os.O_CLOEXEC)
                    self._spares = [os.dup(null) for _ in range(self._count)]
                    self._null = null

    def _give_up_one(self) -> bool:
        with self._lock:
            if not self._spares:
                return False
            os.close(self._spares.pop())
            return True


#: Those of this process.
SPARE_FILES: Final = SpareFiles()
