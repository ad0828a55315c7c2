"""What a journal has at one moment, for a reader on any thread."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from matchengine.venue.journal import catalog
from matchengine.venue.journal.ranges import Range, Ranges, difference, union
from matchengine.venue.journal.records import Gap
from matchengine.venue.journal.segment import JournalSegment
from matchengine.venue.journal.table import Table

type Part = JournalSegment | Table


class Checkpoint(NamedTuple):
    """A snapshot of the exchange behind the log entry ``entry``, at its ``time``, in a file of ``disk_bytes``."""

    entry: int
    time: int
    disk_bytes: int


@dataclass(frozen=True)
class JournalView:
    """Everything is in the order of the log.  Only the last table changes: it takes all further entries.

    ``tables`` are consecutive, and those behind the index ``durable`` are in no segment yet.  The entries up to
    ``dropped``, at which the exchange's time was ``dropped_time``, are beyond the retention.

    Two kinds of missing entries need no operator.  No node is known to have recorded the ``unrecorded`` ones, and the
    absence of the ``accepted`` ones from all members is known and accepted.  Both are copied if a member has them.
    """

    tables: tuple[Table, ...]
    segments: tuple[JournalSegment, ...] = ()
    catalogs: tuple[catalog.Catalog, ...] = ()
    checkpoints: tuple[Checkpoint, ...] = ()
    durable: int = 0
    dropped: int = 0
    dropped_time: int = 0
    unrecorded: Ranges = ()
    accepted: Ranges = ()
    #: The indexes of the checkpoints that were found damaged since the journal was opened, and are not back yet.
    damaged_checkpoints: frozenset[int] = frozenset()

    @cached_property
    def parts(self) -> Sequence[Part]:
        """Each entry once: in its segment, which has indexes, or else in its table."""
        return (*self.segments, *[table for table in self.tables if table.summary.after >= self.durable])

    @cached_property
    def in_memory(self) -> JournalView | None:
        """The view of a journal that has dropped its files; None if that would not know its ``unnumbered`` entries."""
        if any(each.summary.unnumbered[0] for each in self.segments):
            return None
        first = self.tables[0].summary
        return JournalView(self.tables, dropped=first.after, dropped_time=first.since)

    @cached_property
    def missing(self) -> Sequence[Gap]:
        """What is within the retention, and not here."""
        found, until, time = [], self.dropped, self.dropped_time
        for part in self.parts:
            if part.summary.after > until:
                found.append(Gap(until, part.summary.after, time, part.summary.since))
            until, time = part.summary.until, part.summary.time
        return found

    @cached_property
    def gaps(self) -> Sequence[Gap]:
        """All that is not here."""
        return [Gap(0, self.dropped, 0, self.dropped_time), *self.missing] if self.dropped else self.missing

    @property
    def has_loss(self) -> bool:
        """Whether entries are missing that were recorded."""
        return bool(difference(self.missing, self.unrecorded))

    @cached_property
    def without_checkpoint(self) -> Ranges:
        """The durable entries that cannot be executed again, because they follow a gap and no checkpoint."""
        found = []
        for kept in difference([Range(0, self.durable)], self.gaps):
            first = next((each.entry for each in self.checkpoints if each.entry >= kept.after), kept.until)
            found.append(Range(kept.after, min(first, kept.until) if kept.after else 0))
        return union(found)

    @property
    def wanted(self) -> tuple[object, ...]:
        """All that other members are asked for, to be compared; empty if there is nothing."""
        return (*self.missing, *self.without_checkpoint, *sorted(self.damaged_checkpoints))

    @property
    def unnumbered(self) -> Gap:
        """The entries of machine level 0.  Their reports have no sequence, so no query finds them."""
        index, time = max(part.summary.unnumbered for part in self.parts)
        return Gap(0, index, 0, time)

    @property
    def query_gaps(self) -> Sequence[Gap]:
        """All that queries do not find."""
        return [gap, *self.gaps] if (gap := self.unnumbered).until else self.gaps

    def complete_since(self, gaps: Sequence[Gap]) -> int:
        """The time from which on nothing is lacking, or 0 if there are no ``gaps``, which are those that matter."""
        return max(self.period(gap)[1] for gap in (*self.gaps, *gaps)) + 1 if gaps else 0

    def period(self, gap: Gap) -> tuple[int, int]:
        """The first and the last time at which the entries of a gap can have happened.

        Those are its own times, unless they are ahead of a later entry's: the exchange's time has been repaired since.
        """
        last = min([gap.time, *(part.summary.min_time for part in self.parts if part.summary.after >= gap.until)])
        return gap.since if gap.since <= last else 0, last

    @property
    def disk_bytes(self) -> int:
        """The size of its files."""
        return sum(each.disk_bytes for files in (self.segments, self.catalogs, self.checkpoints) for each in files)

    def having(self, terms: Iterable[int], parts: Iterable[Part]) -> Iterator[Part]:
        """Those of ``parts`` in which any of the hashed terms may occur.  Files are read during the iteration."""
        return catalog.find(terms, self.catalogs, parts)
