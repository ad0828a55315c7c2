"""Founds a new cluster with the state in a backup: writes the data directory of its first node."""

from __future__ import annotations

from pathlib import Path

import msgspec

from matchengine.errors import DataDirError
from matchengine.replication.backends.cluster_identity import new_identity
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.types import Configuration, HardState, Server, SnapshotMeta
from matchengine.replication.replica.applier import write_snapshot
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import BackupHeader, read_header, read_state
from matchengine.replication.storage.storage import Storage, open_storage

#: Index of the first configuration of a cluster.
_CONFIGURATION_INDEX = 1


class RestoredBackup(msgspec.Struct, frozen=True):
    """What was restored, how many sessions were closed, and the identity of the new cluster."""

    header: BackupHeader
    sessions: int
    cluster_id: str


def restore_backup(path: Path, config: NodeConfig, machine: SessionMachine) -> RestoredBackup:
    """Write the state in the backup ``path`` into the folder of a new node, which is then the only voter.

    ``machine`` must be new; afterwards it has the state.  Nothing is written before the whole file was checked and the
    hash of the state compared.  Raises ValueError for a file or an id that cannot be used, NewerVersionError for the
    state of a newer program, and DataDirError for a folder that a node has used.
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
        members = Configuration((Server(config.id, config.address),))
        meta = SnapshotMeta(header.index, header.term, members, _CONFIGURATION_INDEX)
        write_snapshot(storage.snapshots, meta, machine.snapshot())
    finally:
        storage.close()
    return RestoredBackup(header, ended, machine.cluster_id)


def _require_new(storage: Storage, config: NodeConfig) -> None:
    if storage.stable.load() != HardState() or storage.log.last_index or storage.snapshots.newest():
        raise DataDirError(f"{config.data_dir}: already holds a node's state; restore into an empty directory only")
