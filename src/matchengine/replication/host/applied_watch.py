"""Keeps a node from giving up what it has applied, also after a restart.

Raft promises that every leader has all committed entries.  That promise fails when a node starts from an old copy of
its directory, which no rule can prevent.  The node that still has the entries is then the only one that can tell.

The backend compares a leader's entries with the applied ones.  A snapshot has no entries to compare, so this module
compares the two nodes' :class:`~replica.applied_terms.AppliedTerms` before it is installed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, Protocol

from matchengine.replication.backends.choose import NodeBackend
from matchengine.replication.host.peer_calls import LocalMember, ask_status
from matchengine.replication.raft.types import Position, Server
from matchengine.replication.storage.applied_file import write_applied
from matchengine.util.shielding import shield

logger = logging.getLogger(__name__)

_WRITE_EVERY_S: Final = 1.0
#: A leader that this node cannot call must still be able to send its snapshot, before its own call times out.
_ASK_S: Final = 3.0


class _Member(LocalMember, Protocol):
    backend: NodeBackend


class AppliedWatch:
    """``halt(message)`` stops ``node`` for good."""

    def __init__(self, node: _Member, halt: Callable[[str], None]) -> None:
        self._node = node
        self._halt = halt
        self._written = Position(0, 0)
        self._writing = asyncio.Lock()
        self._has_failed = False
        self._comparisons: set[asyncio.Task[None]] = set()

    async def keep_writing(self) -> None:
        """Runs beside the node, until cancelled.  No write of the log waits for this file."""
        while True:
            await asyncio.sleep(_WRITE_EVERY_S)
            await shield(self._write())

    async def close(self) -> None:
        """Write the file a last time; call this after the backend has stopped, and before it is closed."""
        for comparison in self._comparisons:
            comparison.cancel()
        await self._write()

    async def _write(self) -> None:
        backend = self._node.backend
        async with self._writing:
            positions = backend.applied_terms.positions
            if not positions or positions[-1] == self._written:
                return
            try:
                await asyncio.to_thread(write_applied, backend.data_dir, positions)
            except OSError as error:
                if not self._has_failed:
                    text = "node %(node)s cannot record which entries it has applied, and tries again: %(error)s"
                    logger.warning(text, {"node": self._node.config.id, "error": error})
                self._has_failed = True
            else:
                self._written = positions[-1]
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
        own = self._node.backend.applied_terms.last
        if not own.index or not leader.address:
            proceed()
            return
        comparison = asyncio.create_task(self._compare(own, leader, proceed))
        self._comparisons.add(comparison)
        comparison.add_done_callback(self._comparisons.discard)

    async def _compare(self, own: Position, leader: Server, proceed: Callable[[], None]) -> None:
        status = await ask_status(self._node.links.to(leader).urgent, _ASK_S)
        if status is not None and status.id == leader.id:
            for each in status.applied_terms:
                if own.contradicts(Position(each.term, each.index)):
                    self.contradicted(
                        f"entry {own.index} is committed here with term {own.term}, but leader {leader.id} has "
                        f"entry {each.index} with term {each.term}"
                    )
                    return
        proceed()
