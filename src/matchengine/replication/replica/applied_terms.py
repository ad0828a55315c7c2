"""An outline of the history that a node has applied: where each term began, and the last entry.

It outlasts the entries themselves, which compaction drops.  So two nodes can compare their histories even if one of
them can offer the other nothing but a snapshot.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

from matchengine.replication.contracts.storage import MAX_POSITIONS
from matchengine.replication.raft.types import Entry, Position

_NOTHING: Final = Position(0, 0)


class AppliedTerms:
    """Continues the :attr:`positions` of the node's last run."""

    def __init__(self, positions: Sequence[Position] = ()) -> None:
        #: The first applied entry that is known of each of the latest terms.
        self._starts = deque(positions[:-1], maxlen=MAX_POSITIONS - 1)
        #: The newest entry that was ever applied, also before the start; term and index are 0 if there is none.
        self.last = positions[-1] if positions else _NOTHING

    @property
    def positions(self) -> tuple[Position, ...]:
        """The start of each term, and then the last entry; empty if nothing was applied."""
        return (*self._starts, self.last) if self.last.index else ()

    def note_entries(self, entries: Sequence[Entry]) -> None:
        """These entries have been applied."""
        stays_in_term = entries[0].term == entries[-1].term == self.last.term
        for entry in entries[-1:] if stays_in_term else entries:
            self.note(Position(entry.term, entry.index))

    def note(self, position: Position) -> None:
        """The state machine has reached ``position``, by an entry or by a snapshot."""
        if position.contradicts(self.last):
            # A version that keeps no outline has run in between, and has followed another history.
            self._starts.clear()
            self.last = _NOTHING
        if position.index <= self.last.index:
            return  # the log is replayed after a start
        if position.term > self.last.term:
            self._starts.append(position)
        self.last = position
