"""What a client of the gateway does with its connection."""

import asyncio
import time
from typing import Final

#: A client that leaves so much unread is disconnected; it can ask for it again.
_MAX_UNREAD: Final = 8 * 2**20


class ClientLink(asyncio.Protocol):
    """Carries messages to the client, and slows down whichever side is faster than the other."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport
        self._is_paused = False
        #: When the connection began to end, or 0.
        self._closed = 0
        #: Why this side has dropped the connection, or ``""``.
        self._drop_reason = ""
        self._may_write = asyncio.Event()
        self._may_write.set()

    def pause_writing(self) -> None:
        """See :class:`asyncio.Protocol`."""
        self._may_write.clear()

    def resume_writing(self) -> None:
        """See :class:`asyncio.Protocol`."""
        self._may_write.set()

    def _pause(self) -> None:
        self._is_paused = True
        self._transport.pause_reading()

    @property
    def is_open(self) -> bool:
        """Whether neither side has ended the connection."""
        return not self._transport.is_closing()

    def write(self, data: bytes) -> None:
        """Send bytes; a client that does not read them is disconnected."""
        if self._transport.is_closing():
            return  # uvloop would raise an error
        self._transport.write(data)
        if self._transport.get_write_buffer_size() > _MAX_UNREAD:
            self._drop_reason = f"the client has left more than {_MAX_UNREAD} bytes unread"
            self._transport.abort()

    @property
    def is_behind(self) -> bool:
        """Whether the client has so much to read that it should get no more reports."""
        # The rest is for what it asks for: the last 10,000 messages take about half of it.
        return self._transport.get_write_buffer_size() > _MAX_UNREAD // 4

    async def until_read(self) -> None:
        """Return when the client has read most of what was sent."""
        await self._may_write.wait()

    def read_on(self) -> None:
        """Read again, if that was paused."""
        if self._is_paused and not self._transport.is_closing():
            self._is_paused = False
            self._transport.resume_reading()

    def close(self) -> None:
        """End the connection when everything is sent, or soon if the client does not read."""
        self._closed = self._closed or time.time_ns()
        self._transport.close()

    def abort(self) -> None:
        """End the connection at once."""
        self._transport.abort()
