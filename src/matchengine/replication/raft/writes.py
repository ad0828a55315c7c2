"""Tracks writes to the local disk: the changes batched for the next write, and the writes still pending.

Writes complete asynchronously, and the log may be truncated in the meantime.  The core has to know which write makes an
entry, term or vote durable, because messages that rely on them wait for that write.

Rules of this file.  Writes are numbered without gaps.  The *current* write gathers changes until it is handed to the
driver, and is then *pending*.  A pending write makes the entries up to its ``upto`` durable.  A truncation lowers
``upto``, so that a late completion does not count for other entries that took the same indexes afterwards.
"""

from collections import deque

from matchengine.replication.raft.log import RaftLog
from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import HardState, Index, SnapshotMeta


class _Pending:
    """A write that was handed out at ``since``, in ticks."""

    __slots__ = ("number", "since", "upto")

    def __init__(self, number: int, upto: Index, since: int) -> None:
        self.number = number
        self.upto = upto
        self.since = since


class Writes:
    """The current write and the pending ones of one log."""

    __slots__ = (
        "_compact_to",
        "_finished_at",
        "_handed_upto",
        "_hard_number",
        "_hard_state",
        "_log",
        "_pending",
        "_reset",
        "_term_number",
        "_truncate_from",
        "current",
    )

    def __init__(self, log: RaftLog) -> None:
        self._log = log
        #: The number of the current write, which is still accumulating changes.
        self.current = 1
        self._pending: deque[_Pending] = deque()
        self._finished_at = 0
        #: The index of the last entry that was handed to the disk.
        self._handed_upto: Index = log.last_index
        self._hard_state: HardState | None = None
        #: The number of the write that holds the latest change of term or vote; 0 once it is durable.
        self._hard_number = 0
        #: The number of the write that holds the latest change of term; 0 once it is durable.
        self._term_number = 0
        #: Parts of the current write.
        self._reset: SnapshotMeta | None = None
        self._truncate_from: Index | None = None
        self._compact_to: Index | None = None

    # --- gathering -------------------------------------------------------------------------

    def save(self, hard_state: HardState, *, new_term: bool) -> None:
        """Add a changed term or vote to the current write."""
        self._hard_state = hard_state
        self._hard_number = self.current
        if new_term:
            self._term_number = self.current

    def truncate_from(self, index: Index) -> None:
        """The log was truncated at ``index``; to be called before new entries take the place of the old ones."""
        # These writes will still finish, but what they hold from ``index`` on is not in our log any more.
        for pending in self._pending:
            pending.upto = min(pending.upto, index - 1)
        if index <= self._handed_upto:  # otherwise the disk never got the entries
            # A write has only one truncation, and the lowest index subsumes the others.
            self._truncate_from = index if self._truncate_from is None else min(index, self._truncate_from)
            self._handed_upto = index - 1

    def reset(self, snapshot: SnapshotMeta) -> None:
        """The log was dropped, and a new one begins after ``snapshot``."""
        # The pending writes belong to the discarded log, so they make no entry of the new log durable.
        for pending in self._pending:
            pending.upto = 0
        self._reset = snapshot
        self._truncate_from = self._compact_to = None  # the reset includes both
        self._handed_upto = snapshot.index

    def compact_to(self, index: Index) -> None:
        """The disk may drop entries up to ``index``."""
        self._compact_to = index

    # --- handing out -----------------------------------------------------------------------

    @property
    def is_due(self) -> bool:
        """Whether the current write holds anything."""
        return (
            self._handed_upto < self._log.last_index
            or self._hard_state is not None
            or self._truncate_from is not None
            or self._reset is not None
            or self._compact_to is not None
        )

    def take(self, now: int) -> Write | None:
        """Hand out the current write, which becomes pending; returns None if there is nothing to write."""
        if not self.is_due:
            return None
        log = self._log
        entries = log.slice(self._handed_upto + 1, log.last_index)
        write = Write(self.current, self._hard_state, self._reset, self._truncate_from, entries, self._compact_to)
        # Writes complete in order, so even a write without entries makes the whole log up to here durable.
        self._pending.append(_Pending(self.current, log.last_index, now))
        self._handed_upto = log.last_index
        self._hard_state = self._reset = None
        self._truncate_from = self._compact_to = None
        self.current += 1
        return write

    # --- completing ------------------------------------------------------------------------

    def written(self, number: int, now: int) -> None:
        """The write ``number`` and all before it are durable."""
        self._finished_at = now
        while self._pending and self._pending[0].number <= number:
            # A reset may have lowered ``upto`` below what is durable already.
            self._log.durable = max(self._log.durable, self._pending.popleft().upto)
        # A later write may hold a newer term or vote, and messages that rely on them must still wait for it.
        if self._hard_number <= number:
            self._hard_number = 0
        if self._term_number <= number:
            self._term_number = 0

    def number_of_vote(self) -> int:
        """The number of the write that makes term and vote durable; 0 if they are durable already."""
        return self._hard_number

    def number_of_term(self) -> int:
        """The number of the write that makes the term durable; 0 if it is durable already."""
        return self._term_number

    def number_of_entry(self, index: Index) -> int:
        """The number of the write that makes the log up to ``index`` durable; 0 if it is durable already."""
        if index <= self._log.durable:
            return 0
        for pending in self._pending:
            if pending.upto >= index:
                return pending.number
        # The disk has not been given the entry yet.  It is in the current write.
        return self.current

    def stalled_for(self, now: int) -> int:
        """For how many ticks a write has been pending without any write completing; 0 if none is pending."""
        # The oldest write's age would mislead: it may have been queued behind others, on a slow but working disk.
        return now - max(self._pending[0].since, self._finished_at) if self._pending else 0
