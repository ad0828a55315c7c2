"""The market's time at the gateway, and how it relates to the times with which clients sign."""

import time
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from hashlib import blake2b
from secrets import token_bytes
from typing import Final, NamedTuple

from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.numbers import NS_IN_MS, milliseconds
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.signatures import MAX_AHEAD_MS, MAX_WINDOW_MS, require_recent
from matchengine.util import real_time
from matchengine.v1 import exchange_pb2 as pb

#: Of the offsets, and of the keys of requests, that a gateway remembers.
_MAX_REMEMBERED: Final = 100_000
#: Offsets that differ by less than this count as one.
_SAME_OFFSET_MS: Final = 100


def _machine_ms() -> int:
    return milliseconds(time.time_ns())


class GatewayClock:
    """The machine's clock, which the nodes and the clients are expected to share."""

    #: After an interruption, the candles that have ended in this time are still told.
    most_late_ms = 100_000
    #: Whether the clients' time stands and moves with the market's, as in a backtest.  Real time then decides nothing.
    has_stepped_clients = False

    def now_ms(self) -> int:
        """The market's time."""
        return _machine_ms()

    def server_time_ms(self) -> int:
        """The time that a client is told, by which it may set the clock with which it signs."""
        return self.now_ms()

    def limits_s(self) -> float:
        """The time in whose intervals request weight and orders are counted."""
        return time.time()

    def end_in_market_ms(self, end_ms: int) -> int:
        """The market's time that a client means by an ``endTime``."""
        return end_ms

    def require_recent(self, parameters: Parameters, signed_ns: int) -> int:
        """The nanoseconds that are left of a request's window, by the clock that has signed it; else ApiError."""
        return require_recent(parameters, signed_ns, milliseconds(time.time_ns()))

    def dated(self, key: pb.IdempotencyKey, *, is_click: bool = False) -> pb.IdempotencyKey:  # noqa: ARG002
        """The key of a request with a time of the log, by which the nodes recognize a late repetition."""
        return key

    def told_apart(self, _method: str, call: Call) -> Call:
        """A call, with another name if it has the bytes of an earlier request but is not its repetition."""
        return call


MACHINE_CLOCK: Final = GatewayClock()


class _DatedKey(NamedTuple):
    """The key of a request, and how often the gateway had told its time when the request came first."""

    name: bytes
    made_ns: int
    times_told: int


