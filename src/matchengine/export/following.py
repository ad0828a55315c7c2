"""Follows the journal in portions that are worth a write, and finds where an export goes on.

Rules of this file.  A position is a log index of one cluster.  A target stores it together with the rows that lead to
it, and portions are whole log entries, so an export that goes on from its stored position has each row once.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Final

import msgspec

from matchengine.errors import GapError, HistoryChangedError
from matchengine.export.rows import accepted_slices
from matchengine.util.work_in_flight import wait_until_done
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.client.landmarks import Landmark
from matchengine.venue.client.reader import ExchangeReader

#: A portion is handed on when it has this many packed bytes, or is this old.
_PORTION_BYTES: Final = 8 * 2**20
_PORTION_S: Final = 0.2
#: What a batch costs in memory beside its records, roughly.
_BATCH_BYTES: Final = 200


class ExportPosition(msgspec.Struct, frozen=True):
    """How far an export is: up to the log ``index`` of ``cluster``.  ``time`` is that of its last report, or 0."""

    cluster: str = ""
    index: int = 0
    time: int = 0


async def last_index(reader: ExchangeReader) -> int:
    """A log index at or after the index of every command that has been acknowledged."""
    return await reader.current_index()


async def portions(stream: AsyncGenerator[LogEntries]) -> AsyncGenerator[LogEntries]:
    """The elements of a drop copy, joined to fewer; a gap stays one of its own.  It closes the stream."""
    async with aclosing(stream), aclosing(_ReadAhead(stream)) as ahead:
        while (first := await ahead.peek()) is not None:
            ahead.advance()
            if _is_gap(first):
                yield first
            else:
                yield await _portion_from(first, ahead)


class _ReadAhead:
    """Reads the next element of a ``stream`` in a task, because a timeout around the read would end the stream."""

    def __init__(self, stream: AsyncGenerator[LogEntries]) -> None:
        self._stream = stream
        self.advance()

    def advance(self) -> None:
        """Drop the element that :meth:`peek` has returned, and begin to read the next one."""
        self._reading = asyncio.ensure_future(anext(self._stream, None))

    async def peek(self, timeout_s: float | None = None) -> LogEntries | None:
        """The next element; None at the end of the stream, or after the timeout."""
        await wait_until_done([self._reading], timeout_s=timeout_s)
        return self._reading.result() if self._reading.done() else None

    async def aclose(self) -> None:
        """End the read, so that the stream can be closed."""
        self._reading.cancel()
        await asyncio.gather(self._reading, return_exceptions=True)


async def _portion_from(first: LogEntries, ahead: _ReadAhead) -> LogEntries:
    """Join ``first`` with the elements after it, until the portion is full or due, or a gap or the end follows."""
    clock = asyncio.get_running_loop().time
    due_s = clock() + _PORTION_S
    parts = [first]
    size_bytes = _size_bytes(first)
    while size_bytes < _PORTION_BYTES and clock() < due_s:
        entries = await ahead.peek(timeout_s=due_s - clock())
        if entries is None or _is_gap(entries):
            break
        ahead.advance()
        parts.append(entries)
        size_bytes += _size_bytes(entries)
    return _joined(parts)


def _is_gap(entries: LogEntries) -> bool:
    return bool(entries.complete_since)


def _size_bytes(entries: LogEntries) -> int:
    return sum(batch.ByteSize() + _BATCH_BYTES for batch in entries.batches)


def _joined(parts: list[LogEntries]) -> LogEntries:
    batches = [batch for part in parts for batch in part.batches]
    return replace(parts[-1], after=parts[0].after, batches=batches)


async def journal_after(
    reader: ExchangeReader, position: ExportPosition, until: int | None = None
) -> AsyncGenerator[LogEntries]:
    """The reports and updates after a position in :func:`portions`, with gaps.

    HistoryChangedError if the cluster lacks what was exported or delivered, at the start or at any reconnection.
    """
    landmark = await _landmark_of(reader, position)
    stream = reader.drop_copy(after=position.index, until=until, updates=True, gaps=True, landmark=landmark)
    async with aclosing(portions(stream)) as journal:
        async for entries in journal:
            yield entries


async def has_history_of(reader: ExchangeReader, position: ExportPosition) -> bool:
    """Whether the reader's cluster has what was exported last.

    Its identity does not tell: a cluster without one gets it from a restore as from an upgrade, and a reader continues
    through a recovery from a lost majority.
    """
    try:
        await _landmark_of(reader, position)
    except HistoryChangedError:
        return False
    return True


async def _landmark_of(reader: ExchangeReader, position: ExportPosition) -> Landmark | None:
    """The landmark of a position, of which targets store only a time; HistoryChangedError if the log differs."""
    changed = HistoryChangedError(f"the nodes do not have the entries exported up to log index {position.index}")
    if await last_index(reader) < position.index:
        raise changed
    landmark: Landmark | None = Landmark(position.index)
    if not position.time:
        return landmark
    last_time = 0
    try:
        page = await reader.past_reports(all_accounts=True, since=position.time, until=position.time + 1, limit=1)
        if not page.reports or page.reports[0].index > position.index:
            raise changed
        # The lost entries may have had no reports, and those that have taken their indexes may have some.
        stream = reader.drop_copy(after=page.reports[0].index - 1, until=position.index, updates=True)
        async with aclosing(stream):
            async for entries in stream:
                landmark = entries.landmark
                for reports in accepted_slices(entries):
                    last_time = reports.last_time()
    except GapError:
        return Landmark(position.index)  # nothing is left to compare; if more is gone, the drop copy tells
    if last_time != position.time:
        raise changed
    return landmark


async def index_behind(reader: ExchangeReader, position: ExportPosition) -> int:
    """The log index before the first report that is later than a position in another cluster.

    A restored cluster shares its beginning with the lost one, and an export of that one goes on here.  If the nodes do
    not keep that time, it is an index within what they lack, so that a drop copy from there tells of the gap.
    """
    end = await last_index(reader)
    try:
        page = await reader.past_reports(all_accounts=True, since=position.time + 1, limit=1)
    except GapError:
        statuses = (await reader.journal_status()).values()
        return max(0, min(position.index, *(status.complete_after - 1 for status in statuses)))
    if not page.reports:
        return end
    index = page.reports[0].index - 1
    # That report may have a wrong time from before a repair, and be exported like the earlier ones that follow it.
    with suppress(GapError):
        page = await reader.past_reports(all_accounts=True, until=position.time + 1, newest=True, limit=1)
        return max([index, *(report.index for report in page.reports if report.index <= position.index)])
    return index
