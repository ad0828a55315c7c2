"""Reads that wait for the state machine to apply an index."""

from __future__ import annotations

from heapq import heappop, heappush
from itertools import count

from matchengine.replication.contracts.backend import Done, Failure, Outcome
from matchengine.replication.raft.types import Index


class WaitingReads:
    """Waiting reads, sorted by their indexes, and then by their arrival."""

    def __init__(self) -> None:
        # A heap: each batch that is applied looks at the next read only, also if thousands wait for a later one.
        self._waiting: list[tuple[Index, int, Done]] = []
        self._numbers = count()
        self._furthest: Index = 0

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def furthest(self) -> Index:
        """The highest index that a read waits for, or 0."""
        return self._furthest if self._waiting else 0

    def add(self, index: Index, done: Done) -> None:
        """Add a read that waits for ``index``."""
        self._furthest = max(self.furthest, index)
        heappush(self._waiting, (index, next(self._numbers), done))

    def release(self, applied: Index) -> None:
        """Answer the reads for indexes up to ``applied``, with ``applied``."""
        while self._waiting and self._waiting[0][0] <= applied:
            heappop(self._waiting)[2](Outcome(applied))

    def fail(self, failure: Failure) -> None:
        """Fail all waiting reads."""
        waiting, self._waiting = self._waiting, []
        for _, _, done in sorted(waiting, key=lambda read: read[:2]):
            done(failure)
