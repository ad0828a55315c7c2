"""How many ticks a node at rest can call together.

Waking an idle process costs more than 20 ticks.  A node without traffic needs ticks only for two things: to send
heartbeats, and to notice that they do not come.

Rules of this file.  Ticks are called together only after ``_CALM_MS`` in which the log, the role and the term stayed
the same, no heartbeat was late, and the process was woken in time.  A busy machine therefore gets single ticks, and so
does a follower from the moment at which a heartbeat is late.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.types import Index, Role, ServerId, Term

_CALM_MS: Final = 1000
#: A heartbeat is late after this part of the heartbeat timeout.  HashiCorp's leaders send one after 10 to 20 % of it.
_LATE: Final = 4


class Rest:
    """Observes ``core`` and the ticks of its last heartbeats, which it never changes."""

    def __init__(self, core: Core, heartbeat_ticks: Mapping[ServerId, int]) -> None:
        self._core = core
        self._heartbeat_ticks = heartbeat_ticks
        self._tick_ms = core.config.timing.tick_ms
        self._late = core.ticks.heartbeat_timeout // _LATE + 1
        self._state: tuple[Role, Term, Index] | None = None
        #: The tick of the last disturbance.
        self._since = 0

    def disturb(self) -> None:
        """Something happened that asks for single ticks for a while."""
        self._since = self._core.now

    def has_lasted(self, ms: int) -> bool:
        """Whether the last disturbance was at least so long ago, counted in ticks."""
        return (self._core.now - self._since) * self._tick_ms >= ms

    def ticks(self) -> int:
        """After how many ticks the core has to be called again, at least 1; to be asked after its ticks and events."""
        core, log = self._core, self._core.log
        state = (core.role, core.term, log.last_index)
        if state != self._state or log.applied < log.last_index:
            self._state = state
            self.disturb()
        if core.role is Role.LEADER:
            return self._until_heartbeat() if self.has_lasted(_CALM_MS) else 1
        left = core.contact + self._late - core.now
        if left <= 0:
            self.disturb()
        return max(left, 1) if self.has_lasted(_CALM_MS) else 1

    def _until_heartbeat(self) -> int:
        """The ticks until the next heartbeat is due.  A read moves those of the voters, but not those of others."""
        core, sent = self._core, self._heartbeat_ticks
        interval = core.ticks.heartbeat_interval
        ages = (core.now - sent[server.id] for server in core.membership.latest.servers if server.id in sent)
        return interval - max((age % interval for age in ages), default=0)
