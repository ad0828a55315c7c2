"""What a node does for its journal in the background, and what it tells operators and auditors about it."""

import asyncio
import contextlib
import logging
import shutil
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Final

import grpc

from matchengine.errors import MatchEngineError
from matchengine.replication.ingress.request_errors import NotFoundError
from matchengine.replication.server.errors import streaming, unary
from matchengine.replication.transport.cluster_calls import for_cluster
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.v1.journal_pb2_grpc import JournalServicer, JournalStub
from matchengine.venue.journal.block_files import DamageError
from matchengine.venue.journal_compression import compressed
from matchengine.venue.journal_repair import UNREAD_BYTES, JournalRepair
from matchengine.venue.journal_status import completeness, entries_text, lack_of_room, lost, status_message

if TYPE_CHECKING:
    from matchengine.replication.contracts.keeper import Job
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.journal_keeper import JournalKeeper

logger = logging.getLogger(__name__)

#: How often a node looks for missing ranges, and how long it waits at most before it asks for the same ones again.
_POLL_S: Final = 0.5
_MAX_PAUSE_S: Final = 30.0
#: How long a member may take to say who it is.
_ASK_S: Final = 5.0
#: Between the checks of two files, and of the free space.
_SCRUB_S: Final = 30.0
_WARN_EVERY_S: Final = 3600.0


class JournalUpkeep(JournalServicer):
    """The part of the Journal service that is about the journal itself; see ``proto/matchengine/v1/journal.proto``."""

    def __init__(self, node: RaftNode, keeper: JournalKeeper) -> None:
        self._node = node
        self._keeper = keeper

    @unary
    async def Status(self, _request: pb.JournalStatusRequest) -> pb.JournalStatus:
        return await status_of(self._node, self._keeper)

    @unary
    async def AcceptLoss(self, _request: pb.AcceptLossRequest) -> pb.JournalStatus:
        if ranges := lost(_status(self._node, self._keeper)):
            await asyncio.to_thread(self._keeper.write, partial(self._keeper.journal.accept, ranges))
            logger.warning("an operator has accepted the loss of %(entries)s", {"entries": entries_text(ranges)})
        return await status_of(self._node, self._keeper)

    @unary
    async def Checkpoints(self, _request: pb.CheckpointsRequest) -> pb.CheckpointsResponse:
        return pb.CheckpointsResponse(
            checkpoints=[
                pb.JournalCheckpoint(index=each.entry, exchange_time=each.time, bytes=each.disk_bytes)
                for each in self._keeper.journal.view.checkpoints
            ]
        )

    @streaming
    async def Checkpoint(
        self, request: pb.CheckpointRequest, send: Callable[[pb.CheckpointResponse], Awaitable[None]]
    ) -> None:
        journal = self._keeper.journal
        if any(each.entry == request.index for each in journal.view.checkpoints):
            with contextlib.suppress(DamageError):
                plain = (pb.CheckpointResponse(data=chunk) for chunk in journal.read_checkpoint(request.index))
                responses = map(compressed, plain) if request.compressed else plain
                while (response := await asyncio.to_thread(next, responses, None)) is not None:
                    await send(response)
                return
        raise NotFoundError(f"index: this node keeps no checkpoint at entry {request.index}")


async def status_of(node: RaftNode, keeper: JournalKeeper) -> pb.JournalStatus:
    """The status, with the free space of the disk."""
    status = _status(node, keeper)
    if keeper.directory is not None:
        with contextlib.suppress(OSError):  # a disk that cannot say has no room
            status.free_bytes = (await asyncio.to_thread(shutil.disk_usage, keeper.directory)).free
    return status


def _status(node: RaftNode, keeper: JournalKeeper) -> pb.JournalStatus:
    status = status_message(keeper.journal, node.applied)
    status.is_repairing = bool(status.missing) and keeper.journal.view.missing != keeper.lost
    return status


def keep_up(node: RaftNode, keeper: JournalKeeper) -> None:
    """Show the journal in the node's metrics; repair and check one on disk until the node stops."""
    if node.config.metrics:
        _add_metrics(node, lambda: _status(node, keeper))
    if keeper.directory is not None:
        for work in (_repair, _watch):
            node.run_until_stopped(_or_stop(node, work, keeper))


