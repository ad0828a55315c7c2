"""The file ``applied`` of a simulated process, kept and used as ``replication/host/applied_watch.py`` does."""

from collections.abc import Callable
from functools import partial
from typing import Final

from matchengine.replication.contracts.backend import Failure
from matchengine.replication.raft.types import Position
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.replica.contracts import Worker
from matchengine.replication.storage.applied_file import read_applied, write_applied
from matchengine.replication.storage.data_dir import DataDir

_WRITE_EVERY_S: Final = 1.0


class AppliedHint:
    """Reads the file of ``data_dir``, and has ``worker`` write it about once a second."""

    def __init__(self, data_dir: DataDir, worker: Worker, later: Callable[[float, Callable[[], None]], object]) -> None:
        self._data_dir = data_dir
        self._worker = worker
        self._later = later
        self.terms = AppliedTerms(read_applied(data_dir))
        self._written = Position(0, 0)
        later(_WRITE_EVERY_S, self._write)

    def is_contradicted_by(self, leader: AppliedHint) -> bool:
        """Whether the node would stop rather than take a snapshot from ``leader``."""
        return bool(self.terms.difference(leader.terms.outline))

    def _write(self) -> None:
        if self.terms.last == self._written:
            self._later(_WRITE_EVERY_S, self._write)
        else:
            work = partial(write_applied, self._data_dir, self.terms.outline)
            self._worker.write(work, partial(self._finished, self.terms.last))

    def _finished(self, last: Position, failure: Failure | None) -> None:
        if failure is None:
            self._written = last
        self._later(_WRITE_EVERY_S, self._write)
