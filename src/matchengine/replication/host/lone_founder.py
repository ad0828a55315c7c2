"""Stops a node that has founded a cluster alone, when it turns out to be a member of an older one.

A founder that has lost its disk and is started with ``bootstrap`` again has nobody to ask about its past.  Its new
entries get the same indexes and terms as its old ones, so Raft cannot tell the two histories apart.  However, no peer
has a reason to call a new founder before it adds a member.  So its backend refuses all peers until then, and this
module checks whether a caller's cluster already lists the node as a member.
"""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Protocol

from matchengine.errors import MatchEngineError
from matchengine.replication.backends.choose import NodeBackend
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.host.peer_reports import ask_report
from matchengine.replication.raft.proposals import ChangeMembership
from matchengine.replication.raft.types import Server
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.util.shielding import shield


class _Member(LocalMember, Protocol):
    backend: NodeBackend
    has_opened: bool


class LoneFounder:
    """Checks whether ``node`` belongs to an older cluster; ``halt(message)`` stops the node for good."""

    def __init__(self, node: _Member, halt: Callable[[str], None]) -> None:
        self._node = node
        self._halt = halt
        self._callers: asyncio.Queue[Server] = asyncio.Queue(maxsize=1)

    @property
    def is_lone(self) -> bool:
        """Whether the node has founded its cluster alone, and has never had another member."""
        return self._node.has_opened and self._node.backend.data_dir.is_lone_founder

    def called_by(self, caller: Server) -> None:
        """Queue a peer that has sent a Raft request, so that its cluster is checked."""
        with contextlib.suppress(asyncio.QueueFull):  # peers call again
            self._callers.put_nowait(caller)

    async def keep_checking(self) -> None:
        """Check the peers that call, for as long as the node is a lone founder."""
        if self.is_lone:
            await self._end_unless_alone()
        while self.is_lone:
            caller = await self._callers.get()
            await self._halt_if_member_of(caller)

    async def vet_new_member(self, server: Server) -> None:
        """Check ``server`` before it is added, because a setup script that is run again would add the old members."""
        if self.is_lone and server.id != self._node.config.id:
            await self._halt_if_member_of(server)

    def begin_change(
        self, change: ChangeMembership, propose: Callable[[], asyncio.Future[Outcome]]
    ) -> asyncio.Future[Outcome]:
        """Start a change with ``propose()``.  If it adds the first other member, stop being a lone founder first.

        The new member may receive the entry and call back before the founder has stored the entry itself.
        """

        async def end_and_propose() -> Outcome:
            await self._end()
            return await propose()

        adds_another = bool(change.address) and change.server_id != self._node.config.id
        return asyncio.ensure_future(end_and_propose()) if self.is_lone and adds_another else propose()

    async def _end_unless_alone(self) -> None:
        """Clear an outdated mark: an older version may have added members, or a crash interrupted the founding."""
        with contextlib.suppress(MatchEngineError):  # the node has stopped
            members = (await self._node.status()).configuration.servers
            if [member.id for member in members] != [self._node.config.id]:
                await self._end()

    async def _end(self) -> None:
        backend = self._node.backend
        try:
            await shield(asyncio.to_thread(backend.data_dir.keep_lone_founder, is_lone=False))
        except OSError as error:
            backend.stop(error)

    async def _halt_if_member_of(self, other: Server) -> None:
        config = self._node.config
        async with service_channel(other.address, self._node.tls) as channel:
            report = await ask_report(channel, other)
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
