"""Clients and gateways refuse nodes that are too old at once, and pass over such a node while they have another."""

import asyncio
import contextlib

import grpc
import pytest
from running_gateway import another_gateway

from async_waiting import until
from matchengine import Client, ClusterIdentity, ExchangeClient, ExchangeReader, NodeTooOldError, WrongClusterError
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.probes import serving_probes
from matchengine.replication.client.admin import at_leader
from matchengine.replication.client.nodes.version_window import require_supported
from matchengine.replication.contracts.levels import MIN_LIBRARY_LEVEL
from matchengine.replication.server.cluster import ClusterService
from matchengine.v1 import cluster_pb2 as pb
from matchengine.v1.cluster_pb2_grpc import ClusterServicer, add_ClusterServicer_to_server
from matchengine.v1.exchange_pb2 import TradesResponse
from matchengine.v1.exchange_pb2_grpc import FeedsServicer, add_FeedsServicer_to_server

#: Longer than a test may take, so none passes by waiting for the timeout.
NEVER_S = 3600
LEADER = pb.SERVER_ROLE_LEADER


class OldNode(ClusterServicer, FeedsServicer):
    """It has a status and feeds, and no shared reads.  It leads unless it has a ``leader``."""

    def __init__(self, leader):
        self.status = pb.StatusResponse(
            server_role=pb.SERVER_ROLE_FOLLOWER if leader else LEADER,
            newest_levels={"library": MIN_LIBRARY_LEVEL - 1},
            cluster_id=leader.cluster_id if leader else "a" * 16,
            leader_id="a",
            leader_address=leader.config.address if leader else "",
        )

    async def Status(self, _request, _context):
        return self.status

    async def Trades(self, _request, context):
        await context.write(TradesResponse(sequence=99))
        await asyncio.Event().wait()


@contextlib.asynccontextmanager
async def old_node(leader=None):
    """Yields its address."""
    node, server = OldNode(leader), grpc.aio.server()
    add_ClusterServicer_to_server(node, server)
    add_FeedsServicer_to_server(node, server)
    node.status.address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    try:
        yield node.status.address
    finally:
        await server.stop(None)


def refusal_of(address):
    return pytest.raises(NodeTooOldError, match=f"{address} is too old.* stop all nodes, and start this version")


@pytest.mark.parametrize(
    ("status", "is_refused"),
    [
        pytest.param({"role": "leader"}, True, id="0.1.0"),
        pytest.param({"server_role": LEADER, "newest_levels": {"library": 8, "machine": 99}}, True, id="0.10.0"),
        pytest.param({"server_role": LEADER, "newest_levels": {"library": 9}}, False, id="a user's machine"),
        pytest.param({"server_role": LEADER, "newest_levels": {"library": 9}, "active_levels": {}}, False, id="at 0.0"),
        pytest.param({"server_role": LEADER}, False, id="without sessions"),
    ],
)
def test_a_node_is_judged_by_the_newest_library_level_of_its_program(status, is_refused):
    with pytest.raises(NodeTooOldError, match="stop all nodes") if is_refused else contextlib.nullcontext():
        require_supported("a:1", pb.StatusResponse(**status))


@pytest.mark.parametrize("kind", [Client, ExchangeClient])
async def test_no_session_is_opened_at_an_old_leader(kind):
    async with old_node() as address:
        with refusal_of(address):
            await kind([*free_addresses(1), address], timeout_s=NEVER_S).__aenter__()


def report_low_level(monkeypatch, while_):
    """The nodes report an active level below the minimum as long as ``while_()``."""
    real_status = ClusterService.Status

    async def status(service, request, context):
        response = await real_status(service, request, context)
        if while_():
            response.active_levels.library = MIN_LIBRARY_LEVEL - 1
        return response

    monkeypatch.setattr(ClusterService, "Status", status)


async def test_a_cluster_that_was_never_raised_keeps_no_session_until_it_is(memory_cluster, monkeypatch):
    is_raised = False
    report_low_level(monkeypatch, lambda: not is_raised)
    async with memory_cluster(2) as cluster:
        client = Client(cluster.nodes[1].address, timeout_s=NEVER_S)
        for call in (client.open, lambda: client.apply(b"x")):
            with pytest.raises(NodeTooOldError, match=r"library level 8.* `matchengine cluster upgrade`"):
                await call()
        assert (len(cluster.machine), cluster.recorder.commands) == (0, [])
        is_raised = True
        async with client:
            assert await client.apply(b"x") == b"did x"


async def test_a_leader_that_reaches_the_minimum_before_its_first_session_is_used(memory_cluster, monkeypatch):
    report_low_level(monkeypatch, lambda: len(cluster.machine) == 0)
    async with memory_cluster(1) as cluster, Client(cluster.nodes[0].address) as client:
        assert await client.apply(b"x") == b"did x"


@pytest.mark.parametrize(
    "call",
    [
        pytest.param(lambda reader: reader.depth("ACME"), id="read"),
        pytest.param(lambda reader: reader.past_trades("ACME"), id="query"),
        pytest.param(lambda reader: anext(reader.trade_batches("ACME")), id="a feed that it has"),
        pytest.param(lambda reader: anext(reader.drop_copy()), id="a feed that it lacks"),
    ],
)
async def test_every_read_and_feed_is_refused_if_all_nodes_that_answer_are_old(call):
    async with old_node() as address, ExchangeReader([address, *free_addresses(1)], timeout_s=NEVER_S) as reader:
        for _ in range(2):
            with refusal_of(address):
                await call(reader)


async def test_an_old_node_of_another_cluster_is_called_a_stranger():
    cluster = ClusterIdentity("b" * 16)
    async with old_node() as address, ExchangeReader(address, timeout_s=NEVER_S, cluster=cluster) as reader:
        with pytest.raises(WrongClusterError):
            await reader.depth("ACME")


async def test_an_operator_still_reaches_an_old_leader():
    async with old_node() as address:
        status = await at_leader(address, "", lambda admin, leader: admin.status(leader))
    assert status.address == address


async def test_a_fix_gateway_ends_with_the_reason():
    async with old_node() as address:
        with refusal_of(address):
            await FixGateway(GatewayConfig(*free_addresses(1), "EXCHANGE", {}, address)).run()


async def test_a_web_gateway_gives_the_reason_in_its_log_and_its_responses(tmp_path, caplog):
    async with old_node() as address, another_gateway(tmp_path, address) as trader:
        await until(lambda: f"{address} is too old" in caplog.text)
        response = await trader.ask("depth")
    assert response["code"] == -1001
    assert f"{address} is too old" in str(response)


async def test_a_gateway_before_old_nodes_is_not_ready(tmp_path):
    (probes,) = free_addresses(1)
    async with (
        old_node() as address,
        another_gateway(tmp_path, address) as trader,
        serving_probes(probes, trader.gateway.why_not_ready),
    ):
        reader, writer = await asyncio.open_connection(*probes.split(":"))
        with contextlib.closing(writer):
            writer.write(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            response = (await reader.read()).decode()
    assert response.startswith("HTTP/1.1 503")
    assert f"{address} is too old" in response
