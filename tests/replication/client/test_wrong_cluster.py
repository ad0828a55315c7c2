"""A client keeps to one cluster, whichever answers at its addresses later."""

import contextlib
import logging
from unittest.mock import AsyncMock

import pytest
from backend_nodes import of_exchange

from matchengine import BUY, ClusterIdentity, ExchangeClient, ExchangeReader, NoLeaderError, WrongClusterError
from matchengine.cli.loop import run
from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.replication.client.nodes import cluster_check, waiting
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.host import host
from matchengine.replication.raft.types import Server
from matchengine.replication.transport.cluster_calls import OtherClusters
from matchengine.v1.cluster_pb2 import SERVER_ROLE_LEADER, StatusResponse


@pytest.fixture
def found(nodes, monkeypatch):
    """``await found()`` is the only node of a new exchange with ACME."""
    monkeypatch.setattr(host, "_FAREWELL_S", 0)

    async def start(address=None):
        node = await nodes.led(f"n{len(nodes.running)}", address=address, **of_exchange())
        async with ExchangeClient(node.config.address) as client:
            await client.add_instrument("ACME", "1", "1")
        return node

    return start


async def bids(node):
    async with ExchangeReader(node.config.address) as reader:
        return [level.price for level in (await reader.depth("ACME")).bids]


@pytest.mark.ci
async def test_orders_reads_and_feeds_end_when_the_cluster_is_replaced(found):
    old = await found()
    at = old.config.address
    async with ExchangeClient(at) as client, ExchangeReader(at) as reader, ExchangeReader(at) as follower:
        await client.new_order("ACME", BUY, "1", "10", cl_ord_id=1)
        await reader.depth("ACME")
        reports = follower.reports(after=0)
        await anext(reports)
        await old.stop()
        new = await found(at)
        for call in (client.new_order("ACME", BUY, "1", "11", cl_ord_id=2), reader.depth("ACME"), anext(reports)):
            with pytest.raises(WrongClusterError, match=f"{at} answers for .*, not for cluster") as raised:
                await call
            assert (raised.value.expected, raised.value.found) == (old.cluster_id, new.cluster_id)
    assert await bids(new) == []


async def test_a_read_for_a_given_cluster_is_not_served_by_a_node_that_ignores_the_identity(found, monkeypatch):
    monkeypatch.setattr(OtherClusters, "service", lambda *_: None)
    node = await found()
    async with ExchangeReader(node.config.address, cluster=ClusterIdentity("a" * 16)) as reader:
        with pytest.raises(WrongClusterError, match=f"cluster {node.cluster_id}, not for cluster aaaa"):
            await reader.executions(first=5)


async def test_addresses_of_two_clusters_are_refused_before_anything_is_used(found):
    nodes = [await found(), await found()]
    both = [node.config.address for node in nodes]
    clusters = {node.config.address: node.cluster_id for node in nodes}
    async with ExchangeReader(both) as reader:
        opening = ExchangeClient(both).__aenter__()
        for call in (opening, reader.depth("ACME"), reader.depth("NONE"), anext(reader.reports(after=0))):
            with pytest.raises(WrongClusterError) as raised:
                await call
            error = raised.value
            assert error.found == clusters[error.address]
            assert {error.expected, error.found} == set(clusters.values())
    assert [len(node.machine) for node in nodes] == [0, 0], "no session stays open"


async def test_a_foreign_address_is_passed_over_while_the_own_cluster_answers(found):
    other, own = await found(), await found()
    both, cluster = [other.config.address, own.config.address], ClusterIdentity(own.cluster_id)
    async with ExchangeClient(both, cluster=cluster) as client, ExchangeReader(both, cluster=cluster) as reader:
        await client.new_order("ACME", BUY, "1", "10", cl_ord_id=1)
        for _ in both:
            assert len((await reader.depth("ACME")).bids) == 1
            async with contextlib.aclosing(reader.reports(after=0)) as reports:
                assert (await anext(reports)).cl_ord_id == 1
    assert (await bids(own), await bids(other)) == (["10"], [])


