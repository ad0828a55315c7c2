"""Follows the journal in portions that are worth a write, and finds where an export goes on.

Rules of this file.  A position is a log index of one cluster.  A target stores it together with the rows that lead to
it, and portions are whole log entries, so an export that goes on from its stored position has each row once.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Final

import msgspec

from matchengine.errors import GapError, HistoryChangedError
from matchengine.export.rows import accepted_slices
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.client.landmarks import Landmark
from matchengine.venue.client.reader import ExchangeReader

#: A portion is handed on when it has so many packed bytes, or is so old.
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
    """A log index up to which everything lies that has been acknowledged."""
    return (await reader.instruments()).index


async def portions(stream: AsyncGenerator[LogEntries]) -> AsyncGenerator[LogEntries]:
    """The elements of a drop copy, joined to fewer; a gap stays one of its own.  It closes the stream."""
    loop = asyncio.get_running_loop()
    parts: list[LogEntries] = []
    size, due_s = 0, 0.0
    async with aclosing(stream):
        # A task, because a timeout around the read would end the stream.
        coming = asyncio.ensure_future(anext(stream, None))
        try:
            while True:
                await asyncio.wait([coming], timeout=due_s - loop.time() if parts else None)
                if coming.done():
                    if (entries := coming.result()) is None:
                        break
                    coming = asyncio.ensure_future(anext(stream, None))
                    if entries.complete_since:
                        if parts:
                            yield _joined(parts)
                        parts, size = [], 0
                        yield entries
                        continue
                    due_s = due_s if parts else loop.time() + _PORTION_S
                    parts.append(entries)
                    size += sum(batch.ByteSize() + _BATCH_BYTES for batch in entries.batches)
                if size >= _PORTION_BYTES or loop.time() >= due_s:
                    yield _joined(parts)
                    parts, size = [], 0
            if parts:
                yield _joined(parts)
        finally:
            coming.cancel()
            await asyncio.gather(coming, return_exceptions=True)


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

    Its identity does not tell: a cluster without one gets it from a restore as from an upgrade, and a recovery from a
    lost majority keeps it.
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
                    last_time = reports[-1].exchange_time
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
