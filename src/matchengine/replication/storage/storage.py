"""The storage of one node: opens all parts together, and defines the order of their writes."""

from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

import msgspec

from matchengine.errors import CorruptionError, DataDirError, StorageError
from matchengine.replication.contracts.storage import REJOIN
from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import NO_DEBT, Entry, HardState, Index, Restored, SnapshotMeta
from matchengine.replication.storage.data_dir import DataDir
from matchengine.replication.storage.files import FileSystem, Fuse
from matchengine.replication.storage.log import FRAME_BODY_BYTES, SEGMENT_BYTES, SegmentedLog, is_absent, random_salt
from matchengine.replication.storage.log_end import LogEnd
from matchengine.replication.storage.peers_file import PeersFile
from matchengine.replication.storage.scratch_files import file_system_for
from matchengine.replication.storage.snapshots import RETAIN, SnapshotFiles
from matchengine.replication.storage.stable import StableFile


class Storage:
    """Log, stable store, snapshots and ``peers.json`` of one data directory.

    Only one thread at a time may call ``restore``, ``bootstrap``, ``finish_recovery``, ``perform`` and ``close``; other
    threads may use ``snapshots`` meanwhile.  The parts share one :class:`Fuse`: after a failure in any of them, they
    all refuse to access the disk.  The owner of the node has to :meth:`watch` for this.
    """

    def __init__(
        self,
        data_dir: DataDir,
        log: SegmentedLog,
        stable: StableFile,
        snapshots: SnapshotFiles,
        peers: PeersFile,
        fuse: Fuse,
    ) -> None:
        self.log = log
        self.stable = stable
        self.snapshots = snapshots
        self.peers = peers
        self.data_dir = data_dir
        self._fuse = fuse

    def watch(self, failed: Callable[[StorageError], None]) -> None:
        """Call ``failed`` with the first failure, after which the node has to stop.

        It is called once, on the thread that hits the failure, or now if the failure has already happened.
        """
        self._fuse.watch(failed)

    @property
    def has_failed(self) -> bool:
        """Whether a failure has happened, after which nothing may be written."""
        return self._fuse.is_blown

    def restore(self) -> Restored:
        """Reconcile log and snapshots, and return the state to resume from.

        Raises StorageError if entries are missing between the newest intact snapshot and the log, or if the stored term
        is lower than the term of the log's last entry.
        """
        with self._fuse.guard("restoring"):
            # Load term and vote first, so that a record of an unknown version is refused before the log is changed.
            state = self.stable.load()
            snapshot = self.snapshots.newest()
            self._reconcile(snapshot)
            entries = tuple(self.log.read(self.log.first_index, self.log.last_index))
            current = self._hard_state(state, snapshot, entries)
            # The core assumes that the restored term is durable, and may append entries of that term without saving it.
            if current != state:
                self.stable.save(current)
            return Restored(current, snapshot, entries)

    def whole_log(self) -> Iterable[Entry]:
        """All entries of the log, including those that the snapshot covers.  Call :meth:`restore` first."""
        with self._fuse.guard("restoring"):
            return tuple(self.log.read(self.log.first_index, self.log.last_index))

    def state_if_empty(self) -> HardState | None:
        """The term and vote if the node has neither entries nor a snapshot; otherwise None."""
        return None if self.log.last_index or self.snapshots.newest() else self.stable.load()

    def bootstrap(self, restored: Restored) -> None:
        """Write the first state of a new cluster; raises DataDirError if the directory already has state.

        It can be repeated after a crash that interrupted it.
        """
        if self.state_if_empty() not in (HardState(), restored.hard_state):
            raise DataDirError(f"{self.data_dir.path}: already holds a node's state; bootstrap an empty one only")
        self.stable.save(restored.hard_state)
        self.log.append(restored.entries)
        self.log.sync()

    def finish_recovery(self, snapshot: SnapshotMeta) -> None:
        """Drop the log, which ``snapshot`` contains completely, and then retire ``peers.json``.

        After a crash in between, the next start finds the file and repeats the recovery.
        """
        self.log.reset(snapshot.index + 1)
        state = self.stable.load()
        if state.debt != NO_DEBT:  # the operator has accepted the loss of whatever this node lacks
            self.stable.save(msgspec.structs.replace(state, debt=NO_DEBT))
        self.peers.retire()

    def perform(self, writes: Sequence[Write]) -> None:
        """Make these writes durable: save the last hard state, change the log in order, sync it, then compact it."""
        with self._fuse.guard("performing writes"):
            states = [write.hard_state for write in writes if write.hard_state is not None]
            if states:
                self.stable.save(states[-1])
            for write in writes:
                self._change_log(write)
            self.log.sync()
            self.log.compact_to(max((write.compact_to or 0 for write in writes), default=0))

    def fsync_us_median(self) -> float:
        """The median latency of the log's recent syncs in microseconds; 0.0 before the first sync."""
        return self.log.recent_syncs.median_ns() / 1000

    def close(self) -> None:
        """Release files and lock; writes that were not performed are lost."""
        self.log.close()
        self.data_dir.close()

    def _change_log(self, write: Write) -> None:
        if write.reset is not None:
            self.log.reset(write.reset.index + 1)
        if write.truncate_from is not None:
            self.log.truncate_from(write.truncate_from)
        self.log.append(write.entries)

    def _reconcile(self, snapshot: SnapshotMeta | None) -> None:
        """Drop a log that conflicts with the snapshot or ends before it; raise StorageError for a gap."""
        covered = snapshot.index if snapshot is not None else 0
        if self.log.first_index > covered + 1:
            raise StorageError(
                f"{self.data_dir.path}: the log begins with entry {self.log.first_index}, but the newest good "
                f"snapshot ends with entry {covered}; restore the missing snapshot from a copy, or {REJOIN}"
            )
        if snapshot is not None and self.log.first_index <= covered and not self._log_contains(snapshot):
            self.log.reset(covered + 1)

    def _log_contains(self, snapshot: SnapshotMeta) -> bool:
        if snapshot.index > self.log.last_index:
            return False
        return next(self.log.read(snapshot.index, snapshot.index)).term == snapshot.term

    def _hard_state(self, state: HardState, snapshot: SnapshotMeta | None, entries: Sequence[Entry]) -> HardState:
        if entries and entries[-1].term > state.term:
            raise StorageError(
                f"{self.data_dir.stable_path}: holds term {state.term}, but the log has entries of term "
                f"{entries[-1].term}; the record is missing or stale and the node could vote twice: {REJOIN}"
            )
        if snapshot is not None and snapshot.term > state.term:
            # A received snapshot can be durable before the term in which it arrived; no vote was cast in that term.
            return msgspec.structs.replace(state, term=snapshot.term, voted_for="")
        return state


