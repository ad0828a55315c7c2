"""The journal of a node: tables in memory, which become segments on disk.

Rules of this file.  The node's thread appends and seals, without IO.  All that writes may run on any other thread, one
at a time.  A reader works on a view, which never changes; a file leaves the view before it leaves the disk.
Whatever is not in a whole, readable segment is missing, so there is nothing to repair after a crash.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from typing import Any, Concatenate, Final

import msgspec

from matchengine.replication.storage.files import FileSystem, open_directory
from matchengine.util.compression import compress
from matchengine.util.decoded_types import prepared
from matchengine.util.locks import Lock, RLock
from matchengine.venue.journal import catalog, retention, segment
from matchengine.venue.journal.block_files import DamageError, JournalDirectory
from matchengine.venue.journal.catalog import Catalog
from matchengine.venue.journal.ranges import Bounds, Ranges, difference, intersection, union
from matchengine.venue.journal.records import ExecutedBatch, Search
from matchengine.venue.journal.retention import Retention
from matchengine.venue.journal.segment import JournalSegment, decompress
from matchengine.venue.journal.table import Table
from matchengine.venue.journal.view import Checkpoint, JournalView, Part

#: What stays in memory if nothing else is said.
MEMORY_BYTES: Final = 64 * 2**20
#: A table is sealed at this size, and small segments are merged up to it.
TABLE_BYTES: Final = 16 * 2**20
#: This many full tables may wait for the disk.
_MAX_UNWRITTEN: Final = 8
#: Without a disk, the memory is divided into this many tables, of which the oldest goes.
_TABLES: Final = 8

_DROPPED: Final = "dropped"
_EXCUSED: Final = "excused"
_CHECKPOINT: Final = ".checkpoint"
#: Of a segment that cannot be read.  Its owner may still want it: it may be of another journal, or of a newer version.
_SET_ASIDE: Final = ".damaged"
_RANGE: Final = "[0-9]{20}-[0-9]{20}"
#: The whole form of each name that a journal writes.
_NAME: Final = re.compile(
    "|".join(
        (
            _RANGE + re.escape(segment.SUFFIX),
            _RANGE + re.escape(segment.SUFFIX + _SET_ASIDE),
            _RANGE + re.escape(catalog.SUFFIX),
            "[0-9]{20}" + re.escape(_CHECKPOINT),
            _DROPPED,
            _EXCUSED,
        )
    )
)


def journal_names(fs: FileSystem, directory: Path) -> set[str]:
    """The names of the journal's files in ``directory``.  Other programs may have put files there too."""
    return set(filter(_NAME.fullmatch, fs.listdir(directory)))


