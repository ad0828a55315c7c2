"""Tells when a client keeps sending faster than the gateway works.

Rules of this file.  The gateway cannot catch up with such a client by rejecting what is late, because a rejection costs
a good part of what an order does.  Nothing would be executed, and cancels would wait ever longer.  A client is not
blamed for a time in which the exchange answers nothing, nor for what it has sent before its Logon.  A client that
is catching up stays logged on, because each Logout would make its backlog longer.
"""

import math
from typing import Final

from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.fix_session import SECOND

#: For so long a backlog may be late without getting younger.
_MAX_LATE_NS: Final = 5 * SECOND


class FloodWatch:
    """Watches the backlog of a connection that begins at ``now_ns``.  Times are by the monotonic clock."""

    def __init__(self, now_ns: int) -> None:
        self._began_ns = now_ns
        self._ticked_ns = now_ns
        self._late_ns = 0
        #: The age of the oldest message since the last tick, and the lowest such age since the backlog became late.
        self._age_ns = 0
        self._lowest_age_ns = math.inf
        #: Whether a round has ended since the last tick, and whether one has left a late backlog.
        self._has_round = False
        self._has_late_round = False

    @property
    def is_flooded(self) -> bool:
        """Whether the backlog has stayed late for too long."""
        return self._late_ns >= _MAX_LATE_NS

    def note_round(self, oldest: Message, now_ns: int, *, is_backlog_late: bool) -> None:
        """Note the end of a round that began with the message ``oldest``."""
        self._has_round = True
        self._age_ns = max(self._age_ns, now_ns - oldest.first_sent_monotonic)
        if is_backlog_late and oldest.first_sent_monotonic >= self._began_ns:
            self._has_late_round = True

    def tick(self, now_ns: int, *, has_backlog: bool) -> None:
        """Judge the time since the last tick; call this about once a second."""
        is_stalled = has_backlog and not self._has_round
        elapsed_ns = now_ns - self._ticked_ns
        if self._has_late_round:
            if self._age_ns < self._lowest_age_ns:
                self._lowest_age_ns = self._age_ns
                self._late_ns = 0
            self._late_ns += elapsed_ns
        elif is_stalled:
            self._lowest_age_ns += elapsed_ns
        else:
            self._lowest_age_ns = math.inf
            self._late_ns = 0
        self._ticked_ns = now_ns
        self._age_ns = 0
        self._has_round = False
        self._has_late_round = False


def flood_reason(window_s: float) -> str:
    """Text (58) of the Logout."""
    return (
        f"this session sends faster than the gateway works: its backlog has stayed older than its window of "
        f"{window_s:g} s; log on again, and send less"
    )
