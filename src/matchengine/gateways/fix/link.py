"""One TCP connection of a client."""

from __future__ import annotations

import asyncio
import logging
import time
from contextlib import nullcontext
from typing import TYPE_CHECKING, Final, Protocol, cast

from matchengine.gateways.fix.acceptor import FixConnection
from matchengine.replication.auth.contexts import expiry_in, identity_in
from matchengine.replication.auth.identity import AccessRole

if TYPE_CHECKING:
    from collections.abc import Collection

    from matchengine.gateways.fix.codec import Message
    from matchengine.gateways.fix.fix_client import FixClient
    from matchengine.gateways.fix.fix_session import FixSession
    from matchengine.replication.auth.expiry import CertificateExpiry

logger = logging.getLogger(__name__)

#: A client that leaves so much unread is disconnected; it can ask for it again.
_MOST_UNREAD: Final = 8 * 2**20
#: How long a client may take to read the last messages, in nanoseconds.
_CLOSING: Final = 5_000_000_000


class LinkHost(Protocol):
    """What a connection needs of the gateway."""

    @property
    def clients(self) -> Collection[str]:
        """The CompIDs of all clients."""
        ...

    def admit(self, link: FixLink) -> bool:
        """Take a new connection, unless there are too many."""
        ...

    def discard(self, link: FixLink) -> None:
        """Forget a connection that has ended."""
        ...

    def log_on(self, link: FixLink, logon: Message) -> None:
        """Claim the session of a client whose Logon has come, and then begin it."""
        ...

    def changed(self, client: FixClient) -> None:
        """Send what is new for a client at the end of this turn of the event loop."""
        ...


class FixLink(asyncio.Protocol):
    """Carries bytes between a connection and the client that has logged on there."""

    def __init__(self, host: LinkHost) -> None:
        self._host = host
        self._connection = FixConnection(host.clients, time.time_ns())
        self._client: FixClient | None = None
        self._transport: asyncio.Transport
        #: The name in the client's certificate if that is a trader's, or "".
        self.trader = ""
        self._expiry: CertificateExpiry | None = None
        self._is_paused = False
        self._is_logging_on = False
        #: When the connection began to end, or 0.
        self._closed = 0
        self._may_write = asyncio.Event()
        self._may_write.set()

    # --- asyncio.Protocol ----------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See :class:`asyncio.Protocol`."""
        self._transport = cast("asyncio.Transport", transport)
        certificate = transport.get_extra_info("peercert")
        if certificate is not None:
            identity, self._expiry = identity_in(certificate), expiry_in(certificate)
            if identity is not None and identity.role in (AccessRole.TRADER, AccessRole.ADMIN):
                self._connection.admit_only(identity.name)
                self.trader = identity.name if identity.role is AccessRole.TRADER else ""
            else:
                self._connection.admit_only("")  # no client has this name
        if not self._host.admit(self):
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        """See :class:`asyncio.Protocol`."""
        # After an error, messages that were counted, but not executed, must be asked for again.
        with self._client or nullcontext():
            messages = self._connection.receive(data, time.time_ns())
            if self._client is not None:
                self._take(self._client, messages)
            elif self._connection.comp_id:
                # Not at once, to notice a client that gives up meanwhile: its Logon is outdated by the next one.
                if self._is_logging_on or self._connection.has_more:
                    self._pause()
                if not self._is_logging_on:
                    self._is_logging_on = True
                    self._host.log_on(self, self._connection.logon)
        self._go_on()

    def _take(self, client: FixClient, messages: list[Message]) -> None:
        client.receive(messages)
        if client.is_busy:
            self._pause()

    def _pause(self) -> None:
        self._is_paused = True
        self._transport.pause_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        """See :class:`asyncio.Protocol`."""
        self._host.discard(self)
        if self._client is not None:
            self._client.log_off(self, f"connection lost: {exc or 'closed by the client'}")

    def pause_writing(self) -> None:
        """See :class:`asyncio.Protocol`."""
        self._may_write.clear()

    def resume_writing(self) -> None:
        """See :class:`asyncio.Protocol`."""
        self._may_write.set()

    # --- the gateway's side --------------------------------------------------------------------

    def begin(self, client: FixClient, session: FixSession) -> None:
        """Log the client on, whose session is this gateway's now."""
        if self._transport.is_closing():
            return
        messages = self._connection.begin(session, time.time_ns())
        if self._connection.session is not None:
            self._client = client
            client.log_on(self)
            self._take(client, messages)
        self._go_on()

    def refuse(self, reason: str, logout: bytes) -> None:
        """End the connection of a client that cannot log on, with these last bytes."""
        self.write(logout)
        self._connection.refuse(reason)
        self._go_on()

    def tick(self, expired: CertificateExpiry | None = None) -> None:
        """Do what is due; ``expired`` is the certificate of the gateway, if it has."""
        now = time.time_ns()
        if self._closed and now - self._closed >= _CLOSING:
            self._transport.abort()
            return
        with self._client or nullcontext():
            if self.is_open and self._expiry and (expired or self._expiry.has_passed):
                self._end(str(expired or self._expiry), now)
            self._connection.tick(now, is_reading=not self._is_paused)
        self._go_on()

    def _end(self, reason: str, now: int) -> None:
        if self._connection.session is None:
            self._connection.refuse(reason)
        else:
            self._connection.session.log_out(reason, now)

    def _go_on(self) -> None:
        """Send what there is, or end a connection that has no session."""
        if self._client is not None and (session := self._connection.session) is not None:
            if session.output or self._is_paused or not session.is_connected:
                self._host.changed(self._client)
        elif self._connection.reason and not self._closed:
            host, *_ = self._transport.get_extra_info("peername") or ("an unknown address",)
            logger.info(
                "connection from %(host)s refused: %(reason)s", {"host": host, "reason": self._connection.reason}
            )
            self.close()

    @property
    def is_open(self) -> bool:
        """Whether neither side has ended the connection."""
        return not self._transport.is_closing()

    def write(self, data: bytes) -> None:
        """Send bytes; a client that does not read them is disconnected."""
        if self._transport.is_closing():
            return  # uvloop would raise an error
        self._transport.write(data)
        if self._transport.get_write_buffer_size() > _MOST_UNREAD:
            self._transport.abort()

    @property
    def is_behind(self) -> bool:
        """Whether the client has so much to read that it should get no more reports."""
        # The rest is for what it asks for: the last 10,000 messages take about half of it.
        return self._transport.get_write_buffer_size() > _MOST_UNREAD // 4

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
