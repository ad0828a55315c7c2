"""Founds a new cluster with the state in a backup: writes the data directory of its first node."""

import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Protocol, runtime_checkable

import msgspec

from matchengine.errors import DataDirError
from matchengine.replication.backends.backup_classes import restore_typed
from matchengine.replication.backends.choose import open_files
from matchengine.replication.backends.cluster_identity import new_identity
from matchengine.replication.backends.stored_classes import confirm_classes, require_fitting_classes
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.types import Configuration, HardState, Server, SnapshotMeta
from matchengine.replication.replica.snapshotter import write_snapshot
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import (
    STANDARD_STREAM,
    BackupHeader,
    BackupReader,
    open_backup,
    read_header,
)
from matchengine.replication.storage.data_dir import is_system_file, is_used

#: Index of the first configuration of a cluster.
_CONFIGURATION_INDEX = 1


@runtime_checkable
class _Fencing(Protocol):
    """A state machine that issues ids or tokens, which the old cluster went on issuing after the backup."""

    def fence_off_old_cluster(self, now_ns: int) -> None:
        """Change the restored state so that nothing is issued again.  No node has that state yet."""
        ...


class RestoredBackup(msgspec.Struct, frozen=True):
    """What was restored, how many sessions were closed, and the identity of the new cluster."""

    header: BackupHeader
    sessions: int
    cluster_id: str


class OpenBackup:
    """A backup whose state is in memory, so that several machines can try to read it even if it came through a pipe."""

    def __init__(self, reader: BackupReader) -> None:
        self._reader = reader
        self._state = list(reader.state())

    def load_into(self, machine: SessionMachine) -> None:
        """Give a new machine the state with which the new cluster begins.

        Raises ValueError if the state is not of this machine, and NewerVersionError if it is of a newer version.
        """
        self._restore(machine)
        if isinstance(machine.inner, _Fencing):
            machine.inner.fence_off_old_cluster(time.time_ns())

    def _restore(self, machine: SessionMachine) -> None:
        header = self._reader.header
        if machine.codec is not None and machine.codec.states:
            # The hash cannot be compared: it changes with a new field or a migration.
            restore_typed(machine, header, self._state)
            return
        machine.restore(self._state)
        found = machine.state_hash().hex()
        if found != header.state_hash:
            raise ValueError(f"the state has the hash {found}, not {header.state_hash}; use another backup")

    def found_cluster(
        self,
        config: NodeConfig,
        machine: SessionMachine,
        add_files: Callable[[BackupReader], object] = lambda _: None,
    ) -> RestoredBackup:
        """Write the loaded ``machine`` into the directory of a new node, which is then the only voter.

        Raises ValueError for an id that cannot be used, and DataDirError for a directory that a node has used.
        ``add_files`` is called while the directory is locked, and before the state is in it.
        """
        self._state.clear()  # the snapshot needs as much memory again
        header = self._reader.header
        if config.id in header.members:
            # A node of the old cluster may still run.  Others would take the two for one, and their votes, too.
            raise ValueError(
                f"id: {config.id!r} was a member of the cluster in the backup; a new cluster needs new ids"
            )
        machine.renew_identity(header.index, new_identity())
        ended = machine.end_sessions(header.index)
        _write_directory(self._reader, config, machine, add_files)
        return RestoredBackup(header, ended, machine.cluster_id)


@contextmanager
def checked_backup(path: Path) -> Iterator[OpenBackup]:
    """Open a backup; raises ValueError for anything else.

    A file is checked before anything is written.  Standard input (``-``) can be checked only at its end, so a new
    directory is emptied again after a failure.
    """
    if path != STANDARD_STREAM and path.is_file():
        read_header(path)
    with open_backup(path) as reader:
        yield OpenBackup(reader)


def _write_directory(
    backup: BackupReader, config: NodeConfig, machine: SessionMachine, add_files: Callable[[BackupReader], object]
) -> None:
    directory = Path(config.data_dir)
    is_new = not is_used(directory)
    with closing(open_files(config)) as files:
        if files.state_if_empty() != HardState():
            raise DataDirError(f"{directory}: already holds a node's state; restore into an empty directory only")
        try:
            files.data_dir.keep_cluster_id(machine.cluster_id)
            require_fitting_classes(files, machine)
            confirm_classes(files.data_dir.path)
            add_files(backup)
            backup.finish()
            members = Configuration((Server(config.id, config.address),))
            meta = SnapshotMeta(backup.header.index, backup.header.term, members, _CONFIGURATION_INDEX)
            write_snapshot(files.snapshots, meta, machine.snapshot())
        except BaseException:
            if is_new:
                _empty(directory)
            raise


def _empty(directory: Path) -> None:
    """The directory itself stays: it may be a mount point, or have been prepared for another user."""
    with suppress(OSError):
        for each in directory.iterdir():
            if is_system_file(each.name):
                continue
            if each.is_dir():
                shutil.rmtree(each)
            else:
                each.unlink()
