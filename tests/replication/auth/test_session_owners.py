"""A session belongs to the identity that opened it."""

from __future__ import annotations

import asyncio

import grpc
import pytest
from library_nodes import TIMEOUT_S, Words

from matchengine import MachineClient, Node, NodeConfig
from matchengine.cluster.processes import free_addresses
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
def ask(certificates, tmp_path):
    """Runs ``ask(channels)`` beside a node, with a channel for each client."""

    def run(function, *names):
        async def main():
            (address,) = free_addresses(1)
            async with Node(
                NodeConfig("a", address, tmp_path / "a", bootstrap=True, tls=certificates / "ours" / "a"), Words()
            ):
                async with MachineClient(
                    Words, [address], tls=certificates / "ours" / "tom", timeout_s=TIMEOUT_S
                ) as tom:
                    await tom.apply("word")
                channels = [service_channel(address, TlsDirectory(certificates / "ours" / name)) for name in names]
                try:
                    return await function(*channels)
                finally:
                    for channel in channels:
                        await channel.close()

        return asyncio.run(main())

    return run


def test_to_others_a_session_is_unknown(ask):
    async def use(tom, eve, ada):
        session_id = (await SessionsStub(tom).Open(pb.OpenSessionRequest(client_name="trader eve/x"))).session_id
        (listed,) = (await SessionsStub(ada).List(pb.ListSessionsRequest())).sessions
        assert listed.client_name == "trader tom/trader eve/x"
        return [await statuses(channel, session_id) for channel in (eve, ada, tom, tom)]

    eve, ada, tom, later = ask(use, "tom", "eve", "ada")
    assert set(eve.values()) == set(ada.values()) == set(later.values()) == {pb.SESSION_STATUS_UNKNOWN_SESSION}
    assert set(tom.values()) == {pb.SESSION_STATUS_OK}


def test_an_operator_ends_the_sessions_of_others(ask):
    async def use(tom, ada):
        session_id = (await SessionsStub(tom).Open(pb.OpenSessionRequest())).session_id
        closed = await SessionsStub(ada).Close(pb.CloseSessionRequest(client_name="trader tom"))
        with pytest.raises(grpc.aio.AioRpcError, match="needs the role admin; this is trader tom"):
            await SessionsStub(tom).Close(pb.CloseSessionRequest(client_name="admin ada"))
        return closed.closed, await statuses(tom, session_id)

    closed, tom = ask(use, "tom", "ada")
    assert (closed, set(tom.values())) == (1, {pb.SESSION_STATUS_ENDED_BY_OPERATOR})