class MovableClock(GatewayClock):
    """The clock of a test venue, which ``read_ns`` reads, and which runs ``speed`` times as fast as real time.

    A client signs with the machine's clock, or adds the offset that it has seen in a ``serverTime``.  It cannot know
    that the market's time has stood or jumped since, so each offset that was told stays valid.  Events tell the
    market's time too, so that is valid until a ``serverTime`` has told it.  From then on it ages like any other.
    """

    #: An advance passes all its candles.
    most_late_ms = 2**63

    def __init__(self, read_ns: Callable[[], int], speed: float = 0) -> None:
        self._read_ns = read_ns
        self._speed = speed
        self._started_ms = _machine_ms()
        self._started_s = real_time.monotonic()
        self._first_ms = self.now_ms()
        #: In ascending order.
        self._offsets_ms = [0]
        #: The keys that the nodes have got, by the names that their requests have.
        self._keys = OrderedDict[bytes, _DatedKey]()
        #: How many POST requests each account has signed with each time.
        self._orders_signed = OrderedDict[tuple[int, int], int]()
        self._times_told = 0
        self._last_told_ms = 0
        self._last_made_ns = 0

    def now_ms(self) -> int:
        """See :class:`GatewayClock`."""
        return milliseconds(self._read_ns())

    def server_time_ms(self) -> int:
        """See :class:`GatewayClock`."""
        self._times_told += 1
        if self.has_stepped_clients:
            return self.now_ms()
        now_ms = self._last_told_ms = self.now_ms()
        offsets = self._offsets_ms
        offset = now_ms - _machine_ms()
        at = bisect_left(offsets, offset - _SAME_OFFSET_MS)
        if at == len(offsets) or offsets[at] > offset + _SAME_OFFSET_MS:
            offsets.insert(at, offset)
        if len(offsets) > _MAX_REMEMBERED:
            self._offsets_ms = sorted({0, *offsets[::2]})
        return now_ms

    def limits_s(self) -> float:
        """See :class:`GatewayClock`.  It follows the market's time, but is never slower than real time: bots wait."""
        if self.has_stepped_clients:
            return self.now_ms() / 1000
        return self.now_ms() / 1000 + (real_time.monotonic() - self._started_s) * max(0, 1 - self._speed)

    def end_in_market_ms(self, end_ms: int) -> int:
        """See :class:`GatewayClock`.  The machine's now means the market's now, if the market began later."""
        is_machines_now = abs(end_ms - _machine_ms()) <= MAX_WINDOW_MS
        # Otherwise it may be a time that the client has seen in the market.
        is_before_the_market = end_ms + MAX_WINDOW_MS < self._first_ms
        return self.now_ms() if is_machines_now and is_before_the_market else end_ms

    def require_recent(self, parameters: Parameters, signed_ns: int) -> int:
        """See :class:`GatewayClock`.  Any clock may accept the ``timestamp``; the nearest one names its error."""
        signed_ms = milliseconds(signed_ns)
        clocks_ms = self._clocks_around(signed_ms)
        for clock_ms in sorted(clocks_ms):
            with suppress(ApiError):
                left_ns = require_recent(parameters, signed_ns, clock_ms)
                # The rest of a window passes in real time, in which a stepped client's request does not age.
                return MAX_WINDOW_MS * NS_IN_MS if self.has_stepped_clients else left_ns
        return require_recent(parameters, signed_ns, min(clocks_ms, key=lambda clock_ms: abs(clock_ms - signed_ms)))

    def _clocks_around(self, signed_ms: int) -> list[int]:
        """The present times of the clocks with which a client may have signed, without those that are further off."""
        machine_ms = _machine_ms()
        at = bisect_left(self._offsets_ms, signed_ms - machine_ms - MAX_AHEAD_MS)
        clocks_ms = [machine_ms + offset for offset in self._offsets_ms[max(at - 1, 0) : at + 1]]
        if (now_ms := self.now_ms()) != self._last_told_ms:
            clocks_ms.append(now_ms)
        return clocks_ms

    def dated(self, key: pb.IdempotencyKey, *, is_click: bool = False) -> pb.IdempotencyKey:
        """See :class:`GatewayClock`.  It is the market's time at which the request came first."""
        dated = self._keys.get(key.name)
        signed_ms = milliseconds(key.made_time)
        # Signed by the machine's clock before this start, so it may have come first at any time of the market.
        if dated is None and 0 < self._started_ms - signed_ms <= MAX_WINDOW_MS < abs(self.now_ms() - signed_ms):
            return pb.IdempotencyKey(name=key.name, made_time=1)
        # A client that signs with a new serverTime means a new request, even if a standing clock makes it an equal one.
        # The page asks for the time between its repetitions too, but no two of its clicks are equal.
        has_new_time = dated and signed_ms == self.now_ms() and dated.times_told < self._times_told
        is_signed_anew = has_new_time and not is_click
        if dated is None or is_signed_anew:
            # Later than all others, also while the clock stands: the nodes refuse what is not after a forgotten key.
            self._last_made_ns = max(self._read_ns(), self._last_made_ns + 1)
            name = token_bytes(len(key.name)) if is_signed_anew else key.name
            dated = self._keys[key.name] = _DatedKey(name, self._last_made_ns, self._times_told)
            if len(self._keys) > _MAX_REMEMBERED:
                self._keys.popitem(last=False)
        return pb.IdempotencyKey(name=dated.name, made_time=dated.made_ns)

    def told_apart(self, method: str, call: Call) -> Call:
        """See :class:`GatewayClock`.  A cancellation is a new one after each order with its ``timestamp``.

        A frozen clock signs all requests with one time, and the first response would leave the later order open.
        """
        if call.key is None or call.is_click or method not in ("POST", "DELETE"):
            return call
        signed = call.account, call.signed_ns
        orders = self._orders_signed.get(signed, 0)
        if method == "DELETE":
            return call._replace(name=blake2b(call.name + b"%d" % orders).digest()) if orders else call
        self._orders_signed[signed] = orders + 1
        if len(self._orders_signed) > _MAX_REMEMBERED:
            self._orders_signed.popitem(last=False)
        return call
