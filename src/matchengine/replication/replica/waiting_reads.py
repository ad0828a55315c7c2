"""The reads that wait for an entry to be applied, and the long queries that wait for the worker."""

from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush
from itertools import count
from typing import Any, NamedTuple

from matchengine.replication.contracts.backend import Done, Failure, Outcome, Settle
from matchengine.replication.raft.types import Index
from matchengine.replication.replica.contracts import Worker


class WaitingReads:
    """Reads that wait for an index to be applied, ordered by index and then by arrival."""

    def __init__(self) -> None:
        # A heap, so that each applied batch checks only the earliest read, even if thousands wait for later indexes.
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
        """Complete the reads that wait for an index up to ``applied``; each gets ``applied`` as its outcome."""
        while self._waiting and self._waiting[0][0] <= applied:
            heappop(self._waiting)[2](Outcome(applied))

    def fail(self, failure: Failure) -> None:
        """Fail all waiting reads."""
        waiting, self._waiting = self._waiting, []
        for _, _, done in sorted(waiting, key=lambda read: read[:2]):
            done(failure)


class _Query(NamedTuple):
    """A query for the worker.  It runs once the entry at index ``behind``, queued before it, has been applied."""

    query: Callable[[], Any]
    done: Settle[Any]
    behind: Index = 0


class Examinations:
    """Runs long queries on ``worker``, and calls ``on_end()`` after each.  No entry may be applied while one runs."""

    def __init__(self, worker: Worker, on_end: Callable[[], None]) -> None:
        self._worker = worker
        self._on_end = on_end
        self._numbers = count(1)
        self.waiting: deque[_Query] = deque()
        self.running: dict[int, Settle[Any]] = {}

    def add(self, query: Callable[[], Any], done: Settle[Any], behind: Index = 0) -> None:
        """Keep a query for :meth:`run_due`."""
        self.waiting.append(_Query(query, done, behind))

    def run_due(self, applied: Index) -> None:
        """Run the queries that wait for an index up to ``applied``."""
        while self.waiting and self.waiting[0].behind <= applied:
            asked = self.waiting.popleft()
            self.run(asked.query, asked.done, applied)

    def run(self, query: Callable[[], Any], done: Settle[Any], applied: Index) -> None:
        """Run a query now; ``done`` gets ``applied`` and the result."""
        number = next(self._numbers)
        self.running[number] = done

        def answered(found: object) -> None:
            if self.running.pop(number, None) is not None:
                done(found if isinstance(found, Failure) else (applied, found))
                self._on_end()

        self._worker.run(query, answered)

    def fail_waiting(self, failure: Failure) -> None:
        """Fail the queries that do not run yet."""
        while self.waiting:
            self.waiting.popleft().done(failure)

    def give_up(self) -> list[Settle[Any]]:
        """Forget all queries, and return their callbacks."""
        callbacks = [*self.running.values(), *(query.done for query in self.waiting)]
        self.running.clear()
        self.waiting.clear()
        return callbacks
