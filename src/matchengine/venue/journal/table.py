"""Consecutive log entries in memory."""

from bisect import bisect_right
from collections.abc import Iterator
from operator import attrgetter
from typing import Final

from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import ANY, BOOKS, REPORTS, ExecutedBatch, Match, Summary

#: What a table and a batch cost beside their records, roughly.
_TABLE_BYTES: Final = 2000
_BATCH_BYTES: Final = 400
#: This many records are read at a time.
_PIECE: Final = 512


class Table:
    """The batches behind the index ``after``, at which the exchange's time was ``since``.

    One thread may append while others read.
    """

    __slots__ = ("_batches", "columns", "summary")

    def __init__(self, after: int, since: int) -> None:
        self.summary = Summary(after, after, since, since)
        self.columns = (loops.Runs(REPORTS), loops.Runs(BOOKS))
        self._batches: list[ExecutedBatch] = []

    def append(self, batch: ExecutedBatch) -> None:
        """Add the next batch; ValueError if its bytes are not whole records, after which the table is of no use."""
        summary, (reports, books), time = self.summary, self.columns, batch.time
        size = len(batch.command) + reports.add(batch.reports)
        # In one call: a reader on another thread must not find a mark without its updates.
        size += books.add((batch.marks, *batch.updates))
        self._batches.append(batch)
        summary.size += size
        summary.until = batch.index
        summary.time = time
        if not batch.level and batch.reports:
            summary.unnumbered = batch.index, time
        if time > summary.max_time:  # noqa: PLR1730  # a call costs more
            summary.max_time = time
        if time < summary.min_time:  # noqa: PLR1730
            summary.min_time = time
        if reports.last_trade_id != summary.last_trade_id or not summary.first_order_id:
            summary.first_order_id = reports.first_order_id
            summary.first_trade_id, summary.last_trade_id = reports.first_trade_id, reports.last_trade_id

    @property
    def memory_bytes(self) -> int:
        """What it takes, roughly."""
        return _TABLE_BYTES + self.summary.size + _BATCH_BYTES * len(self._batches)

    def batches(self, after: int = 0) -> Iterator[ExecutedBatch]:
        """The batches behind a log index."""
        first = bisect_right(self._batches, after, key=attrgetter("index"))
        return map(self._batches.__getitem__, range(first, len(self._batches)))

    def blocks(self, column: int, match: Match, *, is_reversed: bool = False) -> Iterator[bytes]:
        """Records among which are all that match, in pieces; those of one run are in order."""
        runs, key = self.columns[column], match.key
        first = 0 if key == ANY else runs.seek(key, match.first_sequence, match.first_index)
        starts = range(first, runs.count(key), _PIECE)
        for start in reversed(starts) if is_reversed else starts:
            yield runs.read(key, start, start + _PIECE)
