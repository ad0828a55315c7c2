"""A node's measurements of its own work, which cost about a microsecond per log entry.

An entry holds a client's batch or many small commands, so the cost per order is negligible.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import reduce
from itertools import permutations
from time import perf_counter_ns
from typing import Any, Final, NamedTuple

import grpc
from google_crc32c import extend

from matchengine.replication.admission.handlers import Serve
from matchengine.replication.contracts.backend import Done, Failure, Outcome
from matchengine.replication.contracts.keeper import keeper_of
from matchengine.replication.contracts.state_machine import Execution, finish
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.types import Entry, Index, Role
from matchengine.replication.sessions import SessionMachine
from matchengine.util.answers import Answer
from matchengine.util.histogram import Histogram

_MINUTE_NS: Final = 60 * 10**9
#: How many checksums of each kind a node keeps, to compare with members that lag or were unreachable.
_RECENT: Final = 16


def keep_recent(checksums: dict[Index, bytes], index: Index, value: bytes) -> None:
    """Add a checksum, and drop the oldest one if there are too many."""
    checksums[index] = value
    if len(checksums) > _RECENT:
        del checksums[min(checksums)]


def checksum_of(answers: Iterable[Answer], checksum: int) -> int:
    """Continue a CRC32C with the bytes of ``answers``."""
    for answer in answers:
        checksum = extend(checksum, answer) if isinstance(answer, bytes) else reduce(extend, answer, checksum)
    return checksum


class AnswersCheck:
    """A checksum of all answers in each minute of log time, which reveals replicas that have diverged.

    Replicas give equal answers to equal entries.  Log time is part of the state, so a minute begins and ends with the
    same entries on all replicas.  A minute ends only when a command arrives in a later one.  Only
    :attr:`SessionMachine.results` count.  A retried command gets a stored answer, which an earlier version of the
    program may have computed on one node, and the current version on another.
    """

    def __init__(self) -> None:
        #: The last whole minute since the epoch, and its checksum; 0 while there was none.
        self.minute = 0
        self.checksum = 0
        #: The minute of the last entry; None after a restore.
        self._current: int | None = 0
        self._last_index: Index = 0
        self._running = 0
        self._is_whole = True
        #: The checksums of completed minutes.  Keyed by last index, because a minute can recur after log time is
        #: repaired.
        self._ended: dict[Index, bytes] = {}

    @property
    def by_index(self) -> dict[Index, bytes]:
        """The checksums of the recent minutes, and of the present one so far, by the index of their last entry."""
        is_running = self._is_whole and self._last_index > 0
        return self._ended | ({self._last_index: self._running.to_bytes(4)} if is_running else {})

    def begin_again(self) -> None:
        """Start over, because a snapshot has replaced the state in mid-minute.  Runs on the thread of the restore."""
        self._is_whole = False
        self._current = None
        self._ended = {}

    def add(self, index: Index, time_ns: int, answers: Iterable[Answer]) -> None:
        """Add the answers of the entry ``index``, at which the log's time was ``time_ns``."""
        minute = time_ns // _MINUTE_NS
        if minute != self._current:
            self._begin_minute(minute)
        self._running = checksum_of(answers, self._running)
        self._last_index = index

    def _begin_minute(self, minute: int) -> None:
        if self._is_whole and self._current:
            self.minute = self._current
            self.checksum = self._running
            keep_recent(self._ended, self._last_index, self._running.to_bytes(4))
        self._is_whole = self._current is not None
        self._current = minute
        self._running = 0


