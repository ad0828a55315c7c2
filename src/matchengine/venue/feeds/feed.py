"""The latest records of one instrument or account, in the order of its sequence."""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterator
from itertools import islice
from operator import attrgetter
from typing import Final, TypeAlias

import msgspec

from matchengine.venue.feeds.history import AppliedBatch

#: What a span costs beside its records, roughly.
_OVERHEAD: Final = 200

#: Packed as in ``exchange/layout.py``, in chunks that nodes may cut at different places.
Records: TypeAlias = tuple[bytes, ...]


class Span(msgspec.Struct, frozen=True, gc=False):
    """What one batch did: it took the sequence from ``previous`` to ``sequence``.

    ``index`` and ``time`` are those of the batch's log entry.  ``kept`` are the records, or the whole batch, from which
    ``pick`` takes them.
    """

    previous: int
    sequence: int
    index: int
    time: int
    kept: Records | AppliedBatch
    pick: Callable[[AppliedBatch], Records]

    @property
    def records(self) -> Records:
        """The records."""
        return self.pick(self.kept) if isinstance(self.kept, AppliedBatch) else self.kept

    @property
    def size(self) -> int:
        """Memory in bytes, which the history may share."""
        kept = self.kept
        return _OVERHEAD + (kept.size if isinstance(kept, AppliedBatch) else sum(map(len, kept)))


class Feed:
    """Spans from the sequence ``start`` to the sequence ``sequence``.

    The oldest ones go when there are more than ``most_bytes`` or ``most_spans``.  ``pick`` returns the feed's records
    in a batch, each of ``record_bytes``.

    All nodes have equal spans, because each is made from one batch of the log.
    """

    def __init__(
        self,
        number: int,
        sequence: int,
        position: int,
        pick: Callable[[AppliedBatch], Records],
        record_bytes: int,
        most_spans: int,
    ) -> None:
        self.number = number
        self._pick = pick
        self._record_bytes = record_bytes
        self._most_spans = most_spans
        self.subscribers = 0
        self.most_bytes = 0
        self.restart(sequence, position)

    def restart(self, sequence: int, position: int) -> None:
        """Begin again at a sequence, which is that of ``position`` in the history."""
        self.start = self.sequence = sequence
        #: The position in the history that belongs to ``start``.
        self.position = position
        self._spans: deque[Span] = deque()
        #: For each span, the position of its batch.
        self._positions: deque[int] = deque()
        #: Memory in bytes.
        self.size = 0

    def has(self, position: int) -> bool:
        """Whether what the batch at ``position`` did is here, or what a later one did."""
        return bool(self._positions) and self._positions[-1] >= position

    def add(self, position: int, batch: AppliedBatch, count: int, kept: Records | AppliedBatch) -> None:
        """Add what the batch at ``position`` did, the next one; ``count`` is how far it took the sequence."""
        span = Span(self.sequence, self.sequence + count, batch.index, batch.time, kept, self._pick)
        self.sequence = span.sequence
        self._spans.append(span)
        self._positions.append(position)
        self.size += span.size
        while self.is_full and len(self._spans) > 1:
            gone = self._spans.popleft()
            self.size -= gone.size
            self.start = gone.sequence
            self.position = self._positions.popleft() + 1

    @property
    def is_full(self) -> bool:
        """Whether the oldest spans have to go."""
        return self.size > self.most_bytes or len(self._spans) > self._most_spans

    def add_before(self, position: int, batch: AppliedBatch, count: int, kept: Records | AppliedBatch) -> None:
        """Add what the batch at ``position`` did, the one before ``start``."""
        span = Span(self.start - count, self.start, batch.index, batch.time, kept, self._pick)
        self.start = span.previous
        self.position = position
        self._spans.appendleft(span)
        self._positions.appendleft(position)
        self.size += span.size

    def since(self, sequence: int, most_bytes: int, most_spans: int | None = None) -> list[Span] | None:
        """The spans that end behind ``sequence``, at least one if there is one, and no more than fit ``most_bytes``.

        With ``most_spans``, no more than so many.  None if the first of them is not known here.
        """
        if sequence >= self.sequence:
            return []
        if sequence < self.start:
            return None
        first = bisect_right(self._spans, sequence, key=attrgetter("sequence"))
        found, size = list[Span](), 0
        for span in islice(self._behind(first), most_spans):
            size += _OVERHEAD + (span.sequence - span.previous) * self._record_bytes
            if found and size > most_bytes:
                break
            found.append(span)
        return found

    def _behind(self, first: int) -> Iterator[Span]:
        """The spans from this place on."""
        spans, count = self._spans, len(self._spans) - first
        # A deque can only be read from its ends, and from the last one it takes three times as long for each span.
        # Most subscribers are near that end, and there may be hundreds of thousands of spans.
        if first < 3 * count:
            return islice(spans, first, None)
        return reversed([*islice(reversed(spans), count)])
