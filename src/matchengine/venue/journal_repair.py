"""Copies the missing ranges of a journal from nodes: for another node, or for a backup.

Rules of this file.  Each segment is durable as soon as it is copied, so the next attempt goes on from there.  Memory
holds one segment or one checkpoint.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any, Final

import grpc

from matchengine.replication.client.grpc_calls import failure_text
from matchengine.replication.contracts.keeper import Job
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.journal.journal import TABLE_BYTES, Journal
from matchengine.venue.journal.records import ExecutedBatch

#: The window of flow control for channels that copy.
UNREAD_BYTES: Final = 4 * 2**20
#: Why a node of an earlier release cannot be read.
NO_JOURNAL: Final = "it has no journal; upgrade it"
_IS_BEHIND: Final = "it has yet to execute these entries"
#: How long a node may take for each response.
_RESPONSE_S: Final = 30.0
#: What a batch takes beside its records.
_BATCH_BYTES: Final = 512


class JournalRepair:
    """Fills ``journal``; ``write(job)`` runs a job on another thread, and its errors pass.

    ``read`` takes the place of :func:`responses_of`, which is all that needs asyncio.
    """

    def __init__(
        self,
        journal: Journal,
        write: Callable[[Job], Awaitable[None]],
        read: Callable[[Any], AsyncGenerator[Any]] | None = None,
    ) -> None:
        self._read = read or responses_of
        self._journal = journal
        self._write = write

    async def copy_from(self, nodes: Mapping[str, JournalStub], first_entry: int | None) -> dict[str, str]:
        """Ask each of ``nodes`` once for all that is missing; returns why some of them could not be read, by name.

        If none of them has the oldest range, it is given up as far as they have dropped it, or up to ``first_entry``,
        behind which the journal began.  What was lost later stays missing, and so does everything without
        ``first_entry``, which says that further nodes may have it.
        """
        before, failures, statuses = self._journal.view.missing, {}, []
        for name, stub in nodes.items():
            try:
                statuses.append(await stub.Status(pb.JournalStatusRequest(), timeout=_RESPONSE_S))
                for gap in self._journal.view.missing:
                    await self._copy(stub, gap.after, min(gap.until, statuses[-1].index))
                if any(gap.until > statuses[-1].index for gap in self._journal.view.missing):
                    failures[name] = _IS_BEHIND
            except grpc.aio.AioRpcError as error:
                is_older = error.code() is grpc.StatusCode.UNIMPLEMENTED
                failures[name] = NO_JOURNAL if is_older else failure_text("it", error)
            except TimeoutError:
                failures[name] = f"it has sent nothing for {_RESPONSE_S:.0f} s"
        view = self._journal.view
        if view.missing and view.missing == before and not failures and first_entry is not None:
            oldest, dropped = view.missing[0], min((each.dropped for each in statuses), default=0)
            if oldest.after == view.dropped and oldest.until <= max(first_entry, dropped):
                await self._write(partial(self._journal.drop, oldest.until, oldest.time))
        return failures

    async def _copy(self, stub: JournalStub, after: int, until: int) -> None:
        """Copy what the node has of a range.  Segments end at its checkpoints, where the retention cuts."""
        listed = await stub.Checkpoints(pb.CheckpointsRequest(), timeout=_RESPONSE_S)
        since = 0
        for checkpoint in (each for each in listed.checkpoints if after <= each.index < until):
            await self._copy_batches(stub, after, checkpoint.index, since)
            after, since = checkpoint.index, checkpoint.exchange_time
            # Before the batches behind it, because only missing ranges are asked for again.
            view = self._journal.view
            if after >= view.dropped and all(each.entry != after for each in view.checkpoints):
                async with aclosing(self._read(stub.Checkpoint(pb.CheckpointRequest(index=after)))) as responses:
                    chunks = [response.data async for response in responses]
                await self._write(partial(self._journal.add_checkpoint, after, since, chunks))
        await self._copy_batches(stub, after, until, since)

    async def _copy_batches(self, stub: JournalStub, after: int, until: int, since: int) -> None:
        """``since`` is the exchange's time at ``after``, if it is known."""
        while (after := max(after, self._journal.view.dropped)) < until:
            request = pb.BatchesRequest(after=after, until=until, commands=True, reports=True, updates=True)
            parts, size, whole, gap = list[pb.JournalBatch](), 0, after, None
            # A stream for each segment, because the node would hold its next responses while this one is written.
            async with aclosing(self._read(stub.Batches(request))) as responses:
                async for response in responses:
                    if response.complete_since:
                        gap = response
                        break
                    parts += response.batches
                    size += response.ByteSize() + _BATCH_BYTES * len(response.batches)
                    whole = max(whole, response.index)
                    if size >= TABLE_BYTES and whole > after:
                        break
            if whole > after:
                await self._write(partial(self._journal.fill, after, whole, whole_batches(parts, whole), since))
            elif gap is None:
                return
            after, since = (whole, 0) if gap is None else (gap.index, gap.complete_since - 1)


async def responses_of(call: Any) -> AsyncGenerator[Any]:
    """The responses of a stream, which ends with them; TimeoutError if the node is silent."""
    try:
        while (response := await asyncio.wait_for(call.read(), _RESPONSE_S)) is not grpc.aio.EOF:
            yield response
    finally:
        call.cancel()


def whole_batches(parts: Sequence[pb.JournalBatch], until: int) -> Iterator[ExecutedBatch]:
    """The batches up to an index, each in one piece."""
    pieces: list[pb.JournalBatch] = []
    for part in parts:
        pieces.append(part)
        if not part.more and part.index <= until:
            first = pieces[0]
            yield ExecutedBatch(
                first.index,
                first.exchange_time,
                first.command,
                first.level,
                first.appended_at,
                first.client,
                tuple(filter(None, (each.reports for each in pieces))),
                tuple(filter(None, (each.updates for each in pieces))),
                b"".join(each.marks for each in pieces),
            )
            pieces = []
