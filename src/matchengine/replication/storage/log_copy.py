"""What the log and the record of term and vote contain, in memory, so that lost files can be written again.

The entries are the Raft core's own objects and are dropped when the core drops them, so each costs only a reference.
The core's own log cannot serve: it belongs to another thread, and is ahead of the disk.
"""

from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import Index, Restored


class LogCopy:
    """Begins with ``restored``, and follows the writes.  ``entries`` are contiguous from ``first_index``."""

    def __init__(self, restored: Restored) -> None:
        covered = 0 if restored.snapshot is None else restored.snapshot.index
        self.hard_state = restored.hard_state
        self.entries = list(restored.entries)
        self.first_index: Index = self.entries[0].index if self.entries else covered + 1

    def note(self, write: Write) -> None:
        """Make the changes that ``write`` has made on the disk."""
        if write.hard_state is not None:
            self.hard_state = write.hard_state
        if write.reset is not None:
            self.entries.clear()
            self.first_index = write.reset.index + 1
        if write.truncate_from is not None:
            del self.entries[write.truncate_from - self.first_index :]
        self.entries += write.entries
        if write.compact_to is not None and write.compact_to >= self.first_index:
            del self.entries[: write.compact_to + 1 - self.first_index]
            self.first_index = write.compact_to + 1
