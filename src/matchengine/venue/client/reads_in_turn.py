"""Linearizable reads that spread over all nodes of a cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

import grpc

from matchengine.errors import NoLeaderError, RefusedError
from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.leader_finder import pause, read_any
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.v1.journal_pb2 import JournalStatus, JournalStatusRequest
from matchengine.v1.journal_pb2_grpc import JournalStub

T = TypeVar("T")

#: A call on a stub.
StubCall = Callable[[Any], Awaitable[T]]


async def journal_status(stub: JournalStub) -> JournalStatus:
    """That of a node; an empty one if it has no journal."""
    try:
        status: JournalStatus = await stub.Status(JournalStatusRequest(), timeout=ATTEMPT_S)
    except grpc.aio.AioRpcError as error:
        if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
            raise
        return JournalStatus()
    return status


def still_repairing(timeout_s: float) -> NoLeaderError:
    """The error for a reader who has waited in vain for a node's repair."""
    why = "the nodes that answer have yet to copy a part of the journal from one that does not"
    return NoLeaderError(f"no node could answer within {timeout_s:g} s: {why}; see matchengine cluster status")


class ReadsInTurn:
    """Asks another node first each time.  Errors as :func:`matchengine.replication.client.leader_finder.read_any`."""

    def __init__(self, addresses: Sequence[str], channels: Channels, timeout_s: float) -> None:
        self._addresses = addresses
        self._channels = channels
        self._timeout_s = timeout_s
        self._turn = 0

    def beginning_at(self, address: str) -> ReadsInTurn:
        """Reads whose first one asks the node at ``address`` before the others; these if it is none of the nodes."""
        if address not in self._addresses:
            return self
        reads = ReadsInTurn(self._addresses, self._channels, self._timeout_s)
        reads._turn = self._addresses.index(address) - 1
        return reads

    async def read(self, call: StubCall[T], stub: Callable[[grpc.aio.Channel], Any] = MarketDataStub) -> T:
        """The answer of the first node that gives one."""
        try:
            return await self._ask(self._next_nodes(), call, stub)
        except RefusedError as error:
            cause = error.__cause__
            if isinstance(cause, grpc.aio.AioRpcError) and cause.code() is grpc.StatusCode.UNIMPLEMENTED:
                text = "the node's version is too old for this query, or it is no exchange; upgrade the nodes"
                raise RefusedError(text) from cause
            raise

    async def read_remembered(
        self,
        call: StubCall[T],
        forgotten: Callable[[T], int],
        stub: Callable[[grpc.aio.Channel], Any] = MarketDataStub,
    ) -> T:
        """The answer of a node that has forgotten nothing of it (0), or else the least, once it repairs no more."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + self._timeout_s
        while True:
            nodes = self._next_nodes()
            answers = []
            # Nodes differ in their retention, and one that was caught up by a snapshot lacks a range.
            for turn in ([*nodes[place:], *nodes[:place]] for place in range(len(nodes))):
                answer = await self._ask(turn, call, stub)
                if not forgotten(answer):
                    return answer
                answers.append((answer, turn))
            best, turn = min(answers, key=lambda each: forgotten(each[0]))
            status = await self._ask(turn, journal_status, JournalStub)
            if not status.is_repairing:
                # Its repair may have ended since its answer.
                return min(best, await self._ask(turn, call, stub), key=forgotten) if status.is_on_disk else best
            if clock() >= deadline:
                raise still_repairing(self._timeout_s)
            await pause()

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
