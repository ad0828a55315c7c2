"""Founds a new cluster with the state in a backup: writes the data directory of its first node."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import msgspec

from matchengine.errors import DataDirError
from matchengine.replication.backends.choose import open_files
from matchengine.replication.backends.cluster_identity import new_identity
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.types import Configuration, HardState, Server, SnapshotMeta
from matchengine.replication.replica.applier import write_snapshot
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import BackupHeader, read_header, read_state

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
    with closing(open_files(config)) as files:
        if files.state_if_empty() != HardState():
            raise DataDirError(f"{config.data_dir}: already holds a node's state; restore into an empty directory only")
        files.data_dir.keep_cluster_id(machine.cluster_id)
        add_files(header)
        members = Configuration((Server(config.id, config.address),))
        meta = SnapshotMeta(header.index, header.term, members, _CONFIGURATION_INDEX)
        write_snapshot(files.snapshots, meta, machine.snapshot())
    return RestoredBackup(header, ended, machine.cluster_id)
