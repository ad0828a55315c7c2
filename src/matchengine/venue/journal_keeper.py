"""The journal in the life of a node: its directory, its writes, and what a snapshot and a restore mean for it.

Rules of this file.  The journal is never ahead of the state: a restore discards what the log will bring again.  A
directory that tells another history than the state stops the node, and stays as it is.  A failed write is final.
"""

import logging
import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from operator import gt
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from matchengine.errors import DataDirError
from matchengine.exchange.levels import RECORDED_ORDERS, TRADING_DAYS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.contracts.keeper import Job, Keeper
from matchengine.replication.raft.types import Index
from matchengine.replication.storage.files import (
    FileSystem,
    Fuse,
    open_directory,
    read_file,
    remake_directory,
    replace_file,
)
from matchengine.replication.storage.scratch_files import file_system_for
from matchengine.util.decoded_types import prepared
from matchengine.util.locks import Lock
from matchengine.venue.journal.journal import Journal, journal_names
from matchengine.venue.journal.ranges import Range
from matchengine.venue.journal.records import Gap
from matchengine.venue.journal.retention import Retention

logger = logging.getLogger(__name__)

#: In the data directory.
DIRECTORY: Final = "journal"
#: Says whether the node's last run had a journal.  It is beside the directory, so that it is not lost with it.
MODE_FILE: Final = "journal-mode"
_ON, _OFF = b"on\n", b"off\n"
_OWNER: Final = "owner.json"
_OWNER_BYTES: Final = 64 * 1024
#: More than a node keeps snapshots.
_MARKS: Final = 8
#: How long a node that stops waits for a disk that hangs.
_CLOSE_S: Final = 10.0
_MOVE_AWAY: Final = "move the directory away, and the node copies the journal from the other nodes"


class _Mark(msgspec.Struct, frozen=True):
    """The exchange at a snapshot of this node.  A recovery has executed the entries behind ``committed`` by force."""

    entry: Index
    committed: Index
    time: int
    totals: tuple[int, int, int]
    #: Whether the machine level lets the time be repaired.  Marks of earlier versions do not say.
    may_time_fall: bool = True


class Owner(msgspec.Struct, frozen=True):
    """``owner.json``.  Only versions without the mode file write ``first_entry``, after which they began to record."""

    node_id: str
    cluster_id: str = ""
    first_entry: Index | None = None
    marks: tuple[_Mark, ...] = ()

    def save(self, fs: FileSystem, directory: Path) -> None:
        """Write the file, durably."""
        replace_file(fs, directory / _OWNER, msgspec.json.encode(self) + b"\n")


