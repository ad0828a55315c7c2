"""Reads the log of a stopped node, even a damaged log, without changing it."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from matchengine.errors import CorruptionError
from matchengine.replication.raft.types import Entry, Index
from matchengine.replication.storage.data_dir import DataDir, owner_of
from matchengine.replication.storage.files import FileSystem, OsFileSystem
from matchengine.replication.storage.segment import Segment, segment_names


class StoppedLog:
    """The readable part of a log; ``troubles`` says what cannot be read, and where."""

    def __init__(self, fs: FileSystem, directory: Path) -> None:
        self._segments: list[Segment] = []
        self.troubles: list[str] = []
        for name in segment_names(fs, directory):
            try:
                segment, damage = Segment.load(fs, directory / name)
            except CorruptionError as error:
                self.troubles.append(str(error))
                continue
            self._segments.append(segment)
            if damage is not None:
                place = f"{segment.path}, offset {segment.end}, after entry {segment.last}"
                self.troubles.append(f"{place}: {damage.value}")

    def read(self, first: Index, last: Index | None = None) -> Iterator[Entry]:
        """The readable entries from ``first`` to ``last``, or to the end."""
        for segment in self._segments:
            end = segment.last if last is None else min(last, segment.last)
            if first <= end:
                yield from segment.read(max(first, segment.first), end)


@contextmanager
def stopped_log(path: Path, fs: FileSystem | None = None) -> Iterator[StoppedLog]:
    """Yield the log in the data directory ``path``, which stays locked so that no node can start on it.

    Raises DataDirError if a node runs there, or if it is not the directory of a node on the backend ``matchengine``.
    """
    fs = fs if fs is not None else OsFileSystem()
    data_dir = DataDir.open(path, owner_of(path, fs), create=False, fs=fs)
    try:
        yield StoppedLog(fs, data_dir.log_path)
    finally:
        data_dir.close()
