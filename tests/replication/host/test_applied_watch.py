"""A node compares its history with its leader's, also over a connection that is only just coming back."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import grpc
import pytest

from async_waiting import until
from matchengine.cluster.processes import free_addresses
from matchengine.replication.contracts.storage import AppliedEntry
from matchengine.replication.host.applied_watch import AppliedWatch
from matchengine.replication.raft.types import Server
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.transport.peer_links import PeerLinks
from matchengine.v1 import cluster_pb2 as pb
from matchengine.v1.cluster_pb2_grpc import ClusterServicer, add_ClusterServicer_to_server


class Leader(ClusterServicer):
    """Its term 3 began at entry 9, which the node has applied with term 2."""

    def __init__(self, cluster_id):
        self.cluster_id = cluster_id

    async def Status(self, request, context):
        return pb.StatusResponse(id="a", cluster_id=self.cluster_id, applied_outline=[pb.AppliedEntry(term=3, index=9)])


@asynccontextmanager
async def back_after_an_outage(tmp_path, cluster_id):
    """The node's watch, its leader, and the messages with which it halts.  Its channel still waits to reconnect."""
    leader, links, halts = Server("a", *free_addresses(1)), PeerLinks(), []
    channel = links.to(leader).urgent
    await until(lambda: channel.get_state(try_to_connect=True) is grpc.ChannelConnectivity.TRANSIENT_FAILURE)
    server = grpc.aio.server()
    add_ClusterServicer_to_server(Leader(cluster_id), server)
    server.add_insecure_port(leader.address)
    await server.start()
    backend = SimpleNamespace(
        applied_terms=AppliedTerms([AppliedEntry(2, 30)]), data_dir=SimpleNamespace(path=tmp_path)
    )
    node = SimpleNamespace(
        config=SimpleNamespace(id="c"), backend=backend, links=links, cluster_id="own", leader_id="a"
    )
    try:
        yield AppliedWatch(node, halts.append), leader, halts
    finally:
        await links.close()
        await server.stop(None)


async def test_a_new_leader_is_compared(tmp_path):
    async with back_after_an_outage(tmp_path, "own") as (watch, leader, halts):
        watch.leader_found(leader)
        assert "leader a has entry 9 with term 3" in (await until(lambda: halts, timeout_s=10))[0]


@pytest.mark.parametrize(("cluster_id", "is_installed"), [("own", False), ("a stranger with the same id", True)])
async def test_a_snapshot_waits_for_the_comparison_with_the_own_cluster(tmp_path, cluster_id, is_installed):
    async with back_after_an_outage(tmp_path, cluster_id) as (watch, leader, halts):
        installing = asyncio.Event()
        watch.vet_leader(leader, installing.set)
        await until(lambda: halts or installing.is_set())
        assert (installing.is_set(), bool(halts)) == (is_installed, not is_installed)
