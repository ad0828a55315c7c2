"""Keeps the links to all other members open and in use, and measures their round trips.

Followers do not call each other until the leader fails.  By then a firewall may have forgotten an idle connection, and
the name server may have died with the leader.  So each member sends a small call over each link every few seconds.
Any response will do: HashiCorp's own nodes refuse the call, and that keeps a connection in use as well.
"""

import asyncio
import time
from collections import deque
from collections.abc import Sequence
from typing import Final

import grpc

from matchengine.errors import MatchEngineError
from matchengine.replication.contracts.backend import BackendName
from matchengine.replication.host.peer_calls import LocalMember, is_from
from matchengine.replication.raft.types import Server, ServerId
from matchengine.replication.transport.pending import BROKEN, is_refusal, is_timeout, raise_if_cancelled
from matchengine.v1.cluster_pb2 import ReadClockRequest
from matchengine.v1.cluster_pb2_grpc import PeerStub

_INTERVAL_S: Final = 2.0
_TIMEOUT_S: Final = 3.0
#: The round trip is the minimum of this many probes, because a busy process answers some of them late.
_SAMPLES: Final = 4
#: The round trip to a majority takes fewer probes, because commands queue up until the windows follow a longer one.
_COMMIT_SAMPLES: Final = 2
#: A link is closed only after this many rounds without use, so that its calls can finish first.
_UNUSED_ROUNDS: Final = 15


class LinkProbes:
    """Probes the links of ``node``."""

    def __init__(self, node: LocalMember) -> None:
        self._node = node
        self._samples: dict[ServerId, deque[float]] = {}
        #: The round trip to a majority of the voters, or 0 while too few of them answer.
        self.commit_s = 0.0

    @property
    def round_trips_s(self) -> dict[ServerId, float]:
        """The recent round trip to each member that has answered its last probe."""
        return {member: min(samples) for member, samples in self._samples.items()}

    async def keep_probing(self) -> None:
        """Probe all links periodically, and close the unused ones, until cancelled."""
        while True:
            for _ in range(_UNUSED_ROUNDS):
                await asyncio.gather(self._probe_all(), asyncio.sleep(_INTERVAL_S))
            self._node.links.close_unused()

    async def _probe_all(self) -> None:
        """Probe the link to each other member once."""
        try:
            configuration = (await self._node.status()).configuration
        except MatchEngineError:
            return
        others = [server for server in configuration.servers if server.id != self._node.config.id]
        for removed in self._samples.keys() - {server.id for server in others}:
            del self._samples[removed]
        # With HashiCorp Raft, the Go process sends the entries on its own connections, so no bulk channel is probed.
        with_bulk = others if self._node.config.engine == BackendName.MATCHENGINE else []
        bulk_probes = [self._probe(server, self._node.links.to(server).bulk) for server in with_bulk]
        await asyncio.gather(*map(self._measure, others), *bulk_probes)
        self.commit_s = self._round_trip_to_majority_s(configuration.voters())

    def _round_trip_to_majority_s(self, voters: Sequence[ServerId]) -> float:
        answering = [[*self._samples[voter]] for voter in voters if voter in self._samples]
        round_trips_s = sorted([0.0, *(min(samples[-_COMMIT_SAMPLES:]) for samples in answering)])
        majority = len(voters) // 2 + 1
        return round_trips_s[majority - 1] if len(round_trips_s) >= majority else 0.0

    async def _measure(self, server: Server) -> None:
        channel = self._node.links.to(server).urgent
        # The call that makes a connection takes several round trips, so it is not measured.
        is_connected = channel.get_state() is grpc.ChannelConnectivity.READY or await self._probe(server, channel)
        asked_s = time.monotonic()
        if is_connected and await self._probe(server, channel):
            samples = self._samples.setdefault(server.id, deque(maxlen=_SAMPLES))
            samples.append(time.monotonic() - asked_s)
        else:
            self._samples.pop(server.id, None)

    async def _probe(self, server: Server, channel: grpc.aio.Channel) -> bool:
        """Return whether ``server`` has responded on ``channel``."""
        link = self._node.links.to(server)
        try:
            told = await PeerStub(channel).ReadClock(ReadClockRequest(), timeout=_TIMEOUT_S)
        except BROKEN as error:
            raise_if_cancelled()
            if is_timeout(error):
                link.doubt(channel)
            return is_refusal(error)
        if is_from(told, server, self._node.cluster_id):
            return True
        # Another node has taken over the member's former IP address.  Force a reconnect, because gRPC resolves a name
        # again only when a connection fails.
        link.reconnect()
        return False
