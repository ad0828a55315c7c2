"""Finds idle sessions, builds the entry that ends them, and reports the sessions that have ended.

The leader finds idle sessions by its own clock.  Its entry lists each of them with the session's last entry, so that a
session that has been used in the meantime stays open.
"""

from collections.abc import Iterable
from typing import Final

from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import (
    Ending,
    EndReason,
    LastEntry,
    SessionMachine,
    expire_sessions_envelope,
)

#: The maximum number of sessions that one entry expires; the rest wait for the next entry.
MAX_EXPIRED_AT_ONCE: Final = 1024


class IdleTracker:
    """Records when this leader first saw the last entry of each session, in the caller's unit of time.

    A session counts as idle from that moment.  A new leader starts counting from zero, because clients could not reach
    the cluster while it had no leader.  It uses its own clock, because entries may have been stamped by other clocks.
    """

    def __init__(self) -> None:
        self._seen: dict[int, tuple[int, float]] = {}

    def forget(self) -> None:
        """Start counting from zero, as a new leader must."""
        self._seen.clear()

    def observe(self, entries: Iterable[LastEntry], now: float) -> None:
        """Record each session's last entry as of ``now``."""
        before = self._seen
        self._seen = {}
        for each in entries:
            known = before.get(each.session_id)
            self._seen[each.session_id] = known if known and known[0] == each.entry else (each.entry, now)

    def idle_times(self, now: float) -> dict[int, float]:
        """How long each session has been idle, by its id."""
        return {session_id: now - since for session_id, (_, since) in self._seen.items()}

    def idle(self, limit: float, now: float) -> list[LastEntry]:
        """Sessions idle for longer than ``limit``, at most :data:`MAX_EXPIRED_AT_ONCE` of them."""
        found = [LastEntry(i, entry) for i, (entry, since) in self._seen.items() if now - since > limit]
        return found[:MAX_EXPIRED_AT_ONCE]


#: The number of polls per idle timeout, and the maximum time between two polls.
_POLLS: Final = 10
_MAX_INTERVAL_NS: Final = 5_000_000_000
#: A gap of more than this many intervals between two polls means that the process was suspended.
_MAX_GAP: Final = 2


class SessionExpiry:
    """Watches the sessions of ``machine`` for one node; a session is idle after ``idle_ns`` without an entry.

    The methods take ``now_ns`` from a monotonic clock, whose origin does not matter.
    """

    def __init__(self, machine: SessionMachine, idle_ns: int) -> None:
        self._machine = machine
        self._idle_ns = idle_ns
        self._tracker = IdleTracker()
        self._reported = 0
        #: How often to call :meth:`expire`.
        self.interval_ns = min(idle_ns // _POLLS, _MAX_INTERVAL_NS)
        self._polled_ns = 0
        self._awake_ns = 0
        #: How many sessions :meth:`new_endings` has returned, for each reason.
        self.ended = dict.fromkeys(EndReason, 0)

    def leadership_changed(self) -> None:
        """Restart every session's idle timeout, because clients could not reach the cluster without a leader."""
        self._tracker.forget()

    def expire(self, now_ns: int) -> bytes | None:
        """Leader only: the entry that ends the idle sessions, or None if there are none."""
        awake_ns = self._awake(now_ns)
        self._tracker.observe(self._machine.last_entries(), awake_ns)
        idle = self._tracker.idle(self._idle_ns, awake_ns)
        return expire_sessions_envelope(idle) if idle else None

    def idle_times_ns(self, now_ns: int) -> dict[int, float]:
        """Leader only: how long each session has been idle under this leader, by session id."""
        awake_ns = self._awake(now_ns)
        self._tracker.observe(self._machine.last_entries(), awake_ns)
        return self._tracker.idle_times(awake_ns)

    def _awake(self, now_ns: int) -> int:
        """Convert ``now_ns`` to a clock that stops while this process is suspended.

        When a whole cluster resumes, its leader stays in office and polls before any client has been heard.  Counting
        the suspended time would make every session look idle.
        """
        self._awake_ns += min(now_ns - self._polled_ns, _MAX_GAP * self.interval_ns)
        self._polled_ns = now_ns
        return self._awake_ns

    def begin_reports_after(self, index: Index) -> None:
        """Skip the sessions that ended up to ``index``, which a restarted node has logged in its previous run."""
        self._reported = max(self._reported, index)

    def new_endings(self) -> list[Ending]:
        """The sessions that have ended since the last call, with the reasons.  Works on followers too."""
        endings = self._machine.endings(self._reported)
        for ending in endings:
            self._reported = ending.index
            self.ended[ending.reason] += 1
        return endings
