"""A session belongs to the identity that opened it."""

from contextlib import AsyncExitStack

import grpc
import pytest
from library_nodes import Cluster

from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub, SessionsStub

COMMAND = {"sequence": 1, "command": b'"word"'}


async def statuses(channel, session_id):
    """What a caller gets for each use of a session."""
    sessions, machine = SessionsStub(channel), MachineStub(channel)
    stream = machine.ApplyStream(iter([pb.ApplyRequest(session_id=session_id, **COMMAND)]))
    return {
        "apply": (await machine.Apply(pb.ApplyRequest(session_id=session_id, **COMMAND))).status,
        "stream": (await stream.read()).status,
        "keep alive": (await sessions.KeepAlive(pb.KeepAliveRequest(session_id=session_id))).status,
        "close": (await sessions.Close(pb.CloseSessionRequest(session_id=session_id))).status,
    }


@pytest.fixture
async def channels(certificates, tmp_path):
    """Of tom, eve and ada to a node."""
    ours = certificates / "ours"
    async with Cluster(tmp_path, "a", ours) as cluster, AsyncExitStack() as stack:
        await cluster.start()
        async with cluster.client("tom") as tom:
            await tom.apply("word")
        made = (service_channel(cluster.members["a"], TlsDirectory(ours / name)) for name in ("tom", "eve", "ada"))
        yield [await stack.enter_async_context(channel) for channel in made]


async def test_to_others_a_session_is_unknown(channels):
    tom, eve, ada = channels
    session_id = (await SessionsStub(tom).Open(pb.OpenSessionRequest(client_name="trader eve/x"))).session_id
    (listed,) = (await SessionsStub(ada).List(pb.ListSessionsRequest())).sessions
    assert listed.client_name == "trader tom/trader eve/x"
    unknown, ok = {pb.SESSION_STATUS_UNKNOWN_SESSION}, {pb.SESSION_STATUS_OK}
    found = [set((await statuses(channel, session_id)).values()) for channel in (eve, ada, tom, tom)]
    assert found == [unknown, unknown, ok, unknown]


async def test_an_operator_ends_the_sessions_of_others(channels):
    tom, _, ada = channels
    session_id = (await SessionsStub(tom).Open(pb.OpenSessionRequest())).session_id
    assert (await SessionsStub(ada).Close(pb.CloseSessionRequest(client_name="trader tom"))).closed == 1
    with pytest.raises(grpc.aio.AioRpcError, match="needs the role admin; this is trader tom"):
        await SessionsStub(tom).Close(pb.CloseSessionRequest(client_name="admin ada"))
    assert set((await statuses(tom, session_id)).values()) == {pb.SESSION_STATUS_ENDED_BY_OPERATOR}
