"""The latest batches that the exchange of this node has executed, and its latest changes of phases."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

import msgspec

from matchengine.exchange.codec import ANSWER_HEADER_BYTES

#: What a batch costs beside its bytes, roughly.
_OVERHEAD: Final = 400
#: What a history keeps if nothing else is said.
HISTORY_BYTES: Final = 64 * 2**20
HISTORY_BATCHES: Final = 1_000_000


class AppliedBatch(msgspec.Struct, gc=False):
    """A batch of orders: the reports about orders that ended before it, its answer, and the book updates of both.

    All are in chunks, as the engine has made them.  Nothing of it is changed afterwards.
    """

    index: int
    time: int
    notices: tuple[bytes, ...]
    answer: tuple[bytes, ...]
    updates: tuple[bytes, ...]
    #: Memory in bytes.  It is counted once, because the history and each feed ask for it.
    size: int = 0

    def __post_init__(self) -> None:
        size = _OVERHEAD
        for chunk in self.notices + self.answer + self.updates:  # for a few chunks, cheaper than ``sum``
            size += len(chunk)
        self.size = size


def reports_of(batch: AppliedBatch) -> Iterator[tuple[bytes, int]]:
    """The chunks that have reports, with the place where these begin."""
    for chunks in (batch.notices, batch.answer):
        start = ANSWER_HEADER_BYTES
        for chunk in chunks:
            yield chunk, start
            start = 0


class History:
    """Keeps batches up to ``most_bytes`` and ``most_batches``, numbered by their position; the first is ``begin``.

    ``on_updates()`` is called after every change, after a restore on another thread.
    """

    def __init__(self, most_bytes: int = HISTORY_BYTES, most_batches: int = HISTORY_BATCHES) -> None:
        self.most_bytes = most_bytes
        self.most_batches = most_batches
        self._batches: deque[AppliedBatch] = deque()
        self._bytes = 0
        self._is_outdated = False
        #: The exchange's time of the last batch that is not here any more.  Nothing is older than 1 ns.
        self._forgotten = 1
        self.begin = 0
        #: Whether the engine stands behind the last batch: nothing is half executed, and no restore is running.
        self.is_current = True
        self.on_updates: Callable[[], None] = _nothing

    @property
    def since(self) -> int:
        """The exchange's time behind which everything is here."""
        return self._forgotten

    @property
    def end(self) -> int:
        """The position behind the last batch."""
        return self.begin + len(self._batches)

    def __getitem__(self, position: int) -> AppliedBatch:
        return self._batches[position - self.begin]

    def add(self, batch: AppliedBatch) -> None:
        """Add what has just been executed."""
        if self._is_outdated:
            self.forget_if_outdated()
        self._batches.append(batch)
        self._bytes += batch.size
        while (self._bytes > self.most_bytes or len(self._batches) > self.most_batches) and len(self._batches) > 1:
            oldest = self._batches.popleft()
            self._bytes -= oldest.size
            self._forgotten = oldest.time
            self.begin += 1
        self.is_current = True
        self.on_updates()

    def restored(self, time: int) -> None:
        """Note, on any thread, that the engine has the state of another ``time``, to which the batches do not lead."""
        self._forgotten = time
        self._is_outdated = True
        self.is_current = True
        self.on_updates()

    def forget_if_outdated(self) -> None:
        """Drop all batches from before a restore.  A position is left out, which tells readers of the gap."""
        if self._is_outdated:
            self._is_outdated = False
            self.begin = self.end + 1
            self._batches.clear()
            self._bytes = 0


def _nothing() -> None:
    pass


# --- phase changes -------------------------------------------------------------------------
# The latest changes of each instrument's phase, which make no report and take no sequence.
#
# They are ordered by the index of their log entry, which is equal on all nodes.

#: Changes that are kept for one symbol.  A day with a whole schedule has five.
MOST_CHANGES: Final = 64


class BegunPhase(NamedTuple):
    """A phase has begun in the log entry ``entry``, at this time of the exchange in nanoseconds."""

    entry: int
    time: int
    phase: int


class PhaseChanges:
    """Kept by symbol, so that they go on when an instrument gets another tick size, and with it another number."""

    def __init__(self, *, is_restored: bool = False) -> None:
        self._changes: dict[str, deque[BegunPhase]] = {}
        self._forgotten: dict[str, int] = {}
        #: Nothing is known up to this index.  None behind a restore: a snapshot does not tell the machine its index.
        self._start: int | None = None if is_restored else 0

    def reach(self, index: int) -> None:
        """Note that the state includes the entries up to ``index``, and no later one."""
        if self._start is None:
            self._start = index

    def add(self, symbol: str, change: BegunPhase) -> None:
        """Keep a change, and forget the symbol's oldest one if there are too many."""
        changes = self._changes.setdefault(symbol, deque())
        changes.append(change)
        if len(changes) > MOST_CHANGES:
            self._forgotten[symbol] = changes.popleft().entry

    def newest(self, symbol: str) -> int:
        """The index of the last change; 0 if none is known."""
        changes = self._changes.get(symbol)
        return changes[-1].entry if changes else 0

    def known_after(self, symbol: str, applied: int) -> int:
        """The index behind which all changes up to ``applied`` are known."""
        return applied if self._start is None else min(self._forgotten.get(symbol, self._start), applied)

    def between(self, symbol: str, after: int, upto: int) -> list[BegunPhase]:
        """The known changes behind the index ``after`` and up to ``upto``, in their order."""
        return [change for change in self._changes.get(symbol, ()) if after < change.entry <= upto]
