"""Linearizable reads, at the node where they cost the cluster least."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

import grpc

from matchengine.errors import NoLeaderError, RefusedError
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.leader_finder import pause, read_any
from matchengine.replication.client.shared_reads import stub_on
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.v1.journal_pb2 import JournalStatus, JournalStatusRequest
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client.read_nodes import ReadNodes

T = TypeVar("T")

#: A call on a stub.
StubCall = Callable[[Any], Awaitable[T]]


def lacks_journal(error: Exception) -> bool:
    """Whether a call of the Journal service has met a node of a version without it."""
    return isinstance(error, grpc.aio.AioRpcError) and error.code() is grpc.StatusCode.UNIMPLEMENTED


async def unless_older(call: Awaitable[T]) -> T | None:
    """The answer; None from a node without a journal."""
    try:
        return await call
    except grpc.aio.AioRpcError as error:
        if lacks_journal(error):
            return None
        raise


async def journal_status(stub: JournalStub) -> JournalStatus:
    """That of a node; an empty one if it has no journal."""
    return await unless_older(stub.Status(JournalStatusRequest(), timeout=ATTEMPT_S)) or JournalStatus()


def still_repairing(timeout_s: float) -> NoLeaderError:
    """The error for a reader who has waited in vain for a node's repair."""
    why = "the nodes that answer have yet to copy a part of the journal from one that does not"
    return NoLeaderError(f"no node could answer within {timeout_s:g} s: {why}; see matchengine cluster status")


class ReadsInTurn:
    """Asks the nodes in turn, and stays with the leader, which needs no other node's call to confirm a read.

    Reads that begin together go to one node.  Errors as :func:`matchengine.replication.client.leader_finder.read_any`.
    """

    def __init__(self, nodes: ReadNodes, timeout_s: float) -> None:
        self._nodes = nodes
        self._timeout_s = timeout_s
        self._turn = 1
        self._first = ""

    def beginning_at(self, address: str) -> ReadsInTurn:
        """Reads that ask the node at ``address`` first, while it leads; these reads if it is none of the nodes."""
        if address not in self._nodes.given:
            return self
        reads = ReadsInTurn(self._nodes, self._timeout_s)
        reads._first, reads._turn = address, self._nodes.given.index(address)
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
            await self._nodes.discovered()
            if not set(nodes).issuperset(self._nodes.addresses):
                continue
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
            addresses = self._nodes.addresses
            calls = (call(stub(self._nodes.channels.get(address))) for address in addresses)
            results = dict(zip(addresses, await asyncio.gather(*calls, return_exceptions=True), strict=True))
            if found := {address: each for address, each in results.items() if not isinstance(each, BaseException)}:
                return found
            raise next(each for each in results.values() if isinstance(each, BaseException))

        return await read_any(self._nodes.given, self._nodes.channels, answers, self._timeout_s)

    def _next_nodes(self) -> Sequence[str]:
        """All addresses, in the order for the next read."""
        return sorted(self._nodes.in_order(self._turn, self._turn), key=self._first.__ne__)

    async def _ask(self, order: Sequence[str], call: StubCall[T], stub: Callable[[grpc.aio.Channel], Any]) -> T:
        nodes, turn = self._nodes, self._turn

        def move_on(failed: str = "") -> None:
            if failed:
                nodes.failed(failed)
            if self._turn == turn:  # once for all reads that began together
                self._turn, self._first = turn + 1, ""

        def ask(channel: grpc.aio.Channel) -> Awaitable[T]:
            return call(stub_on(channel, stub))

        answer = await read_any(nodes.given, nodes.channels, ask, self._timeout_s, order=order, on_failure=move_on)
        if not nodes.channels.is_leader(order[0]):
            move_on()
        nodes.answered(getattr(answer, "index", 0))
        return answer
