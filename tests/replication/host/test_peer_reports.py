"""From which response a node reads the report of each kind of peer."""

import grpc
import pytest

from matchengine.replication.host.peer_reports import ask_report
from matchengine.replication.raft.recall import CANNOT_TELL, PeerReport
from matchengine.replication.raft.types import Configuration, Position, Server, Suffrage
from matchengine.v1 import cluster_pb2 as pb
from matchengine.v1.cluster_pb2_grpc import ClusterServicer, add_ClusterServicer_to_server
from matchengine.wire.raft_admin_pb2 import StatsResponse
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminServicer, add_RaftAdminServicer_to_server

A = Server("a", "a:1")
B = Server("b", "b:1", Suffrage.NONVOTER)
REPORT = PeerReport(4, Position(3, 9), Configuration((A, B)), has_debt=True, previous=Configuration((A,)))
MEMBERS = [pb.ClusterMember(id="a", address="a:1", is_voter=True), pb.ClusterMember(id="b", address="b:1")]
HISTORY = pb.NodeHistory(last_term=3, last_index=9, members=MEMBERS, previous_members=MEMBERS[:1], has_debt=True)
STATS = {
    "term": "4",
    "last_log_term": "2",
    "last_log_index": "5",
    "last_snapshot_term": "3",
    "last_snapshot_index": "9",
    "latest_configuration": "[{Suffrage:Voter ID:a Address:a:1} {Suffrage:Nonvoter ID:b Address:b:1}]",
    "previous_configuration": "[{Suffrage:Voter ID:a Address:a:1}]",
    "has_debt": "true",
}
#: The status, or its failure; the statistics; and the report.  None is a service that the peer lacks.
PEERS = {
    "ours": (pb.StatusResponse(id="a", term=4, history=HISTORY), STATS | {"term": "1"}, REPORT),
    "ours, stopped": (pb.StatusResponse(id="a", server_role=pb.SERVER_ROLE_SHUTDOWN, history=HISTORY), STATS, None),
    "ours, failing": (grpc.StatusCode.UNAVAILABLE, STATS, None),
    "another node": (pb.StatusResponse(id="z", term=4, history=HISTORY), STATS, None),
    "0.11.0": (pb.StatusResponse(id="a", term=3), STATS, REPORT),
    "0.11.0, without a key": (pb.StatusResponse(id="a"), {"term": "4"}, None),
    "Go": (None, STATS, REPORT),
    "Go, stopped": (None, STATS | {"state": "Shutdown"}, None),
    "Go, without a key": (None, {"term": "4"}, CANNOT_TELL),
    "Go, without raftadmin": (None, None, CANNOT_TELL),
}


class Peer(ClusterServicer, RaftAdminServicer):
    def __init__(self, status, stats):
        self.status = status
        self.stats = stats

    async def Status(self, request, context):
        assert request.history
        if isinstance(self.status, grpc.StatusCode):
            await context.abort(self.status)
        return self.status

    async def Stats(self, request, context):
        return StatsResponse(stats=self.stats)


@pytest.mark.parametrize("kind", PEERS)
async def test_the_report_of_a_peer(kind):
    status, stats, report = PEERS[kind]
    server = grpc.aio.server()
    if status is not None:
        add_ClusterServicer_to_server(Peer(status, stats), server)
    if stats is not None:
        add_RaftAdminServicer_to_server(Peer(status, stats), server)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            assert await ask_report(channel, A) == report
    finally:
        await server.stop(None)
