"""The calls of ``Machine.Query``, each of which goes from node to node until one answers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from matchengine.errors import NoLeaderError
from matchengine.replication.client.contracts import PROBE_S
from matchengine.replication.client.reads.node_loop import ReadsInTurn, explain_timeout, unanswered
from matchengine.replication.client.reads.route import ReadRoute
from matchengine.v1.machine_pb2 import QueryRequest, QueryResponse
from matchengine.v1.machine_pb2_grpc import MachineStub


class QueryCalls:
    """A :class:`gathered_queries.QueryTransport` that asks each new ``leader`` first, while that node leads."""

    def __init__(self, reads: ReadsInTurn, leader: Callable[[], str]) -> None:
        self._reads = reads
        self._leader = leader
        self._followed = ""
        #: The routes of the calls in flight, oldest first.
        self._routes: dict[ReadRoute, None] = {}

    async def send(self, request: QueryRequest, timeout_s: float) -> QueryResponse:
        """The first response of a node; raises as :meth:`ReadsInTurn.ask`."""
        # A session without commands learns of a new leader late, while the former one may be taking a long snapshot.
        if self._leader() != self._followed:
            self._followed = self._leader()
            self._reads = self._reads.beginning_at(self._followed)
        reads = self._reads
        order = reads.next_nodes()
        route = ReadRoute(order, reads.next_nodes, timeout_s, asyncio.get_running_loop().time())
        self._routes[route] = None
        try:
            response: QueryResponse = await reads.ask(
                order, lambda stub: stub.Query(request, timeout=timeout_s), MachineStub, PROBE_S, route=route
            )
        finally:
            del self._routes[route]
        return response

    async def timeout_error(self, timeout_s: float) -> NoLeaderError:
        """The error with the reasons of the oldest call, which has seen the most failures."""
        oldest = next(iter(self._routes), None)
        if oldest is None:
            return unanswered(timeout_s, "earlier queries of this client have taken that time")
        return unanswered(timeout_s, await explain_timeout(self._reads.nodes, oldest))
