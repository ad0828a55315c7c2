"""Binance's rules for WebSockets: how often a client may connect and send, its pongs, and the end after a day."""

from collections import deque
from collections.abc import Callable
from itertools import count
from typing import Final, NamedTuple

from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.limits import IntervalCounts, too_many

PING_INTERVAL_S: Final = 20.0
#: The payload of the pings with which the proxy of a test venue waits for events.  They are not the client's messages.
PROXY_PING: Final = b"matchengine proxy"
_LIFETIME_MS: Final = 24 * 3_600_000
_MAX_ATTEMPTS: Final = 300
_ATTEMPTS_MINUTES: Final = 5


class SocketHost(NamedTuple):
    """One of Binance's hosts.  It takes ``max_messages`` in any second (0: any number), and waits for each pong."""

    name: str
    max_messages: int
    pong_timeout_s: int


SPOT_REQUESTS: Final = SocketHost("spot requests", 0, 60)
SPOT_STREAMS: Final = SocketHost("spot streams", 5, 60)
FUTURES_REQUESTS: Final = SocketHost("futures requests", 0, 600)
FUTURES_STREAMS: Final = SocketHost("futures streams", 10, 600)


class SocketRules:
    """The rules for one connection.  Each function in ``on_advanced`` is called after a control of a test venue."""

    def __init__(self, clock: GatewayClock, on_advanced: set[Callable[[], None]], host: SocketHost) -> None:
        self.on_advanced = on_advanced
        self._clock = clock
        self._host = host
        self._opened_ms = clock.now_ms()
        self._heard_s: deque[float] = deque(maxlen=host.max_messages + 1)
        self._numbers = count(self._opened_ms)
        #: The payloads of the pings that have no pong yet, oldest first.
        self._open_pings: list[bytes] = []

    def admits_message(self) -> bool:
        """Count a request, a ping or a pong of the client, and return whether it keeps to the limit."""
        heard_s = self._heard_s
        heard_s.append(self._clock.limits_s())
        is_too_fast = 0 < self._host.max_messages < len(heard_s) and heard_s[-1] - heard_s[0] < 1
        return not is_too_fast

    def needs_pings(self) -> bool:
        """Pings follow real time, so a stepped client would miss its pong only on a slow computer."""
        return not self._clock.has_stepped_clients

    def next_ping(self) -> bytes:
        """The payload of a new ping, which the client has to send back."""
        self._open_pings.append(b"%d" % next(self._numbers))
        return self._open_pings[-1]

    def note_pong(self, payload: bytes) -> None:
        """A pong answers the ping with its payload, and all earlier pings."""
        if payload in self._open_pings:
            del self._open_pings[: self._open_pings.index(payload) + 1]

    def is_pong_overdue(self) -> bool:
        """Whether the client has missed its time for a pong.  Ask before each ping."""
        return len(self._open_pings) * PING_INTERVAL_S >= self._host.pong_timeout_s

    def is_too_old(self) -> bool:
        """Whether the connection has lasted 24 hours of the market's time, which a test can play in seconds."""
        return self._clock.now_ms() - self._opened_ms >= _LIFETIME_MS


class BinanceSockets:
    """Admits the connections of a gateway."""

    def __init__(self, clock: GatewayClock) -> None:
        self._clock = clock
        self._attempts = IntervalCounts(_ATTEMPTS_MINUTES * 60, clock.limits_s)
        self._on_advanced: set[Callable[[], None]] = set()

    def admit(self, address: str, host: SocketHost) -> SocketRules:
        """The rules for a new connection; ApiError if the address connects too often."""
        counted = address, host
        attempts = self._attempts.present()
        attempts[counted] += 1
        if attempts[counted] > _MAX_ATTEMPTS:
            limit = f"{_MAX_ATTEMPTS} per '{_ATTEMPTS_MINUTES} MINUTE'"
            text = f"Too many connection attempts from IP; current limit is {limit}."
            raise too_many(-1034, text, self._attempts.left_ms())
        return SocketRules(self._clock, self._on_advanced, host)

    def end_old_connections(self) -> None:
        """End the connections that are too old now, without waiting for their next ping."""
        for end_if_too_old in [*self._on_advanced]:
            end_if_too_old()
