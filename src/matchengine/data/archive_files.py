"""The files of an archived feed: Parquet, one for each day, and more for a day with very many rows.

Rules of this file.  Each file says where its rows begin and end in the feed.  It is replaced as a whole, so a crash
leaves the old file or the new one.  Rows have rising ids; those that are in a file already are not written again.  A
file of state has what rows cannot tell: the cluster, the gaps, and how far the feed has come without rows.  It also
lists the files that lead to that position, and one that is gone stays listed until it is written again or recorded as
a gap.  A gap is stored before the rows behind it, and a position after the rows before it.  All files have the same
columns with the same decimal places, because programs that read a whole directory take the types from the first one.
"""

import re
import zlib
from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from msgspec.structs import replace

from matchengine.data.archive_format import (
    ArchivedFile,
    ArchivedSpan,
    ArchiveGap,
    ArchiveState,
    describe,
    read_footer,
    read_rows,
    read_state,
    write_rows,
    write_state,
)
from matchengine.data.tables import joined, widened
from matchengine.replication.storage.files import TEMPORARY_SUFFIX, FileSystem, make_directory, publish
from matchengine.util.durable_files import FileInUseError
from matchengine.venue.client.landmarks import Landmark

#: A file is written again whenever rows are added, which takes some tenths of a second at this size.
MAX_ROWS: Final = 2**18
_NAME: Final = re.compile(r"(\d{4}-\d\d-\d\d)-(\d{3,})\.parquet")
#: Files that were being written when the process ended.  Others keep hidden files and directories here, too.
_UNFINISHED: Final = re.compile(rf"\.{_NAME.pattern}({re.escape(TEMPORARY_SUFFIX)})?")
_NO_FILE: Final = ArchivedFile("", 0, 0, 0, 0, 0, 0)


