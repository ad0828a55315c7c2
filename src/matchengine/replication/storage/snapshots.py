"""The snapshot store on disk: one file per snapshot, which becomes visible only when it is committed."""

import logging
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import msgspec

from matchengine.errors import CorruptionError, RefusedError, StorageError
from matchengine.replication.raft.types import SnapshotMeta
from matchengine.replication.storage.files import (
    FileSystem,
    Fuse,
    open_directory,
    publish,
    reading,
    remake_directory,
    temporary_path,
)
from matchengine.replication.storage.losses import find_loss
from matchengine.replication.storage.snapshot_file import SnapshotReader, SnapshotWriter
from matchengine.util.locks import Lock

RETAIN = 3
_NAME = re.compile(r"(\d{20})-(\d{20})-(\d{10})\.snap")

_logger = logging.getLogger(__name__)


class SnapshotFiles:
    """A :class:`~matchengine.replication.contracts.storage.SnapshotStore` in a directory.

    Files are named ``<term>-<index>-<sequence>.snap``.  The newest ``retain`` snapshots are kept, not counting any that
    were found damaged.  The store is thread-safe, but each sink may be used by only one thread.
    """

    def __init__(self, fs: FileSystem, directory: Path, fuse: Fuse, *, retain: int = RETAIN) -> None:
        self._fs = fs
        self._directory = directory
        self._fuse = fuse
        self._retain = retain
        self._lock = Lock()
        self._verified: dict[str, SnapshotMeta | None] = {}
        #: The length of each file that was written or found intact.
        self._file_bytes: dict[str, int] = {}
        with fuse.guard(f"opening the snapshots in {directory}"):
            open_directory(fs, directory, _NAME)
            self._names = sorted((name for name in fs.listdir(directory) if _NAME.fullmatch(name)), reverse=True)
        self._sequence = max((int(name.split("-")[2][:10]) for name in self._names), default=0)

    def create(self, meta: SnapshotMeta) -> FileSink:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotStore`."""
        with self._lock:
            self._sequence += 1
            name = f"{meta.term:020d}-{meta.index:020d}-{self._sequence:010d}.snap"
        return FileSink(self, self._fs, self._directory / name, self._fuse, meta)

    def newest(self) -> SnapshotMeta | None:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotStore`; checks each file only once."""
        with self._lock, self._fuse.guard(f"looking for the newest snapshot in {self._directory}"):
            return next((meta for name in self._names if (meta := self._verify(name)) is not None), None)

    def open(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotStore`; StorageError if it is missing."""
        with self._lock:
            name = self._name_of(meta)
            with self._fuse.guard(f"reading {self._directory / name}"):
                losses = self._losses_of(name)
            # Outside the guard: the node has to run on, to replace the snapshot from memory.
            if losses:
                raise StorageError(losses[0])
            chunks = self._chunks(self._directory / name)
            # Open the file under the lock, before it can be deleted.  The generator opens it, so that the file is
            # closed even if the caller never reads a chunk.
            next(chunks)
        return chunks

    def size_of(self, meta: SnapshotMeta) -> int:
        """The number of bytes that :meth:`open` returns.  The replacement of a lost snapshot may have another size."""
        with self._lock:
            return (self._verified.get(self._name_of(meta)) or meta).size

    def losses(self) -> list[str]:
        """What has happened to the newest snapshot, which is the one that the log relies on; raises OSError."""
        with self._lock:
            known = [name for name in self._names if name in self._file_bytes]
            return self._losses_of(known[0]) if known else []

    def _losses_of(self, name: str) -> list[str]:
        length = self._file_bytes.get(name)
        if length is None:
            return []
        return find_loss(self._fs, self._directory / name, lambda handle: self._fs.size(handle) == length)

    def _name_of(self, meta: SnapshotMeta) -> str:
        prefix = f"{meta.term:020d}-{meta.index:020d}-"
        for name in self._names:
            if name.startswith(prefix) and self._verified.get(name, meta) is not None:
                return name
        raise StorageError(f"{self._directory}: there is no snapshot of term {meta.term}, index {meta.index}")

    def publish(self, path: Path, meta: SnapshotMeta) -> None:
        """Make a finished temporary file visible, then delete the old snapshots that exceed ``retain``."""
        with self._lock:
            with reading(self._fs, temporary_path(path)) as handle:
                self._file_bytes[path.name] = self._fs.size(handle)
            publish(self._fs, temporary_path(path), path)
            self._verified[path.name] = meta
            self._names = sorted((*self._names, path.name), reverse=True)
            self._drop_oldest()

    def _chunks(self, path: Path) -> Iterator[bytes]:
        """Yield an empty chunk as soon as the file is open, and then the state bytes."""
        with self._fuse.guard(f"reading {path}"), reading(self._fs, path) as handle:
            reader = SnapshotReader(self._fs, handle, path)
            reader.meta()
            yield b""
            yield from reader.chunks()

    def _verify(self, name: str) -> SnapshotMeta | None:
        if name not in self._verified:
            try:
                self._verified[name] = self._read_through(self._directory / name)
            except CorruptionError as error:
                _logger.warning("ignoring a damaged snapshot: %(error)s", {"error": error})
                self._verified[name] = None
        return self._verified[name]

    def _read_through(self, path: Path) -> SnapshotMeta:
        with reading(self._fs, path) as handle:
            reader = SnapshotReader(self._fs, handle, path)
            meta = reader.meta()
            size = sum(map(len, reader.chunks()))
            self._file_bytes[path.name] = self._fs.size(handle)
            return msgspec.structs.replace(meta, size=size)

    def _drop_oldest(self) -> None:
        good = 0
        for name in self._names.copy():
            if good >= self._retain:
                with suppress(FileNotFoundError):  # a lost file that is not needed any more must not stop the node
                    self._fs.unlink(self._directory / name)
                self._names.remove(name)
                self._verified.pop(name, None)
                self._file_bytes.pop(name, None)
            elif self._verified.get(name, True) is not None:
                good += 1
        self._fs.fsync_dir(self._directory)


