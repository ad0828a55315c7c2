"""Keeps new connections of a host away from gRPC for a while.

The system drops them, which costs the node nothing.  Connections that are open already go on.

The means is a key for signed TCP segments (RFC 2385) on the listening socket: a host that has one there must sign, and
the key is random.  A socket filter would do as well, but newer kernels allow none on TCP sockets without privileges.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import socket
import struct
from operator import methodcaller
from typing import Final

from matchengine.runtime.accepted_connections import AcceptedConnections

logger = logging.getLogger(__name__)

#: Linux's option, and its ``struct tcp_md5sig``: the address, and the key with its length.  An empty key removes one.
_TCP_MD5SIG: Final = 14
_SIGNATURE: Final = struct.Struct("=128s2xH4x80s")
_KEY_BYTES: Final = 16
#: The system searches the keys one by one for each new connection.
_MOST_HOSTS: Final = 256


class HeldHosts:
    """The hosts from which the listening sockets of ``accepted`` take no connection."""

    def __init__(self, accepted: AcceptedConnections) -> None:
        self._accepted = accepted
        self._releases: dict[str, asyncio.TimerHandle] = {}

    def hold(self, host: str, seconds: float, reason: str) -> None:
        """Take no new connection of ``host`` for at least this time; does nothing where the system cannot do that."""
        loop = asyncio.get_running_loop()
        until = loop.time() + seconds
        if host in self._releases:
            until = max(until, self._releases[host].when())
            self._releases[host].cancel()
        elif len(self._releases) < _MOST_HOSTS and self._set_key(host, secrets.token_bytes(_KEY_BYTES)):
            text = "takes no new connections of %(host)s for a while: %(reason)s"
            logger.warning(text, {"host": host, "reason": reason})
        else:
            return
        self._releases[host] = loop.call_at(until, self._release, host)

    def close(self) -> None:
        """Release all hosts."""
        for host in tuple(self._releases):
            self._release(host)

    def _release(self, host: str) -> None:
        self._releases.pop(host).cancel()
        self._set_key(host, b"")

    def _set_key(self, host: str, key: bytes) -> bool:
        signature = _SIGNATURE.pack(_socket_address(host), len(key), key)
        return self._accepted.change_listeners(methodcaller("setsockopt", socket.IPPROTO_TCP, _TCP_MD5SIG, signature))


def _socket_address(host: str) -> bytes:
    """``struct sockaddr_in`` or ``sockaddr_in6``, without a port."""
    if ":" in host:
        return struct.pack("=H6x16s", socket.AF_INET6, socket.inet_pton(socket.AF_INET6, host.partition("%")[0]))
    return struct.pack("=H2x4s", socket.AF_INET, socket.inet_aton(host))
