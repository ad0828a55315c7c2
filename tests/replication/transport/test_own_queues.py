"""The calls that a failover needs wait behind no client's calls, and are refused as all others are."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import grpc
import pytest

from matchengine.replication.transport.cluster_calls import OtherClusters, for_cluster
from matchengine.replication.transport.connection_check import PROBE
from matchengine.replication.transport.grpc_endpoints import make_server, service_channel, services_of
from matchengine.replication.transport.own_queues import add_own_queues
from matchengine.wire import raft_transport_pb2
from waiting import TIMEOUT_S

RAFT = [
    f"/RaftTransport/{each.name}" for each in raft_transport_pb2.DESCRIPTOR.services_by_name["RaftTransport"].methods
]
OF_CLIENTS = "/Clients/Call"
CLUSTER = "0123456789abcdef"
BURST = 100


@asynccontextmanager
async def serving(method, served):
    async def note(_request, _context, name):
        served.append(name)
        return b""

    server = make_server()
    handlers = [OtherClusters("a", SimpleNamespace(cluster_id=CLUSTER, predecessors=()), lambda: False)]
    server.add_generic_rpc_handlers(handlers)
    services = services_of(server, None, handlers)
    for each in (method, OF_CLIENTS):
        _, service, name = each.split("/")
        handler = grpc.unary_unary_rpc_method_handler(partial(note, name=each))
        services.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, {name: handler})])
    add_own_queues(server, handlers)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    address = f"127.0.0.1:{port}"
    try:
        async with service_channel(address) as channel:
            await channel.unary_unary(OF_CLIENTS)(b"")
            yield address, channel
    finally:
        await server.stop(0)


def wait_for_arrival(channel):
    """Block the server's loop until the channel is connected, and its earlier calls have arrived.

    gRPC refuses such long metadata without the loop, and reads the calls of a connection in their order.
    """
    with pytest.raises(grpc.RpcError, match="RESOURCE_EXHAUSTED"):
        channel.unary_unary(OF_CLIENTS)(b"", metadata=[("padding", 100_000 * "x")], timeout=TIMEOUT_S)


@pytest.mark.parametrize("method", [*RAFT, "/matchengine.v1.Cluster/Status", PROBE])
async def test_a_call_overtakes_a_burst_of_clients(method):
    served = []
    async with serving(method, served) as (address, _):
        with grpc.insecure_channel(address) as channel:
            wait_for_arrival(channel)
            calls = [channel.unary_unary(each).future(b"") for each in [*BURST * [OF_CLIENTS], method]]
            wait_for_arrival(channel)
            await asyncio.to_thread(lambda: [call.result() for call in calls])
    assert served.index(method) < BURST // 2


async def test_a_call_for_another_cluster_is_refused():
    served = []
    async with serving(RAFT[0], served) as (_, channel):
        with pytest.raises(grpc.aio.AioRpcError, match=f"belongs to cluster {CLUSTER}"):
            await for_cluster(channel, lambda: 16 * "f").unary_unary(RAFT[0])(b"")
    assert served == [OF_CLIENTS]
