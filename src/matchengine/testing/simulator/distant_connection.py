"""The calls of one kind to a peer in a wide area: their timeout, and their queue on a link with a limited rate.

The timeout is the real transport's.  It is checked with every tick of the caller, as coarse as the caller's own clock.
"""

from collections import deque
from typing import Protocol

from matchengine.testing.simulator.timeline import SECOND
from matchengine.util.link_timeout import LinkTimeout


class TimedCall(Protocol):
    """A call, as its connection knows it."""

    #: When it was made, by the caller's clock.
    sent_us: int
    size_bytes: int
    settled: bool

    def abort(self) -> None:
        """Fail the call, and withdraw its request unless that has left."""
        ...


class DistantConnection:
    """Only the oldest call is timed, from the last answer on.  When it is overdue, all calls fail."""

    __slots__ = ("_answered_us", "_calls", "_timeout", "free_at")

    def __init__(self, silence_s: float) -> None:
        #: In the order in which they were made; those that have ended stay until they are the oldest.
        self._calls: deque[TimedCall] = deque()
        self._timeout = LinkTimeout(silence_s)
        self._answered_us = 0
        #: When the last byte in the queue leaves, on the timeline.
        self.free_at = 0

    def add(self, call: TimedCall, now: int, transfer_us: int) -> int:
        """Queue a call that occupies the link for ``transfer_us``; returns the moment at which its last byte leaves."""
        self._calls.append(call)
        self.free_at = max(now, self.free_at) + transfer_us
        return self.free_at

    def answered(self, call: TimedCall, clock_us: int) -> None:
        """Note the answer to ``call``, before the call is settled."""
        # Unlike a real stream, the simulated network lets answers pass a call that never gets one.
        if call is self._oldest():
            self._timeout.answered(self._waited_s(call, clock_us), call.size_bytes)
            self._answered_us = clock_us

    def expire(self, clock_us: int) -> None:
        """Fail all calls if the oldest one is overdue."""
        oldest = self._oldest()
        if oldest is None or self._waited_s(oldest, clock_us) < self._timeout.limit_s(oldest.size_bytes):
            return
        self._timeout.expired()
        self.abort()

    def abort(self) -> None:
        """Fail all calls, and empty the queue."""
        self.free_at = 0
        calls = self._calls
        self._calls = deque()
        for call in calls:
            call.abort()

    def _oldest(self) -> TimedCall | None:
        calls = self._calls
        while calls and calls[0].settled:
            calls.popleft()
        return calls[0] if calls else None

    def _waited_s(self, oldest: TimedCall, clock_us: int) -> float:
        return (clock_us - max(oldest.sent_us, self._answered_us)) / SECOND
