"""The window in which a request may be executed, and its end by the leader's clock.

Rules of this file.  A request is late as soon as any clock of its sender says so: the monotonic clock stands while a
computer sleeps, and the wall clock can be set back.  A request without a window has None, and never a number.  When in
doubt, a deadline comes out too early, because a request that is refused can safely be sent again.
"""

import time
from collections.abc import Sequence
from typing import Final

import msgspec

from matchengine.errors import DeadlineError
from matchengine.replication.sessions.request_table import NO_DEADLINE

#: A deadline that has passed at any leader.
_PAST_NS: Final = 1
#: A day.
MAX_RECV_WINDOW_S: Final = 86_400
_SHARED_NS: Final = 1_000_000


def too_late() -> DeadlineError:
    """The error for a request whose window has ended."""
    return DeadlineError("the request did not reach the log within its window; it was not executed, and never will be")


class Window(msgspec.Struct, frozen=True, gc=False):
    """When a window ends, by each clock of the sender.  Any numbers are valid, however long ago."""

    monotonic_ns: int
    wall_ns: int

    @classmethod
    def from_now(cls, length_ns: int = 0) -> Window:
        """The window that begins now."""
        return cls(time.monotonic_ns() + length_ns, time.time_ns() + length_ns)

    def extended(self, length_ns: int) -> Window:
        """The window that ends so much later."""
        return Window(self.monotonic_ns + length_ns, self.wall_ns + length_ns)

    def left_ns(self, now: Window) -> int:
        """How long it lasts from the end of ``now`` on, by the clock that leaves less time."""
        return min(self.monotonic_ns - now.monotonic_ns, self.wall_ns - now.wall_ns)

    def has_ended(self) -> bool:
        """Whether a request with this window is late."""
        return time.monotonic_ns() >= self.monotonic_ns or time.time_ns() >= self.wall_ns

    @classmethod
    def shared(cls, windows: Sequence[Window]) -> Window:
        """The window of requests that are executed together or not at all."""
        if len(windows) == 1:
            return windows[0]
        monotonic_ns = min([window.monotonic_ns for window in windows])
        wall_ns = min([window.wall_ns for window in windows])
        return cls(monotonic_ns, wall_ns)


class CallWindows:
    """Makes the windows of calls.  Those of one millisecond share the first one's, to save time for each order."""

    def __init__(self) -> None:
        self._length_s = 0.0
        self._made_ns = 0
        self._window = Window(0, 0)

    def from_now(self, length_s: float) -> Window:
        """The window of a call that begins now; it lasts at most a day."""
        now_ns = time.monotonic_ns()
        is_recent = 0 <= now_ns - self._made_ns < _SHARED_NS
        if not is_recent or length_s != self._length_s:
            self._length_s = length_s
            self._made_ns = now_ns
            self._window = Window.from_now(round(min(length_s, MAX_RECV_WINDOW_S) * 1e9))
        return self._window


class LeaderClock:
    """How far the leader's clock is ahead of the monotonic clock.

    The difference is corrected just enough to fit each response, so a slow response changes nothing.
    """

    def __init__(self) -> None:
        self._ahead_ns: int | None = None

    def observe(self, sent_ns: int, leader_ns: int, received_ns: int) -> None:
        """The leader's clock showed ``leader_ns`` at some moment between two times of the monotonic clock."""
        least_ns = leader_ns - received_ns
        most_ns = leader_ns - sent_ns
        if self._ahead_ns is None or self._ahead_ns > most_ns:
            self._ahead_ns = least_ns
        else:
            self._ahead_ns = max(self._ahead_ns, least_ns)

    def deadline_of(self, window: Window | None, now: Window) -> int:
        """The deadline for a request that is written ``now``, which every leader accepts as a number.

        While the leader's clock is unknown the deadline has passed, and the refusal tells the time.
        """
        if window is None:
            return NO_DEADLINE
        left_ns = window.left_ns(now)
        if left_ns <= 0 or self._ahead_ns is None:
            return _PAST_NS
        deadline_ns = now.monotonic_ns + self._ahead_ns + left_ns
        return min(max(deadline_ns, _PAST_NS), NO_DEADLINE)
