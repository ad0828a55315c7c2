"""Linearizable reads that spread over all nodes of a cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

import grpc

from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.leader_finder import read_any
from matchengine.v1.exchange_pb2_grpc import MarketDataStub

T = TypeVar("T")

#: A call on a stub.
StubCall = Callable[[Any], Awaitable[T]]


class ReadsInTurn:
    """Asks another node first each time.  Errors as :func:`matchengine.replication.client.leader_finder.read_any`."""

    def __init__(self, addresses: Sequence[str], channels: Channels, timeout_s: float) -> None:
        self._addresses = addresses
        self._channels = channels
        self._timeout_s = timeout_s
        self._turn = 0

    async def read(self, call: StubCall[T], stub: Callable[[grpc.aio.Channel], Any] = MarketDataStub) -> T:
        """The answer of the first node that gives one."""
        return await self._ask(self._next_nodes(), call, stub)

    async def read_remembered(
        self,
        call: StubCall[T],
        forgotten: Callable[[T], int],
        stub: Callable[[grpc.aio.Channel], Any] = MarketDataStub,
    ) -> T:
        """The answer of a node that has forgotten nothing of it (0), or else the least."""
        nodes = self._next_nodes()
        best = await self._ask(nodes, call, stub)
        for place in range(1, len(nodes)):
            if not forgotten(best):
                break
            # A node that has started again knows less than the others.
            best = min(best, await self._ask([*nodes[place:], *nodes[:place]], call, stub), key=forgotten)
        return best

    def _next_nodes(self) -> Sequence[str]:
        """All addresses, from the next one on."""
        self._turn = (self._turn + 1) % len(self._addresses)
        return [*self._addresses[self._turn :], *self._addresses[: self._turn]]

    async def _ask(self, nodes: Sequence[str], call: StubCall[T], stub: Callable[[grpc.aio.Channel], Any]) -> T:
        return await read_any(nodes, self._channels, lambda channel: call(stub(channel)), self._timeout_s)
