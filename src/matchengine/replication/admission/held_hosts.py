"""Keeps new connections of a host away from a port for a while.

The system drops them, which costs the node nothing.  Connections that are open already go on.

The means is a key for signed TCP segments (RFC 2385) on the listening socket: a host that has one there must sign, and
the key is random.  A socket filter would do as well, but newer kernels allow none on TCP sockets without privileges.

Rules of this file.  The host of a peer is never kept out, even if a client floods the node from there.  An election
needs new connections.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import secrets
import socket
import struct
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from operator import methodcaller
from typing import Final

from matchengine.replication.admission.accepted_connections import AcceptedConnections

logger = logging.getLogger(__name__)

#: Linux's option, and its ``struct tcp_md5sig``: the address, and the key with its length.  An empty key removes one.
_TCP_MD5SIG: Final = 14
_SIGNATURE: Final = struct.Struct("=128s2xH4x80s")
_KEY_BYTES: Final = 16
#: The system searches the keys one by one for each new connection.
_MOST_HOSTS: Final = 256
#: For how long a host is held that was reported, in seconds.
_FLOOD_S: Final = 10.0
#: The hosts of peers are looked up at most so often, in seconds, and only during floods.
_LOOK_UP_S: Final = 2.0


class HeldHosts:
    """The hosts from which the listening sockets of ``accepted`` take no connection."""

    def __init__(self, accepted: AcceptedConnections) -> None:
        self._accepted = accepted
        self._releases: dict[str, asyncio.TimerHandle] = {}
        self._of_peers: set[str] = set()
        self._was_asked = asyncio.Event()

    def hold(self, host: str, seconds: float, reason: str) -> None:
        """Take no new connection of ``host`` for at least this time; does nothing where the system cannot do that."""
        self._was_asked.set()
        if self._is_of_peer(host):
            return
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

    async def hold_reported(self, next_flood: Callable[[], Awaitable[str]]) -> None:
        """Hold each host that ``next_flood()`` names, until this is cancelled."""
        while True:
            self.hold(await next_flood(), _FLOOD_S, "too many of them have ended without a request")

    async def spare(self, peers: Callable[[], Awaitable[Iterable[str]]]) -> None:
        """Let in the hosts of the addresses that ``peers()`` returns, until this is cancelled."""
        while True:
            await self._was_asked.wait()
            self._was_asked.clear()
            found = await asyncio.gather(*map(_sources, await peers()))
            self._of_peers = {host for hosts in found for host in hosts}
            for host in tuple(filter(self._is_of_peer, self._releases)):
                self._release(host)
                logger.warning("takes new connections of %(host)s again: a peer is there", {"host": host})
            await asyncio.sleep(_LOOK_UP_S)

    def _is_of_peer(self, host: str) -> bool:
        return host.removeprefix("::ffff:") in self._of_peers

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


async def _sources(address: str) -> set[str]:
    """The hosts from which the node at ``host:port`` may connect; none if its name is unknown."""
    name, hosts = address.rpartition(":")[0].strip("[]"), set[str]()
    with suppress(OSError, UnicodeError):
        hosts = {str(found[4][0]) for found in await asyncio.get_running_loop().getaddrinfo(name, None)}
    if any(ipaddress.ip_address(host).is_loopback for host in hosts):
        hosts |= {"127.0.0.1", "::1"}  # the system connects from these, wherever the node listens
    return hosts


def _socket_address(host: str) -> bytes:
    """``struct sockaddr_in`` or ``sockaddr_in6``, without a port."""
    if ":" in host:
        return struct.pack("=H6x16s", socket.AF_INET6, socket.inet_pton(socket.AF_INET6, host.partition("%")[0]))
    return struct.pack("=H2x4s", socket.AF_INET, socket.inet_aton(host))
