"""Applies committed entries to the state machine, takes and restores its snapshots, and wakes the reads that wait.

Committed entries must be applied in order, but slow work on the state machine must not block the node's thread, which
also sends the heartbeats.  A machine's ``snapshot`` and ``restore``, and long queries (:meth:`Applier.examine`), may
take seconds.  So they run on the worker while newly committed entries queue up.  Reads also wait for ``snapshot`` and
``restore``.  Entries do not wait while a captured snapshot is written to disk.  Nor do they wait for the keeper, which
writes the machine's own files, unless its backlog is full.

An interruptible machine executes a large command in steps, and the node's thread is free between the steps.  All other
work on the machine waits for the end of the command, except a restore, which abandons the command.  When commands are
slow, the step timer ends the step early, even between two entries, and delays the next step.

A state that cannot be stored in a snapshot is still correct, and replaying the log rebuilds it.  So
UnstorableStateError does not stop the node: the log is kept, and the next snapshot is attempted as usual.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from heapq import heappop, heappush
from itertools import count
from typing import Any, Final, NamedTuple

from matchengine.errors import BusyError, NothingNewError, RefusedError, UnstorableStateError
from matchengine.replication.contracts.backend import Done, Failure, Outcome, Settle
from matchengine.replication.contracts.keeper import Job, keeper_of, run_now
from matchengine.replication.contracts.state_machine import (
    Execution,
    Expanding,
    Interruptible,
    StateMachine,
    answers_of,
    bytes_to_copy,
)
from matchengine.replication.contracts.step_timer import StepTimer
from matchengine.replication.contracts.storage import SnapshotStore
from matchengine.replication.raft.configuration import decode_configuration
from matchengine.replication.raft.types import Configuration, Entry, EntryType, Index, Position, SnapshotMeta, Term
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.replica.contracts import Worker
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.util.answers import Answer

OnApplied = Callable[[tuple[Entry, ...], Iterable[Answer], Index], None]

_NOT_COMMANDS: Final = b""
#: An interruptible machine yields the node's thread once the answers to a batch of entries total this many bytes, which
#: take milliseconds to produce.  Without this budget, every entry in the batch could do a full step's work.
_ANSWER_BYTES: Final = 4 * 1024 * 1024
#: The Raft core limits a batch by its compressed size, which understates the work.  So each byte of a decompressed
#: command is charged to ``_ANSWER_BYTES`` as this many bytes.  About 14 commands full of orders then fit that budget.
#: If only 5 did, the node would coalesce so few messages and appends that throughput would fall by a tenth.
_EXPANDED_WEIGHT: Final = 4


class _Begun(NamedTuple):
    """A partly executed command: ``execution`` belongs to the first of ``entries``, and the others wait for it."""

    execution: Execution
    entries: tuple[Entry, ...]


class _Query(NamedTuple):
    """A query for the worker.  It runs once the entry at index ``behind``, queued before it, has been applied."""

    query: Callable[[], Any]
    done: Settle[Any]
    behind: Index = 0


class Applier:
    """Drives one state machine.

    ``on_applied(entries, results, index)`` is called after each batch, and with no entries when restoring ends.
    ``on_more()`` asks the owner to call :meth:`go_on` after its other work, and again while :attr:`has_more`.

    If ``on_due`` is given, the owner starts the snapshots: ``on_due()`` is called once each time that a snapshot
    becomes due.  ``on_captured()`` is called when the state has been copied for a snapshot, or found unstorable, so
    that applying can resume.  ``on_snapshot_fault(text)`` is called whenever :attr:`snapshot_fault` changes.
    ``may_snapshot`` can postpone a snapshot that is due; see :class:`contracts.backend.Listener`.

    Without a ``timer``, steps are limited only by their amount of work, not by time.  ``terms`` is told of all that
    is applied.
    """

    _is_due_reported: bool

    def __init__(
        self,
        machine: StateMachine,
        snapshot: SnapshotMeta | None,
        *,
        worker: Worker,
        snapshots: SnapshotStore,
        policy: SnapshotPolicy,
        on_applied: OnApplied,
        on_snapshot: Callable[[SnapshotMeta], None],
        on_error: Callable[[Exception], None],
        on_more: Callable[[], None],
        on_due: Callable[[], None] | None = None,
        on_captured: Callable[[], None] = lambda: None,
        on_snapshot_fault: Callable[[str], None] = lambda _: None,
        may_snapshot: Callable[[int, int], bool] = lambda _entries, _size_bytes: True,
        timer: StepTimer | None = None,
        terms: AppliedTerms | None = None,
    ) -> None:
        self._machine = machine
        self._interruptible = machine if isinstance(machine, Interruptible) else None
        self._expanded_size = machine.expanded_size if isinstance(machine, Expanding) else lambda _: 0
        self._keeper = keeper_of(machine)
        self._worker = worker
        self._snapshots = snapshots
        self._policy = policy
        self._on_applied = on_applied
        self._on_snapshot = on_snapshot
        self._on_error = on_error
        self._on_more = on_more
        self._on_due = on_due
        self._on_captured = on_captured
        self._on_snapshot_fault = on_snapshot_fault
        self._may_snapshot = may_snapshot
        self._timer = timer or StepTimer()
        self._terms = terms or AppliedTerms()
        self._queue: deque[tuple[Entry, ...]] = deque()
        self._begun: _Begun | None = None
        #: Set when a long command has ended, or a batch has used up its bytes or its time; :meth:`go_on` clears it.
        self._pausing = False
        self._more_asked = False
        self._queries: deque[_Query] = deque()
        self._reads = WaitingReads()
        #: Callers of :meth:`wait_beyond`.  Unlike reads, they may wait for an index that is not committed yet, so they
        #: must not count in :attr:`awaited`.
        self._waiting_for_more = WaitingReads()
        self._stopped = False
        self._examiners: dict[int, Settle[Any]] = {}
        self._examinations = count(1)
        self.restoring = False
        #: The snapshot of the current or most recent restore.
        self._restored: SnapshotMeta | None = None
        self.applied: Index = 0
        self._applied_term: Term = 0
        self._configuration = Configuration()
        self._configuration_index: Index = 0
        self._init_snapshots()
        if snapshot is not None:
            self._start_restore(snapshot)

    def _init_snapshots(self) -> None:
        #: Whether the worker is pre-faulting memory for the next snapshot, and whether it has finished.
        self._warming = False
        self._is_warm = False
        self._capturing = False
        self._persisting = False
        #: Whether the last captured state is in no durable snapshot, because its snapshot is under way or has failed.
        self._is_capture_unwritten = False
        #: Why the last attempt found the state unstorable; empty once a snapshot was taken or restored.
        self.snapshot_fault = ""
        self._asked: list[Done] = []
        self._served: list[Done] = []
        self._start_counting()
        self._due_bytes = self._policy.bytes
        self._head_start = self._policy.head_start

    def stop(self, error: Exception) -> None:
        """Stop applying; all waiting callbacks get ``error``."""
        self._stopped = True
        self._queue.clear()
        self._begun = None
        queries = [query.done for query in self._queries]
        waiting: list[Settle[Any]] = [*self._served, *self._asked, *self._examiners.values(), *queries]
        self._asked, self._served, self._examiners = [], [], {}
        self._queries.clear()
        for done in waiting:
            done(Failure(error))
        self._reads.fail(Failure(error))
        self._waiting_for_more.fail(Failure(error))

    # --- applying --------------------------------------------------------------------------

    def apply(self, entries: tuple[Entry, ...]) -> None:
        """Apply committed entries now, or after the work that is in progress."""
        is_busy = self._begun is not None or self._pausing or self._timer.is_pausing
        if is_busy or self._queue or self._stands_still:
            self._queue.append(entries)
            self._ask_for_more()
        else:
            self._apply(entries)

    def go_on(self) -> None:
        """Do the next step of the waiting work."""
        self._more_asked = False
        if self._timer.is_pausing:
            return
        if self._begun is not None:
            self._execute(self._begun.entries, self._begun.execution)
        elif self._pausing:
            self._pausing = False
        elif self._queue and not self._stands_still:
            self._apply(self._queue.popleft())
        self._ask_for_more()

    @property
    def has_more(self) -> bool:
        """Whether :meth:`go_on` has something to do."""
        if self._timer.is_pausing:
            return False
        return self._begun is not None or self._pausing or (bool(self._queue) and not self._stands_still)

    @property
    def is_executing(self) -> bool:
        """Whether a command has been executed in part."""
        return self._begun is not None

    @property
    def is_readable(self) -> bool:
        """Whether the state matches the index :attr:`applied`, with no ``snapshot`` or ``restore`` running."""
        # Stopping may leave a command half executed.
        return self._begun is None and not (self.restoring or self._capturing or self._stopped)

    def _ask_for_more(self) -> None:
        if self.has_more and not self._more_asked:
            self._more_asked = True
            self._on_more()

    def _resume(self) -> None:
        self._more_asked = False  # the owner may have found nothing to do during the pause
        self._ask_for_more()

    def _apply(self, entries: tuple[Entry, ...]) -> None:
        if not self.applied and not self._keep(self._keeper.resume):
            return
        if self._interruptible is not None:
            self._execute(entries)
            return
        commands = [e for e in entries if e.type is EntryType.COMMAND]
        self._timer.begin()
        try:
            results = answers_of(self._machine, commands) if commands else ()
        except Exception as error:  # noqa: BLE001 - after any error the state may differ from the other replicas'
            self._on_error(error)
            return
        self._timer.end(self._resume)
        self._passed(entries, _with_gaps(entries, commands, results))

    def _execute(self, entries: tuple[Entry, ...], execution: Execution | None = None) -> None:
        """Execute entries until one of them needs another step, or the batch has used up its bytes or its time.

        ``execution`` is given if the first entry is partly executed.  In that case no further command is started.
        """
        assert self._interruptible is not None
        begin, results, is_paused = self._interruptible.begin, list[Answer](), False
        room = _ANSWER_BYTES if execution is None else 0
        self._timer.begin()
        try:
            for entry in entries:
                if entry.type is not EntryType.COMMAND:
                    results.append(_NOT_COMMANDS)
                    continue
                execution = begin(entry) if execution is None else execution
                chunks = execution.step()
                if chunks is None:
                    break
                execution = None
                results.append(chunks[0] if len(chunks) == 1 else chunks)
                room -= sum(map(len, chunks)) + _EXPANDED_WEIGHT * self._expanded_size(entry)
                if room <= 0 or self._timer.is_over():
                    is_paused = True
                    break
        except Exception as error:  # noqa: BLE001 - as in _apply
            self._on_error(error)
            return
        self._timer.end(self._resume)
        if is_paused or execution is not None:
            entries = self._interrupted(entries, len(results), execution)
        if results:
            self._passed(entries, results)

    def _interrupted(self, entries: tuple[Entry, ...], count: int, execution: Execution | None) -> tuple[Entry, ...]:
        """Return the first ``count`` entries, which are done, and keep the others for :meth:`go_on`."""
        rest = entries[count:]
        self._begun = None if execution is None else _Begun(execution, rest)
        if execution is None:
            self._pause_before(rest)
        self._ask_for_more()
        return entries[:count]

    def _pause_before(self, rest: tuple[Entry, ...]) -> None:
        """Yield before the next command, which may be long too, so that waiting reads are served first."""
        self._pausing = True
        if rest:
            self._queue.appendleft(rest)

    def _passed(self, entries: tuple[Entry, ...], results: Iterable[Answer]) -> None:
        self._note(entries)
        if self._begun is None and not self._keep(self._keeper.passed):
            return
        self._report_applied(entries, results)
        while self._queries and self._begun is None and self._queries[0].behind <= self.applied:
            self._examine(self._queries.popleft())
        self._snapshot_if_due()

    def _keep(self, tell: Callable[[Index], Job | None]) -> bool:
        """Report the applied index to the keeper and queue its job, if any; False if an error stopped the node."""
        try:
            job = tell(self.applied)
        except Exception as error:  # noqa: BLE001 - the keeper's files would silently miss entries
            self._on_error(error)
            return False
        self._write(job)
        return True

    def _write(self, job: Job | None) -> None:
        def written(failure: Failure | None) -> None:
            if failure is not None:
                self._on_error(failure.error)
                return
            self._ask_for_more()
            self._snapshot_if_due()

        if job is not None and not self._stopped:
            self._worker.write(job, written)

    def _report_applied(self, entries: tuple[Entry, ...], results: Iterable[Answer]) -> None:
        self._on_applied(entries, results, self.applied)
        self._waiting_for_more.release(self.applied)
        if self.is_readable:  # otherwise reads would see a half-executed command
            self._reads.release(self.applied)

    def _note(self, entries: tuple[Entry, ...]) -> None:
        for entry in entries:
            if entry.type is EntryType.CONFIGURATION:
                self._configuration = decode_configuration(entry.data)
                self._configuration_index = entry.index
            self._bytes_since_snapshot += entry.size
        self._entries_since_snapshot += len(entries)
        self.applied = entries[-1].index
        self._applied_term = entries[-1].term
        self._terms.note_entries(entries)

    @property
    def _stands_still(self) -> bool:
        """Whether no entry may be applied: the worker uses the machine, or the keeper's jobs have to catch up."""
        if self.restoring or self._capturing or self._examiners:
            return True
        # Keeper jobs queue behind a snapshot's write, which may take seconds, so there is no backpressure during that
        # write.  This lasts for one snapshot at most, because none begins while the keeper is overfull.
        return self._keeper.is_overfull and not self._persisting

    # --- reading ---------------------------------------------------------------------------

    def wait_applied(self, index: Index, done: Done) -> None:
        """Call ``done`` with the applied index once it has reached ``index`` and the machine is readable."""
        if self.applied >= index and self.is_readable:
            done(Outcome(self.applied))
        else:
            self._reads.add(index, done)

    def wait_beyond(self, index: Index, done: Done) -> None:
        """Call ``done`` with the applied index once it exceeds ``index``."""
        if self.applied > index:
            done(Outcome(self.applied))
        else:
            self._waiting_for_more.add(index + 1, done)

    @property
    def awaited(self) -> Index:
        """The highest index that a read waits for, or 0."""
        return self._reads.furthest

    def examine[T](self, query: Callable[[], T], done: Settle[tuple[Index, T]]) -> None:
        """Run ``query()`` on the worker while applying pauses; ``done`` gets the applied index and the result."""
        if self.restoring:
            done(Failure(_being_replaced()))
        elif self._queue:
            # Run after all queued entries.  Otherwise a steady stream of queries would delay every single batch.
            self._queries.append(_Query(query, done, self._queue[-1][-1].index))
        elif self._begun is not None:
            self._queries.append(_Query(query, done))
        else:
            self._examine(_Query(query, done))

    def _examine(self, asked: _Query) -> None:
        number, index = next(self._examinations), self.applied
        self._examiners[number] = asked.done

        def answered(found: object) -> None:
            if self._examiners.pop(number, None) is not None:
                asked.done(found if isinstance(found, Failure) else (index, found))
                self._ask_for_more()

        self._worker.run(asked.query, answered)

    # --- taking a snapshot -----------------------------------------------------------------

    def take_snapshot(self, done: Done) -> None:
        """Take a snapshot as soon as possible; ``done`` gets its index once it is durable, or NothingNewError.

        Without ``on_due``, a request during a restore is answered with the restored snapshot's index.
        """
        if self.restoring:
            self._asked.append(done)
        elif not self.reuse_snapshot(done):
            self.capture(done)

    def reuse_snapshot(self, done: Done) -> bool:
        """Answer with a snapshot that covers all applied entries; returns False, and does not answer, if none does.

        ``done`` gets NothingNewError if that snapshot is durable.  If it is under way, ``done`` gets its outcome.
        """
        if self._entries_since_snapshot:
            return False
        if not self._is_capture_unwritten:
            done(Failure(NothingNewError()))
            return True
        if self._persisting and not self._stopped:
            self._served.append(done)
            return True
        return False

    def capture(self, done: Done) -> None:
        """Take a snapshot as soon as possible, even if nothing was applied since the last one."""
        self._asked.append(done)
        self._begin_snapshot()

    def _snapshot_if_due(self) -> None:
        if self._asked or (self._on_due is None and self._is_due()):
            self._begin_snapshot()
        elif self._on_due is not None and not self._is_due_reported and self._is_due():
            self._is_due_reported = True
            self._on_due()

    def _is_due(self) -> bool:
        entries = self._entries_since_snapshot
        size_bytes = self._bytes_since_snapshot
        part = 1 - self._head_start
        if entries < self._policy.entries * part and size_bytes < self._due_bytes * part:
            return False
        # ``may_snapshot`` may inspect the state, so call it only when a snapshot could actually begin.
        return self.is_readable and not self._persisting and self._may_snapshot(entries, size_bytes)

    def _begin_snapshot(self) -> None:
        if not self.is_readable or self._warming or self._capturing or self._persisting or self._keeper.is_overfull:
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
            self._snapshot_if_due()

        self._worker.run(lambda: warm_memory(size), warmed)

    def _capture(self) -> None:
        self._is_warm = False
        meta = SnapshotMeta(self.applied, self._applied_term, self._configuration, self._configuration_index)
        self._capturing = self._persisting = True
        self._is_capture_unwritten = True
        self._start_counting()
        self._head_start = 0.0
        self._served, self._asked = self._asked, []

        def captured(frozen: Callable[[], SnapshotMeta] | Failure) -> None:
            self._capturing = False
            if self._stopped:
                return
            if isinstance(frozen, Failure) and not isinstance(frozen.error, UnstorableStateError):
                self._on_error(frozen.error)
                return
            self._on_captured()
            if not isinstance(frozen, Failure):
                # Not ``worker.run``: a query would wait there for the disk, and entries would wait for the query.
                self._worker.write(frozen, self._end_snapshot)
            if self.is_readable:  # unless a restore has begun meanwhile
                self._reads.release(self.applied)
            if isinstance(frozen, Failure):
                self._end_snapshot(frozen)  # after the reads, because it may begin the next snapshot
            self._ask_for_more()

        self._worker.run(lambda: freeze(self._machine, self._snapshots, meta, meta.index), captured)

    def _end_snapshot(self, written: SnapshotMeta | Failure) -> None:
        self._persisting = False
        if not isinstance(written, Failure):
            self._is_capture_unwritten = False
            self._due_bytes = self._policy.bytes_after(written.size)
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
        self._snapshot_if_due()

    def _note_fault(self, fault: str) -> None:
        if fault != self.snapshot_fault:
            self.snapshot_fault = fault
            self._on_snapshot_fault(fault)

    # --- restoring -------------------------------------------------------------------------

    def restore(self, meta: SnapshotMeta) -> None:
        """Replace the state with a durable snapshot.  Queued entries are dropped, because the snapshot covers them."""
        self._queue.clear()
        self._begun = None
        while self._queries:
            self._queries.popleft().done(Failure(_being_replaced()))
        self._start_restore(meta)

    def _start_restore(self, meta: SnapshotMeta) -> None:
        self.restoring = True
        self._restored = meta

        def restore() -> Job | None:
            self._machine.restore(self._snapshots.open(meta))
            return self._keeper.resume(meta.index)

        def restored(ended: Job | Failure | None) -> None:
            if not isinstance(ended, Failure):
                self._write(ended)
            if self._restored is not meta:
                return  # a newer snapshot has arrived meanwhile, and its restore supersedes this one
            if isinstance(ended, Failure):
                self._on_error(ended.error)
                return
            self._stand_at(meta)
            if self._on_due is None:
                self._answer_asked(meta)
            self._report_applied((), ())
            self._ask_for_more()
            self._snapshot_if_due()  # a snapshot may have been requested during the restore

        self._worker.run(restore, restored)

    def _stand_at(self, meta: SnapshotMeta) -> None:
        self.restoring = False
        self._is_capture_unwritten = False
        self.applied = meta.index
        self._applied_term = meta.term
        self._terms.note(Position(meta.term, meta.index))
        self._configuration = meta.configuration
        self._configuration_index = meta.configuration_index
        self._start_counting()
        self._due_bytes = self._policy.bytes_after(meta.size)
        self._head_start = self._policy.head_start
        self._note_fault("")

    def _answer_asked(self, meta: SnapshotMeta) -> None:
        """Answer pending snapshot requests with the restored snapshot, which is durable and has the current state."""
        asked, self._asked = self._asked, []
        for done in asked:
            done(Outcome(meta.index))

    def _start_counting(self) -> None:
        self._entries_since_snapshot = self._bytes_since_snapshot = 0
        self._is_due_reported = False


