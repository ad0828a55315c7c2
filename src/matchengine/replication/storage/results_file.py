"""The file ``results``: checksums of what a program's commands have returned, against which a replay is checked.

The file is overwritten in place after each entry, and never synced.  So it is complete after the process was killed,
and may be an earlier version after a power failure.  Each version is true, and a missing or damaged file counts as
empty.  It fits into one sector.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from google_crc32c import extend

from matchengine.replication.raft.types import Index, Term
from matchengine.replication.storage.data_dir import DataDir
from matchengine.replication.storage.files import OsFileSystem, read_file, write_all

NAME: Final = "results"
#: More than the snapshots that a node keeps, because a start may have to fall back on the oldest of them.
MAX_STRETCHES: Final = 4
_FORMAT_VERSION: Final = 1
_MAGIC: Final = b"MERESULT"
#: Magic, format version, a StateMark, and the number of stretches; then those, zeros and a CRC32C.
_HEADER: Final = struct.Struct("<8sIQ8sII")
_STRETCH: Final = struct.Struct("<QQQI")
_CHECKSUM: Final = struct.Struct("<I")
_CHECKED_BYTES: Final = _HEADER.size + MAX_STRETCHES * _STRETCH.size


@dataclass(slots=True)
class Stretch:
    """The entries that were executed between two snapshots, with a checksum of their results."""

    first_index: Index
    last_index: Index = 0
    last_term: Term = 0
    checksum: int = 0


class StateMark(NamedTuple):
    """A checksum of the state's hash after the entry ``at``, as the version ``program`` computes it."""

    at: Index = 0
    program: bytes = b""
    checksum: int = 0


def read_results(directory: Path) -> tuple[list[Stretch], StateMark]:
    """What was last written, oldest stretch first; blocks."""
    try:
        data = read_file(OsFileSystem(), directory / NAME, _CHECKED_BYTES + _CHECKSUM.size)
    except OSError:
        return [], StateMark()
    checked = data[:_CHECKED_BYTES]
    if data[_CHECKED_BYTES:] != _CHECKSUM.pack(extend(0, checked)):
        return [], StateMark()
    magic, version, at, program, checksum, count = _HEADER.unpack_from(checked)
    if magic != _MAGIC or version != _FORMAT_VERSION:
        return [], StateMark()
    stretches = [Stretch(*fields) for fields in _STRETCH.iter_unpack(checked[_HEADER.size :])]
    return stretches[:count], StateMark(at, program, checksum)


class ResultsFile:
    """The open file in ``data_dir``, which is created if need be.  The constructor blocks; all raise OSError."""

    def __init__(self, data_dir: DataDir) -> None:
        self._fs = data_dir.fs
        path = data_dir.path / NAME
        self._handle = self._fs.open(path, writable=True) if self._fs.exists(path) else self._fs.create(path)

    def write(self, stretches: Sequence[Stretch], state: StateMark) -> None:
        """Replace the content, in the system's cache."""
        checked = _HEADER.pack(_MAGIC, _FORMAT_VERSION, *state, len(stretches))
        for each in stretches:
            checked += _STRETCH.pack(each.first_index, each.last_index, each.last_term, each.checksum)
        checked = checked.ljust(_CHECKED_BYTES, b"\0")
        write_all(self._fs, self._handle, checked + _CHECKSUM.pack(extend(0, checked)), 0)

    def close(self) -> None:
        """Close the file."""
        self._fs.close(self._handle)
