"""The operator of a chaos run waits for a busy node, and says why the members could not be settled."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest

from matchengine.errors import ClusterError
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.tools.chaos.nodes import ChaosCluster
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.v1.cluster_pb2_grpc import ClusterServicer, add_ClusterServicer_to_server
from matchengine.v1.journal_pb2 import JournalStatus
from matchengine.v1.journal_pb2_grpc import JournalServicer, add_JournalServicer_to_server
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminServicer, add_RaftAdminServicer_to_server

NODE_ID = "n1-1"


class BusyLeader(ClusterServicer, RaftAdminServicer):
    """Answers only calls that allow more time than a client's attempt, without taking that time."""

    def __init__(self):
        self.refusals = []
        self.members = [GetConfigurationResponse.Server(id=NODE_ID)]
        self.has_refused_all = asyncio.Event()

    async def Status(self, request, context):
        await require_patience(context)
        return StatusResponse(id=NODE_ID, role="leader", last_index=7, applied_index=7)

    async def GetConfiguration(self, request, context):
        await require_patience(context)
        return GetConfigurationResponse(servers=self.members)

    async def AddVoter(self, request, context):
        if not self.refusals:
            self.has_refused_all.set()
            await asyncio.Event().wait()
        await context.abort(grpc.StatusCode.UNAVAILABLE, self.refusals.pop(0))


class BusyJournal(JournalServicer):
    async def Status(self, request, context):
        await require_patience(context)
        return JournalStatus()


async def require_patience(context):
    if context.time_remaining() < 2 * ATTEMPT_S:
        await context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, "busy")


@pytest.fixture
def leader():
    return BusyLeader()


@pytest.fixture
async def cluster(leader):
    server = grpc.aio.server()
    add_ClusterServicer_to_server(leader, server)
    add_RaftAdminServicer_to_server(leader, server)
    add_JournalServicer_to_server(BusyJournal(), server)
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    process = SimpleNamespace(id=NODE_ID, last_words=lambda: "the end of its log")
    cluster = ChaosCluster([SimpleNamespace(node_id=NODE_ID, address=address, is_voter=True, process=process)], "")
    yield cluster
    await cluster.channels.close()
    await server.stop(None)


async def test_a_busy_node_does_not_count_as_silent(cluster):
    (place,) = cluster.places
    assert await cluster.voters() == [place]
    assert await cluster.last_index() == 7
    assert await cluster.has_applied(place, 7)
    assert await cluster.has_whole_journal(place)
    await cluster.settle(60)


async def test_members_that_stay_wrong_are_reported_with_the_last_failure(cluster, leader, monkeypatch):
    leader.members, leader.refusals = [], ["no quorum", "shutting down"]
    limit = asyncio.timeout(None)
    timeout = asyncio.timeout
    monkeypatch.setattr(asyncio, "timeout", lambda seconds: limit if seconds == 90 else timeout(seconds))
    settling = asyncio.create_task(cluster.settle(90))
    await leader.has_refused_all.wait()
    limit.reschedule(0)
    with pytest.raises(ClusterError) as raised:
        await settling
    assert str(raised.value).splitlines() == [
        "timed out after 90 s waiting until all nodes are members (last failure: UNAVAILABLE: shutting down)",
        f"--- {NODE_ID} ---",
        "the end of its log",
    ]
