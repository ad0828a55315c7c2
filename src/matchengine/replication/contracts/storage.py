"""Where snapshots are kept, and how storage fails.  All methods block; adapters run them off the event loop.

Every failure to write or sync is final: the caller stops the node and never retries, since the
kernel may have dropped the dirty pages of a failed ``fsync`` (Rebello et al., ATC 2020).
"""

from collections.abc import Iterator
from typing import Final, Protocol

import msgspec

from matchengine.replication.raft.types import Index, Position, SnapshotMeta, Term

#: What is left to do with a node that has lost what it acknowledged.
REJOIN: Final = "remove this node from the cluster, give it an empty data directory and join it again under a new id"
#: How many applied entries a node keeps as an outline of its history, which has three for each term.
MAX_OUTLINE: Final = 90


class AppliedEntry(msgspec.Struct, frozen=True):
    """An entry in that outline.  ``stamp`` is its ``appended_at``, or 0 if that is not known."""

    term: Term
    index: Index
    stamp: int = 0

    @property
    def position(self) -> Position:
        """Its term and index."""
        return Position(self.term, self.index)


class SnapshotSink(Protocol):
    """A snapshot being written; invisible until :meth:`commit`."""

    def write(self, chunk: bytes) -> None:
        """Append state bytes."""
        ...

    def commit(self) -> SnapshotMeta:
        """Make it durable and visible; returns the meta data with its real size."""
        ...

    def abort(self) -> None:
        """Throw it away."""
        ...


class SnapshotStore(Protocol):
    """The snapshots, newest first by (term, index)."""

    def create(self, meta: SnapshotMeta) -> SnapshotSink:
        """Start writing a snapshot.  A ``meta.size`` other than 0 is checked at commit."""
        ...

    def newest(self) -> SnapshotMeta | None:
        """The newest snapshot whose checksums hold, or None; damaged ones are reported and passed over."""
        ...

    def open(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """The state bytes in chunks, checksums verified while reading."""
        ...