class ArchiveFiles:
    """The files of one feed in ``root / feed``, whose rows have their ids in the column ``row_id``.

    Methods raise OSError, CorruptionError for a damaged file, and DataDirError for a file of a newer format.  After
    an error, such as FileInUseError, only :meth:`reopened` tells what the files contain.
    """

    def __init__(self, fs: FileSystem, root: Path, feed: Path, row_id: str, most_rows: int = MAX_ROWS) -> None:
        self._fs = fs
        self._root = root
        self._feed = feed
        self.directory = root / feed
        # Not among the rows, where polars would take it for some.
        self._state_path = root / ".state" / f"{feed}.json"
        self._row_id = row_id
        #: Whether the id of a row is its sequence in the feed.
        self.has_sequence_ids = row_id != "trade_id"
        self._max_rows = most_rows
        make_directory(fs, self._state_path.parent)
        make_directory(fs, self.directory)
        self._stored = read_state(fs, self._state_path)
        state = self._stored or ArchiveState("", 0, [])
        #: Those in the directory, the oldest first.
        self._files = self._find_files(state.files or [])
        #: Of the newest file.  Reading all of it also verifies it.
        self._schema = read_rows(fs, self.path).schema if self.path else pa.schema([])
        listed = {file.checksum for file in state.files or ()}
        unlisted = [file for file in self._files if file.checksum not in listed]
        gone = listed - {file.checksum for file in self._files}
        #: The files whose rows are gone, the oldest first.  Each needs :meth:`restore` or :meth:`forget`.
        self.lost = [
            file
            for file in state.files or ()
            if file.checksum in gone and not any(_has_rows_of(each, file) for each in self._files)
        ]
        #: Whether nothing was archived yet, not even that there are no rows.
        self.is_new = self._stored is None and not self._files
        #: The identity of the cluster; empty if that has none, or no version that knows it has written the files.
        self.cluster = state.cluster
        # A gap closes when its file has been restored from a backup.
        self.gaps = [gap for gap in state.gaps if not any(_fills(file, gap) for file in unlisted)]
        #: Where the feed goes on, and the landmark there if it is known.
        self.sequence, self.landmark = state.sequence, state.landmark
        #: If it is higher: how far an earlier version had come.
        self.unconfirmed = state.unconfirmed
        #: Where a new archive begins.
        self._start = 0
        if state.files is None:
            # An earlier version has not listed its files, so only reading the feed again shows whether one is gone.
            self.unconfirmed, self.sequence = state.sequence, min(state.sequence, self._covered())
            self.gaps += self._gaps_between_files()
        elif any(file != self._newest for file in unlisted):
            self._widen_files(self._schema)  # a file from a backup may have fewer decimal places
        if self._newest.sequence > self.sequence:
            self.sequence, self.landmark = self._newest.sequence, None
        for name in fs.listdir(self.directory):
            if _UNFINISHED.fullmatch(name):
                with suppress(PermissionError):  # a reader has it open, so a later run removes it
                    fs.unlink(self.directory / name)

    def reopened(self) -> ArchiveFiles:
        """The same files, as the next run would find them."""
        return ArchiveFiles(self._fs, self._root, self._feed, self._row_id, self._max_rows)

    @property
    def path(self) -> Path | None:
        """The newest file; None before the first."""
        return self.directory / self._newest.name if self._files else None

    def add(self, rows: pa.Table, sequence: int, landmark: Landmark | None = None) -> int:
        """Write rows up to a sequence, in order of their ids; returns the number of new ones."""
        new = _rows_where(rows, pc.greater(rows[self._row_id], self._newest.last_id))
        days = [*_days(new)]
        if days:
            self.save()  # no row is without its cluster
        for place, (day, part) in enumerate(days, 1):
            # Until the last day is written, the feed has to go on where it did before.
            self._append(day, part, sequence if place == len(days) else self.sequence)
        if sequence >= self.sequence:
            self.sequence, self.landmark = sequence, landmark
        self.save()
        return int(new.num_rows)

    def add_columns(self, schema: pa.Schema) -> None:
        """Rewrite the files if they lack columns of the schema, which are null in their rows."""
        if self._files:
            self._fit(schema.empty_table())

    def skip(self, until: int, complete_since: int) -> ArchiveGap:
        """Record that the feed is lost up to a sequence.  Later rows begin a new file, and move the position.

        A new archive has lost nothing: it begins after the gap, which is empty.
        """
        if self.is_new:
            self._start = until
            return ArchiveGap(until, until, complete_since)
        gap = ArchiveGap(self.sequence, until, complete_since)
        # After a crash before the next rows, the same gap comes again.
        self.gaps = [*(each for each in self.gaps if each.file or each.after != gap.after), gap]
        self.save()
        return gap

    def restore(self, file: ArchivedFile, rows: pa.Table) -> None:
        """Write all rows of a lost file again."""
        self._write(file.name, self._fit(rows), ArchivedSpan(file.after, file.sequence, file.last_id))
        self.lost.remove(file)
        self.save()

    def forget(self, file: ArchivedFile, rest: pa.Table | None, until: int, complete_since: int) -> ArchiveGap:
        """Record a gap for a lost file, of which the journal has only the ``rest`` after the sequence ``until``.

        The oldest files may have been moved to other storage.  The archive then begins later, and the gap is empty.
        """
        gap = ArchiveGap(file.after, _end(file), complete_since, file.name)
        if self._files and file.last_id < self._files[0].first_id:
            gap = replace(gap, after=gap.until)
        else:
            # An older copy of the file may be there, with rows that the journal no longer has.
            if any(each.name == file.name and each.first_id <= file.first_id for each in self._files):
                rest = None
            if rest and gap.after < until < gap.until:
                gap = replace(gap, until=until)
            self.gaps = [*(each for each in self.gaps if each.file != file.name), gap]
            self.save()
            if rest:
                span = ArchivedSpan(min(gap.until, file.sequence), file.sequence, rest[self._row_id][-1].as_py())
                self._write(file.name, self._fit(rest), span)
        self.lost.remove(file)
        self.save()
        return gap

    def save(self) -> None:
        """Store the state, if it has changed."""
        files = sorted([*self._files, *self.lost], key=lambda file: file.first_id)
        unconfirmed = self.unconfirmed if self.unconfirmed > self.sequence else 0
        state = ArchiveState(self.cluster, self.sequence, [*self.gaps], self.landmark, files, unconfirmed)
        if state != self._stored:
            write_state(self._fs, self._state_path, state)
        self._stored, self.is_new = state, False

    def last_row(self) -> Landmark | None:
        """The id and the time of the last row, if there is one."""
        if self.path is None:
            return None
        return Landmark(self._newest.last_id, read_rows(self._fs, self.path, ["time"])["time"][-1].value, is_last=False)

    # --- what the directory has ------------------------------------------------------------

    @property
    def _newest(self) -> ArchivedFile:
        return self._files[-1] if self._files else _NO_FILE

    def _find_files(self, listed: list[ArchivedFile]) -> list[ArchivedFile]:
        """The files in the directory.  After a crash, some are newer than the state, or have other names."""
        known = {file.checksum: file for file in listed}
        found: list[ArchivedFile] = []
        for name in sorted(filter(_NAME.fullmatch, self._fs.listdir(self.directory)), key=_day_and_number):
            footer = read_footer(self._fs, self.directory / name)
            file = known.get(zlib.crc32(footer))
            found.append(replace(file, name=name) if file else self._describe(name, footer, found))
        return found

    def _describe(self, name: str, footer: bytes, others: list[ArchivedFile]) -> ArchivedFile:
        file = describe(self.directory / name, footer, self._row_id)
        if not self.has_sequence_ids:
            return file
        # Where one write has filled the files of two days, only the ids tell the sequence between them.
        previous = next((each.last_id for each in reversed(others) if each.last_id < file.first_id), 0)
        return replace(file, after=max(file.after, previous), sequence=max(file.sequence, file.last_id))

    def _gaps_between_files(self) -> list[ArchiveGap]:
        """Those that are not recorded, for files that no state lists."""
        recorded = {gap.until for gap in self.gaps}
        between = (ArchiveGap(one.sequence, other.after) for one, other in pairwise(self._files))
        return [gap for gap in between if gap.after < gap.until and gap.until not in recorded]

    def _covered(self) -> int:
        """The sequence up to which files and gaps account for the feed."""
        return max([self._newest.sequence, self._start, *(gap.until for gap in self.gaps)])

    # --- writing ---------------------------------------------------------------------------

    def _append(self, day: str, rows: pa.Table, sequence: int) -> None:
        self._date_back(day)
        newest, after, rows = self._newest, self._covered(), self._fit(rows)
        has_room = newest.rows + rows.num_rows <= self._max_rows
        last_id = rows[self._row_id][-1].as_py()
        if newest.name.startswith(day) and has_room and after == newest.sequence:
            all_rows = joined([read_rows(self._fs, self.directory / newest.name), rows])
            with suppress(FileInUseError):  # the reader keeps that file, and the rows begin a new one
                self._write(newest.name, all_rows, ArchivedSpan(newest.after, max(newest.after, sequence), last_id))
                return
        self._write(self._next_name(day), rows, ArchivedSpan(after, max(after, sequence), last_id))

    def _next_name(self, day: str) -> str:
        """The name of a lost file is not used again, so that it can be restored from a backup."""
        names = [*(file.name for file in self._files), *(gap.file for gap in self.gaps)]
        number = max((_day_and_number(name)[1] for name in names if name.startswith(day)), default=0)
        return f"{day}-{number + 1:03}.parquet"

    def _date_back(self, day: str) -> None:
        """If the exchange's time was repaired, files of later days get this one, so that names keep their order."""
        for place, file in enumerate(self._files):
            if file.name[: len(day)] > day:
                name = self._next_name(day)
                publish(self._fs, self.directory / file.name, self.directory / name)
                self._files[place] = replace(file, name=name)

    def _fit(self, rows: pa.Table) -> pa.Table:
        """The rows with the schema of all files, which are widened first if the rows need that."""
        rows = _fitted(rows, self._schema)
        if rows.schema != self._schema:
            self._widen_files(rows.schema)
        return _fitted(rows, self._schema)

    def _widen_files(self, schema: pa.Schema) -> None:
        """The newest file comes last, so that it tells after a crash that this has to be done again."""
        for file in [*self._files]:
            stored = read_rows(self._fs, self.directory / file.name)
            rows = _fitted(stored, schema)
            if rows.schema != schema:  # its numbers need more digits with the new places, so all files do
                self._widen_files(rows.schema)
                return
            if rows.schema != stored.schema:
                self._write(file.name, rows, ArchivedSpan(file.after, file.sequence, file.last_id))
        self._schema = schema

    def _write(self, name: str, rows: pa.Table, span: ArchivedSpan) -> None:
        write_rows(self._fs, path := self.directory / name, rows, span)
        others = [file for file in self._files if file.name != name]
        file = self._describe(name, read_footer(self._fs, path), others)
        self._files = sorted([*others, file], key=lambda each: _day_and_number(each.name))


