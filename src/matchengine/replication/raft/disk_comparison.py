"""Compares a leader's disk with those of the other voters.

A server applies only what it has on its own disk, so clients wait for the leader's disk even if a majority is quicker.
Slow writes widen the server's timeouts (``pace.py``), and by those a disk that degrades gradually would never be too
slow.  So this comparison uses the election timeout of the timing profile, which nothing widens.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.progress import Mode, Progress
from matchengine.replication.raft.quorum import is_quorum

#: Every disk has a slow write now and then, which is not worth an election.
SLOW_WRITES: Final = 3
#: The others must be this many times as quick, so that leadership never moves around between similar disks.
_MARGIN: Final = 2


class DiskComparison:
    """Counts the writes in a row that took longer than an election, while a majority of the others was much quicker."""

    __slots__ = ("_core", "_slow_writes", "_written_at")

    def __init__(self, core: Core) -> None:
        self._core = core
        self._slow_writes = 0
        self._written_at = -1

    @property
    def is_own_disk_slow(self) -> bool:
        """Whether clients would be served much sooner by another leader."""
        return self._slow_writes >= SLOW_WRITES

    def written(self, took: int, voters: Collection[Progress]) -> None:
        """A write to the leader's disk has finished after ``took`` ticks; ``voters`` are the other ones."""
        core = self._core
        # Writes that share a sync are reported one by one, and all but the first seem to have taken no time.
        if core.now == self._written_at:
            return
        self._written_at = core.now
        if took > core.ticks.election_timeout and self._are_others_quicker(took, voters):
            self._slow_writes += 1
        else:
            self._slow_writes = 0
        for progress in voters:
            progress.longest_wait = 0

    def _are_others_quicker(self, took: int, voters: Collection[Progress]) -> bool:
        quicker = [progress.server.id for progress in voters if self._is_quicker(progress, took)]
        return is_quorum(quicker, self._core.membership.voters)

    def _is_quicker(self, progress: Progress, took: int) -> bool:
        # The wait for an acknowledgement includes the link, for which the clients of another leader would wait too.
        wait = max(progress.longest_wait, progress.unanswered_for(self._core.now))
        return progress.mode is Mode.REPLICATE and _MARGIN * wait < took
