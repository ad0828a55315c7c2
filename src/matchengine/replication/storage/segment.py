"""One file of the log.  It is preallocated, filled frame by frame, and its frames are never changed in place."""

import re
from array import array
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from matchengine.errors import CorruptionError
from matchengine.replication.contracts.storage import REJOIN
from matchengine.replication.raft.types import Entry, Index
from matchengine.replication.storage import frames
from matchengine.replication.storage.files import FileSystem, publish, reading, temporary_path, write_all
from matchengine.replication.storage.losses import find_loss

SEGMENT_NAME = re.compile(r"[0-9]{20}\.log")
#: A segment is loaded into memory whole, so a file above this size is refused as corrupt.  Real segments are far
#: smaller.
LARGEST_SEGMENT_BYTES = 256 * 1024 * 1024
#: How many zeros are written ahead of the frames.  Syncing an overwrite takes a third less time than syncing a write
#: into space that is only preallocated.
_BLANK_BYTES = 256 * 1024
#: Zeros are written ahead only for frames up to this size.  Larger frames would use them up within a few syncs, so
#: nearly every byte would be written twice.
_SMALL_FRAME_BYTES = _BLANK_BYTES // 8
_COPY_BYTES = 1024 * 1024
REMEDY = f"do not delete it by hand: {REJOIN}, or restore the file from a copy"


def segment_path(directory: Path, first: Index) -> Path:
    """The file of the segment whose oldest entry is ``first``."""
    return directory / f"{first:020d}.log"


def segment_names(fs: FileSystem, directory: Path) -> list[str]:
    """The names of the segments in ``directory``, oldest first.  Other programs may have put files there too."""
    return sorted(filter(SEGMENT_NAME.fullmatch, fs.listdir(directory)))


