"""Takes the snapshots of a state machine: captures the state on the worker, and then writes it.

A state that cannot be stored in a snapshot is still correct, and replaying the log rebuilds it.  So
UnstorableStateError does not stop the node: the log is kept, and the next snapshot is attempted as usual.
"""

from collections.abc import Callable, Iterator
from typing import Final, Protocol

from matchengine.errors import NothingNewError, RefusedError, UnstorableStateError
from matchengine.replication.contracts.backend import Done, Failure, Outcome
from matchengine.replication.contracts.keeper import keeper_of, run_now
from matchengine.replication.contracts.state_machine import StateMachine, bytes_to_copy
from matchengine.replication.contracts.storage import SnapshotStore
from matchengine.replication.raft.types import Index, SnapshotMeta
from matchengine.replication.replica.contracts import Worker
from matchengine.replication.replica.snapshot_policy import LogGrowth, SnapshotPolicy


class _Applier(Protocol):
    """What snapshots need of :class:`~replica.applier.Applier`."""

    restoring: bool
    is_stopped: bool

    @property
    def is_readable(self) -> bool: ...

    def snapshot_meta(self) -> SnapshotMeta: ...

    def release_reads(self) -> None: ...

    def ask_for_more(self) -> None: ...


class Snapshotter:
    """Takes snapshots of the ``machine`` that ``applier`` drives, one at a time, when ``policy`` or a caller wants one.

    If ``on_due`` is given, the owner starts the snapshots: ``on_due()`` is called once each time that a snapshot
    becomes due.  ``on_captured()`` is called when the state has been copied for a snapshot, or found unstorable, so
    that applying can resume.  ``on_snapshot_fault(text)`` is called whenever :attr:`fault` changes.
    ``may_snapshot`` can postpone a snapshot that is due; see :class:`contracts.backend.Listener`.
    """

    def __init__(
        self,
        applier: _Applier,
        machine: StateMachine,
        *,
        worker: Worker,
        snapshots: SnapshotStore,
        policy: SnapshotPolicy,
        on_snapshot: Callable[[SnapshotMeta], None],
        on_error: Callable[[Exception], None],
        on_due: Callable[[], None] | None,
        on_captured: Callable[[], None],
        on_snapshot_fault: Callable[[str], None],
        may_snapshot: Callable[[int, int], bool],
    ) -> None:
        self._applier = applier
        self._machine = machine
        self._keeper = keeper_of(machine)
        self._worker = worker
        self._snapshots = snapshots
        self._on_snapshot = on_snapshot
        self._on_error = on_error
        self._on_due = on_due
        self._on_captured = on_captured
        self._on_snapshot_fault = on_snapshot_fault
        self._may_snapshot = may_snapshot
        self.growth = LogGrowth(policy)
        self._is_due_reported = False
        #: Whether the worker is pre-faulting memory for the next snapshot, and whether it has finished.
        self._warming = False
        self._is_warm = False
        self.is_capturing = False
        #: From the start of the capture until the snapshot is durable, or has failed.
        self.is_persisting = False
        #: Whether the last captured state is in no durable snapshot, because its snapshot is under way or has failed.
        self._is_capture_unwritten = False
        #: Why the last attempt found the state unstorable; empty once a snapshot was taken or restored.
        self.fault = ""
        self._asked: list[Done] = []
        self._served: list[Done] = []

    def take(self, done: Done) -> None:
        """Take a snapshot as soon as possible; ``done`` gets its index once it is durable, or NothingNewError.

        Without ``on_due``, a request during a restore is answered with the restored snapshot's index.
        """
        if self._applier.restoring:
            self._asked.append(done)
        elif not self.reuse(done):
            self.capture(done)

    def reuse(self, done: Done) -> bool:
        """Answer with a snapshot that covers all applied entries; returns False, and does not answer, if none does.

        ``done`` gets NothingNewError if that snapshot is durable.  If it is under way, ``done`` gets its outcome.
        """
        if self.growth.entries:
            return False
        if not self._is_capture_unwritten:
            done(Failure(NothingNewError()))
            return True
        if self.is_persisting and not self._applier.is_stopped:
            self._served.append(done)
            return True
        return False

    def capture(self, done: Done) -> None:
        """Take a snapshot as soon as possible, even if nothing was applied since the last one."""
        self._asked.append(done)
        self._begin_snapshot()

    def take_if_due(self) -> None:
        """Begin a snapshot that was asked for or is due, if that is possible now."""
        if self._asked or (self._on_due is None and self._is_due()):
            self._begin_snapshot()
        elif self._on_due is not None and not self._is_due_reported and self._is_due():
            self._is_due_reported = True
            self._on_due()

    def _is_due(self) -> bool:
        growth = self.growth
        if not growth.is_enough():
            return False
        # ``may_snapshot`` may inspect the state, so call it only when a snapshot could actually begin.
        return self._applier.is_readable and not self.is_persisting and self._may_snapshot(growth.entries, growth.bytes)

    def _begin_snapshot(self) -> None:
        is_under_way = self._warming or self.is_persisting
        if not self._applier.is_readable or is_under_way or self._keeper.is_overfull:
            return
        # Entries are still applied during the warm-up.  So skip it with ``on_due``, where the owner has already chosen
        # the snapshot's index.
        size = 0 if self._is_warm or self._on_due is not None else bytes_to_copy(self._machine)
        if size >= PIECE_BYTES:
            self._warm(size)
        else:
            self._capture()

    def _warm(self, size: int) -> None:
        """Pre-fault the memory for a large snapshot on the worker, while entries are still applied."""
        self._warming = True

        def warmed(_: Failure | None) -> None:
            self._warming, self._is_warm = False, True
            self.take_if_due()

        self._worker.run(lambda: warm_memory(size), warmed)

    def _capture(self) -> None:
        self._is_warm = False
        meta = self._applier.snapshot_meta()
        self.is_capturing = self.is_persisting = True
        self._is_capture_unwritten = True
        self.growth.captured()
        self._is_due_reported = False
        self._served, self._asked = self._asked, []

        def captured(frozen: Callable[[], SnapshotMeta] | Failure) -> None:
            self.is_capturing = False
            if self._applier.is_stopped:
                return
            if isinstance(frozen, Failure) and not isinstance(frozen.error, UnstorableStateError):
                self._on_error(frozen.error)
                return
            self._on_captured()
            if not isinstance(frozen, Failure):
                # Not ``worker.run``: a query would wait there for the disk, and entries would wait for the query.
                self._worker.write(frozen, self._end_snapshot)
            self._applier.release_reads()
            if isinstance(frozen, Failure):
                self._end_snapshot(frozen)  # after the reads, because it may begin the next snapshot
            self._applier.ask_for_more()

        self._worker.run(lambda: freeze(self._machine, self._snapshots, meta, meta.index), captured)

    def _end_snapshot(self, written: SnapshotMeta | Failure) -> None:
        self.is_persisting = False
        if not isinstance(written, Failure):
            self._is_capture_unwritten = False
            self.growth.written(written.size)
            self._note_fault("")
            self._on_snapshot(written)
        elif isinstance(written.error, UnstorableStateError):
            self._note_fault(str(written.error))
        elif not isinstance(written.error, RefusedError):  # a refusal by the store does not stop the node
            self._on_error(written.error)
            return
        outcome = written if isinstance(written, Failure) else Outcome(written.index)
        served, self._served = self._served, []
        for done in served:
            done(outcome)
        self.take_if_due()

    def _note_fault(self, fault: str) -> None:
        if fault != self.fault:
            self.fault = fault
            self._on_snapshot_fault(fault)

    def restored(self, meta: SnapshotMeta) -> None:
        """Take note that the state is that of a durable snapshot.  Without ``on_due``, it answers pending requests."""
        self._is_capture_unwritten = False
        self.growth.restored(meta.size)
        self._is_due_reported = False
        self._note_fault("")
        if self._on_due is None:
            self._answer_asked(meta)

    def _answer_asked(self, meta: SnapshotMeta) -> None:
        asked, self._asked = self._asked, []
        for done in asked:
            done(Outcome(meta.index))

    def give_up(self) -> list[Done]:
        """Forget all requests, and return their callbacks."""
        callbacks = [*self._served, *self._asked]
        self._served = []
        self._asked = []
        return callbacks