@pytest.mark.parametrize(
    ("nodes", "successor"),
    [
        ("b", "b"),
        ("bb-", "b"),
        ("bbc", "b"),
        ("b-", ""),
        ("b--", ""),
        ("bc-", ""),
        ("bba", ""),
        ("---", ""),
        ("..b", ""),
    ],
)
async def test_a_replacement_answers_at_most_addresses_and_the_own_cluster_at_none(monkeypatch, nodes, successor):
    """The client's cluster is a.  A node is down (-), has no identity (.), or answers for a cluster."""

    async def try_status(_channels, address, *_):
        node = nodes[int(address)]
        return None if node == "-" else StatusResponse(cluster_id=node.strip(".") * 16)

    monkeypatch.setattr(Channels, "try_status", try_status)
    channels = Channels(cluster=ClusterIdentity("a" * 16))
    assert await cluster_check.replacement_of([*map(str, range(len(nodes)))], channels) == successor * 16


async def test_a_later_client_keeps_to_the_cluster_that_an_earlier_one_has_met(found):
    first, second, cluster = await found(), await found(), ClusterIdentity()
    async with ExchangeClient(first.config.address, cluster=cluster):
        assert cluster.id == first.cluster_id
    with pytest.raises(WrongClusterError):
        await ExchangeClient(second.config.address, cluster=cluster).__aenter__()


async def test_a_busy_cluster_without_an_identity_does_not_lose_its_clients_to_one_with(monkeypatch):
    statuses = {
        "own": StatusResponse(server_role=SERVER_ROLE_LEADER, last_index=8, applied_index=7),
        "other": StatusResponse(server_role=SERVER_ROLE_LEADER, cluster_id="b" * 16),
    }
    monkeypatch.setattr(Channels, "try_status", AsyncMock(side_effect=lambda address, *_: statuses[address]))
    kept = ClusterIdentity()
    for addresses in (["own", "other"], ["other", "own"]):
        for cluster in (ClusterIdentity(), kept):
            await cluster_check.learn_cluster(addresses, Channels(cluster=cluster))
            assert (cluster.id, cluster.has_answered) == ("", True)


async def test_a_refused_read_costs_a_cluster_without_an_identity_no_further_calls(found, monkeypatch):
    node = await found()
    async with ExchangeReader(node.config.address) as reader:
        await reader.depth("ACME")
        reader.cluster.id = ""
        monkeypatch.setattr(Channels, "try_status", try_status := AsyncMock(return_value=None))
        with pytest.raises(RefusedError):
            await reader.depth("NONE")
        try_status.assert_not_called()


async def test_an_upgrade_does_not_take_a_namesake_in_another_cluster_for_a_member(found):
    own, other = await found(), await found()
    member = await own.feature_levels._ask_member(Server(id=other.config.id, address=other.config.address))
    assert member.newest is None


def test_an_identity_that_no_cluster_can_have_is_refused():
    with pytest.raises(ValueError, match="id: 'prod' is not the identity of a cluster"):
        ClusterIdentity("prod")


@pytest.mark.parametrize("what", ["read", "feed", "session"])
def test_a_command_says_that_it_waits_and_who_does_not_answer(monkeypatch, capsys, what):
    monkeypatch.setattr(waiting, "SILENT_S", 0)
    monkeypatch.setattr(waiting.logger, "handlers", [])
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    (address,) = free_addresses(1)

    async def call():
        async with ExchangeReader(address, timeout_s=0.5) as reader:
            if what == "session":
                await ExchangeClient(address, timeout_s=0.5).__aenter__()
            await (reader.depth("ACME") if what == "read" else anext(reader.trades("ACME")))

    with pytest.raises(NoLeaderError, match=f"within 0.5 s[:;] {address} does not answer$"):
        run(call())
    assert capsys.readouterr().err == f"matchengine: waiting for the cluster at {address}\n"
