"""The connections from this node to each other member, shared by Raft and most other calls between members.

Connecting on demand would put a DNS lookup and a handshake into the middle of a failover.  So a link outlives its
calls, and ``host/link_probes.py`` keeps it warm.
"""

import asyncio
from typing import Final, cast

import grpc

from matchengine.replication.auth.directory import TlsDirectory, current
from matchengine.replication.raft.types import Server, ServerId
from matchengine.replication.transport.connection_check import ConnectionCheck
from matchengine.replication.transport.grpc_endpoints import peer_channel
from matchengine.replication.transport.renewed_channel import RenewedChannel
from matchengine.util.work_in_flight import wait_until_done


class PeerLink:
    """Two channels to one server, each with a connection of its own.

    ``bulk`` carries appends and snapshots; ``urgent`` carries heartbeats, votes and the other calls.  On a single
    connection, heartbeats would wait behind megabytes of entries, and a follower that is catching up could start an
    election.  Both channels also carry probes.
    """

    def __init__(self, server: Server, tls: TlsDirectory | None) -> None:
        self.urgent: Final = peer_channel(server.address, tls, server.id)
        self.bulk: Final = peer_channel(server.address, tls, server.id)
        #: The credentials that new calls present.
        self.credentials = current(tls)
        self._renewed = [cast("RenewedChannel", channel) for channel in (self.urgent, self.bulk)]
        # No callback is needed on replacement: a stream on the dead connection hits its own timeout.
        self._checks = {each: ConnectionCheck(server.address, each, lambda: None) for each in self._renewed}

    def reconnect(self) -> None:
        """Replace both connections, which resolves the host name again.  Calls in flight continue on the old ones."""
        for channel in self._renewed:
            channel.replace(channel.make())

    def doubt(self, channel: grpc.aio.Channel) -> None:
        """After a timeout on ``channel``, replace its connection if that stays silent while a new one works."""
        self._checks[cast("RenewedChannel", channel)].doubt()

    async def close(self) -> None:
        """Close both channels, which cancels their calls."""
        for channel, check in self._checks.items():
            await check.close()
            await channel.close()


class PeerLinks:
    """One :class:`PeerLink` for each server that this node calls.  Callers ask for the link before each call."""

    def __init__(self, tls: TlsDirectory | None = None) -> None:
        self.tls = tls
        self._links: dict[tuple[ServerId, str], PeerLink] = {}
        self._used: set[tuple[ServerId, str]] = set()
        self._closing: set[asyncio.Task[None]] = set()

    def to(self, server: Server) -> PeerLink:
        """The link to ``server``, reconnected if this node's certificate has been renewed."""
        key = (server.id, server.address)
        self._used.add(key)
        link = self._links.get(key)
        if link is None:
            link = self._links[key] = PeerLink(server, self.tls)
        credentials = current(self.tls)
        if link.credentials is not credentials:
            link.credentials = credentials
            link.reconnect()
        return link

    def close_unused(self) -> None:
        """Close the links that were not used since this method last ran, such as links to removed members."""
        for key in self._links.keys() - self._used:
            task = asyncio.create_task(self._links.pop(key).close())
            self._closing.add(task)
            task.add_done_callback(self._closing.discard)
        self._used.clear()

    async def close(self) -> None:
        """Close all links."""
        self._used.clear()
        self.close_unused()
        if self._closing:
            await wait_until_done(self._closing)