def freeze(
    machine: StateMachine, snapshots: SnapshotStore, meta: SnapshotMeta, committed: Index
) -> Callable[[], SnapshotMeta]:
    """Capture the state, and return a function that writes the keeper's files and then the snapshot.

    Entries may be applied while that function runs.  For ``committed``, see :meth:`contracts.keeper.Keeper.seal`.
    """
    chunks: Iterator[bytes] | None = machine.snapshot()
    if chunks is None:  # possible if the user's code is not type-checked
        raise TypeError("snapshot: the state machine returned None")
    job = keeper_of(machine).seal(meta.index, committed)

    def write() -> SnapshotMeta:
        run_now(job)
        return write_snapshot(snapshots, meta, chunks)

    return write


def write_snapshot(snapshots: SnapshotStore, meta: SnapshotMeta, chunks: Iterator[bytes]) -> SnapshotMeta:
    """Write a snapshot to ``snapshots``; returns its meta data, with the size, when it is durable."""
    sink = snapshots.create(meta)
    try:
        for chunk in chunks:
            sink.write(chunk)
    except BaseException:
        sink.abort()
        raise
    return sink.commit()


# --- warm memory ---------------------------------------------------------------------------
# Page faults on fresh memory take several times as long as copying into it.  After ``keep_freed_memory``, glibc keeps
# freed memory for the thread that used it, so the worker can take the faults before a snapshot's pause.

#: The warm-up allocates memory in pieces of this size.  A smaller snapshot gets no warm-up, because its page faults
#: take only a few milliseconds.
PIECE_BYTES: Final = 4 * 1024 * 1024
#: The allocator keeps less than 64 MiB of freed memory, so further pieces would be wasted.
_MAX_PIECES: Final = 15


def warm_memory(size: int) -> None:
    """Write to about ``size`` bytes of new memory, but at most ``_MAX_PIECES`` pieces, and then free it."""
    parts = [bytes(PIECE_BYTES // 16)] * 16
    # ``join`` releases the GIL for a copy of this size.
    pieces = [b"".join(parts) for _ in range(min(size // PIECE_BYTES + 1, _MAX_PIECES))]
    pieces.clear()
