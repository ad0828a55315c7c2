"""Linearizable reads, at the node where they cost the cluster least.

Rules of this file.  Only the caller's timeout ends a call.  If a node is slow, another one is asked as well, and the
first answer counts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Generic, Self, TypeVar

import grpc

from matchengine.errors import NoLeaderError
from matchengine.replication.client.cluster_check import confirm_cluster, notice_upgrade
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.grpc_calls import is_silence, may_retry
from matchengine.replication.client.known_nodes import KnownNodes
from matchengine.replication.client.leader_finder import cancellation_check, no_answer, pause, require_temporary
from matchengine.replication.client.shared_reads import stub_on
from matchengine.replication.client.waiting import waiting

T = TypeVar("T")

#: A call on a stub.
StubCall = Callable[[Any], Awaitable[T]]
#: Makes the stub of a service.
NewStub = Callable[[grpc.aio.Channel], Any]


class ReadsInTurn:
    """Asks the nodes in turn, and stays with the leader, which needs no other node's call to confirm a read.

    Reads that begin together go to one node.  With ``may_be_long``, a read can occupy a node's event loop for seconds,
    so it is not sent to a second node while the first may be executing it.
    """

    def __init__(self, nodes: KnownNodes, timeout_s: float, *, may_be_long: bool = False) -> None:
        self.nodes = nodes
        self.timeout_s = timeout_s
        self.may_be_long = may_be_long
        self._turn = 1
        self._first = ""

    def beginning_at(self, address: str) -> Self:
        """Reads that ask the node at ``address`` first, while it leads; these reads if it is none of the nodes."""
        if address not in (addresses := self.nodes.addresses):
            return self
        reads = type(self)(self.nodes, self.timeout_s, may_be_long=self.may_be_long)
        reads._first, reads._turn = address, addresses.index(address)  # noqa: SLF001 - of this class
        return reads

    def next_nodes(self, first: str = "") -> list[str]:
        """All addresses, in the order for the next read."""
        return self.nodes.in_order(self._turn, self._turn, first or self._first)

    async def ask(self, order: Sequence[str], call: StubCall[T], stub: NewStub, patience_s: float = ATTEMPT_S) -> T:
        """The first answer of the nodes in ``order``, each of which has ``patience_s`` before the next is asked.

        RefusedError if the request is at fault, so that all nodes would refuse it; NoLeaderError after the timeout.
        WrongClusterError if the nodes are not of the client's cluster.
        """
        nodes, channels, turn = self.nodes, self.nodes.channels, self._turn
        read = _Read(self, order, lambda channel: call(stub_on(channel, stub)), patience_s)
        with waiting(nodes.given, channels.cluster):
            address, answer = await read.first_answer()
            is_first = not channels.cluster.has_answered
            while not (channels.cluster.has_answered or await confirm_cluster(address, nodes.given, channels)):
                address, answer = await read.first_answer()
        await notice_upgrade(address, nodes.given, channels)
        # Once for all reads that began together.
        if self._turn == turn and not channels.is_leader(order[0]):
            self._turn, self._first = turn + 1, ""
        nodes.answered(address, getattr(answer, "index", 0))
        if is_first:
            await nodes.members_at(address)  # this node may be the next to fail
        return answer


class _Read(Generic[T]):
    """One read.  It runs in the caller's task, and gets a further task only for each node that is slow."""

    def __init__(
        self,
        reads: ReadsInTurn,
        order: Sequence[str],
        call: Callable[[grpc.aio.Channel], Awaitable[T]],
        patience_s: float,
    ) -> None:
        self._reads = reads
        self._nodes = reads.nodes
        self._call = call
        self._patience_s = patience_s
        self._loop = asyncio.get_running_loop()
        self._deadline_s = self._loop.time() + reads.timeout_s
        self._untried = [*order]
        #: The nodes that have the read and have not answered.
        self._asked: list[str] = []
        #: The nodes whose last attempt has failed.  The timeout may fall into their retry, which is no sign of hanging.
        self._failing = set[str]()
        self._others: list[asyncio.Task[tuple[str, T]]] = []
        #: The last failure that a running node has reported, which says more than that another node is down.
        self._reason = ""
        self._error: grpc.aio.AioRpcError | None = None

    async def first_answer(self) -> tuple[str, T]:
        """The node that has answered first, and its answer."""
        self._limit = asyncio.timeout_at(self._deadline_s)
        try:
            async with self._limit:
                return await self._try_nodes()
        except TimeoutError:
            for task in self._others:
                if task.done():
                    return task.result()
        finally:
            while self._others:
                self._others.pop().cancel()
            silent, self._asked = self._asked, []
        raise await self._unanswered(silent) from self._error

    async def _try_nodes(self) -> tuple[str, T]:
        nodes, check_cancelled = self._nodes, cancellation_check()
        while True:
            address = self._untried.pop(0) if self._untried else await self._begin_round()
            self._asked.append(address)
            timer = self._loop.call_later(self._patience_s, self._ask_another, address)
            try:
                return address, await self._call(nodes.channels.get(address))
            except grpc.aio.AioRpcError as error:
                self._error = error
            finally:
                timer.cancel()
            await self._take_failure(address, self._error)
            check_cancelled()

    async def _take_failure(self, address: str, error: grpc.aio.AioRpcError) -> None:
        nodes = self._nodes
        self._asked.remove(address)
        self._failing.add(address)
        self._reason = self._reason if is_silence(error) else str(error.details())
        # A stranger at an address that was not given counts as a node that is down.
        if address in nodes.given or not may_retry(error):
            await require_temporary(error, [*nodes.given, *nodes.members()], nodes.channels)
        nodes.failed(address)

    async def _begin_round(self) -> str:
        await pause()
        while not self._untried:
            self._untried = [each for each in self._reads.next_nodes() if each not in self._asked]
            if not self._untried:
                await self._nodes.wait_for_another()
        return self._untried.pop(0)

    def _ask_another(self, slow: str) -> None:
        self._failing.discard(slow)
        task = self._loop.create_task(self._try_others(slow))
        task.add_done_callback(self._end_wait)
        self._others.append(task)

    async def _try_others(self, slow: str) -> tuple[str, T]:
        while self._reads.may_be_long and await self._nodes.is_occupied(slow):  # noqa: ASYNC110 - a probe
            await asyncio.sleep(self._patience_s)
        self._nodes.failed(slow)
        return await self._try_nodes()

    def _end_wait(self, task: asyncio.Task[tuple[str, T]]) -> None:
        if not task.cancelled():
            task.exception()  # if the caller's own call has ended as well, nobody else looks at it
            if task in self._others and not self._limit.expired():
                self._limit.reschedule(self._loop.time())

    async def _unanswered(self, silent: Sequence[str]) -> NoLeaderError:
        nodes = self._nodes
        for address in silent:
            nodes.failed(address)
        reasons = [
            f"{address} has not answered in time: it hangs, or the read needs a longer timeout_s"
            for address in silent
            if address not in self._failing
        ]
        if self._error or not reasons:
            reasons.append(self._reason or await no_answer(nodes.given, nodes.channels))
        return NoLeaderError(f"no node could answer within {self._reads.timeout_s:g} s: {'; '.join(reasons)}")
