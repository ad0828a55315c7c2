"""The sockets that gRPC has accepted, found among the file descriptors of the process: gRPC itself tells of none."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple, Self
from urllib.parse import quote

from matchengine.util import system

#: Descriptors that are examined in one turn of the event loop; each takes about ten microseconds.
_PER_TURN: Final = 20


class AcceptedSocket(NamedTuple):
    """A connection: its file descriptor, the other end, and how many bytes came from there."""

    descriptor: int
    peer: tuple[str, int]
    received: int

    @property
    def name(self) -> str:
        """What gRPC calls the other end."""
        host, port = self.peer[0].removeprefix("::ffff:"), self.peer[1]
        return f"ipv6:%5B{quote(host, safe=':')}%5D:{port}" if ":" in host else f"ipv4:{host}:{port}"


class AcceptedSockets:
    """Those that were accepted at ``port``; to be used with ``with``.

    A thread of gRPC may close a descriptor at any moment, after which it stands for something else.  So each is used
    through a copy, whose number is reserved for the time when none is free.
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
        """The connections among file descriptors."""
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
        """The socket of the port behind a descriptor; None for all else.  An error of the system ends the block."""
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
            # A copy that stayed would keep the connection open.
            os.dup2(self._null, self._copy, inheritable=False)
