"""The protocol of WebSockets."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Any, Final

from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol
from websockets.frames import Frame, Opcode

from matchengine.gateways.web.shared_writes import SharedWrites

#: The extension of ASGI under which an application finds the protocol of its WebSocket.
OUTLET: Final = "matchengine.outlet"
#: A ping follows so many bytes.  Only its answer shows that a client reads: its system may take tens of megabytes.
_PING_AFTER_BYTES: Final = 512 * 1024
#: The same for all clients, so that it can be a part of the writes that they share.
_PING: Final = Frame(Opcode.PING, b"read").serialize(mask=False)


class SocketProtocol(WebSocketsSansIOProtocol):
    """Lets the application write finished frames.  By ASGI, each event would be framed and written for each client."""

    #: Called when a client that was behind can take more, and when the protocol itself has written to it.
    on_unsent_changed: Callable[[], None] | None = None
    _bytes_since_ping = 0
    _lacks_pong = False

    async def run_asgi(self) -> None:
        """Run the application."""
        self.scope["extensions"][OUTLET] = {"protocol": self}
        await super().run_asgi()

    def write(self, frames: list[bytes], shared: SharedWrites | None) -> None:
        """Send frames with one call of the system, unless the connection is ending.

        ``shared`` has the other writes of the round, if this is one of them.
        """
        transport = self.transport
        if self.close_sent or transport.is_closing():
            return
        self._bytes_since_ping += sum(map(len, frames))
        if self._bytes_since_ping >= _PING_AFTER_BYTES and not self.is_pong_overdue:
            frames, self._bytes_since_ping, self._lacks_pong = [*frames, _PING], 0, True
        # The socket itself can be used only if nothing waits before the frames.
        if shared is None or self._plain_socket is None or transport.get_write_buffer_size():
            # Not writelines: in some versions of Python 3.12 it never tells that a client is behind.
            transport.write(b"".join(frames))
        else:
            transport.write(shared.send(frames, self._plain_socket))

    @cached_property
    def _plain_socket(self) -> int | None:
        """The number of the socket; None if what is sent needs encryption."""
        return None if self.scheme == "wss" else self.transport.get_extra_info("socket").fileno()

    @property
    def is_pong_overdue(self) -> bool:
        """Whether the next ping is due, and the client has not answered the last one."""
        # Those of the server count as well: a client may answer only the later one of two.
        is_open = self._lacks_pong or self.pending_ping_payload is not None
        # While a request of the client waits, nothing is read, and its pong may have come.
        return is_open and not self.read_paused and self._bytes_since_ping >= _PING_AFTER_BYTES

    def handle_pong(self, event: Frame) -> None:
        """Take the answer to a ping."""
        was_overdue, self._lacks_pong = self.is_pong_overdue, False
        super().handle_pong(event)
        if was_overdue and not self.is_pong_overdue and self.on_unsent_changed is not None:
            self.on_unsent_changed()

    @property
    def unsent_bytes(self) -> int:
        """What was written, and is still in memory; 0 if that is so little that more may be written."""
        return 0 if self.writable.is_set() else self.transport.get_write_buffer_size()

    def resume_writing(self) -> None:
        """See :class:`asyncio.Protocol`."""
        super().resume_writing()
        if self.on_unsent_changed is not None:
            self.loop.call_soon(self.on_unsent_changed)

    def handle_ping(self) -> None:
        """Answer a ping.  The answer counts as waiting for the client, like all that it does not read."""
        if not self.transport.is_closing():
            super().handle_ping()
            if self.on_unsent_changed is not None:
                self.on_unsent_changed()

    def abort(self) -> None:
        """End the connection at once.  The client would read a closing frame only behind all that it left unread."""
        self.transport.abort()

    async def send(self, message: Any) -> None:
        """Send a message of ASGI; closing does not wait for a client that is behind."""
        if message["type"] == "websocket.close" and self.unsent_bytes:
            self.abort()
        else:
            await super().send(message)
