"""The rules of the journal: it has what was executed, and lacks only what it says it lacks, for a reason."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from pathlib import Path
from typing import Final

from matchengine.errors import DataDirError
from matchengine.replication.raft.types import Index, Restored, ServerId
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.invariants import JOURNAL, Seen
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal.block_files import DamageError
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.records import ExecutedBatch, Gap
from matchengine.venue.journal.view import JournalView, Part
from matchengine.venue.journal_keeper import DIRECTORY
from matchengine.venue.journal_status import status_message

_INDEX: Final = attrgetter("index")


@dataclass
class _Disk:
    """What is known of the journal on one disk."""

    #: The entries that it may lack: they came in a snapshot, or before it had a journal, and were not copied since.
    excused: set[Index] = field(default_factory=set)
    #: The segments that were compared, by name and size.
    compared: set[tuple[str, int]] = field(default_factory=set)
    old_starts: int = 0
    view: JournalView | None = None


class KeptJournal(Checker):
    """Each journal on a disk has the batches of the exchange without restarts, each once; no crash makes a gap."""

    name = JOURNAL

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._disks = defaultdict[SimulatedFileSystem, _Disk](_Disk)
        self._batches: list[ExecutedBatch] = []

    def started(self, process: SimulatedProcess, restored: Restored) -> None:
        """See :class:`Checker`."""
        disk = self._disks[process.host.disk.files]
        if disk.old_starts != process.host.old_starts:
            disk.old_starts = process.host.old_starts
            disk.excused.update(range(1, restored.snapshot.index + 1) if restored.snapshot else ())

    def installing(self, process: SimulatedProcess, index: Index) -> None:
        """See :class:`Checker`; a crash may take all that is behind the snapshot which it had before."""
        self._disks[process.host.disk.files].excused.update(range(_snapshot_index(process) + 1, index + 1))

    def imagined_files(self, process: SimulatedProcess, files: SimulatedFileSystem, restored: Restored) -> None:
        """See :class:`Checker`; the journal is durable up to the snapshot, because the log before it may be gone."""
        disk = self._disks[process.host.disk.files]
        if process.keeper is None or process.keeper.directory is None or restored.snapshot is None:
            return
        view = Journal.open(files, Path("/", process.id, DIRECTORY)).view
        lacking = [*view.missing, Gap(view.durable, restored.snapshot.index, 0, 0)]
        self._check_excused(process.id, disk, lacking, restored.snapshot.index, "would lack, if the power went now,")

    def ticked(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if process.keeper is None or process.keeper.directory is None:
            return
        disk, journal = self._disks[process.host.disk.files], process.keeper.journal
        view = journal.view
        if view is disk.view:
            return
        disk.view = view
        for segment in view.segments:
            if (segment.name, segment.disk_bytes) not in disk.compared:
                disk.compared.add((segment.name, segment.disk_bytes))
                self._compare(process, segment)
        self._check_ranges(process, journal)
        if not process.host.disk.has_rot:
            self._check_excused(process.id, disk, view.missing, _snapshot_index(process), "lacks")
        if disk.excused:
            # A start discards what is behind its snapshot, also if a newer one is installed before it is restored.
            kept = min(_snapshot_index(process), process.replica.applied)
            for each in (each.summary for each in view.segments):
                disk.excused.difference_update(range(each.after + 1, min(each.until, kept) + 1))

    def settled(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if process.keeper is not None and process.keeper.directory is not None:
            self.ticked(process)
            view = process.keeper.journal.view
            for table in view.tables:
                self._compare(process, table)
            if view.tables[-1].summary.until != process.replica.applied:
                self.broken(f"{process.id} has applied {process.replica.applied}, and {view.tables[-1].summary}")

    def stopped(self, process: SimulatedProcess, error: Exception) -> None:
        """See :class:`Checker`."""
        if isinstance(error, DataDirError) and process.keeper is not None:
            if not process.host.is_damaged:
                self.broken(f"{process.id} does not go on with a journal that was not damaged: {error}")
            process.host.damaged = str(error)

    def _compare(self, process: SimulatedProcess, part: Part) -> None:
        try:
            found = [*map(_content, part.batches())]
        except DamageError as error:
            if not process.host.disk.has_rot:
                self.broken(f"{process.id} cannot read what it has written: {error}")
            return
        after, until, batches = part.summary.after, part.summary.until, self._executed()
        right = [*map(_content, batches[self._count(after) : self._count(until)])]
        if found != right:
            indexes = [[each[0] for each in some] for some in (found, right)]
            wrong = next((one[0] for one, other in zip(found, right, strict=False) if one != other), None)
            self.broken(
                f"{process.id} has batches at {indexes[0]} behind {after} up to {until}, and those at {indexes[1]} "
                f"were executed; the first that differs is at {wrong}"
            )
        self.context.count("batches in journals", len(found))

    def _check_ranges(self, process: SimulatedProcess, journal: Journal) -> None:
        """No entry is there twice, and none is lacking behind the index or the time that the status names."""
        status, end = status_message(journal, 0), 0
        for each in (part.summary for part in journal.view.parts):
            if each.after < end or each.after > max(end, status.complete_after):
                self.broken(f"{process.id} has entries up to {end}, then those behind {each.after}, and says {status}")
            end = each.until
        batches, lacking = self._executed(), self._count(status.complete_after)
        if lacking and batches[lacking - 1].time >= status.complete_since and not self.context.may_repair_time:
            self.broken(f"{process.id} lacks a batch of the time {batches[lacking - 1].time}, and says {status}")

    def _check_excused(self, server: ServerId, disk: _Disk, gaps: Sequence[Gap], snapshot: Index, verb: str) -> None:
        """What is behind the snapshot comes from the log again."""
        for gap in gaps:
            if not disk.excused.issuperset(range(gap.after + 1, min(gap.until, snapshot) + 1)):
                self.broken(f"{server} {verb} the entries behind {gap.after} up to {gap.until} without a cause")

    def _executed(self) -> list[ExecutedBatch]:
        """All batches so far."""
        assert isinstance(self.oracle.user, RecordedExchange)
        last = self._batches[-1].index if self._batches else 0
        for table in self.oracle.user.journal.view.tables:
            self._batches += table.batches(last)
        return self._batches

    def _count(self, index: Index) -> int:
        return bisect_right(self._batches, index, key=_INDEX)


def _snapshot_index(process: SimulatedProcess) -> Index:
    snapshot = process.core.log.snapshot
    return snapshot.index if snapshot is not None else 0


def _content(batch: ExecutedBatch) -> tuple[object, ...]:
    """All of a batch that is the same on every node."""
    reports = b"".join(batch.reports)
    head = (batch.index, batch.time, batch.level, batch.appended_at, batch.client)
    return (*head, batch.command, reports, b"".join(batch.updates), batch.marks)


def have_the_same(processes: Sequence[SimulatedProcess]) -> bool:
    """Whether none of them misses, within its retention, an entry that another one has."""
    views = [each.keeper.journal.view for each in processes if each.keeper and each.keeper.directory]
    return not any(
        max(gap.after, part.summary.after) < min(gap.until, part.summary.until)
        for view in views
        for gap in view.missing
        for other in views
        for part in other.parts
    )
