"""An outline of the history that a node has applied: the first and last entry of each term, and its first command.

It outlasts the entries themselves, which compaction drops.  So two nodes can compare their histories even if one of
them can offer the other nothing but a snapshot.

Terms alone do not always tell.  A node that starts from an old copy has forgotten its vote, and may help to elect a
second leader of the same term.  That leader's entries pass Raft's consistency check, but they have other time stamps.
"""

from collections import deque
from collections.abc import Sequence
from itertools import product
from typing import Final

from matchengine.replication.contracts.storage import MAX_OUTLINE, AppliedEntry
from matchengine.replication.raft.types import Entry, EntryType, Position

_NOTHING: Final = Position(0, 0)


class AppliedTerms:
    """Continues the :attr:`outline` of the node's last run."""

    def __init__(self, outline: Sequence[AppliedEntry] = ()) -> None:
        #: Of each of the latest terms, the first and the last entry and the first stamped command that were applied.
        self._marks = deque(outline[:-1], maxlen=MAX_OUTLINE - 1)
        #: The newest entry that was ever applied, also before the start; term and index are 0 if there is none.
        self.last = outline[-1].position if outline else _NOTHING

    @property
    def outline(self) -> tuple[AppliedEntry, ...]:
        """Those entries, of which the last is the newest applied one; empty if nothing was applied."""
        return (*self._marks, AppliedEntry(*self.last)) if self.last.index else ()

    @property
    def _has_stamp(self) -> bool:
        """Whether the outline has a stamp of the last term."""
        return bool(self._marks and self._marks[-1].stamp)

    def note_entries(self, entries: Sequence[Entry]) -> None:
        """These entries have been applied."""
        stays_in_term = entries[0].term == entries[-1].term == self.last.term
        for entry in entries[-1:] if stays_in_term and self._has_stamp else entries:
            # Only the stamps of commands are sure to be the same on all nodes, because the state depends on them.
            stamp = entry.appended_at if entry.type is EntryType.COMMAND else 0
            self.note(Position(entry.term, entry.index), stamp)

    def note(self, position: Position, stamp: int = 0) -> None:
        """The state machine has reached ``position``, by an entry or by a snapshot."""
        if position.contradicts(self.last):
            # A version that keeps no outline has run in between, and has followed another history.
            self._marks.clear()
            self.last = _NOTHING
        if position.index <= self.last.index:
            return  # the log is replayed after a start
        is_new_term = position.term > self.last.term
        if is_new_term and self.last.index:
            self._marks.append(AppliedEntry(*self.last))
        is_first_stamp = stamp > 0 and not self._has_stamp
        if is_new_term or is_first_stamp:
            self._marks.append(AppliedEntry(*position, max(stamp, 0)))
        self.last = position

    def difference(self, other: Sequence[AppliedEntry]) -> str:
        """How another node's outline shows a different history; ``""`` if it does not."""
        for own, each in product(self.outline, other):
            if own.position.contradicts(each.position):
                here = f"entry {own.index} is committed here with term {own.term}"
                return f"has entry {each.index} with term {each.term}, but {here}"
            are_stamped = own.stamp > 0 and each.stamp > 0
            if own.position == each.position and are_stamped and own.stamp != each.stamp:
                return f"has another entry {each.index} than this node, because term {each.term} has had two leaders"
        return ""
