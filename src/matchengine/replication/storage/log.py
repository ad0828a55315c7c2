"""The write-ahead log on disk: a directory of segments, usually with one frame and one ``fdatasync`` per sync.

Appended entries stay in memory until :meth:`SegmentedLog.sync` writes them as one frame, or as several if they exceed
``FRAME_BODY_BYTES``.  Each frame is synced before the next is written.  So at most one frame is not durable, and a
crash cannot damage a frame that is followed by an intact one.  Nor can a crash leave a log that ends before the entry
recorded in ``log-end`` (``log_end.py``), unless a snapshot covers that entry.
"""

import logging
import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from matchengine.errors import CorruptionError, StorageError
from matchengine.replication.raft.types import Entry, Index, Term
from matchengine.replication.storage import frames
from matchengine.replication.storage.files import FileSystem, Fuse, open_directory, remake_directory
from matchengine.replication.storage.log_copy import LogCopy
from matchengine.replication.storage.log_end import LogEnd
from matchengine.replication.storage.recent_syncs import RecentSyncs
from matchengine.replication.storage.segment import REMEDY, SEGMENT_NAME, Segment, segment_names
from matchengine.util.histogram import Histogram

SEGMENT_BYTES = 16 * 1024 * 1024
FRAME_BODY_BYTES = 4 * 1024 * 1024

_logger = logging.getLogger(__name__)


def random_salt() -> int:
    """An unpredictable number for the checksums of a new segment, so that no client can forge a frame."""
    return secrets.randbits(32)


def is_absent(fs: FileSystem, directory: Path) -> bool:
    """Whether ``directory`` has no segment, so that opening the log would create an empty one."""
    return not fs.exists(directory) or not segment_names(fs, directory)