def _with_gaps(entries: tuple[Entry, ...], commands: list[Entry], results: Iterable[bytes]) -> Iterable[bytes]:
    """One result for each entry, empty for entries that are not commands."""
    if len(entries) == len(commands):
        return results
    answers = iter(results)
    return [next(answers) if e.type is EntryType.COMMAND else _NOT_COMMANDS for e in entries]


def _being_replaced() -> BusyError:
    return BusyError("the state machine is being replaced by a snapshot")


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


# --- waiting reads -------------------------------------------------------------------------


class WaitingReads:
    """Reads that wait for an index to be applied, ordered by index and then by arrival."""

    def __init__(self) -> None:
        # A heap, so that each applied batch checks only the earliest read, even if thousands wait for later indexes.
        self._waiting: list[tuple[Index, int, Done]] = []
        self._numbers = count()
        self._furthest: Index = 0

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def furthest(self) -> Index:
        """The highest index that a read waits for, or 0."""
        return self._furthest if self._waiting else 0

    def add(self, index: Index, done: Done) -> None:
        """Add a read that waits for ``index``."""
        self._furthest = max(self.furthest, index)
        heappush(self._waiting, (index, next(self._numbers), done))

    def release(self, applied: Index) -> None:
        """Complete the reads that wait for an index up to ``applied``; each gets ``applied`` as its outcome."""
        while self._waiting and self._waiting[0][0] <= applied:
            heappop(self._waiting)[2](Outcome(applied))

    def fail(self, failure: Failure) -> None:
        """Fail all waiting reads."""
        waiting, self._waiting = self._waiting, []
        for _, _, done in sorted(waiting, key=lambda read: read[:2]):
            done(failure)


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
