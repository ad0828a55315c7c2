"""Which sessions are idle, which entry ends them, and which have ended since the last poll.

The leader finds idle sessions by its own clock.  Its entry names them with their last entries, so that a session that
was used meanwhile stays open.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import (
    Ending,
    EndReason,
    LastEntry,
    SessionMachine,
    expire_envelope,
    expire_sessions_envelope,
)

#: The most sessions that one entry lets expire; the others wait for the next one.
MAX_EXPIRED_AT_ONCE: Final = 1024


class IdleTracker:
    """When one leader first saw the last entry of each session; the unit of time is the caller's.

    A session counts as idle since then.  A new leader begins to count anew: while there was no leader, clients could
    not reach the cluster.  It counts by its own clock, because the stamps of entries may come from other clocks.
    """

    def __init__(self) -> None:
        self._seen: dict[int, tuple[int, float]] = {}

    def forget(self) -> None:
        """Begin to count anew, as a new leader must."""
        self._seen.clear()

    def observe(self, entries: Iterable[LastEntry], now: float) -> None:
        """Note the last entries as they are ``now``."""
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


#: Polls in the time after which a session is idle, and the longest time between two polls.
_POLLS: Final = 10
_MAX_INTERVAL_NS: Final = 5_000_000_000
#: Polls that are further apart than this many intervals were kept apart by a pause of the process.
_MAX_GAP: Final = 2


class SessionExpiry:
    """Watches the sessions of ``machine`` for one node; a session is idle after ``idle_ns`` without an entry.

    ``now_ns`` is a clock that is never set; it may begin anywhere.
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
        #: How many sessions :meth:`new_endings` has returned, by the reason.
        self.ended = dict.fromkeys(EndReason, 0)

    def leadership_changed(self) -> None:
        """Give every session its whole time again: while there was no leader, clients could not be heard."""
        self._tracker.forget()

    def expire(self, now_ns: int, wall_ns: int) -> bytes | None:
        """Leader only: the entry that ends the idle sessions, or None if there are none.

        ``wall_ns`` is the wall clock, by which entries are stamped.  It counts below library level 1 only.
        """
        machine = self._machine
        if not machine.has_session_rules:
            return expire_envelope(self._idle_ns) if machine.has_idle_sessions(self._idle_ns, wall_ns) else None
        awake_ns = self._awake(now_ns)
        self._tracker.observe(machine.last_entries(), awake_ns)
        idle = self._tracker.idle(self._idle_ns, awake_ns)
        return expire_sessions_envelope(idle) if idle else None

    def idle_times_ns(self, now_ns: int) -> dict[int, float]:
        """Leader only: for how long each session has been idle, by its id, since this node leads."""
        awake_ns = self._awake(now_ns)
        self._tracker.observe(self._machine.last_entries(), awake_ns)
        return self._tracker.idle_times(awake_ns)

    def _awake(self, now_ns: int) -> int:
        """The time at ``now_ns`` by a clock that stands still while this process does.

        After a pause of a whole cluster, its leader goes on, and looks for idle sessions before any client is heard.
        """
        self._awake_ns += min(now_ns - self._polled_ns, _MAX_GAP * self.interval_ns)
        self._polled_ns = now_ns
        return self._awake_ns

    def begin_reports_after(self, index: Index) -> None:
        """Leave out what ended up to ``index``: a node that starts again has logged it in its earlier life."""
        self._reported = max(self._reported, index)

    def new_endings(self) -> list[Ending]:
        """The sessions that have ended since the last call, with the reasons; any node may ask."""
        endings = self._machine.endings(self._reported)
        for ending in endings:
            self._reported = ending.index
            self.ended[ending.reason] += 1
        return endings
