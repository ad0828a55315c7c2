"""Copies the missing ranges and checkpoints of a journal from nodes: for another node, or for a backup.

Rules of this file.  Each segment is durable as soon as it is copied, so the next attempt goes on from there.  Memory
holds one segment or one checkpoint.  A timeout applies to one response, and doubles for a node that has missed it.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any, Final, NamedTuple

import grpc

from matchengine.exchange.types import MAX_INT64
from matchengine.replication.client.nodes.grpc_calls import failure_text
from matchengine.replication.contracts.keeper import Job
from matchengine.util.link_timeout import LinkTimeout
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.journal.journal import TABLE_BYTES, Journal
from matchengine.venue.journal.ranges import Range, difference, intersection
from matchengine.venue.journal.records import ExecutedBatch
from matchengine.venue.journal_compression import UnreadableResponseError, expanded

#: The window of flow control for channels that copy.
UNREAD_BYTES: Final = 4 * 2**20
_IS_BEHIND: Final = "it has yet to execute these entries"
#: How long a node may take for each response, which includes the time of nearly 2 MB on a slow link.
_RESPONSE_S: Final = 30.0
#: What a batch takes beside its records.
_BATCH_BYTES: Final = 512


class _Peer(NamedTuple):
    """A node that is copied from, and how long each response of its streams may take."""

    stub: JournalStub
    timeout_s: float


class JournalRepair:
    """Fills ``journal``; ``write(job)`` runs a job on another thread, and its errors pass.

    ``read`` takes the place of :func:`responses_of`, which is all that needs asyncio.
    """

    def __init__(
        self,
        journal: Journal,
        write: Callable[[Job], Awaitable[None]],
        read: Callable[[Any, float], AsyncGenerator[Any]] | None = None,
    ) -> None:
        self._read = read or responses_of
        self._journal = journal
        self._write = write
        #: Of the nodes that have missed a timeout since their last whole turn, by name.
        self._timeouts: dict[str, LinkTimeout] = {}

    async def copy_from(self, nodes: Mapping[str, JournalStub], other_members: int) -> dict[str, str]:
        """Ask each of ``nodes`` once for all that is missing; returns why some of them could not be read, by name.

        ``other_members`` is the number of nodes that have to answer before anything is given up; 0 for a backup.  Only
        entries that are beyond the retention or were never recorded are given up.  Lost ones stay missing.
        """
        before, failures, statuses = self._journal.view.missing, {}, []
        for name, stub in nodes.items():
            timeout = self._timeouts.setdefault(name, LinkTimeout(_RESPONSE_S))
            peer = _Peer(stub, timeout.limit_s())
            try:
                statuses.append(await stub.Status(pb.JournalStatusRequest(), timeout=_RESPONSE_S))
                await self._learn(statuses[-1])
                for gap in self._journal.view.missing:
                    await self._copy(peer, gap.after, min(gap.until, statuses[-1].index))
                await self._copy_wanted_checkpoints(peer)
                if any(gap.until > statuses[-1].index for gap in self._journal.view.missing):
                    failures[name] = _IS_BEHIND
            except grpc.aio.AioRpcError as error:
                failures[name] = failure_text("it", error)
            except UnreadableResponseError as error:
                failures[name] = str(error)
            except TimeoutError:
                failures[name] = f"it has sent nothing for {peer.timeout_s:.0f} s"
                timeout.expired()
            else:
                # Not after each quick response: the small ones of a segment may come before the one that was too slow.
                del self._timeouts[name]
        if before and self._journal.view.missing == before and not failures and len(nodes) >= other_members:
            if other_members:
                dropped = max((each.dropped for each in statuses if self._keeps_as_much(each)), default=0)
            else:
                dropped = min((each.dropped for each in statuses), default=0)
            await self._give_up(dropped)
        return failures

    async def _learn(self, status: pb.JournalStatus) -> None:
        """Take over what a node knows about the missing entries, so that this knowledge outlives its membership."""
        view = self._journal.view
        recorded = difference([Range(status.dropped, status.durable)], status.unrecorded)
        if intersection(view.unrecorded, recorded):
            await self._write(partial(self._journal.mark_recorded, recorded))
        if accepted := difference(intersection(status.accepted, view.missing), view.accepted):
            await self._write(partial(self._journal.accept, accepted))

    def _keeps_as_much(self, status: pb.JournalStatus) -> bool:
        """Whether the entries that a node has dropped are also beyond the retention of this journal."""
        own = self._journal.retention
        assert own is not None
        max_bytes, max_age_ns = status.max_bytes or MAX_INT64, status.max_age or MAX_INT64
        return status.is_on_disk and max_bytes >= own.max_bytes and max_age_ns >= own.max_age_ns

    async def _give_up(self, dropped: int) -> None:
        """No node has the missing entries.  Those up to ``dropped`` and the unrecorded ones are no loss."""
        view = self._journal.view
        oldest = view.missing[0]
        no_loss = intersection([oldest], [Range(0, dropped), *view.unrecorded])
        if no_loss and no_loss[0].after == view.dropped:
            until = no_loss[0].until
            time = next((each.time for each in view.checkpoints if each.entry == until), oldest.time)
            await self._write(partial(self._journal.drop, until, time))
        elif unrecorded := difference(intersection(view.missing, view.unrecorded), view.accepted):
            await self._write(partial(self._journal.accept, unrecorded))

    async def _copy(self, peer: _Peer, after: int, until: int) -> None:
        """Copy what the node has of a range.  Segments end at its checkpoints, where the retention cuts."""
        listed = await peer.stub.Checkpoints(pb.CheckpointsRequest(), timeout=_RESPONSE_S)
        since = 0
        for checkpoint in (each for each in listed.checkpoints if after <= each.index < until):
            await self._copy_batches(peer, after, checkpoint.index, since)
            after, since = checkpoint.index, checkpoint.exchange_time
            # Before the batches after it, because only missing ranges are searched for all their checkpoints.
            await self._copy_checkpoint(peer, checkpoint)
        await self._copy_batches(peer, after, until, since)

    async def _copy_wanted_checkpoints(self, peer: _Peer) -> None:
        """Copy those that were damaged here, and the earliest one for entries that have none."""
        if self._journal.view.without_checkpoint or self._journal.view.damaged_checkpoints:
            listed = await peer.stub.Checkpoints(pb.CheckpointsRequest(), timeout=_RESPONSE_S)
            for checkpoint in listed.checkpoints:
                view, index = self._journal.view, checkpoint.index
                if index in view.damaged_checkpoints or any(a <= index < b for a, b in view.without_checkpoint):
                    await self._copy_checkpoint(peer, checkpoint)

    async def _copy_checkpoint(self, peer: _Peer, checkpoint: pb.JournalCheckpoint) -> None:
        view, index = self._journal.view, checkpoint.index
        if index >= view.dropped and all(each.entry != index for each in view.checkpoints):
            async with aclosing(self._read(open_checkpoint(peer.stub, index), peer.timeout_s)) as responses:
                chunks = [response.data async for response in responses]
            await self._write(partial(self._journal.add_checkpoint, index, checkpoint.exchange_time, chunks))

    async def _copy_batches(self, peer: _Peer, after: int, until: int, since: int) -> None:
        """``since`` is the exchange's time at ``after``, if it is known."""
        while (after := max(after, self._journal.view.dropped)) < until:
            parts, size, whole, gap = list[pb.JournalBatch](), 0, after, None
            # A stream for each segment, because the node would hold its next responses while this one is written.
            async with aclosing(self._read(open_batches(peer.stub, after, until), peer.timeout_s)) as responses:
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


def open_batches(stub: JournalStub, after: int, until: int) -> Any:
    """A stream of all that a node has of these entries, for :func:`responses_of`."""
    request = pb.BatchesRequest(after=after, until=until, commands=True, reports=True, updates=True, compressed=True)
    return stub.Batches(request)


def open_checkpoint(stub: JournalStub, index: int) -> Any:
    """A stream of a node's checkpoint, for :func:`responses_of`."""
    return stub.Checkpoint(pb.CheckpointRequest(index=index, compressed=True))


async def responses_of(call: Any, timeout_s: float = _RESPONSE_S) -> AsyncGenerator[Any]:
    """The plain responses of a stream, which ends with them.

    Raises TimeoutError if the node is silent for ``timeout_s``, and UnreadableResponseError.
    """
    try:
        while (response := await asyncio.wait_for(call.read(), timeout_s)) is not grpc.aio.EOF:
            yield expanded(response)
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