class Measurements:
    """Times and counts since the start of the node."""

    def __init__(self) -> None:
        #: From the proposal of an entry at this node until its answer.
        self.commit = Histogram()
        #: How long the state machine worked on an entry.
        self.apply = Histogram()
        #: The start time of each proposal of this node that has no outcome yet, oldest first.
        self._waiting: dict[object, int] = {}
        #: Proposals that failed, by the class of their error.
        self.failed: Counter[str] = Counter()
        #: How long the last restore from a snapshot took, in nanoseconds.
        self.restore_ns = 0
        self.is_restoring = False
        #: How long the last snapshot paused the machine.
        self.snapshot_pause_ns = 0
        #: The size of the largest snapshot that was written or restored, or of the initial state.
        self.largest_snapshot_bytes = 0
        self.answers = AnswersCheck()
        #: The recent hashes of the state by index, since the last restore.
        self.state_hashes: dict[Index, bytes] = {}
        self.calls = CountedCalls()
        #: Counts by old and new role.  All start at 0, because Prometheus misses the first increase of a new counter.
        self.role_changes = dict.fromkeys(permutations(Role, 2), 0)
        #: How often this node has learned of a leader other than the last one.
        self.leader_changes = 0
        self._role = Role.FOLLOWER
        self._leader = ""

    @property
    def pending(self) -> int:
        """The number of entries that were proposed at this node and have no outcome yet."""
        return len(self._waiting)

    def oldest_pending_ns(self) -> int:
        """How long the oldest pending proposal has waited; 0 if there is none."""
        return perf_counter_ns() - next(iter(self._waiting.values())) if self._waiting else 0

    def note(self, state: SoftState) -> None:
        """Count a change of role or leader, if ``state`` shows one."""
        if state.role is not self._role:
            self.role_changes[self._role, state.role] += 1
            self._role = state.role
        if state.leader_id and state.leader_id != self._leader:
            self.leader_changes += 1
            self._leader = state.leader_id

    def note_snapshot(self, size_bytes: int) -> None:
        """Take note that a snapshot has at least this size."""
        self.largest_snapshot_bytes = max(self.largest_snapshot_bytes, size_bytes)

    def proposal(self, done: Done) -> Done:
        """Start timing a proposal; returns the callback to use instead of ``done``."""
        key = object()
        self._waiting[key] = perf_counter_ns()

        def settled(outcome: Outcome | Failure) -> None:
            started = self._waiting.pop(key)
            if isinstance(outcome, Failure):
                self.failed[type(outcome.error).__name__] += 1
            else:
                self.commit.add(perf_counter_ns() - started)
            done(outcome)

        return settled


