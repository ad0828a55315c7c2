"""The files of an archived feed: Parquet, one for each day, and more for a day with very many rows.

Rules of this file.  Each file says where its rows begin and end in the feed.  It is replaced as a whole, so a crash
leaves the old file or the new one.  Rows have rising ids; those that are in a file already are not written again.  A
file of state has what rows cannot tell: the cluster, the gaps, and how far the feed has come without rows.  A gap is
stored before the rows behind it, and a position after the rows before it.  All files have the same columns with the
same decimal places, because programs that read a whole directory take the types from the first one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Final, TypeVar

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

T = TypeVar("T")

#: Each file states the version of its format; a file that does not has the first.
FORMAT_VERSION: Final = 1
#: A file is written again whenever rows are added, which takes some tenths of a second at this size.
MOST_ROWS: Final = 2**18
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


class ArchiveGap(msgspec.Struct, frozen=True):
    """The sequences above ``after`` and up to ``until`` are lost; ``complete_since`` is a time, or 0 if unknown."""

    after: int
    until: int
    complete_since: int = 0


class _State(msgspec.Struct):
    cluster: str
    sequence: int
    gaps: list[ArchiveGap]


class _Format(msgspec.Struct):
    """What every version keeps in the file of state and in a file's metadata, beside their other fields."""

    format: int = 1


class ArchiveFiles:
    """The files of one feed in ``root / feed``, whose rows have their ids in the column ``row_id``.

    Methods raise OSError, CorruptionError for a damaged file, and DataDirError for a file of a newer format.
    """

    def __init__(self, fs: FileSystem, root: Path, feed: Path, row_id: str, most_rows: int = MOST_ROWS) -> None:
        #: The newest file; None before the first.
        self.path: Path | None = None
        self._fs = fs
        self._directory = directory = root / feed
        # Not among the rows, where polars would take it for some.
        self._state_path = root / ".state" / f"{feed}.json"
        self._row_id = row_id
        self._most_rows = most_rows
        #: Of the newest file.
        self._span, self._schema = ArchivedSpan(), pa.schema([])
        self._day, self._number, self._rows = "", 0, 0
        make_directory(fs, self._state_path.parent)
        if not fs.exists(directory) and fs.exists(self._state_path):  # it was removed, to begin again
            fs.unlink(self._state_path)
            fs.fsync_dir(self._state_path.parent)
        make_directory(fs, directory)
        if found := self._names():
            newest = found[-1]
            self._day, self._number, self.path = newest[1], int(newest[2]), directory / newest[0]
            rows = self._read(self.path)
            self._rows, self._schema, self._span = rows.num_rows, rows.schema, _span_of(self.path, rows)
        self._stored = self._read_state()
        state = self._stored or _State("", 0, self._gaps_between_files())
        #: Whether nothing was archived yet, not even that there are no rows.
        self.is_new = self._stored is None and self.path is None
        #: The identity of the cluster; empty if that has none, or no version that knows it has written the files.
        self.cluster = state.cluster
        self.gaps = [*state.gaps]
        #: Where the feed goes on.
        self.sequence = max(state.sequence, self._span.sequence)
        for name in fs.listdir(directory):
            if _UNFINISHED.fullmatch(name):
                fs.unlink(directory / name)

    def add(self, rows: pa.Table, sequence: int) -> int:
        """Write rows up to a sequence, in order of their ids; returns the number of new ones."""
        new = _rows_where(rows, pc.greater(rows[self._row_id], self._span.last_id))
        days = [*_days(new)]
        if days:
            self.save()  # no row is without its cluster
        for place, (day, part) in enumerate(days, 1):
            # Until the last day is written, the feed has to go on where it did before.
            self._append(day, part, sequence if place == len(days) else self.sequence)
        self.sequence = max(self.sequence, sequence)
        self.save()
        return int(new.num_rows)

    def skip(self, gap: ArchiveGap) -> None:
        """Record that what comes next is lost.  The rows behind it begin a new file, and the position moves with them.

        A new archive has lost nothing: it begins behind the gap.
        """
        if self.is_new:
            self._span = ArchivedSpan(gap.until, gap.until)
        else:
            # After a crash before the next rows, the same gap comes again.
            self.gaps = [*(each for each in self.gaps if each.after != gap.after), gap]
            self.save()

    def save(self) -> None:
        """Store the cluster, the position and the gaps, if they have changed."""
        state = _State(self.cluster, self.sequence, [*self.gaps])
        if state != self._stored:
            replace_file(self._fs, self._state_path, _encoded(state))
        self._stored, self.is_new = state, False

    def last_row(self) -> tuple[int, int] | None:
        """The id and the time of the last row, if there is one."""
        if self.path is None:
            return None
        return self._span.last_id, self._read(self.path, ["time"])["time"][-1].value

    def _read_state(self) -> _State | None:
        if not self._fs.exists(self._state_path):
            return None
        return _decoded(self._state_path, read_file(self._fs, self._state_path, _MOST_BYTES), _State)

    def _gaps_between_files(self) -> list[ArchiveGap]:
        """For files without a state, as earlier versions have left them."""
        paths = [self._directory / name[0] for name in self._names()]
        spans = [_span_of(path, self._read(path, columns=[])) for path in paths]
        return [ArchiveGap(one.sequence, other.after) for one, other in pairwise(spans) if one.sequence < other.after]

    def _append(self, day: str, rows: pa.Table, sequence: int) -> None:
        if day < self._day:
            self._date_back(day)
        last_id = rows[self._row_id][-1].as_py()
        rows = _fitted(rows, self._schema)
        if self.path is not None and rows.schema != self._schema:
            self._widen_files(rows.schema)
            rows = _fitted(rows, self._schema)
        after = max([self._span.sequence, *(gap.until for gap in self.gaps)])
        has_room = self._rows + rows.num_rows <= self._most_rows
        if self.path is not None and day == self._day and has_room and after == self._span.sequence:
            path, after, rows = self.path, self._span.after, joined([self._read(self.path), rows])
        else:
            self._number = self._number + 1 if day == self._day else 1
            path = self._directory / f"{day}-{self._number:03}.parquet"
        span = ArchivedSpan(after, max(after, sequence), last_id)
        self._write(path, rows, span)
        self.path, self._day, self._span, self._schema, self._rows = path, day, span, rows.schema, rows.num_rows

    def _date_back(self, day: str) -> None:
        """The exchange's time has been repaired.  Files of later days get this one, so that names keep their order."""
        names = [name for name in self._names() if name[1] >= day]
        self._day, self._number = day, max((int(name[2]) for name in names if name[1] == day), default=0)
        for name in (name for name in names if name[1] > day):
            self._number += 1
            self.path = self._directory / f"{day}-{self._number:03}.parquet"
            publish(self._fs, self._directory / name[0], self.path)

    def _widen_files(self, schema: pa.Schema) -> None:
        """The newest file comes last, so that it tells after a crash that this has to be done again."""
        for name in self._names():
            path = self._directory / name[0]
            stored = self._read(path)
            rows = _fitted(stored, schema)
            if rows.schema != schema:  # its numbers need more digits with the new places, so all files do
                self._widen_files(rows.schema)
                return
            if rows.schema != stored.schema:
                self._write(path, rows, _span_of(path, stored))
        self._schema = schema

    def _names(self) -> list[re.Match[str]]:
        """Those of all files, the oldest first."""
        found = (match for name in self._fs.listdir(self._directory) if (match := _NAME.fullmatch(name)))
        return sorted(found, key=lambda match: (match[1], int(match[2])))

    def _write(self, path: Path, rows: pa.Table, span: ArchivedSpan) -> None:
        sink = pa.BufferOutputStream()
        pq.write_table(rows.replace_schema_metadata({_KEY: _encoded(span)}), sink, compression="zstd")
        # pandas and Arrow pass over names with a point at the beginning.
        hidden = path.with_name(f".{path.name}")
        replace_file(self._fs, hidden, sink.getvalue().to_pybytes())
        publish(self._fs, hidden, path)

    def _read(self, path: Path, columns: list[str] | None = None) -> pa.Table:
        try:
            file = pq.ParquetFile(pa.BufferReader(read_file(self._fs, path, _MOST_BYTES)))
            return file.read(columns, use_threads=False)
        except pa.ArrowInvalid as error:
            raise CorruptionError(f"{path}: this is not a complete Parquet file: {error}") from error


