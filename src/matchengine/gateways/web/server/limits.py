"""Limits that keep one client, and all clients without a key, from taking the whole gateway.

Rules of this file.  A client is an account if its signature is right, and otherwise an address.  A request that is
refused here has had no effect.  Weight is counted as at Binance, for each minute of the clock, so that a client which
keeps to the announced limit is never refused for its weight.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager
from ipaddress import ip_network
from math import ceil
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.numbers import milliseconds

MINUTE_S: Final = 60
#: Of all clients together; further ones are answered with status 503.
MAX_CONNECTIONS: Final = 3000
#: One client may use at most one in this many places for requests.
CLIENT_SHARE: Final = 8
#: Large reads of one client that the gateway works on: a node prepares one while the gateway encodes the other.
_LARGE_AT_ONCE: Final = 2


class WebLimits(NamedTuple):
    """A client's mean request weight per second (0: any), requests in flight, and connections of an address."""

    max_client_weight: int = 200
    max_requests: int = 512
    #: A page holds up to 10, so there is room for sixty pages and their bots behind one router.
    max_client_connections: int = 900


DEFAULT_LIMITS: Final = WebLimits()


def client_at(peer: tuple[str, int] | None) -> str:
    """The client at a host and a port.  With IPv6 it is the network, in which a machine can take any address."""
    host = peer[0] if peer else "an unknown address"
    return str(ip_network((host.partition("%")[0], 64), strict=False)) if ":" in host else host


def too_many(code: int, text: str, wait_ms: int = 1000, *, detail: str = "") -> ApiError:
    """The error for a request beyond a limit, which has had no effect; ``retryAfter`` is the time to try again."""
    now_ms = milliseconds(time.time_ns())
    return ApiError(code, text, 429, {"serverTime": now_ms, "retryAfter": now_ms + wait_ms}, detail=detail)


def weight_row(limit: int) -> dict[str, Any]:
    """A limit of weight in a minute, as a row of ``rateLimits``."""
    return {"rateLimitType": "REQUEST_WEIGHT", "interval": "MINUTE", "intervalNum": 1, "limit": limit}


class IntervalCounts:
    """A count for each client, which begins at 0 in each interval of ``length_s`` seconds of the clock."""

    def __init__(self, length_s: int, clock: Callable[[], float] = time.time) -> None:
        self._length_s = length_s
        self._clock = clock
        self._interval = 0.0
        self._counts = Counter[Hashable]()

    def present(self) -> Counter[Hashable]:
        """The counts of the present interval, to read or to add to."""
        if self._interval != (interval := self._clock() // self._length_s):
            self._interval = interval
            self._counts = Counter()
        return self._counts

    def left_ms(self) -> int:
        """How long the interval of the last counts goes on."""
        return max(ceil(((self._interval + 1) * self._length_s - self._clock()) * 1000), 1)


class OrderLimit(NamedTuple):
    """At most ``limit`` orders of an account in each ``number`` times the ``interval``."""

    number: int
    interval: str
    limit: int
    counts: IntervalCounts

    def row(self, account: int | None) -> dict[str, Any]:
        """The limit as Binance announces it, with what an ``account`` has used of it."""
        row = {"rateLimitType": "ORDERS", "interval": self.interval, "intervalNum": self.number, "limit": self.limit}
        return row if account is None else row | {"count": self.counts.present()[account]}


def excess_orders(limits: Sequence[OrderLimit], account: int, new_orders: int) -> ApiError | None:
    """The error if an account may not place this many orders now.  The longest interval is the last of the limits."""
    for each in reversed(limits):
        if each.counts.present()[account] + new_orders > each.limit:
            text = f"Too many new orders; current limit is {each.limit} orders per {each.number} {each.interval}."
            return too_many(-1015, text, each.counts.left_ms())
    return None


class RequestLimiter:
    """Admits the requests of a gateway; its methods raise ApiError -1003 beyond the ``limits``."""

    def __init__(self, limits: WebLimits, clock: Callable[[], float] = time.time) -> None:
        self._limits = limits
        self._max_weight = limits.max_client_weight * MINUTE_S
        self._weights = IntervalCounts(MINUTE_S, clock)
        self._in_flight: dict[str, int] = {}
        self._all_in_flight = 0
        self._unsigned_in_flight = 0
        self._large_reads = WeakValueDictionary[str, asyncio.Semaphore]()

    @property
    def in_flight(self) -> int:
        """The admitted requests of all clients that have no response yet."""
        return self._all_in_flight

    def large_reads(self, client: str) -> asyncio.Semaphore:
        """The places for a client's large reads.  They are forgotten when no request holds or awaits one."""
        return self._large_reads.setdefault(client, asyncio.Semaphore(_LARGE_AT_ONCE))

    def used_weight(self, client: str) -> int:
        """The weight of a client's requests in this minute."""
        return self._weights.present()[client]

    def rate_limits(self, client: str = "") -> list[dict[str, Any]]:
        """The limit of weight as Binance announces it, with what ``client`` has used of it."""
        used = {"count": self.used_weight(client)} if client else {}
        return [weight_row(self._max_weight) | used] if self._max_weight else []

    def charge(self, client: str, weight: int, *, in_place_of: int = 0) -> None:
        """Count work for a client, which may replace a weight that was charged in advance."""
        used = self._weights.present()
        if in_place_of:
            used[client] = max(used[client] - in_place_of, 0)
        # A request that is heavier than the limit takes a whole minute's, or else no waiting would help it.
        if used[client] + min(weight, self._max_weight) > self._max_weight > 0:
            text = f"Too much request weight used; current limit is {self._max_weight} request weight per 1 MINUTE."
            raise too_many(-1003, text, self._weights.left_ms())
        used[client] += weight

    @contextmanager
    def admitted(self, client: str, weight: int, *, is_signed: bool = False) -> Iterator[None]:
        """Charge a request, and count it as in flight during the block."""
        self.charge(client, weight)
        most = self._limits.max_requests
        if self._in_flight.get(client, 0) >= most // CLIENT_SHARE:
            raise _too_many_queued(most // CLIENT_SHARE, client)
        if self._all_in_flight >= most:
            raise _too_many_queued(most, "all clients")
        if not is_signed and self._unsigned_in_flight >= most // 2:
            raise _too_many_queued(most // 2, "clients without a key")
        self._in_flight[client] = self._in_flight.get(client, 0) + 1
        self._all_in_flight += 1
        self._unsigned_in_flight += not is_signed
        try:
            yield
        finally:
            self._all_in_flight -= 1
            self._unsigned_in_flight -= not is_signed
            if left := self._in_flight.pop(client) - 1:
                self._in_flight[client] = left


def _too_many_queued(limit: int, whose: str) -> ApiError:
    return too_many(-1003, f"Too many requests queued; current limit is {limit} for {whose}.")
