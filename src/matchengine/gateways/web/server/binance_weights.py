"""Request weight as Binance counts it: for each address, with status 429 beyond the limit, and then with bans.

Rules of this file.  A request counts before its signature is checked, and also if it is refused.  What is
``UNCOUNTED`` is never refused: the routes that Binance lacks, and ``/sapi``, which has separate limits there.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from http import HTTPStatus
from math import ceil
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.limits import MINUTE_S, IntervalCounts, too_many, weight_row
from matchengine.gateways.web.server.numbers import milliseconds

type Values = Mapping[str, str]
#: A number, or the function that finds it in the parameters.  A request of weight 0 weighs 1 if it fails.
type Weight = int | Callable[[Values], int]

UNCOUNTED: Final = None
#: Binance does not publish how many requests it answers with 429 in a minute before it bans.
_MAX_REFUSALS: Final = 10
_FIRST_BAN_S: Final = 120
_LONGEST_BAN_S: Final = 3 * 86_400
#: The last ban is remembered for this many addresses.
_MAX_BANS: Final = 10_000


def by_symbol(with_symbol: int, without: int) -> Weight:
    """A weight that depends on whether the request names a symbol."""
    return lambda values: with_symbol if "symbol" in values else without


def weight_of(weight: Weight, values: Values) -> int:
    """The weight of a request with these parameters, if it succeeds."""
    return weight if isinstance(weight, int) else weight(values)


_NOT_COUNTED: Final = nullcontext()


class _Ban(NamedTuple):
    length_s: int = 0
    end_s: float = 0


class AddressWeights:
    """Holds each address to ``limit`` in a minute of the ``clock``; with 0, it counts nothing."""

    def __init__(self, limit: int, clock: Callable[[], float]) -> None:
        self.limit = limit
        self._clock = clock
        self._used = IntervalCounts(MINUTE_S, clock)
        self._refusals = IntervalCounts(MINUTE_S, clock)
        self._bans: dict[str, _Ban] = {}

    def used_weight(self, address: str) -> int:
        """The weight of an address's requests in this minute."""
        return self._used.present()[address]

    def rate_limits(self, address: str = "") -> list[dict[str, Any]]:
        """The limit as Binance announces it, with what ``address`` has used of it."""
        return [weight_row(self.limit) | ({"count": self.used_weight(address)} if address else {})]

    def counting(self, address: str, weight: Weight | None, values: Values) -> AbstractContextManager[None]:
        """Count the request that the block handles; raises ApiError -1003 instead if it is beyond the limit."""
        if not self.limit or weight is None:
            return _NOT_COUNTED
        return self._counting(address, weight_of(weight, values))

    @contextmanager
    def _counting(self, address: str, weight: int) -> Iterator[None]:
        self._admit(address, weight)
        try:
            yield
        except Exception:
            if not weight:
                self._used.present()[address] += 1
            raise

    def _admit(self, address: str, weight: int) -> None:
        ban = self._bans.get(address, _Ban())
        if ban.end_s > self._clock():
            raise self._banned(ban)
        used = self._used.present()
        used[address] += weight
        if used[address] <= self.limit:
            return
        refusals = self._refusals.present()
        refusals[address] += 1
        if refusals[address] > _MAX_REFUSALS:
            raise self._banned(self._ban(address))
        text = (
            f"Too much request weight used; current limit is {self.limit} request weight per 1 MINUTE. "
            "Please use WebSocket Streams for live updates to avoid polling the API."
        )
        raise too_many(-1003, text, self._used.left_ms())

    def _ban(self, address: str) -> _Ban:
        """Ban an address, for twice as long as the last time."""
        last = self._bans.pop(address, _Ban())
        length_s = min(2 * last.length_s, _LONGEST_BAN_S) if last.length_s else _FIRST_BAN_S
        ban = _Ban(length_s, self._clock() + length_s)
        self._bans[address] = ban
        if len(self._bans) > _MAX_BANS:
            del self._bans[next(iter(self._bans))]
        return ban

    def _banned(self, ban: _Ban) -> ApiError:
        now_ms = milliseconds(time.time_ns())
        end_ms = now_ms + ceil((ban.end_s - self._clock()) * 1000)
        text = (
            f"Way too much request weight used; IP banned until {end_ms}. "
            "Please use WebSocket Streams for live updates to avoid bans."
        )
        return ApiError(-1003, text, HTTPStatus.IM_A_TEAPOT.value, {"serverTime": now_ms, "retryAfter": end_ms})
