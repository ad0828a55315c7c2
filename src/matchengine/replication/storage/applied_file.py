"""The file ``applied``: which entries the node has applied, as a hint for its next start.

A node that starts again does not know which of its entries are committed, so it would let a leader replace them.  That
is safe in Raft, but not after another node has started from an old copy of its directory.

The hint is a lower bound, and the node works without it.  So the file is overwritten in place, which is cheaper for the
disk than a rename, and a missing or damaged file counts as empty.
"""

import os
import struct
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from google_crc32c import extend

from matchengine.replication.contracts.storage import MAX_OUTLINE, AppliedEntry
from matchengine.replication.storage.data_dir import DataDir
from matchengine.replication.storage.files import read_file, replace_file, write_all

FORMAT_VERSION: Final = 1
_NAME: Final = "applied"
_MAGIC: Final = b"MEAPPLID"
_HEADER: Final = struct.Struct("<8sII")  # magic, format version, number of entries; then those, zeros and a CRC32C
_ENTRY: Final = struct.Struct("<QQQ")  # term, index, stamp
_CHECKSUM: Final = struct.Struct("<I")
_CHECKED_BYTES: Final = _HEADER.size + MAX_OUTLINE * _ENTRY.size


def has_applied(directory: Path) -> bool:
    """Whether the node in ``directory`` is known to have applied any entry."""
    return os.path.exists(directory / _NAME)


def read_applied(data_dir: DataDir) -> tuple[AppliedEntry, ...]:
    """The outline that was last written, oldest entry first; empty if the file cannot be used.  Blocks."""
    try:
        data = read_file(data_dir.fs, data_dir.path / _NAME, _CHECKED_BYTES + _CHECKSUM.size)
    except OSError:
        return ()
    checked = data[:_CHECKED_BYTES]
    if data[_CHECKED_BYTES:] != _CHECKSUM.pack(extend(0, checked)):
        return ()
    magic, version, count = _HEADER.unpack_from(checked)
    if magic != _MAGIC or version != FORMAT_VERSION:
        return ()
    return tuple(AppliedEntry(*fields) for fields in _ENTRY.iter_unpack(checked[_HEADER.size :]))[:count]


def write_applied(data_dir: DataDir, outline: Sequence[AppliedEntry]) -> None:
    """Replace the outline; durable on return.  Blocks, and raises OSError."""
    header = _HEADER.pack(_MAGIC, FORMAT_VERSION, len(outline))
    entries = b"".join(_ENTRY.pack(each.term, each.index, each.stamp) for each in outline)
    checked = (header + entries).ljust(_CHECKED_BYTES, b"\0")
    record = checked + _CHECKSUM.pack(extend(0, checked))
    fs = data_dir.fs
    path = data_dir.path / _NAME
    if data_dir.is_deleted:
        return  # the next start would refuse a directory with only this file
    if not fs.exists(path):
        replace_file(fs, path, record)
        return
    handle = fs.open(path, writable=True)
    try:
        write_all(fs, handle, record, 0)
        fs.fdatasync(handle)
    finally:
        fs.close(handle)