def open_storage(
    path: Path,
    node_id: str,
    *,
    create: bool = True,
    segment_bytes: int = SEGMENT_BYTES,
    frame_bytes: int = FRAME_BODY_BYTES,
    retain_snapshots: int = RETAIN,
    new_salt: Callable[[], int] = random_salt,
    fs: FileSystem | None = None,
) -> Storage:
    """Open and lock the data directory of node ``node_id``.

    Raises DataDirError if the directory does not belong to this node, is in use or cannot be opened, CorruptionError
    for damage that a crash cannot explain, and StorageError if the disk fails.
    """
    fs = fs if fs is not None else file_system_for(path)
    data_dir = DataDir.open(path, node_id, create=create, fs=fs)
    fuse = Fuse()
    try:
        snapshots = SnapshotFiles(fs, data_dir.snapshots_path, fuse, retain=retain_snapshots)
        stable = StableFile(fs, data_dir.stable_path, fuse, must_exist=data_dir.is_complete)
        end = LogEnd(fs, data_dir.log_end_path)
        with fuse.guard(f"checking {path} for lost files"):
            state = stable.load()  # before the log is opened, because opening writes to it
            if data_dir.is_complete:
                end.load()
            else:
                _refuse_lost_log(fs, data_dir, state, snapshots)
        log = SegmentedLog(
            fs,
            data_dir.log_path,
            fuse,
            end,
            covered=lambda: _covered(snapshots),
            segment_bytes=segment_bytes,
            frame_bytes=frame_bytes,
            new_salt=new_salt,
        )
        if not data_dir.is_complete:
            with fuse.guard(f"completing {path}"):
                stable.begin()
                data_dir.complete()
    except BaseException:
        data_dir.close()
        raise
    return Storage(data_dir, log, stable, snapshots, PeersFile(fs, data_dir.peers_path, fuse), fuse)


def _covered(snapshots: SnapshotFiles) -> Index:
    newest = snapshots.newest()
    return newest.index if newest is not None else 0


def _refuse_lost_log(fs: FileSystem, data_dir: DataDir, state: HardState, snapshots: SnapshotFiles) -> None:
    """Raise CorruptionError if a directory of the first format version has lost its log and has no snapshot.

    A crash cannot explain this: the log was created before the first term was saved, and the whole log was only
    replaced when a snapshot contained all of it.
    """
    lost = is_absent(fs, data_dir.log_path) and fs.exists(data_dir.stable_path)
    if lost and snapshots.newest() is None:
        raise CorruptionError(
            f"{data_dir.log_path}: there is no segment, but {data_dir.stable_path.name} holds term {state.term}; "
            f"restore the files from a copy, or {REJOIN}"
        )