class Journal:
    """A journal in memory, of about ``memory_bytes``; :meth:`open` makes one on disk.

    Methods that write raise OSError, and may be called again after it.
    """

    def __init__(self, memory_bytes: int = MEMORY_BYTES) -> None:
        self._memory_bytes = memory_bytes
        self._table_bytes = min(memory_bytes // _TABLES, TABLE_BYTES)
        self._directory: JournalDirectory | None = None
        self._retention = Retention()
        self._on_damage: Callable[[str], None] = lambda _text: None
        self._table = Table(0, 0)
        #: The last entry that is known to be whole.
        self._reached = 0
        #: What it has now.  A reader that may meet a file goes through :meth:`read`.
        self.view = JournalView((self._table,))
        self._changing = Lock()
        self._writing = RLock()
        self._scrubbed = ""

    @classmethod
    def open(
        cls,
        fs: FileSystem,
        path: Path,
        *,
        retention: Retention | None = None,
        memory_bytes: int = MEMORY_BYTES,
        table_bytes: int = TABLE_BYTES,
        on_damage: Callable[[str], None] | None = None,
    ) -> Journal:
        """The journal in a directory, which is created if necessary.  It stands behind its last segment.

        ``on_damage`` is told of each file that cannot be read, on any thread.  Files of other names are left alone.
        """
        journal = cls(memory_bytes)
        open_directory(fs, path, _NAME)
        journal._directory = JournalDirectory(fs, path)
        journal._retention = retention or Retention()
        journal._table_bytes = min(table_bytes, journal._retention.step_bytes)
        journal._on_damage = on_damage or journal._on_damage
        journal._load(journal._directory)
        return journal

    # --- on the node's thread --------------------------------------------------------------

    def append(self, batch: ExecutedBatch) -> None:
        """Add the batch that has just been executed."""
        if batch.index > self._table.summary.until and self._table.memory_bytes >= self._table_bytes:
            self.seal()
        self._table.append(batch)

    def reach(self, index: int) -> None:
        """Note that all entries up to ``index`` have been applied, also those without a batch."""
        summary = self._table.summary
        summary.until = self._reached = max(summary.until, index)

    def mark_unnumbered(self) -> None:
        """Note that the entries so far have had reports at machine level 0, also if they are not here."""
        summary = self._table.summary
        summary.unnumbered = summary.until, summary.time

    def seal(self) -> None:
        """End the table, between two entries, so that :meth:`write` makes all durable that has been reached."""
        summary = self._table.summary
        if summary.until > summary.after:
            with self._changing:
                self._table = Table(summary.until, summary.time)
                self.view = self._trimmed(replace(self.view, tables=(*self.view.tables, self._table)))

    @property
    def unwritten_bytes(self) -> int:
        """The memory of the sealed tables that wait for :meth:`write`."""
        view = self.view
        if self._directory is None or view.tables[-1].summary.after == view.durable:
            return 0
        return sum(table.memory_bytes for table in view.tables[:-1] if table.summary.after >= view.durable)

    @property
    def is_overfull(self) -> bool:
        """Whether the disk is so far behind that the owner has to wait for it, so that memory stays bounded."""
        return self.unwritten_bytes > _MAX_UNWRITTEN * TABLE_BYTES

    # --- on any thread ---------------------------------------------------------------------

    def read[**P, R](
        self, reader: Callable[Concatenate[JournalView, P], R], *arguments: P.args, **options: P.kwargs
    ) -> R:
        """The result of a query, or of a function of :mod:`cursors`.  What it finds damaged becomes missing."""
        while True:
            view = self.view
            try:
                return reader(view, *arguments, **options)
            except DamageError as error:
                self._lose(view, error)

    def search[**P, R](
        self, reader: Callable[Concatenate[JournalView, P], Search[R]], *arguments: P.args, **options: P.kwargs
    ) -> Iterator[R | None]:
        """As :meth:`read`, for a function that pauses: None for each pause, and then the result."""
        while True:
            view = self.view
            try:
                yield (yield from reader(view, *arguments, **options))
            except DamageError as error:
                self._lose(view, error)
            else:
                return

    @property
    def retention(self) -> Retention | None:
        """None for a journal in memory."""
        return None if self._directory is None else self._retention

    def wants_checkpoint(self, time: int) -> bool:
        """Whether a snapshot of this exchange time should be kept."""
        return self._directory is not None and self._retention.wants_checkpoint(self.view, time)

    def read_checkpoint(self, index: int) -> Iterator[bytes]:
        """The chunks of one of ``view.checkpoints``; raises DamageError, after which it is not among them."""
        view = self.view
        try:
            with self._disk.open(_checkpoint_name(index)) as file:
                for number in range(1, file.count):
                    yield decompress(file.block(number))
        except DamageError as error:
            self._lose(view, error)
            raise

    # --- writing ---------------------------------------------------------------------------

    def write(self) -> None:
        """Make the sealed tables durable."""
        with self._writing:
            for table in self.view.tables[:-1] if self._directory is not None else ():
                if table.summary.after >= self.view.durable:
                    self._add(JournalSegment.write(self._disk, table))

    def stand_at(self, index: int, time: int) -> None:
        """Go on behind ``index``, where a snapshot has put the exchange; nothing may be appended meanwhile.

        What is behind that index is discarded, because the log brings it again.  What is lacking before it is missing.
        So is the last entry unless it has been reached: a snapshot may come between two of its batches.
        """
        with self._writing:
            if self._directory is not None:
                summary = self._table.summary
                if summary.until > max(summary.after, self._reached):
                    with self._changing:
                        self._table = _up_to(self._table, summary.until - 1)
                        self.view = replace(self.view, tables=(*self.view.tables[:-1], self._table))
                self.seal()
                self.write()
                self.read(self._discard_behind, index, time)
            with self._changing:
                self._table, self._reached = Table(index, time), index
                self.view = replace(self.view, tables=(self._table,), durable=index if self._directory else 0)
                if self._directory is None:
                    self.view = replace(self.view, dropped=index, dropped_time=time)

    def fill(self, after: int, until: int, batches: Iterable[ExecutedBatch], since: int = 0) -> None:
        """Write one segment with the batches of a range, unless any of it is not missing any more.

        ``since`` is the exchange's time at ``after``, or a later one, if the range begins inside a gap.  ValueError for
        batches that are not whole, or not in the range.
        """
        with self._writing:
            gap = next((gap for gap in self.view.missing if gap.after <= after < until <= gap.until), None)
            if gap is None:
                return
            batches = [*batches]
            table = Table(
                after, gap.since if after == gap.after else since or (batches[0].time if batches else gap.time)
            )
            for batch in batches:
                if not max(after + 1, table.summary.until) <= batch.index <= until:
                    raise ValueError(f"batch: index {batch.index} is not the next one behind {after} up to {until}")
                table.append(batch)
            table.summary.until = until
            self._add(JournalSegment.write(self._disk, table))

    def add_checkpoint(self, index: int, time: int, chunks: Iterable[bytes]) -> None:
        """Keep the snapshot of the exchange behind a log entry."""

        def blocks() -> Iterator[bytes]:
            yield msgspec.msgpack.encode(time)
            yield from map(compress, chunks)

        with self._writing:
            added = Checkpoint(index, time, self._disk.write(_checkpoint_name(index), blocks()))
            with self._changing:
                others = [each for each in self.view.checkpoints if each.entry != index]
                damaged = self.view.damaged_checkpoints - {index}
                self.view = replace(self.view, checkpoints=tuple(sorted([*others, added])), damaged_checkpoints=damaged)

    def mark_unrecorded(self, entries: Bounds, time: int) -> None:
        """Note that no node may have recorded these entries, before they become missing at this exchange time."""
        with self._writing:
            self._excuse(union(self.view.unrecorded, [entries]), self.view.accepted, time)

    def mark_recorded(self, entries: Iterable[Bounds]) -> None:
        """Note that some node has recorded these entries, so that their absence is a loss."""
        with self._writing:
            self._excuse(difference(self.view.unrecorded, entries), self.view.accepted)

    def accept(self, entries: Iterable[Bounds]) -> None:
        """Accept that no member has these entries, as far as they are missing."""
        with self._writing:
            view = self.view
            self._excuse(view.unrecorded, union(view.accepted, intersection(entries, view.missing)))

    def drop(self, until: int, time: int) -> None:
        """Give up the entries up to an index, at which the exchange had this time; no segment is divided."""
        with self._writing:
            view = self.view
            for each in (each.summary for each in view.segments):
                if each.after < until < each.until:
                    until, time = each.after, each.since
            # A checkpoint goes with the entry behind it, which is later than the checkpoint's time.
            ends = {each.summary.until: each.summary.time for each in view.segments}
            ends |= {gap.until: gap.time for gap in view.missing}
            time = max(time, ends.get(until, time))
            if not view.dropped < until <= view.durable:
                return
            self._disk.write(_DROPPED, [msgspec.msgpack.encode((until, time))])
            self._keep(
                lambda each: each.summary.after >= until,
                lambda entry: entry >= until,
                dropped=until,
                dropped_time=time,
            )
            aside = [name for name in journal_names(self._disk.fs, self._disk.path) if name.endswith(_SET_ASIDE)]
            self._disk.remove(name for name in aside if name.partition("-")[2][:20] <= f"{until:020}")

    def tidy(self, now_ns: int) -> None:
        """Merge small segments, enter segments in catalogs, and drop what is beyond the retention."""
        if self._directory is not None:
            with self._writing:
                self.read(self._merge)
                self.read(self._enter_in_catalogs)
                self.drop(*self._retention.cut(self.view, now_ns))
                # Entries that have been copied are not excused if they get lost later.
                view = self.view
                self._excuse(intersection(view.unrecorded, view.missing), intersection(view.accepted, view.missing))

    def scrub(self) -> None:
        """Verify the checksums of the next file, so that damage is found while other nodes still have its range."""
        view = self.view
        names = sorted(_names(view))
        if names:
            self._scrubbed = next((name for name in names if name > self._scrubbed), names[0])
            try:
                with self._disk.open(self._scrubbed) as file:
                    for first in range(0, file.count, 64):
                        file.blocks(first, min(64, file.count - first))
            except DamageError as error:
                self._lose(view, error)

    @property
    def _disk(self) -> JournalDirectory:
        assert self._directory is not None, "a journal in memory has no files"
        return self._directory

    def _load(self, directory: JournalDirectory) -> None:
        names = journal_names(directory.fs, directory.path)
        witnesses = (segment.SUFFIX, _CHECKPOINT, _DROPPED, _EXCUSED)
        directory.recognize(sorted(name for name in names if name.endswith(witnesses)))

        def opened[R](
            suffix: str, opener: Callable[[JournalDirectory, str], R], known: Iterable[str] = ()
        ) -> Iterator[R]:
            for name in sorted(names.difference(known)):
                if name.endswith(suffix):
                    try:
                        yield opener(directory, name)
                    except DamageError as error:
                        self._set_aside(error)

        dropped, dropped_time = next(opened(_DROPPED, _open_dropped, names - {_DROPPED}), (0, 0))
        catalogs = tuple(opened(catalog.SUFFIX, Catalog.open))
        listed = {member.name: member for each in catalogs for member in each.members if member.name in names}
        found = [*listed.values(), *opened(segment.SUFFIX, JournalSegment.open, listed)]
        # A crash leaves the segments that a merged one replaces, and those that were being dropped.
        kept, end, time = set[JournalSegment](), dropped, dropped_time
        found.sort(key=lambda each: (each.summary.after, -each.summary.until))
        for each in found:
            if each.summary.after >= end:
                kept.add(each)
                end, time = each.summary.until, each.summary.time
        self._table = Table(end, time)
        checkpoints = tuple(opened(_CHECKPOINT, _open_checkpoint))
        unrecorded, accepted = next(opened(_EXCUSED, _open_excused, names - {_EXCUSED}), ((), ()))
        damaged = _checkpoint_indexes(names) - {each.entry for each in checkpoints}
        self.view = JournalView((self._table,), tuple(found), catalogs, checkpoints, end, dropped, dropped_time)
        self.view = replace(self.view, unrecorded=unrecorded, accepted=accepted, damaged_checkpoints=damaged)
        self._keep(kept.__contains__, lambda entry: entry >= dropped)

    def _excuse(self, unrecorded: Ranges, accepted: Ranges, time: int = 0) -> None:
        if (unrecorded, accepted) != (self.view.unrecorded, self.view.accepted):
            # This may be the first file, whose first block gives the journal its identity.
            blocks = (time or self._table.summary.time, (unrecorded, accepted))
            self._disk.write(_EXCUSED, map(msgspec.msgpack.encode, blocks))
            with self._changing:
                self.view = replace(self.view, unrecorded=unrecorded, accepted=accepted)

    def _add(self, added: JournalSegment) -> None:
        """Put a new segment in the place of those whose entries it has."""
        after, until = added.summary.after, added.summary.until
        self._keep(lambda each: each.summary.until <= after or each.summary.after >= until, added=added)

    def _keep(
        self,
        keeps_segment: Callable[[JournalSegment], bool],
        keeps_checkpoint: Callable[[int], bool] = lambda _index: True,
        added: JournalSegment | None = None,
        **changes: Any,
    ) -> None:
        """Change the view, and then remove the files that it does not have any more."""
        with self._changing:
            before = self.view
            segments = [*filter(keeps_segment, before.segments)]
            catalogs = before.catalogs
            if len(segments) < len(before.segments):
                names = {each.name for each in segments}
                catalogs = tuple(each for each in catalogs if any(member.name in names for member in each.members))
            if added is not None:
                segments = sorted([*segments, added], key=lambda each: each.summary.after)
                changes["durable"] = max(before.durable, added.summary.until)
            checkpoints = tuple(each for each in before.checkpoints if keeps_checkpoint(each.entry))
            damaged = (each for each in before.damaged_checkpoints if keeps_checkpoint(each))
            changes["damaged_checkpoints"] = frozenset(damaged)
            view = replace(before, segments=tuple(segments), catalogs=catalogs, checkpoints=checkpoints, **changes)
            self.view = self._trimmed(view)
        if len(segments) - (added is not None) < len(before.segments) or checkpoints != before.checkpoints:
            self._disk.remove(sorted(_names(before) - _names(view)))

    def _trimmed(self, view: JournalView) -> JournalView:
        """The view without the oldest tables that do not fit the memory, or are beyond the retention."""
        tables, size = [*view.tables], sum(table.memory_bytes for table in view.tables[:-1]) + self._table_bytes
        while len(tables) > 1 and (size > self._memory_bytes or tables[0].summary.after < view.dropped):
            oldest = tables[0].summary
            if self._directory is None:
                view = replace(view, dropped=oldest.until, dropped_time=oldest.time)
            elif oldest.until > view.durable:
                break
            size -= tables.pop(0).memory_bytes
        return replace(view, tables=tuple(tables))

    def _discard_behind(self, view: JournalView, index: int, time: int) -> None:
        # First, because other entries may come to have the names of the discarded ones.
        stale = [each for each in view.catalogs if each.last.until > index]
        with self._changing:
            self.view = replace(self.view, catalogs=tuple(each for each in self.view.catalogs if each not in stale))
        self._disk.remove(each.name for each in stale)
        if view.dropped > index:
            self._disk.write(_DROPPED, [msgspec.msgpack.encode((index, time))])
            self._keep(lambda _segment: True, dropped=index, dropped_time=time)
        for each in view.segments:
            if each.summary.after < index < each.summary.until:
                self._add(JournalSegment.write(self._disk, _up_to(each, index)))
        self._keep(lambda each: each.summary.until <= index, lambda entry: entry <= index)

    def _merge(self, view: JournalView) -> None:
        for some in retention.mergeable(view, self._table_bytes):
            self._add(JournalSegment.merge(self._disk, some))

    def _enter_in_catalogs(self, view: JournalView) -> None:
        listed = {member.name for each in view.catalogs for member in each.members}
        others = [each for each in view.segments if each.name not in listed]
        for start in range(0, len(others) - catalog.MEMBERS + 1, catalog.MEMBERS):
            added = Catalog.write(self._disk, others[start : start + catalog.MEMBERS])
            with self._changing:
                self.view = replace(self.view, catalogs=(*self.view.catalogs, added))

    def _lose(self, seen: JournalView, error: DamageError) -> None:
        """Take a damaged file out of the view, unless it has only been merged or dropped since the reader began."""
        with self._changing:
            view = self.view
            lost = [each for files in (seen.segments, seen.catalogs) for each in files if each.name == error.name]
            segments = tuple(each for each in view.segments if each not in lost)
            catalogs = tuple(each for each in view.catalogs if each not in lost)
            checkpoints = tuple(each for each in view.checkpoints if _checkpoint_name(each.entry) != error.name)
            if (segments, catalogs, checkpoints) != (view.segments, view.catalogs, view.checkpoints):
                # Before the range is seen to be missing: the segment that fills it may have the same name.
                self._set_aside(error)
                view = replace(view, damaged_checkpoints=view.damaged_checkpoints | _checkpoint_indexes([error.name]))
                self.view = replace(view, segments=segments, catalogs=catalogs, checkpoints=checkpoints)

    def _set_aside(self, error: DamageError) -> None:
        fs, path = self._disk.fs, self._disk.path / error.name
        # If the disk refuses this too, the file is found damaged again after a restart.
        with suppress(OSError):
            if error.name.endswith(segment.SUFFIX):
                fs.rename(path, path.with_name(error.name + _SET_ASIDE))
            else:
                fs.unlink(path)
        self._on_damage(str(error))


def _up_to(part: Part, index: int) -> Table:
    """The beginning of a part."""
    table = Table(part.summary.after, part.summary.since)
    for batch in takewhile(lambda batch: batch.index <= index, part.batches()):
        table.append(batch)
    table.summary.until = index
    if part.summary.unnumbered[0] <= index:
        table.summary.unnumbered = part.summary.unnumbered
    return table


def _names(view: JournalView) -> set[str]:
    names = {each.name for files in (view.segments, view.catalogs) for each in files}
    return names.union(_checkpoint_name(each.entry) for each in view.checkpoints)


def _checkpoint_name(index: int) -> str:
    return f"{index:020}{_CHECKPOINT}"


def _checkpoint_indexes(names: Iterable[str]) -> frozenset[int]:
    stems = (name.removesuffix(_CHECKPOINT) for name in names if name.endswith(_CHECKPOINT))
    return frozenset(map(int, stems))


def _open_checkpoint(directory: JournalDirectory, name: str) -> Checkpoint:
    with directory.open(name) as file:
        return Checkpoint(
            int(name.removesuffix(_CHECKPOINT)), msgspec.msgpack.decode(file.block(0), type=int), file.size
        )


def _open_excused(directory: JournalDirectory, name: str) -> tuple[Ranges, Ranges]:
    with directory.open(name) as file:
        return msgspec.msgpack.decode(file.block(1), type=prepared(tuple[Ranges, Ranges]))


def _open_dropped(directory: JournalDirectory, name: str) -> tuple[int, int]:
    with directory.open(name) as file:
        return msgspec.msgpack.decode(file.block(0), type=tuple[int, int])