class JournalKeeper(Keeper):
    """Keeps the journal of ``engine``, with ``memory_bytes`` of it in memory.

    With a ``retention``, :meth:`open` puts a journal on ``fs`` in the place of ``journal``.
    """

    _fs: FileSystem

    def __init__(
        self,
        engine: MatchingEngine,
        memory_bytes: int,
        retention: Retention | None = None,
        fs: FileSystem | None = None,
    ) -> None:
        self.journal = Journal(memory_bytes)
        self.retention = retention
        #: None while the journal is in memory only.
        self.directory: Path | None = None
        self.owner = Owner("")
        #: The missing ranges when all other members were last asked for them in vain.
        self.lost: Sequence[Gap] = ()
        self._engine = engine
        self._memory_bytes = memory_bytes
        self._given_fs = fs
        self._cluster_id: Callable[[], str] = str
        self._fuse = Fuse()
        self._writing = Lock()
        #: The exchange's time, for other threads.  The retention counts from it, and not from this node's clock.
        self._time = 0
        self._is_exact = True
        #: What the mode file has; empty without one.
        self._mode = b""
        self._has_resumed = self._is_write_asked = self._is_closed = False

    @property
    def is_overfull(self) -> bool:
        """See :class:`Keeper`."""
        return self.journal.is_overfull

    def open(
        self,
        data_dir: str,
        node_id: str,
        cluster_id: Callable[[], str],
        *,
        is_exact: bool = True,
        predecessors: tuple[str, ...] = (),
    ) -> None:
        """See :class:`Keeper`."""
        self._is_exact = is_exact
        self._fs = self._given_fs or file_system_for(Path(data_dir))
        directory, mode_file = Path(data_dir, DIRECTORY), Path(data_dir, MODE_FILE)
        with self._fuse.guard(f"opening {directory}"):
            if self._fs.exists(mode_file):
                self._mode = _OFF if read_file(self._fs, mode_file, _OWNER_BYTES) == _OFF else _ON
            if self.retention is None:
                if self._mode or self._fs.exists(directory):
                    self._set_mode(mode_file, _OFF)
                return
            open_directory(self._fs, directory, re.compile(re.escape(_OWNER)))
            self.owner = _claim(self._fs, directory, Owner(node_id, cluster_id()), predecessors)
            self.journal = Journal.open(
                self._fs, directory, retention=self.retention, memory_bytes=self._memory_bytes, on_damage=_log_damage
            )
        self.directory, self._cluster_id = directory, cluster_id

    def resume(self, index: Index) -> Job | None:
        """See :class:`Keeper`."""
        self._time = self._engine.time
        if self.directory is None:
            self.journal.stand_at(index, self._time)
        else:
            self._guarded(partial(self._stand_at, self._mark(index, index)))
        self._has_resumed = True
        if not self._engine.level and self._engine.totals()[1]:
            self.journal.mark_unnumbered()
        return None if self.directory is None else partial(self.write, self._checkpoint(index))

    def passed(self, index: Index) -> Job | None:
        """See :class:`Keeper`."""
        self.journal.reach(index)
        if self._is_write_asked or not self.journal.unwritten_bytes:
            return None
        self._time, self._is_write_asked = self._engine.time, True
        return partial(self.write, self._write_tables)

    def seal(self, index: Index, committed: Index) -> Job | None:
        """See :class:`Keeper`."""
        if self.directory is None:
            return None
        self.journal.reach(index)
        self.journal.seal()
        self._time, mark, checkpoint = self._engine.time, self._mark(index, committed), self._checkpoint(index)

        def write() -> None:
            self._write_tables()
            checkpoint()
            self._save(marks=(*self.owner.marks, mark)[-_MARKS:])

        return partial(self.write, write)

    def close(self) -> None:
        """See :class:`Keeper`."""
        self._is_closed = True
        self._writing.wait_until_free(_CLOSE_S)

    def write(self, change: Job) -> None:
        """Change the journal's files, on any thread but the node's, and apply the retention; raises StorageError."""

        def write() -> None:
            self._replace_lost_records()
            self._save()  # with the cluster's identity, which may have come meanwhile
            change()
            self.journal.tidy(self._time)

        self._guarded(write)

    def _guarded(self, change: Job) -> None:
        with self._writing:
            if self._is_closed:
                raise DataDirError(f"{self.directory}: the node has released the directory")
            with self._fuse.guard(f"writing {self.directory}"):
                change()

    def _replace_lost_records(self) -> None:
        """Go on after the directory was deleted: a failed write would stop a node whose memory has the last state.

        The next start needs the owner, and needs the mode to report the missing entries as lost.
        """
        assert self.directory is not None
        if not self._fs.exists(self.directory / _OWNER):
            remake_directory(self._fs, self.directory)
            self.owner.save(self._fs, self.directory)
        mode_file = self.directory.with_name(MODE_FILE)
        if self._mode and not self._fs.exists(mode_file):
            replace_file(self._fs, mode_file, self._mode)

    def _write_tables(self) -> None:
        self._is_write_asked = False
        self.journal.write()

    def _checkpoint(self, index: Index) -> Job:
        """Copy the exchange if the journal wants that; returns what writes the copy."""
        time = self._engine.time
        if not index or not self.journal.wants_checkpoint(time):
            return lambda: None
        chunks: Iterator[bytes] = self._engine.snapshot()
        return partial(self.journal.add_checkpoint, index, time, chunks)

    def _mark(self, index: Index, committed: Index) -> _Mark:
        engine = self._engine
        return _Mark(index, committed, engine.time, engine.totals(), engine.level >= TRADING_DAYS)

    def _stand_at(self, state: _Mark) -> None:
        journal, marks = self.journal, self.owner.marks
        # At the start, the snapshot may be one of this node to which HashiCorp Raft has added entries without commands.
        # Elsewhere an equal mark proves nothing: a rejection changes no total, and the time may stand still.
        entries = range(state.entry if self._has_resumed or self._is_exact else 0, state.entry + 1)
        own = [each.entry for each in marks if each.entry in entries and _is_same(each, state)]
        if marks and not own and marks[-1].committed < marks[-1].entry == journal.view.tables[-1].summary.until:
            # Another survivor of a recovery leads, and may have had other entries than those that were forced here.
            forced = marks[-1].committed
            journal.stand_at(min(forced, state.entry), state.time)
            marks = tuple(each for each in marks if each.entry <= forced)
        # The identity of the cluster tells a foreign journal better, but a directory may not have it yet.
        compared = [each for each in marks if each.entry == state.entry or not self._cluster_id()]
        if not self._has_resumed and any(_contradicts(each, state) for each in compared):
            raise DataDirError(
                f"{self.directory}: it records another history than the snapshot of entry {state.entry}; {_MOVE_AWAY}"
            )
        journal.mark_unrecorded(self._unrecorded(state.entry), state.time)
        journal.stand_at(max(own, default=state.entry), state.time)
        journal.reach(state.entry)
        self._save(marks=tuple(each for each in marks if each.entry <= state.entry))
        assert self.directory is not None
        self._set_mode(self.directory.with_name(MODE_FILE), _ON)

    def _unrecorded(self, index: Index) -> Range:
        """The entries up to a snapshot that no node may have recorded.  The other members may know better."""
        view = self.journal.view
        # The journal's last entry is discarded if the snapshot has come between two of its batches.
        skipped = Range(max(view.tables[-1].summary.until - 1, 0), index)
        if self._has_resumed:
            # A snapshot below this level may have been written by a version without a journal.
            is_unrecorded = self._engine.level < RECORDED_ORDERS
        elif self._mode:
            is_unrecorded = self._mode == _OFF
        elif self.owner.first_entry is not None:
            return Range(0, self.owner.first_entry)
        else:
            # A new node, one of a version without a journal, or one that is restored from a backup without it.
            is_unrecorded = not view.segments
        return skipped if is_unrecorded and view.tables[-1].summary.until < index else Range(0, 0)

    def _set_mode(self, file: Path, mode: bytes) -> None:
        if mode != self._mode:
            replace_file(self._fs, file, mode)
            self._mode = mode

    def _save(self, **changes: object) -> None:
        assert self.directory is not None
        owner = replace(self.owner, cluster_id=self._cluster_id(), **changes)
        if owner != self.owner:
            owner.save(self._fs, self.directory)
            self.owner = owner


