"""Limits that keep one client, and all clients without a key, from taking the whole gateway.

Rules of this file.  A client is an account if its signature is right, and otherwise an address.  A request that is
refused here has had no effect.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import lru_cache
from ipaddress import ip_network
from typing import Final, NamedTuple

from matchengine.gateways.web.api_errors import ApiError
from matchengine.replication.admission.quotas import ClientRate

#: A client may use the weight of so many seconds at once.
_BURST_S: Final = 10.0
#: One client has at most one of so many places for requests.
CLIENT_SHARE: Final = 8


class WebLimits(NamedTuple):
    """The weight of a client's requests in a second (0: any), requests in flight, and connections of an address."""

    max_client_weight: int = 200
    max_requests: int = 512
    max_client_connections: int = 300


DEFAULT_LIMITS: Final = WebLimits()


@lru_cache(maxsize=4096)
def client_at(peer: tuple[str, int] | None) -> str:
    """The client at a host and a port.  With IPv6 it is the network, in which a machine can take any address."""
    host = peer[0] if peer else "an unknown address"
    return str(ip_network((host.partition("%")[0], 64), strict=False)) if ":" in host else host


class RequestLimiter:
    """Admits the requests of a gateway; its methods raise ApiError -1003 beyond the ``limits``."""

    def __init__(self, limits: WebLimits, clock: Callable[[], float] = time.monotonic) -> None:
        self._limits = limits
        self._rate = ClientRate(limits.max_client_weight, clock, _BURST_S)
        self._in_flight = Counter[str]()

    async def charge(self, client: str, weight: int) -> None:
        """Count work for a client; one that is a little ahead of its rate waits."""
        wait_s = self._rate.take(client, weight)
        if wait_s is None:
            limit = f"{self._limits.max_client_weight} request weight per 1 SECOND"
            raise ApiError(-1003, f"Too much request weight used; current limit is {limit}.", 429)
        if wait_s:
            await asyncio.sleep(wait_s)

    @asynccontextmanager
    async def admitted(self, client: str, weight: int, *, is_signed: bool = False) -> AsyncIterator[None]:
        """Charge a request, and count it as in flight during the block."""
        await self.charge(client, weight)
        most = self._limits.max_requests
        groups = {client: most // CLIENT_SHARE, "all clients": most}
        if not is_signed:
            groups["clients without a key"] = most // 2
        for group, limit in groups.items():
            if self._in_flight[group] >= limit:
                raise ApiError(-1003, f"Too many requests queued; current limit is {limit} for {group}.", 429)
        places = Counter(groups.keys())
        self._in_flight += places
        try:
            yield
        finally:
            self._in_flight -= places
