"""The disk of a simulated machine: a file system that loses what was not synced, and its faults.

The faults are armed from outside and strike at a system call of the storage code: the process or the power ends
there, the call fails, the disk is full.  A disk that hangs keeps its callers waiting.
"""

import errno
import os
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final, Protocol

from matchengine.replication.contracts.backend import Failure, Settle
from matchengine.replication.raft.ready import Write
from matchengine.replication.storage import frames
from matchengine.replication.storage.segment import SEGMENT_NAME
from matchengine.replication.storage.storage import Storage
from matchengine.testing.simulated_files import PowerLoss, SimulatedFileSystem, no_fault
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.context import USUAL_WORK
from matchengine.testing.simulator.timeline import Timeline

_SYNCS: Final = frozenset(("fsync", "fdatasync"))
#: How long a write takes, in microseconds.
_USUAL_LATENCY: Final = (60, 3_000)
_TAKES_SPACE: Final = frozenset(("pwrite", "create", "fallocate"))


class SimulatedDisk:
    """The files, which survive the process, and the faults that wait for its next calls."""

    def __init__(self, chance: Chance) -> None:
        self.files = SimulatedFileSystem()
        self.chance = chance
        self.hangs_until = 0
        self.has_rot = False
        self.latency = _USUAL_LATENCY
        self.work_latency = USUAL_WORK
        self._ended = False
        self._calls_left = 0
        self._failing = ""
        self._full = False
        self._probe: Callable[[], None] = lambda: None
        self._until_probe = 0

    def probe_in(self, calls: int, probe: Callable[[], None]) -> None:
        """Call ``probe`` between two changes or syncs of the process, after this many; it changes nothing."""
        self._until_probe, self._probe = calls, probe
        self.files.fault = self._strike

    def forget_probe(self) -> None:
        """The run is over: the journal's cache holds these files for a while, and must not hold a process by them."""
        self._probe = lambda: None

    def be_quick(self) -> None:
        """Make writes as fast as on a good disk."""
        self.latency = _USUAL_LATENCY

    # --- arming ----------------------------------------------------------------------------

    def end_after(self, calls: int) -> None:
        """End the process just before the change or sync with this number, counted from 1 for the next one."""
        self._calls_left = calls
        self.files.fault = self._strike

    def fail_next(self, operation: str) -> None:
        """The next call of ``operation`` fails ("sync" stands for either kind)."""
        self._failing = operation
        self.files.fault = self._strike

    def fill(self) -> None:
        """Fill the disk until :meth:`repair`."""
        self._full = True
        self.files.fault = self._strike

    def end_process(self) -> None:
        """The process has ended: calls that it still makes have no effect."""
        self._ended = True
        self.files.fault = self._strike

    def repair_for_start(self) -> None:
        """Remove the faults that keep a process from starting, except for a full disk."""
        self._ended = False
        self._calls_left = 0
        self._failing = ""
        self._until_probe = 0
        self.files.fault = self._strike if self._full else no_fault

    def repair(self) -> None:
        """Free space on the disk again."""
        self._full = False

    def disarm(self) -> None:
        """Remove the faults that wait for a call of the process."""
        self._calls_left = 0
        self._failing = ""

    @property
    def is_troubled(self) -> bool:
        """Whether a fault is pending or active."""
        return self._full or bool(self._failing)

    def contents(self) -> dict[Path, bytes]:
        """All files."""
        return {path: self.files.peek(path) for path, _ in self.files.files()}

    def overwrite(self, path: Path, data: bytes) -> None:
        """Replace a file's bytes, durably, past all faults."""
        self.files.poke(path, data)

    def _strike(self, operation: str, path: Path) -> None:
        if self._ended:
            raise PowerLoss
        if self._until_probe:
            self._until_probe -= 1
            if not self._until_probe:
                self._probe()
        if self._calls_left:
            self._calls_left -= 1
            if not self._calls_left:
                self._ended = True
                raise PowerLoss
        if self._full and operation in _TAKES_SPACE:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(path))
        if operation == self._failing or (self._failing == "sync" and operation in _SYNCS):
            self._failing = ""
            if operation in _SYNCS:
                self.files.strand(path)
            raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))

    def rot_somewhere(self) -> str:
        """Flip one bit of one file; returns a description, or ``""`` if there is no file."""
        files = [(path, size) for path, size in self.files.files() if size]
        if not files:
            return ""
        path, size = self.chance.choice(files)
        offset = self.chance.skewed(0, size)
        self.has_rot = True
        self.files.rot(path, offset, self.chance.randrange(0, 8))
        return f"{path}, byte {offset}"

    def lose_something(self) -> str:
        """A part of what the process has left is gone: segments, frames, records; says what, or ``""``.

        The system had written back all that was not synced, so that the record of the log's end is the newest.  In a
        directory that was never complete nothing would tell a loss.
        """
        paths = [path for path, _ in self.files.files()]
        if not any(path.name == "node.json" and b'"complete":true' in self.files.peek(path) for path in paths):
            return ""
        for path in paths:
            self.files.poke(path, self.files.peek(path))
        segments = [path for path in paths if SEGMENT_NAME.fullmatch(path.name)]
        records = [path for path in paths if path.name in ("stable", "log-end")]
        if self.chance.happens(0.4) and segments:
            return self._lose_frames(segments[-1])
        newest = segments[self.chance.randrange(0, len(segments)) :] if segments else []
        gone = self.chance.choice((newest, newest, records[:1], records[1:], [*newest, *records]))
        for path in gone:
            self.files.remove(path)
        return ", ".join(map(str, gone))

    def _lose_frames(self, segment: Path) -> str:
        """The newest frames read as zero, or the file ends before them."""
        data = self.files.peek(segment)
        starts = [*starts_of_frames(data)]
        if not starts:
            return ""
        start = starts[-min(len(starts), self.chance.skewed(1, 8))]
        kept = data[:start] if self.chance.happens(0.5) else data[:start].ljust(len(data), b"\0")
        self.files.poke(segment, kept)
        return f"{segment} from byte {start}"