def _end(file: ArchivedFile) -> int:
    """The sequence up to which the loss of a file leaves a gap, which is never empty."""
    return max(file.sequence, file.after + 1)


def _has_rows_of(file: ArchivedFile, other: ArchivedFile) -> bool:
    return file.first_id <= other.first_id and other.last_id <= file.last_id


def _fills(file: ArchivedFile, gap: ArchiveGap) -> bool:
    return file.after <= gap.after and gap.until <= _end(file)


def _day_and_number(name: str) -> tuple[str, int]:
    day, _, number = name.removesuffix(".parquet").rpartition("-")
    return day, int(number)


def _fitted(rows: pa.Table, schema: pa.Schema) -> pa.Table:
    """The rows with the columns of the schema, then their others.  Another version may have had different ones."""
    known = {field.name: pa.nulls(rows.num_rows, field.type) for field in schema}
    return widened(pa.table({**known, **dict(zip(rows.column_names, rows.columns, strict=True))}), schema)


def _days(rows: pa.Table) -> Iterator[tuple[str, pa.Table]]:
    """Each stretch of rows of one day, in UTC."""
    days = pc.run_end_encode(rows["time"].cast(pa.timestamp("ns")).cast(pa.date32(), safe=False).combine_chunks())
    for day, (start, end) in zip(days.values, pairwise([0, *days.run_ends.to_pylist()]), strict=True):
        yield day.as_py().isoformat(), rows.slice(start, end - start)


def _rows_where(rows: pa.Table, mask: pa.ChunkedArray) -> pa.Table:
    """Usually that is all of them, and a filter would copy a hundred megabytes."""
    return rows if pc.all(mask).as_py() else rows.filter(mask)
