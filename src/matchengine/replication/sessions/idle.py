"""How long sessions have been idle, by the leader's own clock; the stamps of entries may come from other clocks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from matchengine.replication.sessions.envelopes import LastEntry

#: The most sessions that one entry lets expire; the others wait for the next one.
MAX_EXPIRED_AT_ONCE: Final = 1024


class IdleTracker:
    """When one leader first saw the last entry of each session; the unit of time is the caller's.

    A session counts as idle since then.  A new leader begins to count anew: while there was no leader, clients could
    not reach the cluster.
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
