"""The journals that an audit reads: that of a running node, of a data directory, and of a backup."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import grpc
import msgspec

from matchengine.errors import MatchEngineError
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.admin.backup import backup_sources
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.grpc_calls import failure_text
from matchengine.replication.storage.backup_file import read_header, unpack_files
from matchengine.replication.storage.scratch_files import UntouchedFiles, file_system_for
from matchengine.util.scratch import scratch_directory
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.journal.block_files import DamageError
from matchengine.venue.journal.cursors import Batches, batches_after
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.view import Checkpoint
from matchengine.venue.journal_compression import UnreadableResponseError
from matchengine.venue.journal_keeper import DIRECTORY
from matchengine.venue.journal_repair import open_batches, open_checkpoint, responses_of, whole_batches
from matchengine.wire.raft_admin_pb2 import GetConfigurationRequest
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

#: For each call to a node that has answered before.  It may be hashing its whole state.
_ANSWER_S: Final = 60.0
_READ_BYTES: Final = 2**20


class StateHash(NamedTuple):
    """What ``owner``, a node, a backup or a checkpoint, has for the state behind a log entry; hexadecimal."""

    entry: int
    owner: str
    value: str


@dataclass(frozen=True)
class Source:
    """A journal up to the log index ``end``, whose entries up to ``dropped`` are beyond the retention.

    ``batches(after, until)`` ends with the first gap.  ``snapshot(index)`` is None for a checkpoint that is gone.
    """

    name: str
    dropped: int
    end: int
    checkpoints: Sequence[Checkpoint]
    batches: Callable[[int, int], AsyncGenerator[Batches]]
    snapshot: Callable[[int], Awaitable[list[bytes] | None]]
    hashes: Sequence[StateHash] = ()
    #: The ids of the cluster's nodes.
    members: Sequence[str] = ()
    #: Whether nothing has happened behind ``end`` before now.
    is_current: bool = False


# --- a running cluster ---------------------------------------------------------------------


async def of_cluster(addresses: Sequence[str], channels: Channels, node: str = "") -> Source:
    """The journal of the node with this id, or else of a follower that lacks least; with the hashes of all nodes."""
    admin, kept, failures = Admin(channels), {}, []
    statuses = await _statuses_of(admin, await backup_sources(admin, addresses))
    named = [address for address, status in statuses.items() if node in ("", status.id)]
    if node and not named:
        raise MatchEngineError(
            f"--node: {node!r} does not answer; these nodes do: {', '.join(s.id for s in statuses.values())}"
        )
    for address in named:
        try:
            kept[address] = await JournalStub(channels.get(address)).Status(
                pb.JournalStatusRequest(), timeout=_ANSWER_S
            )
        except grpc.aio.AioRpcError as error:
            failures.append(failure_text(address, error))
    if not kept:
        raise MatchEngineError(f"no node gives its journal: {'; '.join(failures)}")
    chosen = min(kept, key=lambda address: kept[address].complete_after)
    stub, own = JournalStub(channels.get(chosen)), statuses[chosen]
    others = [each for each, status in statuses.items() if each != chosen and status.cluster_id == own.cluster_id]
    found = await asyncio.gather(*(_hash_of(admin, each) for each in others), return_exceptions=True)
    with _reading(own.id):
        hashes = [await _hash_of(admin, chosen), *(each for each in found if isinstance(each, StateHash))]
        members = await _member_ids(channels.get(chosen))
        listed = await stub.Checkpoints(pb.CheckpointsRequest(), timeout=_ANSWER_S)
    return Source(
        f"node {own.id}",
        kept[chosen].dropped,
        # A node that lags sends the rest when it has it.
        max(each.entry for each in hashes),
        [Checkpoint(each.index, each.exchange_time, each.bytes) for each in listed.checkpoints],
        partial(_batches_of, stub, own.id),
        partial(_snapshot_of, stub, own.id),
        hashes,
        members,
        is_current=True,
    )


async def _statuses_of(admin: Admin, addresses: Sequence[str]) -> dict[str, StatusResponse]:
    """The status of each node that still answers, in the order of the addresses."""
    asked = (admin.status(address, timeout_s=_ANSWER_S) for address in addresses)
    found = zip(addresses, await asyncio.gather(*asked, return_exceptions=True), strict=True)
    return {address: status for address, status in found if isinstance(status, StatusResponse)}


async def _member_ids(channel: grpc.aio.Channel) -> list[str]:
    found = await RaftAdminStub(channel).GetConfiguration(GetConfigurationRequest(), timeout=_ANSWER_S)
    return [server.id for server in found.servers]


async def _hash_of(admin: Admin, address: str) -> StateHash:
    status = await admin.status(address, state_hash=True, timeout_s=_ANSWER_S)
    return StateHash(status.applied_index, f"node {status.id}", status.state_hash.hex())


@contextmanager
def _reading(node: str) -> Iterator[None]:
    try:
        yield
    except grpc.aio.AioRpcError as error:
        raise MatchEngineError(f"{failure_text(f'node {node}', error)}; begin again") from error
    except UnreadableResponseError as error:
        raise MatchEngineError(f"node {node}: {error}; choose another one with --node") from error
    except TimeoutError:
        raise MatchEngineError(f"node {node} has stopped sending; run the audit again") from None


async def _batches_of(stub: JournalStub, node: str, after: int, until: int) -> AsyncGenerator[Batches]:
    parts: list[pb.JournalBatch] = []
    with _reading(node):
        async with aclosing(responses_of(open_batches(stub, after, until))) as responses:
            async for response in responses:
                parts += response.batches
                if response.index > after:
                    after = response.index
                    yield Batches([*whole_batches(parts, after)], after, response.complete_since)
                    parts = [part for part in parts if part.index > after]


async def _snapshot_of(stub: JournalStub, node: str, index: int) -> list[bytes] | None:
    with _reading(node):
        try:
            async with aclosing(responses_of(open_checkpoint(stub, index))) as responses:
                return [response.data async for response in responses]
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.NOT_FOUND:
                return None
            raise


# --- files ---------------------------------------------------------------------------------


@contextmanager
def of_path(path: Path, on_damage: Callable[[str], None]) -> Iterator[Source]:
    """The journal in a data directory or in a backup, which stay as they are; ValueError if there is none."""
    if not path.is_dir():
        with scratch_directory() as copy:
            yield _of_backup(path, copy, on_damage)
    elif (path / DIRECTORY).is_dir():
        yield of_journal(str(path), Journal.open(UntouchedFiles(), path / DIRECTORY, on_damage=on_damage))
    else:
        raise ValueError(f"{path}: it has no {DIRECTORY}/; give the data directory of a node, or a backup")


def _of_backup(path: Path, copy: Path, on_damage: Callable[[str], None]) -> Source:
    """The journal of a backup, which is unpacked into the directory ``copy``."""
    header = read_header(path)
    if header.state_bytes is msgspec.UNSET:
        raise ValueError(
            f"{path}: the backup has no journal; make one without --no-journal, of nodes that keep a journal"
        )
    unpack_files(path, copy, lambda _done, _total: None)
    journal = Journal.open(
        file_system_for(copy), copy, on_damage=lambda text: on_damage(text.replace(str(copy), str(path / DIRECTORY)))
    )
    if journal.view.durable < header.index:
        journal.stand_at(header.index, journal.view.tables[-1].summary.time)
    hashes = [StateHash(header.index, "the backup", header.state_hash)]
    return of_journal(str(path), journal, hashes, header.members)


def of_journal(name: str, journal: Journal, hashes: Sequence[StateHash] = (), members: Sequence[str] = ()) -> Source:
    """A journal that this process has open."""

    async def batches(after: int, until: int) -> AsyncGenerator[Batches]:
        while after < until:
            found = await asyncio.to_thread(journal.read, batches_after, after, until, _READ_BYTES)
            assert found is not None
            yield found
            after = until if found.complete_since else found.until

    async def snapshot(index: int) -> list[bytes] | None:
        try:
            return await asyncio.to_thread(list, journal.read_checkpoint(index))
        except DamageError:
            return None

    view = journal.view
    end = view.tables[-1].summary.until
    return Source(name, view.dropped, end, view.checkpoints, batches, snapshot, hashes, members)
