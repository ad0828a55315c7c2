"""Linearizable reads that spread over all nodes of a cluster."""

from __future__ import annotations

import asyncio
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
            # Nodes differ in their retention, and one that was caught up by a snapshot lacks a range.
            best = min(best, await self._ask([*nodes[place:], *nodes[:place]], call, stub), key=forgotten)
        return best

    async def read_each(self, call: StubCall[T], stub: Callable[[grpc.aio.Channel], Any]) -> dict[str, T]:
        """The answers of all nodes that give one at once, by address; it waits only if there is none."""

        async def answers(_channel: grpc.aio.Channel) -> dict[str, T]:
            calls = (call(stub(self._channels.get(address))) for address in self._addresses)
            results = dict(zip(self._addresses, await asyncio.gather(*calls, return_exceptions=True), strict=True))
            if found := {address: each for address, each in results.items() if not isinstance(each, BaseException)}:
                return found
            raise next(each for each in results.values() if isinstance(each, BaseException))

        return await read_any(self._addresses, self._channels, answers, self._timeout_s)

    def _next_nodes(self) -> Sequence[str]:
        """All addresses, from the next one on."""
        self._turn = (self._turn + 1) % len(self._addresses)
        return [*self._addresses[self._turn :], *self._addresses[: self._turn]]

    async def _ask(self, nodes: Sequence[str], call: StubCall[T], stub: Callable[[grpc.aio.Channel], Any]) -> T:
        return await read_any(nodes, self._channels, lambda channel: call(stub(channel)), self._timeout_s)