class Segment:
    """One segment file, with an in-memory index of its frames.

    ``first`` is the index of the segment's oldest entry, or of the next entry if the segment is empty.  ``last`` is the
    index of its newest entry, or one less than ``first``.  ``end`` is the offset after the last frame, and ``capacity``
    the length of the file.  ``version`` is the format version; the log never appends to a segment in an older format.
    """

    def __init__(self, fs: FileSystem, path: Path, first: Index, salt: int, capacity: int, version: int) -> None:
        self._fs = fs
        self.path = path
        self.first = first
        self.last = first - 1
        self.end = frames.SEGMENT_HEADER_BYTES
        self.capacity = capacity
        self.version = version
        self._blanked = self.end
        #: The value of ``end`` when :meth:`losses` last found the file intact.
        self._checked_end = self.end
        self._salt = salt
        self._firsts = array("Q")
        self._offsets = array("Q")

    @classmethod
    def create(
        cls,
        fs: FileSystem,
        directory: Path,
        first: Index,
        salt: int,
        capacity: int,
        batches: Sequence[Sequence[Entry]] = (),
    ) -> Segment:
        """Create a durable segment of at least ``capacity`` bytes, with a frame for each batch.

        It replaces any segment with the same first index.
        """
        capacity = max(capacity, frames.SEGMENT_HEADER_BYTES + sum(map(frames.max_frame_bytes, batches)))
        segment = cls(fs, segment_path(directory, first), first, salt, capacity, frames.FORMAT_VERSION)
        segment._build(batches)
        return segment

    @classmethod
    def load(cls, fs: FileSystem, path: Path) -> tuple[Segment, frames.Damage | None]:
        """Read and check every frame; returns the intact part, and the kind of damage, if any, at offset ``end``."""
        with reading(fs, path) as handle:
            size = fs.size(handle)
            if size > LARGEST_SEGMENT_BYTES:
                raise CorruptionError(f"{path}: {size} bytes are above the limit of {LARGEST_SEGMENT_BYTES}; {REMEDY}")
            data = memoryview(fs.pread(handle, size, 0))
        try:
            first, salt, version = frames.decode_segment_header(bytes(data[: frames.SEGMENT_HEADER_BYTES]))
        except frames.FormatError as error:
            raise CorruptionError(f"{path}, offset 0: {error}; {REMEDY}") from error
        segment = cls(fs, path, first, salt, len(data), version)
        if path != segment_path(path.parent, first):
            raise CorruptionError(f"{path}: the segment inside begins with entry {first}; {REMEDY}")
        return segment, segment._scan(data)

    def _scan(self, data: memoryview) -> frames.Damage | None:
        while (header := frames.decode_header(data, self.end, self._salt)) is not None:
            if frames.body_of(data, header, self._salt) is None:
                break
            if header.first != self.last + 1:
                raise self._corruption(self.end, f"entry {header.first} follows entry {self.last}")
            self._note(header.first, header.count, header.end)
        if frames.is_blank(data, self.end):
            return None
        return frames.diagnose(data, self.end, self._salt)

    def _note(self, first: Index, count: int, end: int) -> None:
        self._firsts.append(first)
        self._offsets.append(self.end)
        self.last = first + count - 1
        self.end = end

    def _corruption(self, offset: int, what: str) -> CorruptionError:
        return CorruptionError(f"{self.path}, offset {offset}: {what}; {REMEDY}")

    def encode(self, entries: Sequence[Entry]) -> bytes:
        """The next frame of this segment, with these entries."""
        return frames.encode_frame(entries, self._salt, self.end)

    def write(self, handle: int, entries: Sequence[Entry], frame: bytes) -> None:
        """Append the encoded frame.  The caller must check that it fits, and must sync the file afterwards."""
        end = self.end + len(frame)
        if end > self._blanked and len(frame) <= _SMALL_FRAME_BYTES:
            self._blanked = min(end + _BLANK_BYTES, self.capacity)
            write_all(self._fs, handle, bytes(self._blanked - end), end)
        write_all(self._fs, handle, frame, self.end)
        self._note(entries[0].index, len(entries), end)

    def rewrite_last(self, handle: int) -> None:
        """Write the last frame again, and sync it.

        The previous process may have been killed before its sync, or stopped because the sync failed.  The frame is
        then readable, but a power loss can remove it.  Syncing alone does not help, because a failed sync may leave the
        pages marked clean (Rebello et al., ATC 2020).
        """
        if self._offsets:
            start = self._offsets[-1]
            write_all(self._fs, handle, self._fs.pread(handle, self.end - start, start), start)
            self._fs.fdatasync(handle)

    def read(self, first: Index, last: Index) -> Iterator[Entry]:
        """The entries from ``first`` to ``last``, both in this segment; the checksums are verified again."""
        with reading(self._fs, self.path) as handle:
            number = bisect_right(self._firsts, first) - 1
            while number < len(self._firsts) and self._firsts[number] <= last:
                for entry in self._read_frame(handle, number):
                    if first <= entry.index <= last:
                        yield entry
                number += 1

    def _read_frame(self, handle: int, number: int) -> Iterator[Entry]:
        start = self._offsets[number]
        stop = self._offsets[number + 1] if number + 1 < len(self._offsets) else self.end
        data = memoryview(self._fs.pread(handle, stop - start, start))
        header = frames.decode_header(data, 0, self._salt)
        body = frames.body_of(data, header, self._salt) if header is not None else None
        if header is None or body is None:
            raise self._corruption(start, "the frame has been damaged since the start of the node")
        try:
            yield from frames.decode_entries(body, header.first, header.count)
        except frames.FormatError as error:
            raise self._corruption(start, str(error)) from error

    def losses(self, held: int | None) -> list[str]:
        """See :func:`find_loss`.  Another thread may append meanwhile."""
        return find_loss(self._fs, self.path, self._is_intact, held)

    def _is_intact(self, handle: int) -> bool:
        end = self.end
        if self._fs.size(handle) != self.capacity or not self._has_own_header(handle):
            return False
        # An append makes a shortened file long again, with a hole, so the frame of the last check must be there too.
        if not self._has_frame_until(handle, self._checked_end) or not self._has_frame_until(handle, end):
            return False
        self._checked_end = end
        return True

    def _has_own_header(self, handle: int) -> bool:
        try:
            found = frames.decode_segment_header(self._fs.pread(handle, frames.SEGMENT_HEADER_BYTES, 0))
        except frames.FormatError:
            return False
        return found == (self.first, self._salt, self.version)

    def _has_frame_until(self, handle: int, end: int) -> bool:
        if end == frames.SEGMENT_HEADER_BYTES:
            return True
        size = len(frames.END_MARK)
        return self._fs.pread(handle, size, end - size) == frames.END_MARK

    def cut(self, index: Index) -> Segment:
        """Replace the segment atomically and durably by a copy in the newest format that ends before ``index``.

        Truncating in place could lose earlier entries of the same frame, and could let later frames reappear.  The last
        frame is always re-encoded, because only the newest format lets recovery tell a torn write from corruption.
        """
        kept = Segment(self._fs, self.path, self.first, self._salt, self.capacity, frames.FORMAT_VERSION)
        number = bisect_right(self._firsts, index - 1) - 1
        shared: list[tuple[Entry, ...]] = []
        if number >= 0:
            kept._adopt(self, number)
            shared.append(tuple(self.read(self._firsts[number], index - 1)))
        kept._build(shared)
        return kept

    def _adopt(self, other: Segment, frames_kept: int) -> None:
        self._firsts = other._firsts[:frames_kept]
        self._offsets = other._offsets[:frames_kept]
        self.end = other._offsets[frames_kept]
        self.last = other._firsts[frames_kept] - 1

    def _build(self, batches: Sequence[Sequence[Entry]]) -> None:
        """Write header, adopted frames (from the current file) and ``batches`` to a new file, and publish it."""
        temporary = temporary_path(self.path)
        handle = self._fs.create(temporary)
        try:
            self._fs.fallocate(handle, self.capacity)
            write_all(self._fs, handle, frames.encode_segment_header(self.first, self._salt), 0)
            self._copy_frames(handle)
            for batch in batches:
                self.write(handle, batch, self.encode(batch))
            self._fs.fsync(handle)
        except OSError:
            # After a failed repair the node runs on, and needs the space.
            with suppress(OSError):
                self._fs.unlink(temporary)
            raise
        finally:
            self._fs.close(handle)
        publish(self._fs, temporary, self.path)

    def _copy_frames(self, handle: int) -> None:
        if not self._firsts:
            return
        with reading(self._fs, self.path) as source:
            for at in range(frames.SEGMENT_HEADER_BYTES, self.end, _COPY_BYTES):
                data = self._fs.pread(source, min(_COPY_BYTES, self.end - at), at)
                write_all(self._fs, handle, data, at)
