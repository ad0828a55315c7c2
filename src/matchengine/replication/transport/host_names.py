"""Caches the IP addresses of host names, as a fallback for DNS outages.

The name server may die with the leader's machine, just when clients need a connection to another node. gRPC keeps no
address from one channel to the next, so this process also resolves each name itself, and all its channels share the
result.
"""

import ipaddress
import socket
import threading
import time
from functools import cache
from typing import Final

from matchengine.util.addresses import parse_address

#: The name server counts as unreachable when a lookup has had no response for this long.
_SILENCE_S: Final = 1.0


class HostName:
    """The ``address`` of a node, in the form ``name:port``."""

    def __init__(self, address: str) -> None:
        self._address = address
        #: The last IP addresses of the name, in the form of gRPC's targets.
        self._remembered = ""
        self._has_timed_out = False
        self._thread: threading.Thread | None = None
        self._asked_s = 0.0

    @property
    def target(self) -> str:
        """The target for a new channel: the name, or its cached IP addresses while the name server is unreachable."""
        is_overdue = self._is_asking and time.monotonic() - self._asked_s >= _SILENCE_S
        is_server_away = self._has_timed_out or is_overdue
        return self._remembered if is_server_away and self._remembered else self._address

    @property
    def _is_asking(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    def look_up(self) -> None:
        """Begin a look-up, unless one is running."""
        if not self._is_asking:
            self._asked_s = time.monotonic()
            # A daemon thread, because a program waits at exit for the threads of the event loop's executor.
            self._thread = threading.Thread(target=self._ask, name="matchengine-look-up", daemon=True)
            self._thread.start()

    def _ask(self) -> None:
        host, port = parse_address(self._address)
        try:
            found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            # Only EAI_AGAIN means a DNS outage.  Other errors mean that the name is gone, so the cache must not be
            # used.
            self._has_timed_out = isinstance(error, socket.gaierror) and error.errno == socket.EAI_AGAIN
            return
        ipv4 = [f"{place[0]}:{port}" for family, *_, place in found if family == socket.AF_INET]
        ipv6 = [f"[{place[0]}]:{port}" for family, *_, place in found if family == socket.AF_INET6]
        self._remembered = "ipv4:" + ",".join(ipv4) if ipv4 else "ipv6:" + ",".join(ipv6)
        self._has_timed_out = False


@cache
def host_name_of(address: str) -> HostName | None:
    """The shared :class:`HostName` for ``host:port``; None for an IP address, a Unix socket or another target."""
    try:
        host = parse_address(address).host
    except ValueError:
        return None
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return HostName(address)
    return None
