"""Snapshots in memory, for tests."""

from collections.abc import Iterator

import msgspec

from matchengine.errors import StorageError
from matchengine.replication.raft.types import SnapshotMeta


class MemorySnapshots:
    """A :class:`~matchengine.replication.contracts.storage.SnapshotStore` in a list, newest first."""

    def __init__(self, retain: int = 3) -> None:
        self._retain = retain
        self._kept: list[tuple[SnapshotMeta, bytes]] = []

    def create(self, meta: SnapshotMeta) -> MemorySink:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotStore`."""
        return MemorySink(self, meta)

    def newest(self) -> SnapshotMeta | None:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotStore`."""
        return self._kept[0][0] if self._kept else None

    def open(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotStore`."""
        for kept, data in self._kept:
            if (kept.term, kept.index) == (meta.term, meta.index):
                return iter((data,) if data else ())
        raise StorageError(f"there is no snapshot of term {meta.term}, index {meta.index}")

    def keep(self, meta: SnapshotMeta, data: bytes) -> None:
        """Add a finished snapshot and drop the oldest beyond ``retain``."""
        self._kept.insert(0, (meta, data))
        self._kept.sort(key=lambda kept: (kept[0].term, kept[0].index), reverse=True)
        del self._kept[self._retain :]


class MemorySink:
    """A :class:`~matchengine.replication.contracts.storage.SnapshotSink` in a buffer."""

    def __init__(self, store: MemorySnapshots, meta: SnapshotMeta) -> None:
        self._store = store
        self._meta = meta
        self._data = bytearray()

    def write(self, chunk: bytes) -> None:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotSink`."""
        self._data += chunk

    def commit(self) -> SnapshotMeta:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotSink`."""
        size = len(self._data)
        if self._meta.size not in (0, size):
            raise StorageError(f"the snapshot has {size} bytes, {self._meta.size} were announced")
        meta = msgspec.structs.replace(self._meta, size=size)
        self._store.keep(meta, bytes(self._data))
        return meta

    def abort(self) -> None:
        """See :class:`~matchengine.replication.contracts.storage.SnapshotSink`."""
        self._data.clear()
