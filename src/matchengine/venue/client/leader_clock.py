"""The leader's clock as a client knows it, so that a deadline means the same moment to both.

Rules of this file.  The client's times are those of its monotonic clock, so setting its wall clock changes no window.
When in doubt, a deadline comes out too early, because a request that is refused can safely be sent again.
"""

from __future__ import annotations

from typing import Final

#: A deadline that has passed at any leader.
_PAST_NS: Final = 1


class LeaderClock:
    """How far the leader's clock is ahead of the monotonic clock.

    The difference is corrected just enough to fit each response, so a slow response changes nothing.
    """

    def __init__(self) -> None:
        self._ahead_ns: int | None = None

    @property
    def is_known(self) -> bool:
        """Whether a leader has told its time, which it does only if the cluster enforces deadlines."""
        return self._ahead_ns is not None

    def observe(self, sent_ns: int, leader_ns: int, received_ns: int) -> None:
        """The leader's clock showed ``leader_ns`` at some moment between two times of the client."""
        least_ns = leader_ns - received_ns
        most_ns = leader_ns - sent_ns
        if self._ahead_ns is None or self._ahead_ns > most_ns:
            self._ahead_ns = least_ns
        else:
            self._ahead_ns = max(self._ahead_ns, least_ns)

    def translate(self, deadline_ns: int) -> int:
        """A deadline by the leader's clock.  While that is unknown it has passed, and the refusal tells the time."""
        return _PAST_NS if self._ahead_ns is None else deadline_ns + self._ahead_ns
