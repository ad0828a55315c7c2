"""What all clients together can take of a node is bounded, and those who take little are still served."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import grpc
from backend_nodes import Nodes, of_exchange

from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.service import exchange_services, machine_services
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.v1.exchange_pb2 import ReportsRequest
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.v1.machine_pb2 import ApplyRequest
from matchengine.v1.machine_pb2_grpc import MachineStub

BUSY = grpc.StatusCode.RESOURCE_EXHAUSTED
MEBIBYTE = 2**20


@asynccontextmanager
async def clients(count, directory, services, **limits):
    """A leader, and channels to it: without certificates, each is a client."""
    async with Nodes(directory) as nodes, AsyncExitStack() as stack:
        node = await nodes.led(**of_exchange(services), **limits)
        yield node, [await stack.enter_async_context(service_channel(node.config.address)) for _ in range(count)]


async def test_requests_of_all_clients_stay_within_the_memory_of_the_node(tmp_path, monkeypatch):
    """Four clients offer 8 MB, in calls and in streams, to a node that answers nothing."""
    request = ApplyRequest(session_id=1, sequence=1, command=bytes(50_000))
    fates = asyncio.Queue()

    async def keep(_requests, kept, _command, **_):
        fates.put_nowait(kept.ByteSize())
        await asyncio.Event().wait()

    monkeypatch.setattr(SessionRequests, "propose", keep)
    async with clients(5, tmp_path, machine_services, request_memory=1) as (node, (quiet, *loud)):
        stubs = [MachineStub(channel) for channel in loud] * 20
        calls = [call for stub in stubs for call in (stub.Apply(request), stub.ApplyStream(iter([request])))]
        for call in calls:
            call.add_done_callback(lambda _: fates.put_nowait(0))
        kept = sum([await fates.get() for _ in calls])
        assert MEBIBYTE / 2 < kept <= MEBIBYTE
        assert node.request_memory.used == kept
        refused = next(call for call in calls[::2] if call.done())
        assert (await refused.code(), (await refused.details()).partition(":")[0]) == (BUSY, "request memory")
        await ClusterStub(quiet).Status(StatusRequest(state_hash=True))
    assert node.request_memory.used == 0


async def test_one_client_cannot_take_all_subscriptions(tmp_path):
    async with clients(2, tmp_path, exchange_services, client_subscriptions=1) as (_, (loud, quiet)):
        streams = [FeedsStub(channel).Reports(ReportsRequest(account=1)) for channel in (loud, quiet)]
        for stream in streams:
            await stream.read()
        refused = FeedsStub(loud).Reports(ReportsRequest(account=2))
        assert await refused.code() is BUSY
        assert "has 1, the limit for one client (--client-subscriptions" in await refused.details()
