"""The leader's clock as a client knows it, so that a deadline means the same moment to both."""

from __future__ import annotations


class LeaderClock:
    """How far the leader's clock is ahead of this machine's.

    The two count as equal until a response proves otherwise.  Then the difference is corrected just enough to fit that
    response, so a slow response changes nothing.
    """

    def __init__(self) -> None:
        #: Whether a leader has told its time, which it does only if the cluster enforces deadlines.
        self.is_known = False
        self._ahead_ns = 0

    def observe(self, sent_ns: int, leader_ns: int, received_ns: int) -> None:
        """The leader's clock showed ``leader_ns`` at some moment between two times of this machine."""
        least_ns = leader_ns - received_ns
        most_ns = leader_ns - sent_ns
        self._ahead_ns = min(max(self._ahead_ns, least_ns), most_ns)
        self.is_known = True

    def translate(self, own_ns: int) -> int:
        """What the leader's clock shows when that of this machine shows ``own_ns``."""
        return own_ns + self._ahead_ns
