"""What the storage tests share: entries, and stores of every kind behind one door."""

from collections.abc import Callable
from pathlib import Path

import pytest
from logs import open_log

from matchengine.replication.contracts.storage import SnapshotStore
from matchengine.replication.raft.types import Configuration, Entry, Server, SnapshotMeta
from matchengine.replication.storage.files import FileSystem, Fuse, OsFileSystem, make_directory
from matchengine.replication.storage.log import SegmentedLog
from matchengine.replication.storage.snapshots import SnapshotFiles
from matchengine.replication.storage.stable import StableFile
from matchengine.testing.memory_stores import MemorySnapshots
from matchengine.testing.simulated_files import SimulatedFileSystem

SEGMENT_BYTES = 4096
type Entries = Callable[..., list[Entry]]


def _entries(first: int, last: int, *, term: int = 1, size: int = 10) -> list[Entry]:
    return [
        Entry(i, term, data=(b"%d/%d;" % (i, term) * size)[:size], appended_at=1_700_000_000_000_000_000 + i)
        for i in range(first, last + 1)
    ]


@pytest.fixture(scope="session")
def make_entries() -> Entries:
    """Entries ``first`` to ``last`` with data that tells index and term, of ``size`` bytes."""
    return _entries


@pytest.fixture
def meta() -> Callable[..., SnapshotMeta]:
    """A snapshot's meta data."""

    def make(index: int, term: int = 1, size: int = 0) -> SnapshotMeta:
        return SnapshotMeta(index, term, Configuration((Server("a", "host:1"),)), 1, size)

    return make


@pytest.fixture
def simulated() -> SimulatedFileSystem:
    """A fresh file system that can lose power."""
    return SimulatedFileSystem()


@pytest.fixture(params=["os", "simulated"])
def any_fs(request: pytest.FixtureRequest) -> FileSystem:
    """Each file system in turn."""
    return OsFileSystem() if request.param == "os" else SimulatedFileSystem()


@pytest.fixture
def open_log_and_vote(any_fs: FileSystem, tmp_path: Path) -> Callable[[], tuple[SegmentedLog, StableFile]]:
    """Opens the log and the record of term and vote; every call after the first finds what the earlier ones left."""

    def reopen() -> tuple[SegmentedLog, StableFile]:
        fuse = Fuse()
        make_directory(any_fs, tmp_path)
        log = open_log(tmp_path / "log", segment_bytes=SEGMENT_BYTES, fs=any_fs, fuse=fuse)
        return log, StableFile(any_fs, tmp_path / "stable", fuse)

    return reopen


@pytest.fixture(params=["memory", "os", "simulated"])
def open_snapshots(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[[], SnapshotStore]:
    """Opens a snapshot store; every call after the first finds what the earlier ones left."""
    if request.param == "memory":
        store = MemorySnapshots()
        return lambda: store
    fs: FileSystem = OsFileSystem() if request.param == "os" else SimulatedFileSystem()

    def reopen() -> SnapshotStore:
        make_directory(fs, tmp_path)
        return SnapshotFiles(fs, tmp_path / "snapshots", Fuse())

    return reopen
