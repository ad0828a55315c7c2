"""How a cluster of several founders begins: ``NodeConfig.members``.

Every founder writes the same first entry.  A founder whose directory is empty may be late, may have lost its disk, or
may name members of a cluster that runs already.  If it founded a cluster then, it could vote a second time in a term,
or found a second cluster with a part of the first.  So it asks the other founders before.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

import grpc
import msgspec

from matchengine.errors import DataDirError
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.backends.cluster_identity import new_identity
from matchengine.replication.config import NodeConfig, check_address
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.raft import bootstrap
from matchengine.replication.raft.types import Configuration, HardState, Restored, Server, SnapshotMeta, Suffrage
from matchengine.replication.replica.applier import write_snapshot
from matchengine.replication.replica.recovery import last_position, recover
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import BackupHeader, read_header, read_state
from matchengine.replication.storage.storage import Storage, open_storage
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

#: How long one founder may take to answer.
_ASK_S: Final = 1.0


def founding_state(founders: Mapping[str, str]) -> Restored:
    """The state in which every founder begins: one entry with all of them as voters, in the order of their ids."""
    return bootstrap(Configuration(tuple(Server(member, address) for member, address in sorted(founders.items()))))


async def find_running(addresses: Iterable[str], tls: TlsDirectory | None = None) -> str:
    """The address of a node whose log goes on after its first entry, or ``""``; a node that is silent counts as new."""
    asked = tuple(addresses)
    runs = await asyncio.gather(*(_runs(address, tls) for address in asked))
    return next((address for address, is_running in zip(asked, runs, strict=True) if is_running), "")


async def _runs(address: str, tls: TlsDirectory | None) -> bool:
    async with service_channel(address, tls) as channel:
        try:
            status = await ClusterStub(channel).Status(StatusRequest(), timeout=_ASK_S)
        except grpc.aio.AioRpcError:
            return False
    return bool(status.last_index > 1)


# --- backup restore ------------------------------------------------------------------------
# Founds a new cluster with the state in a backup: writes the data directory of its first node.

#: Index of the first configuration of a cluster.
_CONFIGURATION_INDEX = 1


class RestoredBackup(msgspec.Struct, frozen=True):
    """What was restored, how many sessions were closed, and the identity of the new cluster."""

    header: BackupHeader
    sessions: int
    cluster_id: str


def restore_backup(
    path: Path,
    config: NodeConfig,
    machine: SessionMachine,
    add_files: Callable[[BackupHeader], object] = lambda _: None,
) -> RestoredBackup:
    """Write the state in the backup ``path`` into the directory of a new node, which is then the only voter.

    ``machine`` must be new; afterwards it has the state.  Nothing is written before the whole file was checked and the
    hash of the state compared.  Raises ValueError for a file or an id that cannot be used, NewerVersionError for the
    state of a newer version, and DataDirError for a directory that a node has used.  ``add_files`` is called while the
    directory is locked, and before the state is in it.
    """
    header = read_header(path)
    if config.id in header.members:
        # A node of the old cluster may still run.  Others would take the two for one, and their votes, too.
        raise ValueError(f"id: {config.id!r} was a member of the cluster in the backup; a new cluster needs new ids")
    machine.restore(read_state(path))
    found = machine.state_hash().hex()
    if found != header.state_hash:
        raise ValueError(f"{path}: the state has the hash {found}, not {header.state_hash}; use another backup")
    machine.renew_identity(header.index, new_identity())
    ended = machine.end_sessions(header.index)
    storage = open_storage(Path(config.data_dir), config.id)
    try:
        _require_new(storage, config)
        storage.data_dir.keep_cluster_id(machine.cluster_id)
        add_files(header)
        members = Configuration((Server(config.id, config.address),))
        meta = SnapshotMeta(header.index, header.term, members, _CONFIGURATION_INDEX)
        write_snapshot(storage.snapshots, meta, machine.snapshot())
    finally:
        storage.close()
    return RestoredBackup(header, ended, machine.cluster_id)


def _require_new(storage: Storage, config: NodeConfig) -> None:
    if storage.stable.load() != HardState() or storage.log.last_index or storage.snapshots.newest():
        raise DataDirError(f"{config.data_dir}: already holds a node's state; restore into an empty directory only")


# --- peers recovery ------------------------------------------------------------------------
# Recovery from a lost quorum, at the start of a node that has a ``peers.json`` in its data directory.

logger = logging.getLogger(__name__)


def recover_if_asked(storage: Storage, restored: Restored, config: NodeConfig, machine: StateMachine) -> Restored:
    """The state to start from: ``restored``, or the recovered state with the members from ``peers.json``.

    Raises RecoveryError, without any change, if the file is malformed or does not list this node with its address, or
    if there is no state to recover.
    """
    forced = storage.peers.read()
    if forced is None:
        return restored
    try:
        _check(forced, restored, config)
    except ValueError as error:
        raise storage.peers.refusal(str(error)) from error
    _warn(storage, forced, restored, config)
    storage.finish_recovery(recover(restored, forced, machine, storage.snapshots))
    logger.warning("recovery: done; the file is now %(path)s", {"path": storage.peers.applied_path})
    return storage.restore()


def _warn(storage: Storage, forced: Configuration, restored: Restored, config: NodeConfig) -> None:
    index, term = last_position(restored)
    snapshot = restored.snapshot.index if restored.snapshot else 0
    members = ", ".join(map(_text, forced.servers))
    text = "recovery: %(path)s sets the members that node %(node)s knows: %(members)s"
    logger.warning(text, {"path": storage.peers.path, "node": config.id, "members": members})
    text = (
        "recovery: entries %(first)d to %(last)d (term %(last_term)d) of this node are committed now, including any "
        "that had failed for their clients; committed entries that only lost nodes had are lost"
    )
    logger.warning(text, {"first": snapshot + 1, "last": index, "last_term": term})


def _check(forced: Configuration, restored: Restored, config: NodeConfig) -> None:
    for server in forced.servers:
        check_address(f"address of {server.id!r}", server.address)
    own = forced.get(config.id)
    if own is None:
        raise ValueError(f"id: {config.id!r}, the id of this node, is missing")
    if own.address != config.address:
        raise ValueError(
            f"address of {own.id!r}: expected {config.address!r}, the address of this node, got {own.address!r}"
        )
    if not last_position(restored)[0]:
        raise ValueError("there is nothing to recover: this node has neither entries nor a snapshot")


def _text(server: Server) -> str:
    silent = "" if server.suffrage is Suffrage.VOTER else " without a vote"
    return f"{server.id} at {server.address}{silent}"
