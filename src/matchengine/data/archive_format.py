"""What an archive stores: Parquet files that say which part of a feed they hold, and a file of state for each feed.

Rules of this file.  Each page of a Parquet file has a checksum.  Parquet has none for the footer, which holds the
decimal places and the file's place in the feed, so the footer's metadata has one of its own.  Files of earlier versions
have neither.
"""

import zlib
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import pyarrow as pa
import pyarrow.parquet as pq

from matchengine.errors import CorruptionError, DataDirError
from matchengine.replication.storage.files import FileSystem, publish, read_file, reading, replace_file
from matchengine.util.decoded_types import prepared
from matchengine.util.durable_files import FileInUseError
from matchengine.venue.client.landmarks import Landmark

#: Each file states the version of its format; a file that does not has the first.
FORMAT_VERSION: Final = 1
_KEY: Final = b"matchengine"
#: The CRC-32 of the footer in hexadecimal digits.  It is computed with the placeholder in their place.
_CHECKSUM_KEY: Final = b"matchengine.footer_crc32"
_PLACEHOLDER: Final = b"-" * 8
_MAX_BYTES: Final = 2**31
#: A Parquet file ends with the size of its footer, and four letters.
_TRAILER_BYTES: Final = 8
_FILE_REMEDY: Final = (
    "restore it from a backup, or remove it: the next run writes its rows again if the journal still has them"
)


class ArchivedSpan(msgspec.Struct, frozen=True):
    """Part of a feed: the sequences above ``after``, up to ``sequence``.  ``last_id`` is that of the last row.

    There may be rows after ``sequence`` as well, up to ``last_id``.
    """

    after: int = 0
    sequence: int = 0
    last_id: int = 0


class ArchivedFile(msgspec.Struct, frozen=True, array_like=True):
    """What the state remembers of a file: enough to notice that it is gone or damaged, and to write it again.

    The feed delivers its rows after the sequence ``after``.  ``checksum`` tells its footer from that of any other file.
    """

    name: str
    after: int
    sequence: int
    first_id: int
    last_id: int
    rows: int
    checksum: int


class ArchiveGap(msgspec.Struct, frozen=True):
    """The sequences above ``after`` and up to ``until`` are lost; ``complete_since`` is a time, or 0 if unknown.

    If the archive once had their rows, ``file`` is the name of the file that was lost.
    """

    after: int
    until: int
    complete_since: int = 0
    file: str = ""


class ArchiveState(msgspec.Struct):
    """What the rows of a feed cannot tell.  Earlier versions have written only the first three fields."""

    cluster: str
    #: How far the feed has come, and the landmark there.
    sequence: int
    gaps: list[ArchiveGap]
    landmark: Landmark | None = None
    files: list[ArchivedFile] | None = None
    #: How far an earlier version had come, while the feed is read again up to there.
    unconfirmed: int = 0


class _Format(msgspec.Struct):
    """What every version keeps in the file of state and in a file's metadata, beside their other fields."""

    format: int = 1


def write_state(fs: FileSystem, path: Path, state: ArchiveState) -> None:
    """Replace the file of state."""
    replace_file(fs, path, _encoded(state))


def read_state(fs: FileSystem, path: Path) -> ArchiveState | None:
    """The state, if there is one."""
    if not fs.exists(path):
        return None
    remedy = "restore it from a backup, or remove it: the next run continues after the last row"
    return _decoded(path, read_file(fs, path, _MAX_BYTES), ArchiveState, remedy)


def write_rows(fs: FileSystem, path: Path, rows: pa.Table, span: ArchivedSpan) -> None:
    """Replace a Parquet file as a whole; FileInUseError if a reader prevents that."""
    sink = pa.BufferOutputStream()
    rows = rows.replace_schema_metadata({_KEY: _encoded(span)})
    with pq.ParquetWriter(sink, rows.schema, compression="zstd", write_page_checksum=True) as writer:
        writer.write_table(rows)
        writer.add_key_value_metadata({_CHECKSUM_KEY: _PLACEHOLDER})
    content = sink.getvalue().to_pybytes()
    checksum = b"%08x" % zlib.crc32(content[-_footer_bytes(content[-_TRAILER_BYTES:]) :])
    # pandas and Arrow pass over names with a point at the beginning.
    hidden = path.with_name(f".{path.name}")
    replace_file(fs, hidden, checksum.join(content.rsplit(_PLACEHOLDER, 1)))
    try:
        publish(fs, hidden, path)
    except FileInUseError:
        # A reader that does not pass over it would find its rows twice.
        with suppress(PermissionError):
            fs.unlink(hidden)
        raise


def read_rows(fs: FileSystem, path: Path, columns: list[str] | None = None) -> pa.Table:
    """The rows of a file; CorruptionError if a checksum is wrong."""
    content = pa.BufferReader(read_file(fs, path, _MAX_BYTES))
    try:
        return pq.ParquetFile(content, page_checksum_verification=True).read(columns, use_threads=False)
    except (pa.ArrowException, OSError) as error:
        raise _damaged(path, error) from error


def read_footer(fs: FileSystem, path: Path) -> bytes:
    """The bytes at the end of a file that should be its footer."""
    with reading(fs, path) as handle:
        size = fs.size(handle)
        length = min(size, _footer_bytes(fs.pread(handle, _TRAILER_BYTES, max(0, size - _TRAILER_BYTES))))
        return fs.pread(handle, length, size - length)


def describe(path: Path, footer: bytes, row_id: str) -> ArchivedFile:
    """What the footer says of a file; CorruptionError if its checksum is wrong."""
    try:
        metadata = pq.read_metadata(pa.BufferReader(footer))
        pairs = metadata.metadata or {}
        checksum = pairs.get(_CHECKSUM_KEY)
        if checksum and checksum != b"%08x" % zlib.crc32(_PLACEHOLDER.join(footer.rsplit(checksum, 1))):
            raise _damaged(path, "the checksum of its footer is wrong")
        span = _decoded(path, pairs.get(_KEY, b""), ArchivedSpan, _FILE_REMEDY)
        first_id = metadata.row_group(0).column(metadata.schema.names.index(row_id)).statistics.min
    except (pa.ArrowException, OSError, ValueError) as error:
        raise _damaged(path, error) from error
    rows = metadata.num_rows
    return ArchivedFile(path.name, span.after, span.sequence, first_id, span.last_id, rows, zlib.crc32(footer))


def _footer_bytes(trailer: bytes) -> int:
    return int.from_bytes(trailer[:4], "little") + _TRAILER_BYTES


def _damaged(path: Path, reason: object) -> CorruptionError:
    return CorruptionError(f"{path}: this file is incomplete or damaged ({str(reason).strip()}); {_FILE_REMEDY}")


def _encoded(fields: msgspec.Struct) -> bytes:
    return msgspec.json.encode({"format": FORMAT_VERSION, **msgspec.structs.asdict(fields)})


def _decoded[T](path: Path, text: bytes, kind: type[T], remedy: str) -> T:
    try:
        version = msgspec.json.decode(text, type=prepared(_Format)).format
        if version > FORMAT_VERSION:
            raise DataDirError(
                f"{path}: format version {version}, but this matchengine reads only up to version {FORMAT_VERSION}; "
                "use a newer matchengine, or another directory"
            )
        return msgspec.json.decode(text, type=prepared(kind))
    except msgspec.DecodeError as error:
        raise CorruptionError(
            f"{path}: this file is damaged, or was not written by matchengine archive ({error}); {remedy}"
        ) from error
