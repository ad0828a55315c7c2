"""Operations of administrators, whose nodes are only what they answer."""

import grpc

from matchengine.replication.client.admin import Admin, operations
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.wire import raft_admin_pb2 as pb


async def test_an_outcome_counts_although_the_node_stops_before_it_can_forget_it(monkeypatch):
    class Stub:
        def __init__(self, _channel):
            pass

        async def RemoveServer(self, _request, **_):
            return pb.Future(operation_token="1")

        async def Await(self, _operation, **_):
            return pb.AwaitResponse(index=12)

        async def Forget(self, _operation, **_):
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata())

    monkeypatch.setattr(operations, "RaftAdminStub", Stub)
    channels = Channels()
    try:
        assert await Admin(channels).remove_server("127.0.0.1:1", "b") == 12
    finally:
        await channels.close()