class FileSink:
    """A :class:`~matchengine.replication.contracts.storage.SnapshotSink` for one file."""

    def __init__(self, store: SnapshotFiles, fs: FileSystem, path: Path, fuse: Fuse, meta: SnapshotMeta) -> None:
        self._store = store
        self._fs = fs
        self._path = path
        self._fuse = fuse
        self._meta = meta
        with fuse.guard(f"creating {path}"):
            remake_directory(fs, path.parent)
            self._handle: int | None = fs.create(temporary_path(path))
            self._writer = SnapshotWriter(fs, self._handle, meta)

    def write(self, chunk: bytes) -> None:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotSink`."""
        self._check_open()
        with self._fuse.guard(f"writing {self._path}"):
            self._writer.write(chunk)

    def commit(self) -> SnapshotMeta:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotSink`.

        A size that differs from the announced one fails this snapshot, but not the storage: a peer may have stopped
        sending.  The same holds if somebody has deleted the unfinished file, which raises RefusedError.
        """
        self._check_open()
        size = self._writer.size
        if self._meta.size not in (0, size):
            self.abort()
            raise StorageError(f"{self._path}: the snapshot has {size} bytes, {self._meta.size} were announced")
        meta = msgspec.structs.replace(self._meta, size=size)
        with self._fuse.guard(f"committing {self._path}"):
            self._writer.finish()
            self._close()
            if self._fs.exists(temporary_path(self._path)):
                self._store.publish(self._path, meta)
                return meta
        raise RefusedError(f"{temporary_path(self._path)} was deleted while the snapshot was written")

    def abort(self) -> None:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotSink`; does nothing after a commit."""
        if self._handle is None:
            return
        with self._fuse.guard(f"removing {self._path}"):
            self._close()
            with suppress(FileNotFoundError):
                self._fs.unlink(temporary_path(self._path))

    def _check_open(self) -> None:
        if self._handle is None:
            raise ValueError("the snapshot is already committed or aborted")

    def _close(self) -> None:
        if self._handle is not None:
            self._fs.close(self._handle)
            self._handle = None