def _is_same(mark: _Mark, state: _Mark) -> bool:
    return (mark.time, mark.totals) == (state.time, state.totals)


def _contradicts(mark: _Mark, state: _Mark) -> bool:
    """Whether the two cannot be of one log."""
    if mark.entry == state.entry:
        return not _is_same(mark, state)
    earlier, later = (mark, state) if mark.entry < state.entry else (state, mark)
    if later.may_time_fall:  # the numbers of accepted orders and of trades never do
        return any(map(gt, earlier.totals[1:], later.totals[1:], strict=False))
    return earlier.time > later.time


def _claim(fs: FileSystem, directory: Path, node: Owner, predecessors: tuple[str, ...]) -> Owner:
    """The owner of the directory, which ``node`` becomes if it is empty; DataDirError if it is somebody else's."""
    file = directory / _OWNER
    if not fs.exists(file) and not journal_names(fs, directory):
        node.save(fs, directory)
        return node
    try:
        found = msgspec.json.decode(read_file(fs, file, _OWNER_BYTES), type=prepared(Owner))
    except (FileNotFoundError, msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        own = msgspec.json.encode({"node_id": node.node_id}).decode()
        raise DataDirError(
            f"{file}: it is gone or damaged; write {own} into it if the journal is this node's, or {_MOVE_AWAY}"
        ) from error
    # The node writes the identity into node.json first.
    if found.cluster_id not in ("", node.cluster_id, *predecessors):
        raise DataDirError(f"{directory}: the journal belongs to another cluster, {found.cluster_id}; {_MOVE_AWAY}")
    if not found.cluster_id and found.node_id != node.node_id:
        raise DataDirError(f"{directory}: the journal belongs to node {found.node_id!r}; {_MOVE_AWAY}")
    return replace(found, node_id=node.node_id)


def _log_damage(text: str) -> None:
    logger.error("a file of the journal is damaged, and is not used any more: %(damage)s", {"damage": text})
