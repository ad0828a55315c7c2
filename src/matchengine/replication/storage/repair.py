"""The storage of a running node, which can write its lost files again.

The log is rewritten from its entries, not replaced by a snapshot, because a snapshot lacks the entries that are
acknowledged but not yet applied.  Each file is replaced atomically, so after a crash in a repair the node finds either
all that it has acknowledged, or a loss for which it refuses to start.
"""

from collections.abc import Callable, Sequence

from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import Restored
from matchengine.replication.storage import stable
from matchengine.replication.storage.files import replace_file
from matchengine.replication.storage.log_copy import LogCopy
from matchengine.replication.storage.losses import find_loss
from matchengine.replication.storage.storage import Storage


class RepairableStorage:
    """A ``storage`` that holds ``restored``.  ``ask_for_snapshot()`` has to start a snapshot, even of an old state.

    Only one thread at a time may call :meth:`perform` and :meth:`repair`.  Others may call :meth:`losses` meanwhile,
    but a write in progress can then look like a loss.
    """

    def __init__(self, storage: Storage, restored: Restored, ask_for_snapshot: Callable[[], None]) -> None:
        self._storage = storage
        self._data_dir = storage.data_dir
        self._copy = LogCopy(restored)
        self._ask_for_snapshot = ask_for_snapshot
        #: Outlasts a repair that fails half way.
        self._must_snapshot = False

    def perform(self, writes: Sequence[Write]) -> None:
        """See :meth:`Storage.perform`."""
        self._storage.perform(writes)
        for write in writes:
            self._copy.note(write)

    def losses(self) -> list[str]:
        """What has happened to each file that is not as it was written; raises OSError."""
        storage = self._storage
        if storage.has_failed:  # the files may be half written, and the node is stopping
            return []
        return [*storage.log.losses(), *storage.snapshots.losses(), *self._stable_losses(), *self._data_dir.losses()]

    def repair(self) -> None:
        """Write the lost files again, and ask for a snapshot if one is needed; raises OSError or DataDirError."""
        if self._storage.has_failed:
            return
        # With node.json, `initial-state` may be gone too, which a node needs until its first snapshot.
        if self._storage.snapshots.losses() or self._data_dir.losses():
            self._must_snapshot = True
        self._data_dir.repair()
        if self._stable_losses():
            replace_file(self._data_dir.fs, self._data_dir.stable_path, stable.encode(self._copy.hard_state))
        self._storage.log.repair(self._copy)
        if self._must_snapshot:
            self._must_snapshot = False
            self._ask_for_snapshot()

    def _stable_losses(self) -> list[str]:
        fs = self._data_dir.fs
        record = stable.encode(self._copy.hard_state)
        return find_loss(fs, self._data_dir.stable_path, lambda handle: fs.pread(handle, len(record) + 1, 0) == record)
