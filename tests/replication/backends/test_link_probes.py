"""Every member keeps its connections to the others open, so that a failover makes no new one."""

import grpc
import pytest
from backend_nodes import leads
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine.replication.host import link_probes
from matchengine.replication.raft.types import Server
from matchengine.replication.server.cluster import PeerService
from matchengine.replication.transport import grpc_endpoints
from matchengine.v1.cluster_pb2 import ReadClockResponse
from matchengine.v1.cluster_pb2_grpc import PeerServicer


@pytest.fixture(autouse=True)
def frequent_probes(monkeypatch):
    monkeypatch.setattr(link_probes, "_INTERVAL_S", 0.1)
    monkeypatch.setattr(link_probes, "_UNUSED_ROUNDS", 1000)


async def measured_cluster(nodes, names):
    first = await nodes.led(names[0])
    members = [first, *[await nodes.join(first, name) for name in names[1:]]]
    await until(lambda: all(len(node.group.round_trips_s) == len(names) - 1 for node in members))
    return members


def link(node, other):
    return node.group.links.to(Server(other.config.id, other.config.address))


async def test_a_new_leader_makes_no_connection_to_its_follower(nodes, monkeypatch):
    a, b, c = await measured_cluster(nodes, "abc")
    await until(lambda: link(b, c).bulk.get_state() is grpc.ChannelConnectivity.READY)
    dialed = []
    connect = grpc_endpoints._new_channel
    monkeypatch.setattr(grpc_endpoints, "_new_channel", lambda to, *more: dialed.append(to) or connect(to, *more))
    channels = (link(b, c).urgent.newest, link(b, c).bulk.newest)
    await a.transfer_leadership("b")
    await leads(b)
    outcome = await b.propose(b"after")
    assert await c.read_index() >= outcome.index
    assert not dialed
    assert (link(b, c).urgent.newest, link(b, c).bulk.newest) == channels


@on_each_backend
@pytest.mark.ci
async def test_a_member_that_stops_has_no_round_trip(nodes, engine):
    a, _, c = await measured_cluster(nodes, "abc")
    await c.stop()
    await until(lambda: list(a.group.round_trips_s) == ["b"])


async def test_a_member_that_refuses_the_probe_has_a_round_trip(nodes, monkeypatch):
    """As HashiCorp's own nodes do."""
    monkeypatch.setattr(PeerService, "ReadClock", PeerServicer.ReadClock)
    a, _ = await measured_cluster(nodes, "ab")
    assert a.group.round_trips_s["b"] > 0


async def test_another_node_at_a_members_address_makes_a_follower_look_the_name_up_again(nodes, monkeypatch):
    tell = PeerService.ReadClock
    strangers = set()

    async def tell_as_stranger(self, request, context):
        if self._node.config.id in strangers:
            return ReadClockResponse(id="x")
        return await tell(self, request, context)

    monkeypatch.setattr(PeerService, "ReadClock", tell_as_stranger)
    a, b = await measured_cluster(nodes, "ab")
    before = link(b, a).urgent.newest
    strangers.add("a")
    await until(lambda: not b.group.round_trips_s and link(b, a).urgent.newest is not before)
