"""The storage of the native backend under a watch for lost files."""

from collections.abc import Sequence

from matchengine.replication.backends.loss_watch import LossWatch
from matchengine.replication.raft.ready import Write
from matchengine.replication.storage.data_dir import DataDir
from matchengine.replication.storage.repair import RepairableStorage


class WatchedStorage:
    """Takes turns between the writes to ``files`` and their repairs.  The owner starts and closes :attr:`watch`."""

    def __init__(self, node_id: str, data_dir: DataDir, files: RepairableStorage) -> None:
        self._files = files
        self.watch = LossWatch(node_id, data_dir, files)

    def perform(self, writes: Sequence[Write]) -> None:
        """See :meth:`matchengine.replication.storage.storage.Storage.perform`."""
        if any(map(_needs_old_files, writes)):
            self.watch.check()
        with self.watch.writing:
            self._files.perform(writes)


def _needs_old_files(write: Write) -> bool:
    """Whether a loss since the last check would make this write fail.  Such writes follow a change of leader."""
    return write.truncate_from is not None or write.hard_state is not None
