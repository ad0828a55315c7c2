"""Which node a reader asks: a non-voter that is current if there is one, so that the voters only match.

Rules of this file.  The choice never changes an answer, because every node confirms a read with the leader.  A reader
with one address asks that node alone.  An address that was not given is used only if calls name their cluster, so that
a stranger there refuses them.  Surveys run beside the reads, and only while there are reads.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import time
from collections import Counter
from collections.abc import Container, Sequence
from hashlib import blake2b
from typing import Final

import grpc

from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.v1.exchange_pb2 import AssetsRequest
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.wire.raft_admin_pb2 import GetConfigurationRequest, GetConfigurationResponse
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

#: The least time between two surveys, each of which reads the members and probes the non-voters.
SURVEY_S: Final = 5.0


class ReadNodes:
    """The nodes at the ``given`` addresses, and the non-voters of their cluster.  It closes the ``channels``."""

    def __init__(self, given: Sequence[str], channels: Channels, *, prefer_nonvoters: bool = True) -> None:
        self.given = tuple(given)
        self.channels = channels
        #: How many surveys have ended.
        self.surveys = 0
        #: The highest log index that a response to a read has had, by the id of its cluster.
        self.indexes = Counter[str]()
        #: Whether each is current.  One that was not given and has never answered may be out of reach, and is left out.
        self._nonvoters: dict[str, bool] = {}
        #: The nodes at which a read has failed since the last survey.
        self._failed = set[str]()
        self._salt = os.urandom(blake2b.SALT_SIZE)
        self._survey: asyncio.Task[None] | None = None
        self._due_s = -math.inf if prefer_nonvoters and len(given) > 1 else math.inf

    async def close(self) -> None:
        """End the surveys and the connections."""
        self._due_s = math.inf
        if self._survey is not None:
            self._survey.cancel()
        await self.channels.close()

    # --- the choice ------------------------------------------------------------------------

    @property
    def addresses(self) -> list[str]:
        """All nodes that may be asked."""
        return [*dict.fromkeys((*self.given, *self._nonvoters))]

    def in_order(self, turn: int, key: int) -> list[str]:
        """All nodes, as they are to be asked: the non-voter for ``key``, the voters from ``turn`` on, and the rest.

        The voters come second because non-voters may fail together, and each that hangs takes a timeout.
        """
        voters = [address for address in self.given if address not in self._nonvoters]
        start = turn % len(voters) if voters else 0
        ordered = [*voters[start:], *voters[:start], *self._nonvoters]
        if self._nonvoters and (preferred := self._preferred(key, self._failed)):
            ordered.sort(key=preferred.__ne__)
        return ordered

    def has_better(self, address: str, key: int) -> bool:
        """Whether the stream with ``key`` should leave a node: for its non-voter, or because this one lags."""
        # The failure of another stream is no reason to leave: the node may only be full.
        preferred = self._preferred(key, self._failed - {address})
        return address != preferred if preferred else address in self._nonvoters

    def _preferred(self, key: int, without: Container[str]) -> str:
        """Rendezvous hashing: keys spread evenly, and a non-voter that comes or goes moves only its own share."""
        current = (each for each, is_current in self._nonvoters.items() if is_current and each not in without)
        return max(current, key=lambda each: blake2b(f"{key} {each}".encode(), salt=self._salt).digest(), default="")

    def failed(self, address: str) -> None:
        """A node has not served a read.  If it is a non-voter, it comes last until a survey finds it current."""
        self._failed.add(address)

    # --- surveys ---------------------------------------------------------------------------

    def answered(self, index: int = 0) -> None:
        """A node has served a read, so the cluster's identity is known: begin a survey if one is due."""
        if index > self.indexes[cluster := self.channels.cluster.id]:
            self.indexes[cluster] = index
        if time.monotonic() >= self._due_s:
            self._due_s = math.inf
            self._survey = asyncio.create_task(self._take_survey())

    async def discovered(self) -> None:
        """Wait for the end of the first survey, before a gap is believed: a non-voter may keep more than the voters."""
        if self._survey is not None and not self.surveys:
            await asyncio.wait([self._survey])

    async def _take_survey(self) -> None:
        members = [each for each in await self._ask_nonvoters() if self.channels.cluster.id or each in self.given]
        probed = zip(members, await asyncio.gather(*map(self._is_current, members)), strict=True)
        known = self.addresses
        self._nonvoters = {address: is_current for address, is_current in probed if is_current or address in known}
        self._failed.clear()
        self.surveys += 1
        self._due_s = time.monotonic() + SURVEY_S

    async def _ask_nonvoters(self) -> list[str]:
        """Their addresses, from the first node that knows the members."""
        for address in self.in_order(self.surveys, self.surveys):
            with contextlib.suppress(grpc.aio.AioRpcError):
                stub = RaftAdminStub(self.channels.get(address))
                if servers := (await stub.GetConfiguration(GetConfigurationRequest(), timeout=ATTEMPT_S)).servers:
                    return [each.address for each in servers if each.suffrage != GetConfigurationResponse.Server.VOTER]
        return [*self._nonvoters]

    async def _is_current(self, address: str) -> bool:
        """Whether the node serves a linearizable read in time: it runs, reaches the leader, and has caught up."""
        try:
            # Earlier releases, which have no journal and do not refuse calls for another cluster, lack this method.
            await MarketDataStub(self.channels.get(address)).Assets(AssetsRequest(), timeout=ATTEMPT_S)
        except grpc.aio.AioRpcError:
            return False
        return True
