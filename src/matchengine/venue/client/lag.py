"""How far a feed is behind the cluster.

Rules of this file.  It compares positions, and never the exchange's time with a clock: that time may stand or jump, and
machines disagree about it.  A mark has the time at which its probe began, so a probe that is slow makes a feed seem
older, and never newer.
"""

import math
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final

from matchengine.v1.exchange_pb2 import AssetsRequest
from matchengine.v1.exchange_pb2_grpc import MarketDataStub

#: The position of a response that has no events.
NO_EVENTS: Final = 0
#: The position of events that are old on purpose, and therefore never late.
REQUESTED: Final = math.inf


async def log_index(stub: MarketDataStub, timeout_s: float) -> int:
    """The cluster's log index, by a small linearizable read."""
    index: int = (await stub.Assets(AssetsRequest(index_only=True), timeout=timeout_s)).index
    return index


@dataclass
class _Mark:
    """The cluster was at ``position`` when a probe began.  Until the answer comes, it may have been anywhere."""

    began_s: float
    position: float = math.inf


class Lag:
    """Dates the responses of one feed by the positions that probes have found.

    ``position_of`` returns the position of a response, and ``read`` reads the cluster's position in the same terms.
    By default no response has a position, so each counts as current.
    """

    def __init__(
        self,
        position_of: Callable[[Any], float] = lambda _response: NO_EVENTS,
        read: Callable[[MarketDataStub, float], Awaitable[int]] = log_index,
    ) -> None:
        self.read = read
        #: The position that the last probe has found.
        self.newest = 0
        self._position_of = position_of
        self._marks = deque[_Mark]()
        self._has_new_events = False

    def as_of(self, response: Any, now_s: float) -> float:
        """The time at which the cluster was first seen ahead of a response; ``now_s`` if it never was."""
        position = self._position_of(response)
        if position == NO_EVENTS:
            return now_s
        self._has_new_events = True
        return next((mark.began_s for mark in self._marks if mark.position > position), now_s)

    @property
    def needs_probe(self) -> bool:
        """Whether events have come since the last probe, or if they come, would be dated by one that has failed."""
        return self._has_new_events or self._is_unanswered

    @property
    def _is_unanswered(self) -> bool:
        return bool(self._marks) and self._marks[-1].position == math.inf

    def probe_began(self, now_s: float, max_age_s: float) -> None:
        """Note a probe, which takes the place of an unanswered one.  Ages above ``max_age_s`` are not told apart."""
        marks = self._marks
        self._has_new_events = False
        while len(marks) > 1 and marks[1].began_s <= now_s - max_age_s:
            marks.popleft()
        if not self._is_unanswered:
            marks.append(_Mark(now_s))

    def probe_answered(self, position: int) -> None:
        """Note where the cluster is."""
        self._marks[-1].position = position
        self.newest = position

    def postpone(self, absent_s: float) -> None:
        """The client has not listened for this time, by which the feed therefore is not late."""
        for mark in self._marks:
            mark.began_s += absent_s