class MeasuredMachine:
    """Wraps ``inner`` for the backend, and times its work.  The rest of the node uses ``inner`` directly.

    ``before_snapshot()`` is called on the thread of a snapshot, which it may delay or refuse.  ``on_snapshot()`` is
    called there once the state has been captured or restored.  ``on_executed(entry)`` is called after each entry,
    before its clients get their results, and may raise to stop the node.
    """

    def __init__(
        self,
        inner: SessionMachine,
        measurements: Measurements,
        *,
        before_snapshot: Callable[[], None] = lambda: None,
        on_snapshot: Callable[[], None] = lambda: None,
        on_executed: Callable[[Entry], None] = lambda _: None,
    ) -> None:
        self._before_snapshot = before_snapshot
        self._on_snapshot = on_snapshot
        self._on_executed = on_executed
        self.measured = inner
        self.keeper = keeper_of(inner)
        self._measurements = measurements

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        """See :class:`contracts.state_machine.StateMachine`; only a recovery calls this instead of :meth:`begin`."""
        return [b"".join(finish(self.begin(entry))) for entry in entries]

    def begin(self, entry: Entry) -> Execution:
        """See :class:`matchengine.replication.contracts.state_machine.Interruptible`."""
        started = perf_counter_ns()
        execution = self.measured.begin(entry)
        return _MeasuredExecution(execution, entry, self._executed, perf_counter_ns() - started)

    def _executed(self, entry: Entry, spent_ns: int) -> None:
        machine = self.measured
        self._measurements.apply.add(spent_ns)
        self._measurements.answers.add(entry.index, machine.time, machine.compared_results)
        self._on_executed(entry)
        machine.results.clear()  # answers may be large, and the next entry may not come soon

    def expanded_size(self, entry: Entry) -> int:
        """See :class:`matchengine.replication.contracts.state_machine.Expanding`."""
        return self.measured.expanded_size(entry)

    def snapshot(self) -> Iterator[bytes]:
        """See :class:`matchengine.replication.contracts.state_machine.StateMachine`."""
        self._before_snapshot()
        started = perf_counter_ns()
        try:
            chunks = self.measured.snapshot()
        finally:
            self._measurements.snapshot_pause_ns = perf_counter_ns() - started
        self._on_snapshot()
        return self._sized(chunks)

    def _sized(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        size = 0
        for chunk in chunks:
            size += len(chunk)
            self._measurements.note_snapshot(size)
            yield chunk

    def bytes_to_copy(self) -> int:
        """See :class:`matchengine.replication.contracts.state_machine.Copying`."""
        return self.measured.bytes_to_copy()

    def restore(self, chunks: Iterable[bytes]) -> None:
        """See :class:`matchengine.replication.contracts.state_machine.StateMachine`."""
        started = perf_counter_ns()
        self._measurements.is_restoring = True
        try:
            self.measured.restore(self._sized(chunks))
        finally:
            self._measurements.is_restoring = False
        self._measurements.restore_ns = perf_counter_ns() - started
        self._measurements.answers.begin_again()
        self._measurements.state_hashes = {}
        self._on_snapshot()


class _MeasuredExecution:
    """Times an execution as the sum of its steps, because the node does other work between them."""

    __slots__ = ("_entry", "_execution", "_on_end", "_spent_ns")

    def __init__(self, execution: Execution, entry: Entry, on_end: Callable[[Entry, int], None], spent_ns: int) -> None:
        self._execution = execution
        self._entry = entry
        self._on_end = on_end
        self._spent_ns = spent_ns

    def step(self) -> tuple[bytes, ...] | None:
        """See :class:`matchengine.replication.contracts.state_machine.Execution`."""
        started = perf_counter_ns()
        chunks = self._execution.step()
        self._spent_ns += perf_counter_ns() - started
        if chunks is not None:
            self._on_end(self._entry, self._spent_ns)
        return chunks


# --- counted calls -------------------------------------------------------------------------
# Counts the gRPC calls of clients by method and status, for the metrics of a node.


class CountedCalls:
    """``ended`` counts calls by method and status, and ``durations`` times the unary calls."""

    def __init__(self) -> None:
        self.ended: Counter[tuple[str, str]] = Counter()
        self.durations = Histogram()

    def observe(self, serve: Serve, method: str, is_single: bool) -> Serve:
        """Wrap ``serve`` so that its calls are counted; ``is_single`` is true for a unary method."""
        name = method.removeprefix("/")

        async def counted(requests: Any, context: Any) -> Any:
            with self._counting(name, context, is_timed=is_single):
                return await serve(requests, context)

        return counted

    @contextmanager
    def _counting(self, method: str, context: Any, *, is_timed: bool) -> Iterator[None]:
        started, code = perf_counter_ns(), grpc.StatusCode.UNKNOWN
        try:
            yield
            code = grpc.StatusCode.OK
        except asyncio.CancelledError:
            code = grpc.StatusCode.CANCELLED
            raise
        finally:
            self.ended[method, (context.code() or code).name] += 1
            if is_timed:
                self.durations.add(perf_counter_ns() - started)


# --- metrics -------------------------------------------------------------------------------
# What a service adds to the metrics of its node.

#: Returns a number, or a number for each value of the metric's label.
type ReadMetric = Callable[[], float | Mapping[str, float]]


class Metric(NamedTuple):
    """One metric; ``name`` comes without the prefix ``matchengine_``, and ends with ``_total`` if it only grows.

    ``read()`` is called on each scrape, on the node's thread and between two commands of the state machine.
    """

    name: str
    text: str
    read: ReadMetric
    label: str = ""