def _add_metrics(node: RaftNode, status: Callable[[], pb.JournalStatus]) -> None:
    node.add_metric("journal_bytes", "Disk space that the journal takes.", lambda: status().bytes)
    node.add_metric("journal_limit_bytes", "Maximum size of the journal; 0 for no limit.", lambda: status().max_bytes)
    text = "Time since which the journal has no gaps; 0 if it contains the whole history."
    node.add_metric("journal_complete_since_timestamp_seconds", text, lambda: status().complete_since / 1e9)
    text = (
        "Entries within the retention period that must be copied from other nodes or are lost, excluding accepted "
        "losses."
    )
    node.add_metric("journal_missing_entries", text, lambda: sum(each.until - each.after for each in status().missing))


async def _or_stop(
    node: RaftNode, work: Callable[[RaftNode, JournalKeeper], Awaitable[None]], keeper: JournalKeeper
) -> None:
    try:
        await work(node, keeper)
    except Exception as error:  # noqa: BLE001 - as for a failed write of the log
        node.group.backend.stop(error)


# --- repair --------------------------------------------------------------------------------


async def _repair(node: RaftNode, keeper: JournalKeeper) -> None:
    async def write(job: Job) -> None:
        await asyncio.to_thread(keeper.write, job)

    # One for all rounds, because it remembers which members need more time.
    repair = JournalRepair(keeper.journal, write)
    clock = asyncio.get_running_loop().time
    tried: tuple[object, ...] = ()
    pause_s = next_s = 0.0
    told: dict[str, str] = {}
    while True:
        await asyncio.sleep(_POLL_S)
        view = keeper.journal.view
        if not view.wanted:
            tried = ()
        if not view.wanted or (view.wanted == tried and clock() < next_s):
            continue
        pause_s = min(2 * pause_s, _MAX_PAUSE_S) if view.wanted == tried else _POLL_S
        reasons = await _copy_from_members(node, keeper, repair)
        tried, next_s, status = view.wanted, clock() + pause_s, _status(node, keeper)
        has_changed = keeper.journal.view.missing != view.missing
        if has_changed and not status.missing:
            logger.info("the journal is %(completeness)s", {"completeness": completeness(status)})
            told = {}
        elif status.missing and not has_changed:
            lack = {"entries": entries_text(status.missing), "reasons": "; ".join(reasons) or "none of them has these"}
            # The first reason may be a passing one, such as a member that is slow to answer.
            if lack != told:
                logger.warning("the journal lacks %(entries)s, and keeps asking the other nodes: %(reasons)s", lack)
                told = lack


async def _copy_from_members(node: RaftNode, keeper: JournalKeeper, repair: JournalRepair) -> list[str]:
    """Ask each other member once; returns why some could not be asked."""
    try:
        await node.read_index()  # so that the members are the present ones
        others = [each for each in (await node.status()).configuration.servers if each.id != node.config.id]
    except MatchEngineError as error:
        return [str(error)]
    # The leader last: its clients would notice the work.
    others.sort(key=lambda each: each.id == node.leader_id)
    stubs, absent = {}, {}
    async with contextlib.AsyncExitStack() as opened:
        channels = {
            each.id: await opened.enter_async_context(service_channel(each.address, node.tls, UNREAD_BYTES))
            for each in others
        }
        # Together, so that the timeouts of silent members do not add up.
        checks = (_is_member(channel, name, node.cluster_id) for name, channel in channels.items())
        for name, is_member in zip(channels, await asyncio.gather(*checks), strict=True):
            if is_member:
                stubs[name] = JournalStub(for_cluster(channels[name], lambda: node.cluster_id))
            else:
                absent[name] = "it does not answer"
        missing = keeper.journal.view.missing
        failures = absent | await repair.copy_from(stubs, len(others))
    if keeper.journal.view.missing == missing and not failures:
        keeper.lost = missing
    return [f"{name}: {reason}" for name, reason in failures.items()]


async def _is_member(channel: grpc.aio.Channel, server_id: str, cluster_id: str) -> bool:
    """Whether the node at the address is this member, and not a stranger."""
    try:
        found = await ClusterStub(channel).Status(StatusRequest(), timeout=_ASK_S)
    except grpc.aio.AioRpcError:
        return False
    return (found.id, found.cluster_id) == (server_id, cluster_id)


# --- checks --------------------------------------------------------------------------------


async def _watch(node: RaftNode, keeper: JournalKeeper) -> None:
    clock = asyncio.get_running_loop().time
    warned_s = None
    while True:
        warning = lack_of_room(await status_of(node, keeper))
        if warning and (warned_s is None or clock() - warned_s >= _WARN_EVERY_S):
            logger.warning("%(directory)s: %(warning)s", {"directory": keeper.directory, "warning": warning})
            warned_s = clock()
        await asyncio.sleep(_SCRUB_S)
        with contextlib.suppress(OSError):  # not about the file, which has its turn again
            await asyncio.to_thread(keeper.journal.scrub)
