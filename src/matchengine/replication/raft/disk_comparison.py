"""Detects a leader whose disk is much slower than the other voters' disks, so that it can step down.

A server applies only entries that are on its own disk, so clients wait for the leader's disk even if a quorum is
faster.  Slow writes widen the server's timeouts (``pace.py``), so a disk that degrades gradually would exceed them
only once they are at their widest.  This comparison therefore uses the fixed election timeout of the timing profile.
"""

from collections.abc import Collection
from typing import Final

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.progress import Mode, Progress
from matchengine.replication.raft.quorum import is_quorum

#: How many consecutive writes must be slow.  Every disk has an occasional slow write, which is not worth an election.
SLOW_WRITES: Final = 3
#: The other voters must be this many times faster, so that leadership does not flap between similar disks.
_MARGIN: Final = 2


class DiskComparison:
    """Counts consecutive writes that exceeded the election timeout while a quorum of other voters was much faster."""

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
        """Record a write to the leader's disk that took ``took`` ticks; ``voters`` are the other voters."""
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
        # The wait includes the network's round trip.  That is fair: under another leader, clients would pay it too.
        wait = max(progress.longest_wait, progress.unanswered_for(self._core.now))
        return progress.mode is Mode.REPLICATE and _MARGIN * wait < took
