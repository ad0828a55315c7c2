"""Decides when a node takes a snapshot.

Frequent snapshots pause the state machine, while rare ones let the log and the restart time grow.
"""

import zlib
from typing import Any, Final

import msgspec

from matchengine.replication.raft.types import ServerId

#: The log may be this many times as large as the last snapshot (thesis section 5.1.2).
_LOG_PER_SNAPSHOT: Final = 2
#: The log is also held in memory, so its size threshold never exceeds this multiple of ``SnapshotPolicy.bytes``.
_MAX_GROWTH: Final = 4
#: A snapshot counts as *long* if it pauses the node for at least this time.  Such a pause delays clients more than a
#: change of leader does.
LONG_PAUSE_S: Final = 0.2
#: A :func:`stretched_policy` allows this many entries between two snapshots for each second that they pause the node.
_ENTRIES_PER_PAUSE_S: Final = 160_000
#: The maximum of ``entries`` in a :func:`stretched_policy`, because those entries are held in memory, and a restart
#: has to replay them.
_MAX_ENTRIES: Final = 256 * 1024


class SnapshotPolicy(msgspec.Struct, frozen=True):
    """A snapshot is due after ``entries`` applied entries or ``bytes`` applied bytes, whichever comes first.

    ``entries`` is HashiCorp Raft's SnapshotThreshold.  ``bytes`` bounds disk usage, memory and restart time when
    entries are large; for a large state, this threshold rises to twice the last snapshot's size, but to at most four
    times ``bytes``.  ``head_start`` lowers both thresholds by that fraction, below 1, for the first snapshot after a
    start or a restore.  Each node overwrites it with a value of its own; see :meth:`staggered`.

    A node that is given no policy may take long snapshots less often (``docs/reference/machines.md``, Long snapshots).
    """

    entries: int = 8192
    bytes: int = 32 * 1024 * 1024
    head_start: float = 0.0

    def __post_init__(self) -> None:
        if self.entries < 1:
            raise ValueError(f"snapshot.entries: {self.entries} is below 1")
        if self.bytes < 1:
            raise ValueError(f"snapshot.bytes: {self.bytes} is below 1")
        if not 0 <= self.head_start < 1:
            raise ValueError(f"snapshot.head_start: {self.head_start} is not from 0 to below 1")

    def __reduce__(self) -> str | tuple[Any, ...]:
        # Pickle the default by name, so that it is still DEFAULT_POLICY when a NodeConfig is sent to another process.
        return "DEFAULT_POLICY" if self is DEFAULT_POLICY else super().__reduce__()

    def bytes_after(self, snapshot_bytes: int) -> int:
        """Return the number of applied bytes after which a snapshot is due, given the size of the last snapshot."""
        return min(max(self.bytes, _LOG_PER_SNAPSHOT * snapshot_bytes), _MAX_GROWTH * self.bytes)

    def staggered(self, server_id: ServerId) -> SnapshotPolicy:
        """Return this policy with a head start below 0.5 that depends on the server's id.

        Otherwise all replicas would take their snapshots at the same moment.
        """
        return msgspec.structs.replace(self, head_start=zlib.crc32(server_id.encode()) / 2**33)


#: The policy of a node that is given none.  Only this object is ever replaced by a :func:`stretched_policy`: it is
#: compared by identity, so a user's policy with equal values stays in force.
DEFAULT_POLICY: Final = SnapshotPolicy()


def stretched_policy(pause_s: float) -> SnapshotPolicy | None:
    """The policy that replaces the default while snapshots pause the node for ``pause_s``; None for a short pause."""
    if pause_s < LONG_PAUSE_S:
        return None
    entries = min(round(pause_s * _ENTRIES_PER_PAUSE_S), _MAX_ENTRIES)
    return SnapshotPolicy(entries, _MAX_GROWTH * DEFAULT_POLICY.bytes)


class LogGrowth:
    """Counts the ``entries`` and ``bytes`` that were applied since the last snapshot."""

    def __init__(self, policy: SnapshotPolicy) -> None:
        self._policy = policy
        self._due_bytes = policy.bytes
        self._head_start = policy.head_start
        self.entries = 0
        self.bytes = 0

    def add(self, entries: int, size_bytes: int) -> None:
        """Count a batch."""
        self.entries += entries
        self.bytes += size_bytes

    def is_enough(self) -> bool:
        """Whether the policy wants a snapshot."""
        part = 1 - self._head_start
        return self.entries >= self._policy.entries * part or self.bytes >= self._due_bytes * part

    def captured(self) -> None:
        """Count from 0, without a head start."""
        self.entries = self.bytes = 0
        self._head_start = 0.0

    def written(self, snapshot_bytes: int) -> None:
        """Adapt the threshold to the size of a new snapshot."""
        self._due_bytes = self._policy.bytes_after(snapshot_bytes)

    def restored(self, snapshot_bytes: int) -> None:
        """Count from 0 after a snapshot of this size, with the head start."""
        self.entries = self.bytes = 0
        self._head_start = self._policy.head_start
        self.written(snapshot_bytes)
