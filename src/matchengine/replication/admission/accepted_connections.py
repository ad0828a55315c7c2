"""What the system knows about the connections that gRPC has accepted, and how to end one.

gRPC itself tells nothing of a connection.  On systems other than Linux there is nothing to see.
"""

from __future__ import annotations

import asyncio
import errno
import fcntl
import os
import resource
import socket
import struct
import termios
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple, Self
from urllib.parse import quote

#: Descriptors that are looked at before others have their turn: a look takes about ten microseconds.
_AT_ONCE: Final = 20
_HANDLES: Final = "/proc/self/fd"
#: Where ``struct tcp_info`` has the number of received bytes (``tcpi_bytes_received``, since Linux 4.1).
_RECEIVED: Final = struct.Struct("<Q")
_RECEIVED_AT: Final = 128
_INFO_BYTES: Final = _RECEIVED_AT + _RECEIVED.size
_UNREAD: Final = struct.Struct("=i")


class OpenConnection(NamedTuple):
    """A connection that was accepted: its file descriptor, the other end, and how many bytes came from there.

    ``unread`` of these have not been read yet.
    """

    handle: int
    peer: tuple[str, int]
    received: int
    unread: int = 0

    @property
    def name(self) -> str:
        """What gRPC calls the other end."""
        host, port = self.peer[0].removeprefix("::ffff:"), self.peer[1]
        return f"ipv6:%5B{quote(host, safe=':')}%5D:{port}" if ":" in host else f"ipv4:{host}:{port}"


class AcceptedConnections:
    """Those that were accepted at ``port``, which is bound already; to be used with ``with``."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._copy = _Copy()

    def __enter__(self) -> Self:
        self._copy.open()
        self._listeners = [handle for handle in self.handles() if self._change_listener(handle, lambda _: None)]
        return self

    def __exit__(self, *_: object) -> None:
        self._copy.close()

    @staticmethod
    def handles() -> Collection[int]:
        """The file descriptors of this process; none where or when the system does not tell."""
        if not hasattr(socket, "TCP_INFO"):  # of Linux; without it, nothing can be learned from a descriptor
            return ()
        try:
            return [int(name) for name in os.listdir(_HANDLES)]
        except OSError as error:
            if error.errno != errno.EMFILE:
                return ()
        # All are taken, so there is none for reading the directory.
        return range(resource.getrlimit(resource.RLIMIT_NOFILE)[0])

    @staticmethod
    def next_handle() -> int:
        """The file descriptor that the next connection gets, the lowest free one; the limit if none is free."""
        try:
            handle = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
        except OSError:
            return resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        os.close(handle)
        return handle

    def change_listeners(self, change: Callable[[socket.socket], object]) -> bool:
        """Call ``change`` for each socket that listens at the port; returns whether the system allowed it for any."""
        return sum(self._change_listener(handle, change) for handle in self._listeners) > 0

    def _change_listener(self, handle: int, change: Callable[[socket.socket], object]) -> bool:
        with self._copy.of(handle) as found:
            is_ours = found is not None and found.getsockname()[1] == self._port
            if found is not None and is_ours and found.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                change(found)
                return True
        return False

    async def among(self, handles: Collection[int]) -> list[OpenConnection]:
        """The connections among file descriptors."""
        found = []
        for number, handle in enumerate(handles):
            connection = self._look(handle)
            if connection is not None:
                found.append(connection)
            if number % _AT_ONCE == 0:
                await asyncio.sleep(0)
        return found

    def _look(self, handle: int) -> OpenConnection | None:
        with self._copy.of(handle) as found:
            if found is not None and found.getsockname()[1] == self._port:
                information = found.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _INFO_BYTES)
                (received,) = _RECEIVED.unpack_from(information, _RECEIVED_AT)
                (unread,) = _UNREAD.unpack(fcntl.ioctl(found, termios.FIONREAD, bytes(_UNREAD.size)))
                return OpenConnection(handle, found.getpeername()[:2], received, unread)
        return None

    def end(self, connection: OpenConnection) -> None:
        """End a connection, unless it is gone."""
        with self._copy.of(connection.handle) as found:
            if found is not None and found.getpeername()[:2] == connection.peer:
                found.shutdown(socket.SHUT_RDWR)


class _Copy:
    """A descriptor for one socket at a time.

    The socket's own may be closed at any moment, by a thread of gRPC, and then stand for something else.
    """

    def open(self) -> None:
        self._null = os.open(os.devnull, os.O_RDWR | os.O_CLOEXEC)
        self._handle = os.dup(self._null)

    def close(self) -> None:
        os.close(self._handle)
        os.close(self._null)

    @contextmanager
    def of(self, handle: int) -> Iterator[socket.socket | None]:
        """The TCP socket behind a descriptor; None for everything else.  An error of the system ends the block."""
        found = self._socket(handle)
        try:
            with suppress(OSError):
                yield found
        finally:
            if found is not None:
                found.detach()
            # A copy that stays would keep the connection open.
            os.dup2(self._null, self._handle, inheritable=False)

    def _socket(self, handle: int) -> socket.socket | None:
        try:
            os.dup2(handle, self._handle, inheritable=False)
            found = socket.socket(fileno=self._handle)
        except OSError:  # closed in the meantime, or no socket
            return None
        if found.family in (socket.AF_INET, socket.AF_INET6):
            return found
        found.detach()
        return None
