"""Real nodes on either backend: ports come before files, and nodes of one cluster do not serve those of another."""

import json
import socket

import grpc
import pytest
from backend_nodes import Journal
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.replication.contracts.failures import CLUSTER_KEY
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

pytestmark = on_each_backend


def program():
    return SessionMachine(Journal())


async def kept_identity(node):
    """The identity, as soon as the node's directory has it."""
    return await until(lambda: json.loads((node.config.data_dir / "node.json").read_text()).get("cluster_id"))


@pytest.mark.parametrize("field", ["address", "order_entry", "metrics"])
async def test_a_node_with_a_port_in_use_writes_nothing(nodes, engine, field):
    (address,) = free_addresses(1)
    taken = socket.create_server(("127.0.0.1", int(address.rpartition(":")[2])))
    with taken, pytest.raises(OSError, match=f"{field}: cannot bind {address}: the port is in use"):
        await nodes.start(bootstrap=True, **{field: address})
    assert not (nodes.directory / "a").exists()


@pytest.mark.ci
async def test_a_cluster_gets_its_identity_by_an_upgrade_and_a_new_member_learns_it(nodes, engine, earlier_release):
    with earlier_release(3) as settings:
        old = await nodes.led(machine=program(), **settings)
        await old.barrier()
    assert old.cluster_id == ""
    await old.stop()
    first = await nodes.led(machine=program(), address=old.config.address)
    second = await nodes.join(first, "b", machine=program())
    assert await kept_identity(second) == await kept_identity(first) == first.cluster_id


async def test_a_node_of_another_cluster_is_not_added(nodes, engine):
    own, other = await nodes.led(machine=program()), await nodes.led("b", machine=program())
    words = f"another cluster, {await kept_identity(other)}, not to cluster {await kept_identity(own)}"
    with pytest.raises(RefusedError, match=words):
        await own.change_membership(ChangeMembership(ChangeKind.ADD_NONVOTER, "b", other.config.address))


@pytest.mark.ci
async def test_a_node_that_starts_again_refuses_other_clusters_before_it_has_a_leader(nodes, engine):
    first = await nodes.led(machine=program())
    second = await nodes.join(first, "b", machine=program())
    own = await kept_identity(second)
    await nodes.stop()
    alone = await nodes.start("b", machine=program(), address=second.config.address)
    assert (alone.machine.cluster_id, alone.cluster_id) == ("", own)
    request = pb.AppendEntriesRequest(rpc_header=pb.RPCHeader(protocol_version=3, id=b"x", addr=b"x:1"), term=99)
    async with service_channel(alone.config.address) as channel:
        with pytest.raises(grpc.aio.AioRpcError, match=f"node b belongs to cluster {own}, not to 0123"):
            await RaftTransportStub(channel).AppendEntries(request, metadata=((CLUSTER_KEY, "0123"),))
    assert (await alone.status()).term < 99


@pytest.mark.ci
async def test_a_foreign_node_at_the_address_of_a_member_gets_no_entries(nodes, engine, caplog, capfd):
    own, other = await nodes.led(machine=program()), await nodes.led("b", machine=program())
    refusal = f"belongs to cluster {await kept_identity(other)}, not to {await kept_identity(own)}"
    # As if it had had other members.  A lone founder would stop, because the caller lists it.
    other.group.backend.data_dir.keep_lone_founder(is_lone=False)
    await other.stop()
    await own.change_membership(ChangeMembership(ChangeKind.ADD_NONVOTER, "b", other.config.address))
    other = await nodes.led("b", machine=program(), address=other.config.address)
    logs = []
    await until(lambda: logs.append(capfd.readouterr().err) or refusal in caplog.text + "".join(logs))
    assert [server.id for server in (await other.status()).configuration.servers] == ["b"]
