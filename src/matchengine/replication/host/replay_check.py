"""Stops a node whose program, replaying the log after a start, does not do what it has done before.

The results are summed up in stretches, each of which begins with the first entry after a snapshot.  So a replay begins
with a stretch, whichever snapshot it starts from.  The latest hash of a small state also reveals changes that show in
no result.

Rules of this file.  An entry is recorded before its clients get their results, and only if it was executed to its end.
So a corrected program gets past the entry at which the earlier one has failed.  A state that no snapshot can hold is
not recorded, because a correction has to change it.  Nothing is written until the replay has passed all that is
recorded.
"""

import logging
from collections import deque
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from google_crc32c import extend

from matchengine.errors import MachineError
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.measurements import checksum_of
from matchengine.replication.host.program_digest import program_digest
from matchengine.replication.raft.types import Entry, Index
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.data_dir import DataDir
from matchengine.replication.storage.results_file import (
    MAX_STRETCHES,
    NAME,
    ResultsFile,
    StateMark,
    Stretch,
    read_results,
)

logger = logging.getLogger(__name__)


class ReplayCheck:
    """Records and checks what ``machine`` does on the node of ``config``.  It is called between two entries."""

    def __init__(self, config: NodeConfig, machine: SessionMachine) -> None:
        self._node_id = config.id
        self._directory = Path(config.data_dir)
        self._machine = machine
        self._stretches: deque[Stretch] = deque(maxlen=MAX_STRETCHES)
        #: The last of the stretches; None after a snapshot.
        self._current: Stretch | None = None
        #: The stretches of earlier runs that the replay has yet to pass.
        self._awaited: deque[Stretch] = deque()
        self._state = StateMark()
        self._is_storable = True
        self._file: ResultsFile | None = None
        self._has_failed = False
        #: Whether the program has executed a command since the start.
        self.has_executed = False

    def load(self) -> None:
        """Read the record of the earlier runs, before the first entry; blocks."""
        stretches, self._state = read_results(self._directory)
        self._awaited.extend(stretches)

    def open(self, data_dir: DataDir) -> None:
        """Begin to record, in the locked directory; blocks."""
        try:
            self._file = ResultsFile(data_dir)
        except OSError as error:
            self._warn(error)
        self._write()

    def close(self) -> None:
        """End the recording."""
        file, self._file = self._file, None
        if file is not None:
            file.close()

    @property
    def awaited_index(self) -> Index:
        """The state is unchecked until this entry is applied; 0 after the replay."""
        return self._awaited[-1].last_index if self._awaited else 0

    def end_stretch(self) -> None:
        """Take note that a later start may begin with the present state."""
        self._current = None

    def executed(self, entry: Entry) -> None:
        """Add the results of ``entry``; raises MachineError if they show that the replay differs."""
        self._skip_to(entry)
        begins_awaited = bool(self._awaited) and self._awaited[0].first_index == entry.index
        if self._current is None or begins_awaited:
            self._current = Stretch(entry.index)
            self._stretches.append(self._current)
        stretch = self._current
        stretch.last_index = entry.index
        stretch.last_term = entry.term
        stretch.checksum = checksum_of(self._machine.compared_results, stretch.checksum)
        if self._machine.results:
            self.has_executed = True
        if self._awaited:
            self._check(stretch)
        self._write()

    def note_state_hash(self, index: Index, digest: bytes) -> None:
        """Record the hash of a small state, which has been taken after the entry ``index``."""
        stretch = self._current
        # Until the first command, the next start may bring other arguments.
        if stretch is None or not self.has_executed or self._awaited:
            return
        # Only commands change the state, and a replay is checked only after those.
        at = min(index, stretch.last_index)
        is_newer = at >= self._state.at  # a hash that has begun during the replay is older
        if is_newer and self._is_storable:
            self._state = StateMark(at, self._program, extend(0, digest))
            self._write()

    def note_snapshot_fault(self, fault: str) -> None:
        """Take note that no snapshot can hold the state, or with an empty ``fault`` that one can again."""
        self._is_storable = not fault
        if fault:
            self._state = StateMark()
            self._write()

    @cached_property
    def _program(self) -> bytes:
        return program_digest(self._machine)

    def _skip_to(self, entry: Entry) -> None:
        """Await nothing that cannot come after ``entry``."""
        awaited = self._awaited
        while awaited and awaited[0].last_index < entry.index:
            self._stretches.append(awaited.popleft())  # a snapshot has covered it
            self._current = None
        if awaited and awaited[-1].last_term < entry.term:
            # A recovery has chosen a history without these entries.
            awaited.clear()
            self._state = StateMark()

    def _check(self, replayed: Stretch) -> None:
        earlier = self._awaited[0]
        has_same_entries = replace(replayed, checksum=earlier.checksum) == earlier
        if has_same_entries and replayed.checksum != earlier.checksum:
            raise self._error(f"other results for the entries {earlier.first_index} to {earlier.last_index}")
        if replayed.last_index == self._state.at and self._has_other_state():
            raise self._error(f"another state after entry {self._state.at}")
        if replayed.last_index == earlier.last_index:
            self._awaited.popleft()

    def _has_other_state(self) -> bool:
        if self._state.program != self._program:
            return False  # other classes write an equal state differently
        try:
            digest = self._machine.state_hash()
        except Exception:  # noqa: BLE001 - the machine's own code may raise anything
            return False
        return bool(digest) and extend(0, digest) != self._state.checksum

    def _error(self, difference: str) -> MachineError:
        return MachineError(
            f"node {self._node_id} has replayed its log, and this program gives {difference} than the one that ran "
            "before. Nothing is lost. Start the earlier program, stop it in an orderly way, and then start this one. "
            f"If the earlier one cannot run, keep its behaviour while `self.entry.index <= {self.awaited_index}`. "
            "If the program is the same, it is not deterministic. To accept that acknowledged results change, delete "
            f"{self._directory / NAME} (docs/guides/recovery.md, A replay that differs)"
        )

    def _write(self) -> None:
        if self._file is None or self._awaited:
            return
        try:
            self._file.write(self._stretches, self._state)
        except OSError as error:
            self._warn(error)

    def _warn(self, error: OSError) -> None:
        if not self._has_failed:
            text = "node %(node)s cannot record its results, so its next replay is checked only in part: %(error)s"
            logger.warning(text, {"node": self._node_id, "error": error})
        self._has_failed = True
