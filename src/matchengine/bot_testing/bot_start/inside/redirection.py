"""Leads every connection to Binance's hosts to the venue, whichever library makes it.

Rules of this file.  A redirected host resolves to a mark, an address that stands for its server, and a connection to
that mark gets the server's real address.  Two steps, because some libraries take only the address from a lookup, and
keep their own port.  Marks are loopback addresses, so a connection that escapes the second step stays on this computer.
"""

from __future__ import annotations

import os
import socket
from typing import Any

from .allowed_hosts import AllowedHosts
from .destinations import MESSAGES_MARK, VENUE_MARK, is_binance, messenger_at
from .hooks import Original, after_import, wrap
from .root_certificates import DeferredCertificates
from .settings import BotSettings
from .unencrypted import UnencryptedObject, unencrypted_socket


class Redirection:
    """It also leads the hosts of chat services to the server for messages, unless they are allowed."""

    def __init__(self, settings: BotSettings, allowed: AllowedHosts) -> None:
        self._allowed = allowed
        is_ipv6 = ":" in settings.venue_host
        self._venue_mark = f"::ffff:{VENUE_MARK}" if is_ipv6 else VENUE_MARK
        self._servers = {
            self._venue_mark: (settings.venue_host, settings.venue_port),
            MESSAGES_MARK: ("127.0.0.1", settings.message_port),
        }

    def install(self) -> None:
        """Redirect the rest of the process."""
        for name in ("getaddrinfo", "gethostbyname", "gethostbyname_ex"):
            wrap(socket, name, self._look_up)
        for name in ("connect", "connect_ex"):
            wrap(socket.socket, name, self._connect)
        after_import("ssl", self._redirect_ssl)
        # truststore has a context of its own, which asks the system to verify the certificate.
        for module in ("truststore", "pip._vendor.truststore"):
            after_import(module, self._redirect_tls)
        after_import("asyncio", self._redirect_proactor)
        after_import("urllib3.contrib.pyopenssl", _keep_ssl)
        after_import("pycares", self._redirect_resolver)

    def _mark_of(self, host: object) -> str:
        """The mark for a host; ``""`` if it is not redirected."""
        name = _name_in(host)
        if is_binance(name):
            return self._venue_mark
        takes_messages = messenger_at(name) and name not in self._allowed
        return MESSAGES_MARK if takes_messages else ""

    def _in_place_of(self, host: Any) -> Any:
        """The mark of a redirected host, the address of an allowed one, and otherwise the host itself."""
        if _name_in(host) in self._allowed:
            return self._allowed.look_up(_name_in(host))
        return self._mark_of(host) or host

    def _server_at(self, address: Any) -> Any:
        if not isinstance(address, tuple):
            return address
        host = self._in_place_of(address[0])
        return self._servers.get(host, (host, *address[1:]))

    def _look_up(self, look_up: Original, host: Any, *arguments: Any, **options: Any) -> Any:
        return look_up(self._in_place_of(host), *arguments, **options)

    def _connect(self, connect: Original, connection: socket.socket, address: Any) -> Any:
        return connect(connection, self._server_at(address))

    def _redirect_proactor(self, asyncio: Any) -> None:
        """The event loop of Windows does not call the methods of sockets."""

        def connect(original: Original, proactor: Any, connection: socket.socket, address: Any) -> Any:
            return original(proactor, connection, self._server_at(address))

        wrap(getattr(asyncio, "IocpProactor", None), "connect", connect)

    def _redirect_resolver(self, pycares: Any) -> None:
        """With this library, which ccxt installs, aiohttp looks up names in C."""

        def look_up(original: Original, channel: Any, *arguments: Any, **options: Any) -> Any:
            if arguments:
                return original(channel, self._in_place_of(arguments[0]), *arguments[1:], **options)
            return original(channel, **{name: self._in_place_of(value) for name, value in options.items()})

        for name in ("getaddrinfo", "gethostbyname"):
            wrap(pycares.Channel, name, look_up)

    def _redirect_ssl(self, ssl: Any) -> None:
        # First, so that a redirected connection does not get as far as the loading.
        DeferredCertificates(ssl).install()
        self._redirect_tls(ssl)

    def _redirect_tls(self, ssl: Any) -> None:
        """No server here could show Binance's certificate, so these connections go without TLS."""

        def wrap_socket(original: Original, context: Any, sock: socket.socket, *arguments: Any, **options: Any) -> Any:
            host = options.get("server_hostname")
            if self._mark_of(host) or self._is_redirected(sock):
                return unencrypted_socket(sock, os.fsdecode(host or ""))
            return original(context, sock, *arguments, **options)

        def wrap_bio(
            original: Original,
            context: Any,
            incoming: Any,
            outgoing: Any,
            server_side: bool = False,
            server_hostname: Any = None,
            session: Any = None,
        ) -> Any:
            if self._mark_of(server_hostname):
                return UnencryptedObject(incoming, outgoing, os.fsdecode(server_hostname))
            return original(context, incoming, outgoing, server_side, server_hostname, session)

        wrap(ssl.SSLContext, "wrap_socket", wrap_socket)
        wrap(ssl.SSLContext, "wrap_bio", wrap_bio)

    def _is_redirected(self, connection: socket.socket) -> bool:
        try:
            return connection.getpeername()[:2] in self._servers.values()
        except OSError:
            return False


def _name_in(host: object) -> str:
    return os.fsdecode(host) if isinstance(host, (str, bytes)) else ""


def _keep_ssl(pyopenssl: Any) -> None:
    """Older versions of requests make urllib3 speak TLS through pyOpenSSL, where it could not be left out."""
    pyopenssl.inject_into_urllib3 = lambda: None