def _fitted(rows: pa.Table, schema: pa.Schema) -> pa.Table:
    """The rows with the columns of the schema, then their others.  Another version may have had different ones."""
    known = {field.name: pa.nulls(rows.num_rows, field.type) for field in schema}
    return widened(pa.table({**known, **dict(zip(rows.column_names, rows.columns, strict=True))}), schema)


def _encoded(fields: msgspec.Struct) -> bytes:
    return msgspec.json.encode({"format": FORMAT_VERSION, **msgspec.structs.asdict(fields)})


def _decoded(path: Path, text: bytes, kind: type[T]) -> T:
    try:
        version = msgspec.json.decode(text, type=_Format).format
        if version > FORMAT_VERSION:
            raise DataDirError(
                f"{path}: format version {version}, but this version reads archives up to {FORMAT_VERSION}; "
                "use a newer matchengine, or another directory"
            )
        return msgspec.json.decode(text, type=kind)
    except msgspec.DecodeError as error:
        raise CorruptionError(f"{path}: this file was not written by matchengine archive: {error}") from error


def _span_of(path: Path, rows: pa.Table) -> ArchivedSpan:
    return _decoded(path, (rows.schema.metadata or {}).get(_KEY, b""), ArchivedSpan)


def _days(rows: pa.Table) -> Iterator[tuple[str, pa.Table]]:
    """Each stretch of rows of one day, in UTC."""
    days = pc.run_end_encode(rows["time"].cast(pa.timestamp("ns")).cast(pa.date32(), safe=False).combine_chunks())
    for day, (start, end) in zip(days.values, pairwise([0, *days.run_ends.to_pylist()]), strict=True):
        yield day.as_py().isoformat(), rows.slice(start, end - start)


def _rows_where(rows: pa.Table, mask: pa.ChunkedArray) -> pa.Table:
    """Usually that is all of them, and a filter would copy a hundred megabytes."""
    return rows if pc.all(mask).as_py() else rows.filter(mask)
