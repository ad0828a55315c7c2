"""What listens at the address of a node with ``--join`` until it has a cluster: no Raft, only the service Founding."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

import grpc

from matchengine.replication.admission.guard import caller
from matchengine.replication.admission.handlers import CallContext
from matchengine.replication.auth.identity import AccessRole
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.host import open_tls
from matchengine.replication.transport.grpc_endpoints import add_port, make_server
from matchengine.util.bind_errors import bind_failure
from matchengine.util.monitoring_port import MonitoringPort
from matchengine.v1 import founding_pb2 as pb
from matchengine.v1.founding_pb2_grpc import FoundingServicer, add_FoundingServicer_to_server

_WAITS: Final = "the node has no data, and waits for a cluster to join"
#: For the answer to Found.
_GRACE_S: Final = 1.0


class _Founding(FoundingServicer):
    def __init__(self, join: Sequence[str], *, has_tls: bool) -> None:
        self._join, self._has_tls = join, has_tls
        self.must_found = asyncio.Event()

    async def Waiting(self, request: pb.WaitingRequest, context: CallContext) -> pb.WaitingResponse:
        await self._authorize(context)
        return pb.WaitingResponse(join=self._join)

    async def Found(self, request: pb.FoundRequest, context: CallContext) -> pb.FoundResponse:
        await self._authorize(context)
        self.must_found.set()
        return pb.FoundResponse()

    async def _authorize(self, context: CallContext) -> None:
        found = caller(context)
        if self._has_tls and not (found and found.role.includes(AccessRole.ADMIN)):
            text = f"founding a cluster needs the role admin; this is {found or 'nobody of this cluster'}"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, text)


class _OtherServices(grpc.GenericRpcHandler):
    """Fails like a node that is down.  UNIMPLEMENTED would count as a granted pre-vote, and end a client's retries."""

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        return grpc.stream_stream_rpc_method_handler(self._refuse)

    async def _refuse(self, requests: Any, context: CallContext) -> None:
        await context.abort(grpc.StatusCode.UNAVAILABLE, _WAITS)


async def _why_not_ready() -> str:
    return _WAITS


@contextlib.asynccontextmanager
async def serving_founding(config: NodeConfig, join: Sequence[str]) -> AsyncIterator[asyncio.Event]:
    """Listen while the block runs; the event is set when the node has to found a cluster.  OSError for a port."""
    tls, server = open_tls(config), make_server()
    founding = _Founding(join, has_tls=tls is not None)
    add_FoundingServicer_to_server(founding, server)
    server.add_generic_rpc_handlers((_OtherServices(),))
    try:
        add_port(server, config.listen_address, tls)
    except RuntimeError as error:
        raise OSError(bind_failure("listen" if config.listen else "address", config.listen_address)) from error
    probes = MonitoringPort("metrics", config.metrics, _why_not_ready)
    try:
        await asyncio.shield(server.start())
        if config.metrics:
            await probes.start()
        yield founding.must_found
    finally:
        await probes.stop()
        await server.stop(_GRACE_S)
