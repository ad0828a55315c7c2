"""Keeps replicating to removed servers until they learn of their removal.

A removed server that never learns that its removal is committed would time out and request votes forever.

Rules of this file.  These servers are not members: they do not count for commits, reads or the lease.  Replication to
such a server ends when it holds the entry that removes it and knows that the entry is committed, or at its deadline.
"""

from collections.abc import Iterable

import msgspec

from matchengine.replication.raft.messages import AppendEntries
from matchengine.replication.raft.progress import Mode, Progress
from matchengine.replication.raft.types import Index, ServerId


class _Removed(msgspec.Struct, frozen=True, gc=False):
    """``removal`` is the index of the entry that removes the server."""

    progress: Progress
    removal: Index
    until: int


class RemovedServers:
    """The removed servers that have not learned of their removal yet, by id.  Times are in ticks."""

    __slots__ = ("servers",)

    def __init__(self) -> None:
        self.servers: dict[ServerId, _Removed] = {}

    def begin(self, progress: Progress, removal: Index, until: int) -> None:
        """Keep replicating to the server that the entry ``removal`` removes, but only if it is in REPLICATE mode."""
        # A server in another mode may never learn of its removal.  It may then keep requesting votes, but members
        # that hear from a leader refuse them (``voting.py``).
        if progress.mode is Mode.REPLICATE:
            self.servers[progress.server.id] = _Removed(progress, removal, until)

    def get(self, server_id: ServerId) -> Progress | None:
        """The progress of a removed server, or None."""
        removed = self.servers.get(server_id)
        return None if removed is None else removed.progress

    def all(self) -> Iterable[Progress]:
        """The progress of each removed server that the leader still replicates to."""
        return [removed.progress for removed in self.servers.values()] if self.servers else ()

    def acknowledged(self, server_id: ServerId, request: AppendEntries) -> None:
        """Stop tracking a removed server if, by acknowledging ``request``, it has learned of its committed removal."""
        removed = self.servers.get(server_id)
        # A follower commits only what it holds, so the commit index in the request is not enough by itself.
        if removed is not None and min(request.leader_commit, removed.progress.match) >= removed.removal:
            del self.servers[server_id]

    def end(self, server_id: ServerId) -> None:
        """Stop tracking a server that has been added again."""
        self.servers.pop(server_id, None)

    def tick(self, now: int) -> None:
        """Drop the servers whose deadline has passed."""
        if self.servers:
            self.servers = {i: removed for i, removed in self.servers.items() if now < removed.until}
