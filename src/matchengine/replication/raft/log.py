"""The in-memory log, with the indexes up to which its entries are committed, durable and applied.

Rules of this file.  ``applied <= handed <= min(commit, durable)`` and ``commit <= last_index``.  A committed entry is
never replaced.  ``durable`` counts only entries that are on disk exactly as they are here: a truncation lowers it, and
``writes.py`` raises it when the write of the new entries has finished.  ``_sums`` has one more item than ``_entries``.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from itertools import accumulate

from matchengine.replication.raft.settings import RaftConfig
from matchengine.replication.raft.types import Entry, Index, Position, Restored, SnapshotMeta, Term

#: Limits for one batch of entries to apply, and for the number of batches outstanding at the state machine.  Small
#: batches let the node's thread serve the network in between.
APPLY_ENTRIES = 64
APPLY_BYTES = 256 * 1024
APPLY_BATCHES = 4


class RaftLog:
    """The entries from ``first_index`` to ``last_index``, and the newest snapshot, which covers all earlier ones."""

    __slots__ = (
        "_applied_before",
        "_base",
        "_base_term",
        "_entries",
        "_sums",
        "_unapplied",
        "applied",
        "commit",
        "durable",
        "handed",
        "last_index",
        "last_term",
        "restoring",
        "snapshot",
        "unapplied_bytes",
    )

    def __init__(self, restored: Restored) -> None:
        self.snapshot = restored.snapshot
        start = restored.snapshot.index if restored.snapshot else 0
        self._entries: list[Entry] = list(restored.entries)
        #: The index and term of the entry just before ``_entries``.  The term is None if unknown, and 0 for index 0.
        self._base: Index = self._entries[0].index - 1 if self._entries else start
        self._base_term = self._term_before_first()
        self._check(start)
        #: Prefix sums of the payload sizes.  The size of a range is needed after every event, and summing a burst of
        #: entries each time would cost more than the rest of the core.
        self._sums = _sums_of(self._entries)
        self.last_index: Index = self._base + len(self._entries)
        self.last_term: Term = self._entries[-1].term if self._entries else self._base_term or 0
        #: The highest index known to be committed.  After a restart it begins at the snapshot's index, or at 0.
        self.commit = start
        #: The highest index given to the state machine, as an entry or in a snapshot, and the highest that it has
        #: reported as applied.  Both begin at the snapshot's index, or at 0.
        self.handed = self.applied = start
        #: The highest index that is on this server's disk.
        self.durable = self.last_index
        #: Whether the state machine has to restore a snapshot from the leader before it applies anything else.
        self.restoring = False
        #: Payload bytes of the entries that are committed but not yet applied.
        self.unapplied_bytes = 0
        #: The last index of each batch that is being applied.
        self._unapplied: deque[Index] = deque()
        #: Up to here, entries were applied before the start.  They are committed, although ``commit`` begins below.
        self._applied_before: Index = 0
        if restored.applied is not None and self.matches(restored.applied.index, restored.applied.term):
            self._applied_before = restored.applied.index

    def _term_before_first(self) -> Term | None:
        if self._base == 0:
            return 0
        if self.snapshot is not None and self.snapshot.index == self._base:
            return self.snapshot.term
        return None

    def _check(self, start: Index) -> None:
        if self._base > start or (self._entries and self._base + len(self._entries) < start):
            raise ValueError(f"log: starts after {self._base}, snapshot ends at {start}")
        for index, entry in enumerate(self._entries, self._base + 1):
            if entry.index != index:
                raise ValueError(f"log: expected entry {index}, got entry {entry.index}")

    # --- reading ---------------------------------------------------------------------------

    @property
    def first_index(self) -> Index:
        """Index of the oldest entry kept, or of the next one if there is none."""
        return self._base + 1

    @property
    def first_offered(self) -> Index:
        """The oldest entry that can be sent: the consistency check also needs the term of the entry before it."""
        return self.first_index + (self._base_term is None)

    def term(self, index: Index) -> Term | None:
        """The term at ``index``, or None if the log lacks it.  The term at ``first_index - 1`` may still be known."""
        at = index - self._base - 1
        if 0 <= at < len(self._entries):
            return self._entries[at].term
        if at == -1:
            return self._base_term
        return None

    def matches(self, index: Index, term: Term) -> bool:
        """Whether the log holds ``index`` with ``term`` (the consistency check of section 5.3)."""
        return self.term(index) == term

    def may_hold(self, index: Index, term: Term) -> bool:
        """Whether the entry at ``index`` has ``term``, or could have had it before it was compacted.

        Terms never decrease in a log, so a compacted entry's term is at most the oldest term that is still known.
        """
        known = self.term(index)
        if known is not None or index > self._base:
            return known == term
        return term <= (self._entries[0].term if self._base_term is None else self._base_term)

    @property
    def known_committed(self) -> Index:
        """``commit``, or the index that was applied before the start if that is higher."""
        return max(self.commit, self._applied_before)

    def contradicts_committed(self, index: Index, term: Term) -> bool:
        """Whether a log that has this entry must lack one that is known here to be committed."""
        committed = self.known_committed
        if index <= committed:
            return not self.may_hold(index, term)
        return term < (self.term(committed) or 0)

    @property
    def last(self) -> Position:
        """The position of the last entry."""
        return Position(self.last_term, self.last_index)

    def is_up_to_date(self, last_index: Index, last_term: Term) -> bool:
        """Whether a log with this last entry is at least as up to date as ours (section 5.4.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def slice(self, first: Index, last: Index) -> tuple[Entry, ...]:
        """Entries from ``first`` to ``last`` inclusive."""
        return tuple(self._entries[first - self._base - 1 : last - self._base])

    def batch(self, first: Index, max_entries: int, max_bytes: int, last: Index | None = None) -> tuple[Entry, ...]:
        """Entries from ``first`` to ``last`` within both limits, but always at least one if there is any."""
        at = first - self._base - 1
        end = len(self._entries) if last is None else last - self._base
        chosen = self._entries[at : min(end, at + max_entries)]
        room = max_bytes
        for count, entry in enumerate(chosen):
            room -= len(entry.data) + len(entry.extensions)
            if room < 0:
                # Always include the first entry, or an entry larger than ``max_bytes`` would never be sent.
                return tuple(chosen[: max(count, 1)])
        return tuple(chosen)

    def size(self, after: Index, upto: Index) -> int:
        """Payload bytes of the entries after ``after`` up to ``upto``, as far as the log holds them."""
        base = self._base
        return self._sums[min(upto, self.last_index) - base] - self._sums[max(after - base, 0)] if upto > base else 0

    # --- changing --------------------------------------------------------------------------

    def append(self, entry: Entry) -> None:
        """Add the next entry."""
        self._entries.append(entry)
        self._sums.append(self._sums[-1] + entry.size)
        self.last_index = entry.index
        self.last_term = entry.term

    def extend(self, entries: Sequence[Entry]) -> None:
        """Add entries that follow ``last_index``."""
        if entries:
            self._entries.extend(entries)
            self._sums += _sums_of(entries, self._sums.pop())
            self.last_index = entries[-1].index
            self.last_term = entries[-1].term

    def truncate_from(self, index: Index) -> None:
        """Drop the entry at ``index``, which must not be committed, and all later entries."""
        assert index > self.commit, f"log: cannot drop entry {index}, as entries up to {self.commit} are committed"
        del self._entries[index - self._base - 1 :]
        del self._sums[index - self._base :]
        self.last_index = index - 1
        self.last_term = self.term(index - 1) or 0
        # The disk still holds the old entries.  Their replacements are durable only once their own write completes.
        self.durable = min(self.durable, index - 1)

    def reset(self, snapshot: SnapshotMeta) -> None:
        """Drop all entries; the log continues after ``snapshot``, which the state machine has to restore first."""
        self._entries.clear()
        self._sums = [0]
        self.snapshot = snapshot
        # ``applied`` stays as it is until the state machine reports that it has restored the snapshot.
        self._base = self.last_index = self.commit = self.durable = self.handed = snapshot.index
        self._base_term = self.last_term = snapshot.term
        self.restoring = True
        self.unapplied_bytes = 0
        self._unapplied.clear()

    def compact(self, snapshot: SnapshotMeta, config: RaftConfig, needed: Index) -> Index | None:
        """Record a snapshot of our own state machine, and drop the entries that it covers, except the trailing entries.

        If a follower still needs the entries from ``needed`` on, they are kept too, up to ``max_trailing_bytes``.
        Returns the last index dropped, or None.
        """
        # A leader's snapshot may have been installed while the state machine took this one.
        if self.snapshot is not None and snapshot.index <= self.snapshot.index:
            return None
        self.snapshot = snapshot
        # Keep trailing entries for followers that lag a little, because sending a snapshot costs far more.
        upto = self._trailing_from(snapshot.index, config.trailing_entries, config.trailing_bytes) - 1
        if needed <= upto:
            # Keep only the extra entries that the follower needs; filling ``max_trailing_bytes`` would waste memory.
            upto = max(needed, self._trailing_from(snapshot.index, snapshot.index, config.max_trailing_bytes)) - 1
        if upto <= self._base:
            return None
        self._base_term = self.term(upto)
        del self._entries[: upto - self._base]
        del self._sums[: upto - self._base]
        self._base = upto
        return upto

    def _trailing_from(self, index: Index, max_entries: int, max_bytes: int) -> Index:
        """The first index of the longest run of entries that ends at ``index`` and stays within both limits."""
        room = max_bytes
        oldest = max(index - max_entries, self._base) + 1
        for at in range(index, oldest - 1, -1):
            room -= self._entries[at - self._base - 1].size
            if room < 0:
                return at + 1
        return oldest

    # --- committing and applying -----------------------------------------------------------

    def commit_to(self, index: Index) -> int:
        """Commit up to ``index``; returns the payload bytes of the newly committed entries."""
        assert index >= self.commit, f"log: the commit index cannot fall from {self.commit} to {index}"
        size = self.size(self.commit, index)
        self.commit = index
        self.unapplied_bytes += size
        return size

    @property
    def can_apply(self) -> bool:
        """Whether :meth:`take_apply` would return anything."""
        return (
            self.handed < self.commit
            # A majority may have committed an entry before our own disk holds it.  If we applied it then, a snapshot
            # could include entries that the log on our disk lacks.
            and self.handed < self.durable
            and len(self._unapplied) < APPLY_BATCHES
            and not self.restoring
        )

    def take_apply(self) -> tuple[Entry, ...]:
        """The next committed and durable entries for the state machine; each is returned once."""
        if not self.can_apply:
            return ()
        entries = self.batch(self.handed + 1, APPLY_ENTRIES, APPLY_BYTES, min(self.commit, self.durable))
        self.handed = entries[-1].index
        self._unapplied.append(self.handed)
        return entries

    def applied_to(self, index: Index) -> None:
        """The state machine has applied everything up to ``index``."""
        if self.restoring:
            if self.snapshot is None or index < self.snapshot.index:
                return  # a stale report from before the restore
            self.restoring = False
        before = self.applied
        self.applied = max(before, min(index, self.handed))
        # After a restore, ``before`` is below the new log's first index; ``size`` ignores that part.
        self.unapplied_bytes -= self.size(before, self.applied)
        while self._unapplied and self._unapplied[0] <= self.applied:
            self._unapplied.popleft()


def _sums_of(entries: Iterable[Entry], before: int = 0) -> list[int]:
    """Prefix sums of the entries' payload sizes, starting with ``before``."""
    return list(accumulate([entry.size for entry in entries], initial=before))
