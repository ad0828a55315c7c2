"""Finds the sockets that gRPC has accepted by scanning the process's file descriptors; gRPC does not expose them."""

import asyncio
import os
import socket
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple, Self
from urllib.parse import quote

from matchengine.util import system

#: How many descriptors are examined in one turn of the event loop; each takes about ten microseconds.
_PER_TURN: Final = 20


class AcceptedSocket(NamedTuple):
    """An accepted connection: its file descriptor, the peer's address, and the number of bytes received."""

    descriptor: int
    peer: tuple[str, int]
    received: int

    @property
    def name(self) -> str:
        """The peer's name in gRPC's notation."""
        host, port = self.peer[0].removeprefix("::ffff:"), self.peer[1]
        return f"ipv6:%5B{quote(host, safe=':')}%5D:{port}" if ":" in host else f"ipv4:{host}:{port}"


class AcceptedSockets:
    """A context manager that finds and closes the connections accepted on ``port``.

    A gRPC thread may close a descriptor at any moment, and its number may then be reused.  So each descriptor is
    inspected through a duplicate.  The duplicate's number is reserved in advance, so that this works even when the
    process has run out of descriptors.
    """

    def __init__(self, port: int) -> None:
        self._port = port

    def __enter__(self) -> Self:
        self._null = os.open(os.devnull, os.O_RDWR)
        self._copy = os.dup(self._null)
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._copy)
        os.close(self._null)

    async def among(self, candidates: Collection[int]) -> list[AcceptedSocket]:
        """The port's connections among the file descriptors in ``candidates``."""
        accepted = []
        for number, descriptor in enumerate(candidates):
            with self._socket_at(descriptor) as found:
                if found is not None:
                    received = system.received_bytes(found)
                    accepted.append(AcceptedSocket(descriptor, found.getpeername()[:2], received))
            if number % _PER_TURN == 0:
                await asyncio.sleep(0)
        return accepted

    def end(self, connection: AcceptedSocket) -> None:
        """End a connection, unless it is gone."""
        with self._socket_at(connection.descriptor) as found:
            if found is not None and found.getpeername()[:2] == connection.peer:
                found.shutdown(socket.SHUT_RDWR)

    @contextmanager
    def _socket_at(self, descriptor: int) -> Iterator[socket.socket | None]:
        """Yield the descriptor's socket if it belongs to the port, else None.  An OSError silently ends the block."""
        found, is_of_port = None, False
        with suppress(OSError):  # closed in the meantime, or no socket
            os.dup2(descriptor, self._copy, inheritable=False)
            found = socket.socket(fileno=self._copy)
            is_of_port = found.family in (socket.AF_INET, socket.AF_INET6) and found.getsockname()[1] == self._port
        try:
            with suppress(OSError):
                yield found if is_of_port else None
        finally:
            if found is not None:
                found.detach()
            # Drop the duplicate, which would otherwise keep the connection open.
            os.dup2(self._null, self._copy, inheritable=False)
