"""Keeps a node from discarding entries that it has applied, even across restarts.

Raft guarantees that every leader has all committed entries.  The guarantee breaks when a node is started from an old
copy of its directory, which the protocol cannot prevent.  Only a node that still has the lost entries can notice that.

The backend compares a leader's entries with the applied ones.  That check misses two cases: a snapshot, which has no
entries, and a second leader of the same term.  So this module also compares the two nodes' outlines of their applied
history; see :mod:`~replica.applied_terms`.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol

from matchengine.replication.backends.choose import NodeBackend
from matchengine.replication.contracts.storage import AppliedEntry
from matchengine.replication.host.peer_calls import LocalMember, is_unimplemented
from matchengine.replication.raft.types import Position, Server
from matchengine.replication.storage.applied_file import write_applied
from matchengine.replication.transport.pending import BROKEN, raise_if_cancelled
from matchengine.util.shielding import shield
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

logger = logging.getLogger(__name__)

_WRITE_EVERY_S: Final = 1.0
#: The timeout for a leader's outline.  A snapshot waits for it, so it is shorter than the leader's own timeout: a
#: leader that this node cannot call must still be able to send its snapshot.
_ASK_S: Final = 3.0


class _Member(LocalMember, Protocol):
    backend: NodeBackend

    @property
    def leader_id(self) -> str: ...


class AppliedWatch:
    """Records what ``node`` has applied, and checks leaders against it; ``halt(message)`` stops the node for good."""

    def __init__(self, node: _Member, halt: Callable[[str], None]) -> None:
        self._node = node
        self._halt = halt
        self._written = Position(0, 0)
        self._writing = asyncio.Lock()
        self._has_failed = False
        self._comparisons: set[asyncio.Task[None]] = set()
        self._following: asyncio.Task[None] | None = None

    async def keep_writing(self) -> None:
        """Save the outline to disk periodically, until cancelled.  Writes to the log never wait for this."""
        while True:
            await asyncio.sleep(_WRITE_EVERY_S)
            await shield(self._write())

    async def close(self) -> None:
        """Save the outline one last time.  Call this after the backend has stopped, and before it is closed."""
        for comparison in self._comparisons:
            comparison.cancel()
        await self._write()

    async def _write(self) -> None:
        backend = self._node.backend
        async with self._writing:
            outline = backend.applied_terms.outline
            if not outline or outline[-1].position == self._written:
                return
            try:
                await asyncio.to_thread(write_applied, backend.data_dir, outline)
            except OSError as error:
                if not self._has_failed:
                    text = "node %(node)s cannot record which entries it has applied, and tries again: %(error)s"
                    logger.warning(text, {"node": self._node.config.id, "error": error})
                self._has_failed = True
            else:
                self._written = outline[-1].position
                self._has_failed = False

    def contradicted(self, difference: str) -> None:
        """Stop the node, because a leader lacks an entry that it has applied."""
        config = self._node.config
        directory = self._node.backend.data_dir.path.absolute()
        self._halt(
            f"{difference}. So the leader lacks entries that node {config.id} has applied, and that clients may have "
            "seen. The usual cause is a node that was started from an old copy of its directory. Keep "
            f"{directory}. To get these entries back, stop the other nodes, and recover from "
            "this one with peers.json, which gives up what the others have committed since. To give up these entries "
            "instead, start this node with an empty directory (docs/guides/recovery.md)"
        )

    def vet_leader(self, leader: Server, proceed: Callable[[], None]) -> None:
        """See :class:`contracts.backend.Listener`."""

        async def vet() -> None:
            if not self._halts_for(leader, await self._ask_outline(leader) or []):
                proceed()

        if self._node.backend.applied_terms.last.index and leader.address:
            self._begin(vet())
        else:
            proceed()

    def leader_found(self, leader: Server) -> None:
        """Check a new leader in the background.  Its entries are accepted meanwhile, so that no failover is delayed."""
        if self._following is not None:
            self._following.cancel()
        self._following = self._begin(self._compare_until_passed(leader))

    def _begin(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        comparison = asyncio.create_task(work)
        self._comparisons.add(comparison)
        comparison.add_done_callback(self._comparisons.discard)
        return comparison

    async def _compare_until_passed(self, leader: Server) -> None:
        """Keep comparing until the leader has applied as much as this node; until then it may still diverge."""
        own_index = self._node.backend.applied_terms.last.index
        while own_index and self._node.leader_id == leader.id:
            outline = await self._ask_outline(leader)
            if outline is not None:
                has_passed = not outline or outline[-1].index >= own_index
                if self._halts_for(leader, outline) or has_passed:
                    return
            await asyncio.sleep(_WRITE_EVERY_S)

    async def _ask_outline(self, leader: Server) -> list[AppliedEntry] | None:
        """The leader's outline; empty for a Go program, and None if it does not answer."""
        stub = ClusterStub(self._node.links.to(leader).urgent)
        try:
            # After an outage, the leader's call may come before this node has connected again.
            status = await stub.Status(StatusRequest(applied_outline=True), timeout=_ASK_S, wait_for_ready=True)
        except BROKEN as error:
            raise_if_cancelled()
            return [] if is_unimplemented(error) else None
        is_of_other_cluster = len({status.cluster_id, self._node.cluster_id} - {""}) > 1
        if status.id != leader.id or is_of_other_cluster:
            return None
        return [AppliedEntry(each.term, each.index, each.stamp) for each in status.applied_outline]

    def _halts_for(self, leader: Server, outline: list[AppliedEntry]) -> bool:
        difference = self._node.backend.applied_terms.difference(outline)
        if difference:
            self.contradicted(f"leader {leader.id} {difference}")
        return bool(difference)
