"""Sends the same bytes to many sockets without copying them for each.

Most of the cost of a large write is that the system takes memory for the bytes, and copies them there.  With
``sendfile``, all sockets refer to the same pages of a file in memory.

Rules of this file.  Sockets read these pages after the call has returned, so nothing in the file is ever overwritten.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import BinaryIO, Final, NamedTuple

#: Fewer bytes cost less to copy.
_LEAST_BYTES: Final = 32 * 1024


class _Stored(NamedTuple):
    data: memoryview
    offset: int


class SharedWrites:
    """The writes of one round, until :meth:`close`."""

    def __init__(self) -> None:
        #: By the identities of the frames, which are kept so that no others get the same.
        self._seen: dict[tuple[int, ...], list[bytes]] = {}
        self._stored: dict[tuple[int, ...], _Stored] = {}
        self._file: BinaryIO | None = None

    def send(self, frames: list[bytes], socket: int) -> bytes | memoryview:
        """Send frames that another socket has got as well, as far as there is room; returns what is left to send."""
        if sum(map(len, frames)) >= _LEAST_BYTES and hasattr(os, "memfd_create"):  # of Linux
            key = tuple(map(id, frames))
            if key in self._seen:
                # A full socket, or no file: the ordinary write that follows waits, or finds the connection broken.
                with suppress(OSError):
                    return self._send_stored(key, socket)
            else:
                self._seen[key] = frames
        return b"".join(frames)

    def _send_stored(self, key: tuple[int, ...], socket: int) -> memoryview:
        if self._file is None:
            self._file = os.fdopen(os.memfd_create("frames"), "wb")
        if key not in self._stored:
            data, offset = b"".join(self._seen[key]), self._file.tell()
            self._file.write(data)
            self._file.flush()
            self._stored[key] = _Stored(memoryview(data), offset)
        stored = self._stored[key]
        return stored.data[os.sendfile(socket, self._file.fileno(), stored.offset, len(stored.data)) :]

    def close(self) -> None:
        """End the round.  The system frees the pages when the last socket has sent them."""
        if self._file is not None:
            with suppress(OSError):  # what could not be written was not sent from here
                self._file.close()
