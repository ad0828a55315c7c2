"""Which files of a journal go, which are merged, and when it keeps a snapshot.

The oldest kept batches can be executed again only from a checkpoint, so the journal is cut at checkpoints.

Rules of this file.  The exchange's time may be that of a clock that is ahead, and falls when that is repaired.  So ages
count only from a checkpoint that this time has left behind by a step, and entries are no younger than any later one.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from heapq import merge
from typing import Final

from matchengine.exchange.types import MAX_INT64
from matchengine.venue.journal.segment import JournalSegment
from matchengine.venue.journal.view import JournalView

#: A full journal has about this many checkpoints.
_STEPS: Final = 8
_DAY_NS: Final = 86_400 * 10**9


@dataclass(frozen=True)
class Retention:
    """Entries stay for at least ``max_age_ns``, unless the files would have more than ``max_bytes``."""

    max_bytes: int = MAX_INT64
    max_age_ns: int = MAX_INT64

    @classmethod
    def of(cls, size_mib: int, days: int) -> Retention:
        """In the units of a node's options, in which 0 is no limit."""
        return cls(size_mib * 2**20 or MAX_INT64, days * _DAY_NS or MAX_INT64)

    @property
    def step_bytes(self) -> int:
        """About so much goes at a time."""
        return self.max_bytes // _STEPS

    def wants_checkpoint(self, view: JournalView, time: int) -> bool:
        """Whether a snapshot of this exchange time is far enough from the last checkpoint, or a gap lies between."""
        if not view.checkpoints and view.gaps:
            return True
        if view.checkpoints:
            entry, since, size = view.checkpoints[-1]
        else:
            # The empty exchange before the first entry needs no file.
            entry, since, size = 0, min(part.summary.min_time for part in view.parts), 0
        written = sum(each.disk_bytes for each in view.segments if each.summary.after >= entry)
        return (
            any(gap.until > entry for gap in view.gaps)
            or written >= max(self.step_bytes, size)
            or abs(time - since) >= self.max_age_ns // _STEPS
        )

    def cut(self, view: JournalView, now_ns: int) -> tuple[int, int]:
        """The index up to which the entries go, and the exchange's time at it."""
        stops = [(each.entry, each.time) for each in view.checkpoints]
        by_age = by_size = (view.dropped, view.dropped_time)
        settled = max((time for _, time in stops if time <= now_ns - self.max_age_ns // _STEPS), default=0)
        by_age = max((stop for stop in stops if stop[1] < settled - self.max_age_ns), default=by_age)
        excess = view.disk_bytes - self.max_bytes
        # A checkpoint goes with the entry behind it, and a catalog with its last member.
        for index, time, size in merge(
            ((each.summary.until, each.summary.time, each.disk_bytes) for each in view.segments),
            ((each.entry + 1, each.time, each.disk_bytes) for each in view.checkpoints),
            sorted((each.last.until, each.last.time, each.disk_bytes) for each in view.catalogs),
        ):
            if excess <= 0:
                break
            by_size, excess = (min(index, view.durable), time), excess - size
        if by_size[0] > view.dropped:
            # The size is a hard limit, also if there is no checkpoint, or nothing would be left behind it.
            by_size = next((stop for stop in stops if by_size[0] <= stop[0] < view.durable), by_size)
        return max(by_age, by_size)


def mergeable(view: JournalView, table_bytes: int) -> Iterator[list[JournalSegment]]:
    """Stretches of small segments to which nothing will be added, each for one segment of at most ``table_bytes``."""
    stops = {each.entry for each in view.checkpoints}
    # A large segment is not written again for the sake of a small one.
    small = [each for each in view.segments if 2 * each.summary.size <= table_bytes]
    some, size = list[JournalSegment](), 0
    for segment in small:
        # Empty segments count too, so that their number stays bounded.
        more, after = max(segment.summary.size, table_bytes // 64 + 1), segment.summary.after
        if some and (size + more > table_bytes or after != some[-1].summary.until or after in stops):
            if len(some) > 1:
                yield some
            some, size = [], 0
        some.append(segment)
        size += more
    if len(some) > 1 and some[-1] is not view.segments[-1]:
        yield some
