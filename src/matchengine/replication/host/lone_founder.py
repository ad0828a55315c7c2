"""Stops a node that has founded a cluster alone, when it turns out to be a member of an older one.

A founder that has lost its disk, and starts with ``bootstrap`` again, has nobody to ask.  Its new entries get the
indexes and terms of its old ones, so Raft could not tell the two histories apart.  But until such a founder adds a
member, no peer has a reason to call it.  So its backend refuses all peers, and this module finds out who they are.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Protocol

from matchengine.errors import MatchEngineError
from matchengine.replication.backends.choose import NodeBackend
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.host.peer_reports import ask_report
from matchengine.replication.raft.types import Server
from matchengine.replication.transport.grpc_endpoints import service_channel


class _Member(LocalMember, Protocol):
    backend: NodeBackend
    has_opened: bool


class LoneFounder:
    """``halt(message)`` stops ``node`` for good."""

    def __init__(self, node: _Member, halt: Callable[[str], None]) -> None:
        self._node = node
        self._halt = halt
        self._callers: asyncio.Queue[Server] = asyncio.Queue(maxsize=1)

    @property
    def is_lone(self) -> bool:
        """Whether the node has founded its cluster alone, and has never had another member."""
        return self._node.has_opened and self._node.backend.data_dir.is_lone_founder

    def called_by(self, caller: Server) -> None:
        """A peer has sent a Raft request."""
        with contextlib.suppress(asyncio.QueueFull):  # peers call again
            self._callers.put_nowait(caller)

    async def keep_checking(self) -> None:
        """Runs beside the node, while it is alone."""
        await self.note_members()  # a crash may have come between a change and its record
        while self.is_lone:
            caller = await self._callers.get()
            await self._halt_if_member_of(caller)

    async def vet_new_member(self, server: Server) -> None:
        """Call this before ``server`` is added.  A script that sets up a cluster again would add the old members."""
        if self.is_lone and server.id != self._node.config.id:
            await self._halt_if_member_of(server)

    async def note_members(self) -> None:
        """Record it if the node is no longer alone, or if a crash has kept it from founding."""
        if not self.is_lone:
            return
        node = self._node
        try:
            members = (await node.status()).configuration.servers
            if [member.id for member in members] != [node.config.id]:
                await asyncio.to_thread(node.backend.data_dir.keep_lone_founder, is_lone=False)
        except MatchEngineError:
            return  # the node has stopped
        except OSError as error:
            node.backend.stop(error)

    async def _halt_if_member_of(self, other: Server) -> None:
        config = self._node.config
        async with service_channel(other.address, self._node.tls) as channel:
            report = await ask_report(channel, other)
        # The caller may be the first member that this node has added.
        await self.note_members()
        listed = None if report is None else report.configuration.get(config.id)
        is_member = listed is not None and listed.address == config.address
        if self.is_lone and is_member:
            directory = self._node.backend.data_dir.path.absolute()
            self._halt(
                f"node {config.id} has founded a second cluster in an empty directory, although it is a member of the "
                f"cluster of {other.id} at {other.address}. If its volume is not mounted, mount it. Otherwise move "
                f"{directory} away, which has only what clients have written since, and start "
                "the node without bootstrap; it then gets its data from the others (docs/guides/recovery.md)"
            )
