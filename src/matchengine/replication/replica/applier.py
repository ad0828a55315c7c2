"""Applies committed entries to the state machine, restores its snapshots, and wakes the reads that wait.

Committed entries must be applied in order, but slow work on the state machine must not block the node's thread, which
also sends the heartbeats.  A machine's ``snapshot`` and ``restore``, and long queries (:meth:`Applier.examine`), may
take seconds.  So they run on the worker while newly committed entries queue up.  Reads also wait for ``snapshot`` and
``restore``.  Entries do not wait while a captured snapshot is written to disk.  Nor do they wait for the keeper, which
writes the machine's own files, unless its backlog is full.

An interruptible machine executes a large command in steps, and the node's thread is free between the steps.  All other
work on the machine waits for the end of the command, except a restore, which abandons the command.  When commands are
slow, the step timer ends the step early, even between two entries, and delays the next step.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from matchengine.errors import BusyError
from matchengine.replication.contracts.backend import Done, Failure, Outcome, Settle
from matchengine.replication.contracts.keeper import Job, keeper_of
from matchengine.replication.contracts.state_machine import (
    Execution,
    Expanding,
    Interruptible,
    StateMachine,
    answers_of,
)
from matchengine.replication.contracts.step_timer import StepTimer
from matchengine.replication.contracts.storage import SnapshotStore
from matchengine.replication.raft.configuration import decode_configuration
from matchengine.replication.raft.types import Configuration, Entry, EntryType, Index, Position, SnapshotMeta, Term
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.replica.contracts import Worker
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.replication.replica.snapshotter import Snapshotter
from matchengine.replication.replica.waiting_reads import Examinations, WaitingReads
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


class Applier:
    """Drives one state machine.

    ``on_applied(entries, results, index)`` is called after each batch, and with no entries when restoring ends.
    ``on_more()`` asks the owner to call :meth:`go_on` after its other work, and again while :attr:`has_more`.

    For ``snapshots``, ``policy`` and the callbacks about snapshots, see :class:`Snapshotter`.

    Without a ``timer``, steps are limited only by their amount of work, not by time.  ``terms`` is told of all that
    is applied.
    """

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
        self._on_applied = on_applied
        self._on_error = on_error
        self._on_more = on_more
        self._timer = timer or StepTimer()
        self._terms = terms or AppliedTerms()
        self._queue: deque[tuple[Entry, ...]] = deque()
        self._begun: _Begun | None = None
        #: Set when a long command has ended, or a batch has used up its bytes or its time; :meth:`go_on` clears it.
        self._pausing = False
        self._more_asked = False
        self._examinations = Examinations(worker, self.ask_for_more)
        self._reads = WaitingReads()
        #: Callers of :meth:`wait_beyond`.  Unlike reads, they may wait for an index that is not committed yet, so they
        #: must not count in :attr:`awaited`.
        self._waiting_for_more = WaitingReads()
        self.is_stopped = False
        self.restoring = False
        #: The snapshot of the current or most recent restore.
        self._restored: SnapshotMeta | None = None
        self.applied: Index = 0
        self._applied_term: Term = 0
        self._configuration = Configuration()
        self._configuration_index: Index = 0
        self.snapshotter = Snapshotter(
            self,
            machine,
            worker=worker,
            snapshots=snapshots,
            policy=policy,
            on_snapshot=on_snapshot,
            on_error=on_error,
            on_due=on_due,
            on_captured=on_captured,
            on_snapshot_fault=on_snapshot_fault,
            may_snapshot=may_snapshot,
        )
        if snapshot is not None:
            self._start_restore(snapshot)

    def stop(self, error: Exception) -> None:
        """Stop applying; all waiting callbacks get ``error``."""
        self.is_stopped = True
        self._queue.clear()
        self._begun = None
        waiting: list[Settle[Any]] = [*self.snapshotter.give_up(), *self._examinations.give_up()]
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
            self.ask_for_more()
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
        self.ask_for_more()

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
        return self._begun is None and not (self.restoring or self.snapshotter.is_capturing or self.is_stopped)

    def ask_for_more(self) -> None:
        """Call ``on_more`` if there is work, unless the owner has been asked already."""
        if self.has_more and not self._more_asked:
            self._more_asked = True
            self._on_more()

    def _resume(self) -> None:
        self._more_asked = False  # the owner may have found nothing to do during the pause
        self.ask_for_more()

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
        self.ask_for_more()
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
        if self._examinations.waiting and self._begun is None:
            self._examinations.run_due(self.applied)
        self.snapshotter.take_if_due()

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
            self.ask_for_more()
            self.snapshotter.take_if_due()

        if job is not None and not self.is_stopped:
            self._worker.write(job, written)

    def _report_applied(self, entries: tuple[Entry, ...], results: Iterable[Answer]) -> None:
        self._on_applied(entries, results, self.applied)
        self._waiting_for_more.release(self.applied)
        if self.is_readable:  # otherwise reads would see a half-executed command
            self._reads.release(self.applied)

    def release_reads(self) -> None:
        """Answer the reads that have waited for a capture, unless a restore has begun meanwhile."""
        if self.is_readable:
            self._reads.release(self.applied)

    def _note(self, entries: tuple[Entry, ...]) -> None:
        size_bytes = 0
        for entry in entries:
            if entry.type is EntryType.CONFIGURATION:
                self._configuration = decode_configuration(entry.data)
                self._configuration_index = entry.index
            size_bytes += entry.size
        self.snapshotter.growth.add(len(entries), size_bytes)
        self.applied = entries[-1].index
        self._applied_term = entries[-1].term
        self._terms.note_entries(entries)

    def snapshot_meta(self) -> SnapshotMeta:
        """The meta data for a snapshot of the present state."""
        return SnapshotMeta(self.applied, self._applied_term, self._configuration, self._configuration_index)

    @property
    def _stands_still(self) -> bool:
        """Whether no entry may be applied: the worker uses the machine, or the keeper's jobs have to catch up."""
        if self.restoring or self.snapshotter.is_capturing or self._examinations.running:
            return True
        # Keeper jobs queue behind a snapshot's write, which may take seconds, so there is no backpressure during that
        # write.  This lasts for one snapshot at most, because none begins while the keeper is overfull.
        return self._keeper.is_overfull and not self.snapshotter.is_persisting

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
            self._examinations.add(query, done, behind=self._queue[-1][-1].index)
        elif self._begun is not None:
            self._examinations.add(query, done)
        else:
            self._examinations.run(query, done, self.applied)

    # --- restoring -------------------------------------------------------------------------

    def restore(self, meta: SnapshotMeta) -> None:
        """Replace the state with a durable snapshot.  Queued entries are dropped, because the snapshot covers them."""
        self._queue.clear()
        self._begun = None
        self._examinations.fail_waiting(Failure(_being_replaced()))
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
            self.snapshotter.restored(meta)
            self._report_applied((), ())
            self.ask_for_more()
            self.snapshotter.take_if_due()  # a snapshot may have been requested during the restore

        self._worker.run(restore, restored)

    def _stand_at(self, meta: SnapshotMeta) -> None:
        self.restoring = False
        self.applied = meta.index
        self._applied_term = meta.term
        self._terms.note(Position(meta.term, meta.index))
        self._configuration = meta.configuration
        self._configuration_index = meta.configuration_index


def _with_gaps(entries: tuple[Entry, ...], commands: list[Entry], results: Iterable[bytes]) -> Iterable[bytes]:
    """One result for each entry, empty for entries that are not commands."""
    if len(entries) == len(commands):
        return results
    answers = iter(results)
    return [next(answers) if e.type is EntryType.COMMAND else _NOT_COMMANDS for e in entries]


def _being_replaced() -> BusyError:
    return BusyError("the state machine is being replaced by a snapshot")
