"""Gives the methods that a failover needs their own queues in gRPC, so that their calls wait behind no others.

``grpc.aio`` takes one call from each queue in about five turns of the event loop.  All generic handlers share one
queue, and each registered method has its own.  Every further queue makes all calls a little slower.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

import grpc

from matchengine.replication.admission.handlers import CallContext, CallDetails, coroutine_of, with_behaviour
from matchengine.replication.transport.connection_check import PROBE

_RAFT: Final = (
    "RequestPreVote",
    "RequestVote",
    "TimeoutNow",
    "AppendEntries",
    "AppendEntriesPipeline",
    "InstallSnapshot",
)
_METHODS: Final = (
    *(f"/RaftTransport/{name}" for name in _RAFT),
    # With these, a client finds the leader and continues its session.
    "/matchengine.v1.Cluster/Status",
    "/matchengine.v1.Machine/ApplyStream",
    "/matchengine.v1.OrderEntry/Stream",
    # Clients probe a node because it is slow, so probes must not make other calls wait.
    PROBE,
)


def add_own_queues(server: grpc.aio.Server, services: Sequence[grpc.GenericRpcHandler]) -> None:
    """Call this when the server has all its ``services``, because a method's least role depends on the others."""

    def handler_of(details: CallDetails) -> Any:
        return next(filter(None, (each.service(details) for each in services)), None)

    async def serve(method: str, request: Any, context: CallContext) -> Any:
        # gRPC asks no generic handler about a registered method, although an earlier one may want to refuse the call.
        handler = handler_of(CallDetails(method, context.invocation_metadata()))
        return await coroutine_of(handler)(request, context)

    for method in _METHODS:
        if handler := handler_of(CallDetails(method)):
            _, service, name = method.split("/")
            server.add_registered_method_handlers(service, {name: with_behaviour(handler, partial(serve, method))})