def starts_of_frames(segment: bytes) -> Iterator[int]:
    """Where each frame of a segment begins, up to one that is not intact; nothing without an intact header."""
    try:
        _, salt, _ = frames.decode_segment_header(segment)
    except frames.FormatError:
        return
    at, data = frames.SEGMENT_HEADER_BYTES, memoryview(segment)
    while (header := frames.decode_header(data, at, salt)) is not None:
        yield at
        at = header.end


class DiskOwner(Protocol):
    """The process whose writes and work a disk does."""

    storage: Storage

    def enter(self, action: Callable[..., None], *args: Any) -> None:
        """Do ``action(*args)`` in the process, unless it has ended."""
        ...

    def submitted(self, write: Write) -> None:
        """The core wants ``write`` done."""
        ...

    def written(self, writes: list[Write]) -> None:
        """The storage says that ``writes`` are durable."""
        ...


class DiskQueue:
    """See :class:`matchengine.replication.replica.contracts.Disk`: writes in order, one perform for all that wait."""

    def __init__(self, process: DiskOwner, timeline: Timeline, disk: SimulatedDisk) -> None:
        self._process = process
        self._timeline = timeline
        self._disk = disk
        self._waiting: list[tuple[Write, Callable[[Exception | None], None]]] = []
        self._running: list[tuple[Write, Callable[[Exception | None], None]]] = []
        self._failed = False

    def submit(self, write: Write, done: Callable[[Exception | None], None]) -> None:
        """See :class:`matchengine.replication.replica.contracts.Disk`."""
        self._process.submitted(write)
        self._waiting.append((write, done))
        if not self._running and not self._failed:
            self._begin()

    @property
    def oldest(self) -> Write | None:
        """The write that has waited longest."""
        jobs = self._running or self._waiting
        return jobs[0][0] if jobs else None

    def _begin(self) -> None:
        self._running, self._waiting = self._waiting, []
        disk = self._disk
        self._timeline.after(disk.chance.skewed(*disk.latency), self._process.enter, self._finish)

    def _finish(self) -> None:
        if self._disk.hangs_until > self._timeline.now:
            self._timeline.at(self._disk.hangs_until, self._process.enter, self._finish)
            return
        jobs, self._running = self._running, []
        error = self._perform([write for write, _ in jobs])
        for _, done in jobs:
            done(error)
        self._failed = error is not None
        if self._waiting and not self._failed:
            self._begin()

    def _perform(self, writes: list[Write]) -> Exception | None:
        try:
            self._process.storage.perform(writes)
        except Exception as error:  # noqa: BLE001 - as in the real adapter, any failure is final
            return error
        self._process.written(writes)
        return None


class SimulatedWorker:
    """See :class:`matchengine.replication.replica.contracts.Worker`."""

    def __init__(self, process: DiskOwner, timeline: Timeline, disk: SimulatedDisk) -> None:
        self._jobs, self._writes = _Jobs(process, timeline, disk), _Jobs(process, timeline, disk)

    def run[T](self, work: Callable[[], T], done: Settle[T]) -> None:
        """See :class:`matchengine.replication.replica.contracts.Worker`."""
        self._jobs.add(work, done)

    def write[T](self, work: Callable[[], T], done: Settle[T]) -> None:
        """See :class:`matchengine.replication.replica.contracts.Worker`."""
        self._writes.add(work, done)


class _Jobs:
    """One piece of work after the other."""

    def __init__(self, process: DiskOwner, timeline: Timeline, disk: SimulatedDisk) -> None:
        self._process = process
        self._timeline = timeline
        self._disk = disk
        self._waiting: deque[tuple[Callable[[], Any], Settle[Any]]] = deque()

    def add[T](self, work: Callable[[], T], done: Settle[T]) -> None:
        """Run ``work()`` after the others, and then ``done``."""
        self._waiting.append((work, done))
        if len(self._waiting) == 1:
            self._begin()

    def _begin(self) -> None:
        self._timeline.after(self._disk.chance.skewed(*self._disk.work_latency), self._process.enter, self._finish)

    def _finish(self) -> None:
        if self._disk.hangs_until > self._timeline.now:
            self._timeline.at(self._disk.hangs_until, self._process.enter, self._finish)
            return
        work, done = self._waiting[0]
        try:
            result = work()
        except Exception as error:  # noqa: BLE001 - the caller decides what it means
            done(Failure(error))
        else:
            done(result)
        self._waiting.popleft()
        if self._waiting:
            self._begin()