class SegmentedLog:
    """The entries, contiguous from ``first_index`` to ``last_index``; not for use by several threads at once.

    ``segment_bytes`` is the length of a segment file; a longer frame gets a longer file.  ``frame_bytes`` limits the
    size of a frame's body, except that a larger entry gets a frame of its own.  ``recent_syncs`` has the durations of
    the last syncs, and ``syncs`` is a histogram of all sync durations.

    ``end`` must already be loaded, unless the data directory is new or has format version 1.  Opening raises
    CorruptionError if the log lacks the entry that ``end`` records, unless a snapshot covers that entry.  ``covered()``
    returns the index of the newest snapshot, or 0.
    """

    def __init__(
        self,
        fs: FileSystem,
        directory: Path,
        fuse: Fuse,
        end: LogEnd,
        *,
        covered: Callable[[], Index],
        segment_bytes: int = SEGMENT_BYTES,
        frame_bytes: int = FRAME_BODY_BYTES,
        new_salt: Callable[[], int] = random_salt,
    ) -> None:
        self._fs = fs
        self._directory = directory
        self._fuse = fuse
        self._end = end
        self._covered = covered
        self._segment_bytes = segment_bytes
        self._frame_bytes = frame_bytes
        self._new_salt = new_salt
        self._pending: list[Entry] = []
        self._handle: int | None = None
        self.recent_syncs = RecentSyncs()
        self.syncs = Histogram()
        #: How many segments were started because the previous one was full, and how many compaction has removed.
        self.rotations = 0
        self.removals = 0
        #: How long the last full segment took to fill, not counting any time before this log was opened.
        self.filled_in_ns = 0
        self._begun_ns = time.perf_counter_ns()
        with fuse.guard(f"opening the log in {directory}"):
            self._segments = self._load() or [self._create(1)]
            self._handle = fs.open(self._segments[-1].path, writable=True)
            self._segments[-1].rewrite_last(self._handle)
            self._settle(self._segments[-1].last)

    # --- opening ---

    def _load(self) -> list[Segment]:
        open_directory(self._fs, self._directory, SEGMENT_NAME)
        names = segment_names(self._fs, self._directory)
        segments: list[Segment] = []
        torn: frames.Damage | None = None
        for number, name in enumerate(names, 1):
            segment, damage = Segment.load(self._fs, self._directory / name)
            if segments and segment.first != segments[-1].last + 1:
                self._refuse_gap(segments[-1], segment)
            if damage is not None:
                torn = self._check_torn(segment, damage, is_last=number == len(names))
            segments.append(segment)
        self._refuse_lost_end(segments)
        if segments and (torn is not None or segments[-1].version < frames.FORMAT_VERSION):
            segments[-1] = self._renew(segments[-1], torn)
        return segments

    def _refuse_gap(self, before: Segment, behind: Segment) -> None:
        raise CorruptionError(
            f"{before.path}, offset {before.end}: the segment ends with entry {before.last}, "
            f"but {behind.path.name} begins with entry {behind.first}; {REMEDY}"
        )

    def _check_torn(self, segment: Segment, damage: frames.Damage, *, is_last: bool) -> frames.Damage:
        """Raise CorruptionError unless a crash can explain the damage."""
        if not is_last or damage is frames.Damage.ROTTEN:
            raise CorruptionError(
                f"{segment.path}, offset {segment.end}: {frames.Damage.ROTTEN.value}, "
                f"after entry {segment.last}; {REMEDY}"
            )
        return damage

    def _refuse_lost_end(self, segments: Sequence[Segment]) -> None:
        """Raise CorruptionError if the entry recorded in ``log-end`` is neither in the log nor covered by a snapshot.

        An entry that was compacted away counts as present; one with the same index and another term does not.
        """
        end = self._end
        last = segments[-1].last if segments else 0
        if not end.index or (end.index <= last and self._is_known(segments, end.index, end.term)):
            return
        if end.index <= self._covered():
            return
        where = f"{segments[-1].path}, offset {segments[-1].end}" if segments else str(self._directory)
        what = f"the log ends with entry {last}" if segments else "there is no segment"
        if segments and end.index <= last:
            what = f"entry {end.index} is not of term {end.term}"
        raise CorruptionError(
            f"{where}: {what}, but {end.path.name} says that entry {end.index} of term {end.term} was durable: "
            f"acknowledged entries are lost; {REMEDY}"
        )

    def _is_known(self, segments: Sequence[Segment], index: Index, term: Term) -> bool:
        """Whether the entry at ``index`` has this term; also true if ``term`` is 0 or the entry was compacted away."""
        for segment in segments:
            if segment.first <= index <= segment.last:
                return term in (0, next(segment.read(index, index)).term)
        return True

    def _renew(self, segment: Segment, torn: frames.Damage | None) -> Segment:
        """Cut off a torn tail, and convert the segment to the newest format."""
        if torn is not None:
            where = {"path": segment.path, "offset": segment.end, "index": segment.last}
            text = "%(path)s, offset %(offset)d: cut off %(damage)s, after entry %(index)d"
            _logger.warning(text, {**where, "damage": torn.value})
        return segment.cut(segment.last + 1)

    # --- entries ---

    @property
    def first_index(self) -> Index:
        """Index of the oldest entry, or of the next one to come when the log is empty."""
        return self._segments[0].first

    @property
    def last_index(self) -> Index:
        """Index of the newest entry, or ``first_index - 1``."""
        return self._segments[-1].last + len(self._pending)

    def append(self, entries: Sequence[Entry]) -> None:
        """Add entries that follow ``last_index``; nothing reaches the disk before :meth:`sync`."""
        for index, entry in enumerate(entries, self.last_index + 1):
            if entry.index != index:
                raise ValueError(f"entry {entry.index} cannot follow entry {index - 1}")
        self._pending.extend(entries)

    def sync(self) -> None:
        """Make the appended entries durable, with one ``fdatasync`` per frame; does nothing if there are none."""
        with self._fuse.guard(f"writing the log in {self._directory}"):
            for batch in _batches(self._pending, self._frame_bytes):
                self._write(batch)
            self._pending.clear()

    def truncate_from(self, index: Index) -> None:
        """Drop ``index`` and everything after it; durable on return."""
        kept = max(0, index - self._segments[-1].last - 1)
        del self._pending[kept:]
        if index > self._segments[-1].last:
            return
        with self._fuse.guard(f"truncating the log in {self._directory}"):
            self._settle(max(index, self.first_index) - 1)
            self._close_handle()
            while len(self._segments) > 1 and self._segments[-1].first >= index:
                self._remove(self._segments.pop())
            self._segments[-1] = self._segments[-1].cut(max(index, self.first_index))
            self._open_handle()

    def compact_to(self, index: Index) -> None:
        """Delete the segments whose entries are all at or below ``index``, but never the last segment."""
        with self._fuse.guard(f"compacting the log in {self._directory}"):
            while len(self._segments) > 1 and self._segments[0].last <= index:
                self._remove(self._segments.pop(0))
                self.removals += 1
                self._end.sync()

    def reset(self, index: Index) -> None:
        """Drop everything; the next entry has ``index``.  Durable on return."""
        self._pending.clear()
        with self._fuse.guard(f"resetting the log in {self._directory}"):
            self._end.settle(index - 1, 0)
            self._close_handle()
            while len(self._segments) > 1:
                self._remove(self._segments.pop())
            self._remove(self._segments[0])
            self._segments[0] = self._create(index)
            self._open_handle()

    def read(self, first: Index, last: Index) -> Iterator[Entry]:
        """The entries from ``first`` to ``last`` inclusive; IndexError unless all of them exist."""
        if first < self.first_index or last > self.last_index:
            raise IndexError(f"entries {first} to {last} are not in {self.first_index} to {self.last_index}")
        for segment in self._segments:
            if segment.first <= last and segment.last >= first:
                yield from self._read_segment(segment, max(first, segment.first), min(last, segment.last))
        synced = self._segments[-1].last
        yield from self._pending[max(0, first - synced - 1) : max(0, last - synced)]

    def close(self) -> None:
        """Close the files; entries that were not synced are lost."""
        self._close_handle()
        if not self._fuse.is_blown:
            self._sync_end()
        self._end.close()

    def _sync_end(self) -> None:
        try:
            with self._fuse.guard(f"writing {self._end.path}"):
                self._end.sync()
        except StorageError as error:
            # A warning is enough: the synced entries are durable, and so is an earlier record of the log's end, which
            # remains a valid lower bound.
            _logger.warning("%(error)s", {"error": error})

    # --- losses while the node runs ---

    def losses(self) -> list[str]:
        """What has happened to each file that is not as it was written; raises OSError.

        Another thread may change the log meanwhile, but that can look like a loss.
        """
        found = [loss for segment in self._segments.copy() for loss in self._losses_of(segment)]
        return found + self._end.losses()

    def repair(self, copy: LogCopy) -> None:
        """Write the lost files again from ``copy``, which must end where the synced log does.

        Raises OSError.  That does not blow the fuse: only new files are written, so a repeat relies on no failed sync.
        """
        # First, so that a start after a crash in the repair knows how far the log must reach.
        self._end.repair()
        remake_directory(self._fs, self._directory)
        # The newest first: an old segment without its successor would be a gap in a log that could still be opened.
        for number in reversed(range(len(self._segments))):
            if self._losses_of(self._segments[number]):
                self._rewrite(number, copy)
        self._remove_strays()

    def _losses_of(self, segment: Segment) -> list[str]:
        return segment.losses(self._handle if segment is self._segments[-1] else None)

    def _rewrite(self, number: int, copy: LogCopy) -> None:
        lost = self._segments[number]
        is_newest = lost is self._segments[-1]
        # The entries before the copy's are compacted, so a snapshot has them.
        first = max(lost.first, copy.first_index)
        if first > lost.last and not is_newest:
            del self._segments[number]
            return
        entries = copy.entries[first - copy.first_index : lost.last + 1 - copy.first_index]
        batches = list(_batches(entries, self._frame_bytes))
        segment = Segment.create(self._fs, self._directory, first, self._new_salt(), self._segment_bytes, batches)
        if is_newest:
            # The old handle stays until there is a new one, so that the node can write on if this fails.
            handle = self._fs.open(segment.path, writable=True)
            self._close_handle()
            self._handle = handle
        self._segments[number] = segment

    def _remove_strays(self) -> None:
        """Remove the segments that are not part of the log: the remains of a lost one, or those of an older copy."""
        own = {segment.path.name for segment in self._segments}
        for name in segment_names(self._fs, self._directory):
            if name not in own:
                self._fs.unlink(self._directory / name)
        self._fs.fsync_dir(self._directory)

    # --- segments ---

    def _read_segment(self, segment: Segment, first: Index, last: Index) -> Iterator[Entry]:
        with self._fuse.guard(f"reading {segment.path}"):
            yield from segment.read(first, last)

    def _write(self, batch: Sequence[Entry]) -> None:
        frame = self._segments[-1].encode(batch)
        if self._segments[-1].end + len(frame) > self._segments[-1].capacity:
            self._rotate(batch[0].index, len(frame))
            frame = self._segments[-1].encode(batch)
        assert self._handle is not None
        self._segments[-1].write(self._handle, batch, frame)
        started = time.perf_counter_ns()
        self._fs.fdatasync(self._handle)
        ended = time.perf_counter_ns()
        self.recent_syncs.add(started, ended)
        self.syncs.add(ended - started)
        self._end.note(batch[-1].index, batch[-1].term)

    def _rotate(self, first: Index, frame_bytes: int) -> None:
        self._close_handle()
        created = self._create(first, frames.SEGMENT_HEADER_BYTES + frame_bytes)
        if self._segments[-1].last < self._segments[-1].first:
            self._segments.pop()
        self._segments.append(created)
        self._open_handle()
        self._end.sync()
        now_ns = time.perf_counter_ns()
        self.filled_in_ns, self._begun_ns = now_ns - self._begun_ns, now_ns
        self.rotations += 1

    def _create(self, first: Index, needed: int = 0) -> Segment:
        remake_directory(self._fs, self._directory)
        capacity = max(self._segment_bytes, needed)
        return Segment.create(self._fs, self._directory, first, self._new_salt(), capacity)

    def _remove(self, segment: Segment) -> None:
        with suppress(FileNotFoundError):  # a lost file that is not needed any more must not stop the node
            # One directory sync per file: removals that became durable out of order would leave a gap.
            self._fs.unlink(segment.path)
            self._fs.fsync_dir(self._directory)

    def _settle(self, last: Index) -> None:
        """Durably record ``last`` as the log's end; it must be in the log, or be ``first_index - 1``."""
        term = next(self.read(last, last)).term if last >= self.first_index else 0
        self._end.settle(last, term)

    def _open_handle(self) -> None:
        self._handle = self._fs.open(self._segments[-1].path, writable=True)

    def _close_handle(self) -> None:
        if self._handle is not None:
            self._fs.close(self._handle)
            self._handle = None


def _batches(entries: Sequence[Entry], frame_bytes: int) -> Iterator[Sequence[Entry]]:
    """Split ``entries`` into batches of at most ``frame_bytes``; a larger entry gets a batch of its own."""
    start = size = 0
    for number, entry in enumerate(entries):
        size += frames.entry_bytes(entry)
        if size > frame_bytes and number > start:
            yield entries[start:number]
            start, size = number, frames.entry_bytes(entry)
    if start < len(entries):
        yield entries[start:]
