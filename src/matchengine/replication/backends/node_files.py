"""What founding, restore and recovery need of a backend's files, while its Raft does not run."""

from collections.abc import Iterable
from typing import Protocol

from matchengine.replication.contracts.storage import SnapshotStore
from matchengine.replication.raft.types import Entry, HardState, Restored, SnapshotMeta
from matchengine.replication.storage.data_dir import DataDir
from matchengine.replication.storage.peers_file import PeersFile


class NodeFiles(Protocol):
    """A locked data directory.  All methods block, and raise StorageError if a file cannot be read or written."""

    data_dir: DataDir
    peers: PeersFile

    @property
    def snapshots(self) -> SnapshotStore:
        """The node starts from the newest of them."""
        ...

    def state_if_empty(self) -> HardState | None:
        """Term and vote of a node that has neither entries nor a snapshot; None for any other."""
        ...

    def restore(self) -> Restored:
        """The newest intact snapshot, and at least the entries behind it."""
        ...

    def whole_log(self) -> Iterable[Entry]:
        """All entries of the log, including those that the snapshot covers; after :meth:`restore`."""
        ...

    def finish_recovery(self, snapshot: SnapshotMeta) -> None:
        """Drop the log, which ``snapshot`` contains completely, and then retire ``peers.json``."""
        ...

    def close(self) -> None:
        """Unlock the directory."""
        ...
