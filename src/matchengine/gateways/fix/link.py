"""One TCP connection of a client."""

import asyncio
import logging
import time
from contextlib import nullcontext
from typing import TYPE_CHECKING, Final, Protocol, cast

from matchengine.gateways.fix.acceptor import FixConnection
from matchengine.gateways.fix.client_connection import ClientLink
from matchengine.replication.auth.contexts import expiry_in, identity_in, possible_signers, trusted_by
from matchengine.replication.auth.identity import AccessRole

if TYPE_CHECKING:
    from matchengine.gateways.fix.codec import Message
    from matchengine.gateways.fix.fix_client import FixClient
    from matchengine.gateways.fix.fix_session import FixSession
    from matchengine.replication.auth.directory import TlsDirectory
    from matchengine.replication.auth.expiry import CertificateExpiry

logger = logging.getLogger(__name__)

#: How long a client may take to read the last messages, in nanoseconds.
_CLOSING: Final = 5_000_000_000


class LinkHost(Protocol):
    """What a connection needs of the gateway."""

    #: All clients, by their CompIDs.
    clients: dict[str, FixClient]
    #: The open connections, which add and remove themselves.
    links: set[FixLink]

    def free_links(self) -> int:
        """How many more connections may be open."""
        ...

    def log_on(self, link: FixLink, logon: Message) -> None:
        """Claim the session of a client whose Logon has come, and then begin it."""
        ...


class FixLink(ClientLink):
    """Carries bytes between a connection and the client that has logged on there."""

    def __init__(self, host: LinkHost) -> None:
        super().__init__()
        self._host = host
        self._began = time.time_ns()
        self._connection: FixConnection
        self._client: FixClient | None = None
        #: The name in the client's certificate if that is a trader's, or "".
        self.trader = ""
        self._expiry: CertificateExpiry | None = None
        self._signers = frozenset[bytes]()
        self._is_logging_on = False

    # --- asyncio.Protocol ----------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See :class:`asyncio.Protocol`."""
        self._transport = cast("asyncio.Transport", transport)
        names = [*self._host.clients]
        if (certificate := transport.get_extra_info("peercert")) is not None:
            identity, self._expiry = identity_in(certificate), expiry_in(certificate)
            self._signers = possible_signers(transport.get_extra_info("ssl_object"))
            if identity is not None and identity.role in (AccessRole.TRADER, AccessRole.ADMIN):
                names = [name for name in names if name == identity.name]
                self.trader = identity.name if identity.role is AccessRole.TRADER else ""
            else:
                names = []
        self._connection = FixConnection(names, self._began)
        if self._host.free_links() > 0:
            self._host.links.add(self)
        else:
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
                if self._is_logging_on or len(self._connection.waiting) > 1:
                    self._pause()
                if not self._is_logging_on:
                    self._is_logging_on = True
                    self._host.log_on(self, self._connection.waiting[0])
        self._go_on()

    def _take(self, client: FixClient, messages: list[Message]) -> None:
        client.receive(messages)
        if client.is_busy:
            self._pause()

    def connection_lost(self, exc: Exception | None) -> None:
        """See :class:`asyncio.Protocol`."""
        self._host.links.discard(self)
        if self._client is not None:
            self._client.log_off(self, f"connection lost: {self._drop_reason or exc or 'closed by the client'}")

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
        self._connection.end(reason, time.time_ns())
        self._go_on()

    def tick(self, tls: TlsDirectory | None = None) -> None:
        """Do what is due; ``tls`` has the gateway's certificate, and the authorities that it trusts."""
        now = time.time_ns()
        if self._closed and now - self._closed >= _CLOSING:
            self._transport.abort()
            return
        with self._client or nullcontext():
            if self.is_open and tls is not None and (fault := self._certificate_fault(tls)):
                self._connection.end(fault, now)
            self._connection.tick(now, is_reading=not self._is_paused)
        self._go_on()

    def _certificate_fault(self, tls: TlsDirectory) -> str:
        """Why the handshake no longer counts, or ``""``.  TLS checks certificates only when a connection begins."""
        if own := tls.expired():
            return str(own)
        if self._expiry and self._expiry.has_passed:
            return str(self._expiry)
        if not self._signers <= trusted_by(tls.current.server_context):
            return "a certificate authority was retired; log on again with a certificate of the present one"
        return ""

    def _go_on(self) -> None:
        """Send what there is, or end a connection that has no session."""
        if self._client is not None and (session := self._connection.session) is not None:
            if session.output or self._is_paused or not session.is_connected:
                self._client.on_change()
        elif self._connection.reason and not self._closed:
            host, *_ = self._transport.get_extra_info("peername") or ("an unknown address",)
            logger.info(
                "connection from %(host)s refused: %(reason)s", {"host": host, "reason": self._connection.reason}
            )
            self.close()
