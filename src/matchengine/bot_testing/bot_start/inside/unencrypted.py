"""Stand-ins for the two kinds of TLS connections in ``ssl``, which pass their bytes on unchanged."""

from __future__ import annotations

import socket
from functools import cache
from importlib import import_module
from typing import Any


class _Handshake:
    """What libraries ask about a TLS connection.  Some check the name in the certificate themselves."""

    __slots__ = ()
    server_hostname: str
    server_side = False

    def do_handshake(self) -> None:
        """Do nothing."""

    def getpeercert(self, binary_form: bool = False) -> Any:
        return b"" if binary_form else {"subjectAltName": (("DNS", self.server_hostname),)}

    def version(self) -> str:
        return "TLSv1.3"

    def cipher(self) -> tuple[str, str, int]:
        return ("none", self.version(), 0)

    def _nothing(self, *_: object) -> None:
        """Without a protocol from ALPN, clients speak HTTP/1.1."""

    compression = get_channel_binding = selected_alpn_protocol = shared_ciphers = _nothing

    def pending(self) -> int:
        return 0


class _SocketMethods(_Handshake):
    """What ``ssl.SSLSocket`` has beyond a socket."""

    __slots__ = ()

    def read(self: Any, size: int = 1024) -> Any:
        return self.recv(size)

    def write(self: Any, data: bytes) -> Any:
        return self.send(data)

    def unwrap(self) -> Any:
        return self


def unencrypted_socket(connection: socket.socket, host: str) -> socket.socket:
    """The same socket, which now also has the methods of ``ssl.SSLSocket``."""
    kind: type = type(connection)
    connection.__class__ = _class_for(kind, host)
    return connection


@cache
def _class_for(kind: Any, host: str) -> Any:
    """A socket has no room for attributes, so the host is in its class."""
    return type("UnencryptedSocket", (kind, _SocketMethods), {"__slots__": (), "server_hostname": host})


class UnencryptedObject(_Handshake):
    """Takes the place of ``ssl.SSLObject``, with which event loops speak TLS through two buffers."""

    def __init__(self, incoming: Any, outgoing: Any, host: str) -> None:
        self._incoming = incoming
        self._outgoing = outgoing
        self.server_hostname = host

    def read(self, size: int = 1024, buffer: Any = None) -> Any:
        """See ``ssl.SSLObject``."""
        if not self._incoming.pending and not self._incoming.eof:
            ssl = import_module("ssl")
            raise ssl.SSLWantReadError(ssl.SSL_ERROR_WANT_READ, "no bytes have arrived")
        if buffer is None:
            return self._incoming.read(size)
        data = self._incoming.read(min(size, len(buffer)))
        buffer[: len(data)] = data
        return len(data)

    def write(self, data: bytes) -> Any:
        """See ``ssl.SSLObject``."""
        return self._outgoing.write(data)

    def unwrap(self) -> None:
        """Do nothing."""
