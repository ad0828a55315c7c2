"""The time since a node last heard from a leader."""

from __future__ import annotations

from collections.abc import Callable

from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.types import Role


class LeaderContact:
    """Converts the core's ticks to time, and tells "never" from "at the start"."""

    def __init__(self, tick_ms: int, clock: Callable[[], float]) -> None:
        self._tick_ms = tick_ms
        self._clock = clock
        self._leads = False
        self._knows_leader = False
        #: When the last leader was lost, and whether that was this node; None before the first one.
        self._lost_at: float | None = None
        self._has_led = False

    def note(self, state: SoftState) -> None:
        """The role or the leader has changed."""
        leads = state.role is Role.LEADER
        knows_leader = leads or bool(state.leader_id)
        if self._knows_leader and not knows_leader:
            self._lost_at, self._has_led = self._clock(), self._leads
        self._leads, self._knows_leader = leads, knows_leader

    def age_ms(self, ticks: int) -> int | None:
        """Milliseconds since the last contact, which was ``ticks`` ago for the core.

        0 on a leader, None without any contact.  A former leader counts from the end of its own leadership.
        """
        if self._leads:
            return 0
        if self._knows_leader:
            return ticks * self._tick_ms
        if self._lost_at is None:
            return None
        silence_ms = int(1000 * (self._clock() - self._lost_at))
        # For the core, a vote that it gives is a contact as well, and its own leadership is none.
        return silence_ms if self._has_led else max(silence_ms, ticks * self._tick_ms)
