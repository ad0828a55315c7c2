"""The files of an archived feed: Parquet, one for each day, and more for a day with very many rows.

Rules of this file.  Each file says where its rows begin and end in the feed.  It is replaced as a whole, so a crash
leaves the old file or the new one, and the newest file tells where the feed goes on.  Rows have rising ids; those that
are in a file already are not written again.  A column has the same decimal places in all files, because programs that
read a whole directory take its type from the first one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from matchengine.data.tables import joined, widened
from matchengine.errors import CorruptionError, DataDirError
from matchengine.replication.storage.files import (
    TEMPORARY_SUFFIX,
    FileSystem,
    make_directory,
    publish,
    read_file,
    replace_file,
)

#: Each file states the version of its format; a file that does not has the first.
FORMAT_VERSION: Final = 1
#: A file is written again whenever rows are added, which takes some tenths of a second at this size.
MOST_ROWS: Final = 2**19
_NAME: Final = re.compile(r"(\d{4}-\d\d-\d\d)-(\d{3,})\.parquet")
#: Files that were being written when the process ended.  Others keep hidden files and directories here, too.
_UNFINISHED: Final = re.compile(rf"\.{_NAME.pattern}({re.escape(TEMPORARY_SUFFIX)})?")
_KEY: Final = b"matchengine"
_MOST_BYTES: Final = 2**31


class ArchivedSpan(msgspec.Struct, frozen=True):
    """Part of a feed: the sequences above ``after``, up to ``sequence``.  ``last_id`` is that of the last row.

    There may be rows after ``sequence`` as well, up to ``last_id``.
    """

    after: int = 0
    sequence: int = 0
    last_id: int = 0


class _Format(msgspec.Struct):
    """What every version keeps in a file's metadata, beside the fields of its span."""

    format: int = 1


class ArchiveFiles:
    """The files of one feed in ``directory``, whose rows have their ids in the column ``row_id``.

    ``span.sequence`` is where the feed goes on.  Methods raise OSError, CorruptionError for a damaged file, and
    DataDirError for a file of a newer format.
    """

    def __init__(self, fs: FileSystem, directory: Path, row_id: str, most_rows: int = MOST_ROWS) -> None:
        self.span = ArchivedSpan()
        #: The newest file; None before the first.
        self.path: Path | None = None
        self._fs = fs
        self._directory = directory
        self._row_id = row_id
        self._most_rows = most_rows
        self._day, self._number, self._rows = "", 0, 0
        self._is_behind_gap = False
        make_directory(fs, directory)
        if found := self._names():
            newest = found[-1]
            self._day, self._number, self.path = newest[1], int(newest[2]), directory / newest[0]
            rows = self._read(self.path)
            self._rows, self.span = rows.num_rows, _span_of(self.path, rows)
        for name in fs.listdir(directory):
            if _UNFINISHED.fullmatch(name):
                fs.unlink(directory / name)

    def add(self, rows: pa.Table, sequence: int) -> int:
        """Write rows up to a sequence, in order of their times; returns the number of new ones."""
        new = rows.filter(pc.greater(rows[self._row_id], self.span.last_id))
        days = [*_days(new)]
        for day, part in days:
            # Until the last day is written, the feed has to go on where it did before.
            self._append(day, part, sequence if day == days[-1][0] else self.span.sequence)
        if not days and self.path is not None and sequence > self.span.sequence and not self._is_behind_gap:
            # Nodes forget the past, so the files have to follow the feed also when it has no rows.
            span = ArchivedSpan(self.span.after, sequence, self.span.last_id)
            self._write(self.path, self._read(self.path), span)
            self.span = span
        return int(new.num_rows)

    def skip(self, sequence: int) -> None:
        """Go on after a sequence, because what comes before is lost.  The next rows begin a new file."""
        self.span = ArchivedSpan(sequence, sequence, self.span.last_id)
        self._is_behind_gap = True

    def _append(self, day: str, rows: pa.Table, sequence: int) -> None:
        last_id = rows[self._row_id][-1].as_py()
        has_room = self._rows + rows.num_rows <= self._most_rows
        known = rows.slice(0, 0) if self.path is None else self._read(self.path)
        rows = widened(rows, known.schema)
        if widened(known, rows.schema).schema != known.schema:
            self._widen_files(rows.schema)
        if (
            self.path is not None
            and day == self._day
            and has_room
            and not self._is_behind_gap
            # Another version may have had other columns.
            and known.column_names == rows.column_names
        ):
            path, after, rows = self.path, self.span.after, joined([known, rows])
        else:
            self._number = self._number + 1 if day == self._day else 1
            path, after = self._directory / f"{day}-{self._number:03}.parquet", self.span.sequence
        span = ArchivedSpan(after, sequence, last_id)
        self._write(path, rows, span)
        self.span = span
        self.path, self._day, self._rows, self._is_behind_gap = path, day, rows.num_rows, False

    def _widen_files(self, schema: pa.Schema) -> None:
        """The newest file comes last, so that it tells after a crash that this has to be done again."""
        for name in self._names():
            path = self._directory / name[0]
            rows = self._read(path)
            self._write(path, widened(rows, schema), _span_of(path, rows))

    def _names(self) -> list[re.Match[str]]:
        """Those of all files, the oldest first."""
        found = (match for name in self._fs.listdir(self._directory) if (match := _NAME.fullmatch(name)))
        return sorted(found, key=lambda match: (match[1], int(match[2])))

    def _write(self, path: Path, rows: pa.Table, span: ArchivedSpan) -> None:
        sink = pa.BufferOutputStream()
        metadata = msgspec.json.encode({"format": FORMAT_VERSION, **msgspec.structs.asdict(span)})
        pq.write_table(rows.replace_schema_metadata({_KEY: metadata}), sink, compression="zstd")
        # pandas and Arrow pass over names with a point at the beginning.
        hidden = path.with_name(f".{path.name}")
        replace_file(self._fs, hidden, sink.getvalue().to_pybytes())
        publish(self._fs, hidden, path)

    def _read(self, path: Path) -> pa.Table:
        try:
            return pq.read_table(pa.BufferReader(read_file(self._fs, path, _MOST_BYTES)), use_threads=False)
        except pa.ArrowInvalid as error:
            raise CorruptionError(f"{path}: this is not a complete Parquet file: {error}") from error


def _span_of(path: Path, rows: pa.Table) -> ArchivedSpan:
    metadata = (rows.schema.metadata or {}).get(_KEY, b"")
    try:
        version = msgspec.json.decode(metadata, type=_Format).format
        if version > FORMAT_VERSION:
            raise DataDirError(
                f"{path}: format version {version}, but this version reads archives up to {FORMAT_VERSION}; "
                "use a newer matchengine, or another directory"
            )
        return msgspec.json.decode(metadata, type=ArchivedSpan)
    except msgspec.DecodeError as error:
        raise CorruptionError(f"{path}: this file was not written by matchengine archive: {error}") from error


def _days(rows: pa.Table) -> Iterator[tuple[str, pa.Table]]:
    """The rows of each day, in UTC."""
    days = pc.strftime(rows["time"], "%Y-%m-%d")
    for day in pc.unique(days).to_pylist():
        yield day, rows.filter(pc.equal(days, day))
