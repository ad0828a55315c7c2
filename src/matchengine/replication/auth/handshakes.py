"""TLS handshakes of the connections that a port has accepted: bounded in number and time.

asyncio tells a server of a connection when its handshake is complete.  One that never begins it would be counted
nowhere, and keep its file descriptor for a minute.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Callable
from typing import Final, cast

from matchengine.util import system

#: A handshake takes a few round trips.
HANDSHAKE_S: Final = 5.0


def host_of_peer(transport: asyncio.BaseTransport) -> str:
    """The host at the other end of a connection; ``""`` if the connection has ended before it was accepted."""
    peer = transport.get_extra_info("peername")
    return str(peer[0]) if peer else ""


class Handshakes:
    """Stands for ``make_protocol`` in ``create_server``, which then gets no TLS context.

    ``choose_context()`` has the TLS context of the next connection, which gets its protocol when its handshake is
    complete.  If there are more than ``most()`` handshakes, the oldest ones end: clients that are honest need theirs
    only for a moment.
    """

    def __init__(
        self,
        choose_context: Callable[[], ssl.SSLContext],
        make_protocol: Callable[[], asyncio.Protocol],
        most: Callable[[], int],
    ) -> None:
        self.choose_context = choose_context
        self.make_protocol = make_protocol
        self._most = most
        #: The oldest first.
        self._open: dict[_Handshake, None] = {}

    def __call__(self) -> asyncio.Protocol:
        """The protocol of a new connection."""
        return _Handshake(self)

    def add(self, handshake: _Handshake) -> None:
        """A client has connected."""
        self._open[handshake] = None
        self.end_surplus()

    def end_surplus(self) -> None:
        """End those that are too many."""
        while self._open and len(self._open) > self._most():
            oldest = next(iter(self._open))
            self.remove(oldest)
            oldest.drop()

    def remove(self, handshake: _Handshake) -> None:
        """A handshake has ended."""
        self._open.pop(handshake, None)


class _Handshake(asyncio.Protocol):
    """The first protocol of a connection, before anything is read.

    The server's own transport is of no use for TLS: uvloop's reads on before it can be paused.  So the
    connection continues with another transport.
    """

    def __init__(self, port: Handshakes) -> None:
        self._port = port
        self._has_begun = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        try:
            self._socket = system.take_socket(cast("asyncio.Transport", transport))
        except OSError:
            return  # there are too many open files
        self._task = asyncio.get_running_loop().create_task(self._run())
        self._task.add_done_callback(self._ended)
        self._port.add(self)

    async def _run(self) -> None:
        with contextlib.suppress(OSError):  # the client has gone, takes too long, or has no certificate of ours
            context = self._port.choose_context()
            self._has_begun = True
            await asyncio.get_running_loop().connect_accepted_socket(
                self._port.make_protocol, self._socket, ssl=context, ssl_handshake_timeout=HANDSHAKE_S
            )

    def _ended(self, _: asyncio.Task[None]) -> None:
        self._port.remove(self)
        if not self._has_begun:
            self._socket.close()

    def drop(self) -> None:
        """End the connection."""
        self._task.cancel()
