"""Processes of ``matchengine node`` keep every trade: through kills, restarts, a replaced member and an upgrade."""

import asyncio
import json
import shutil
from contextlib import aclosing

import pytest
from running_nodes import client_for, cluster_of, started, upgrade
from tests.integration.conftest import run_process

from command_line import run_here
from matchengine import GapError, NoLeaderError
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.cluster.processes import NodeProcess, free_addresses
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.v1.journal_pb2 import JournalStatusRequest, TradeQuery
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from tiers import nightly

pytestmark = pytest.mark.ci


async def trade(client, number):
    await client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=2 * number)
    await client.new_order("ACME", SELL, "1", "1.00", cl_ord_id=2 * number + 1)


async def trades_at(cluster, node):
    """The ids of the trades that this node has when nothing is missing, and from when on they are complete."""
    channels, found = Channels(cluster.tls), []
    stub = JournalStub(channels.get(node.address))

    async def is_repaired():
        return not (await stub.Status(JournalStatusRequest())).missing

    async def answers():
        found[:] = await asyncio.gather(stub.Trades(TradeQuery(symbol="ACME")), return_exceptions=True)
        return not isinstance(found[0], Exception)

    try:
        await cluster.caught_up(node)
        await cluster.until(f"{node.id} lacks nothing", is_repaired)
        await cluster.until(f"{node.id} knows a leader", answers)
    finally:
        await channels.close()
    return [each.trade_id for each in found[0].trades], found[0].complete_since


@pytest.mark.parametrize("engine", [ClusterEngine.MATCHENGINE, *nightly([ClusterEngine.HASHICORP])])
async def test_every_node_has_every_trade_after_kills_and_a_replacement(tmp_path, request, monkeypatch, engine):
    if engine is ClusterEngine.HASHICORP:
        request.getfixturevalue("go_programs")
    monkeypatch.setenv("MATCHENGINE_NODE_TRAILING_ENTRIES", "0")
    certs = tmp_path / "certs"
    for words in ("ca", *(f"node node{number}" for number in range(1, 5)), "client operator --role admin"):
        assert run_here("cert", *words.split(), "--dir", certs).code == 0

    async with started(LocalCluster(3, tmp_path, engine, "fast", certificates=certs)) as cluster:
        async with ExchangeClient(cluster.addresses, tls=cluster.tls, timeout_s=120) as client:
            await client.add_instrument("ACME", "0.01", "1")
            for number, victim in enumerate(cluster.nodes):
                await trade(client, 2 * number + 1)
                victim.kill()
                await trade(client, 2 * number + 2)
                for other in (node for node in cluster.nodes if node is not victim):
                    await cluster.admin.snapshot(other.address)
                victim.start()
                await cluster.caught_up(victim)
            # A leader keeps its log for a member that is down, and the new node must not be able to replay it.
            await client.add_instrument("OTHER", "0.01", "1")
            for node in cluster.nodes:
                await cluster.caught_up(node)
            for node in cluster.nodes:
                await cluster.admin.snapshot(node.address)
        settings = {"engine": cluster.nodes[0].engine, "profile": "fast", "tls": str(certs / "node4")}
        new = NodeProcess("node4", free_addresses(1)[0], tmp_path, bootstrap=False, **settings)
        await cluster.replace(cluster.nodes[0], new)
        for node in cluster.nodes:
            assert await trades_at(cluster, node) == ([1, 2, 3, 4, 5, 6], 0), node.last_words()

        async def has_told():
            return "the journal is complete" in new.log.read_text()

        # It tells that when it has asked all members, and the first of them has had everything.
        await cluster.until("the new node tells of its repair", has_told)


async def first_trades(addresses, timeout_s):
    """The id of the first trade or else the error, by the feed and by a query."""
    async with (
        ExchangeReader(addresses, timeout_s=timeout_s) as reader,
        aclosing(reader.trades("ACME", after=0)) as feed,
    ):

        async def by_query():
            return (await reader.past_trades("ACME", first_trade_id=1)).trades[0]

        found = await asyncio.gather(anext(feed), by_query(), return_exceptions=True)
    return [type(each) if isinstance(each, Exception) else each.trade_id for each in found]


@pytest.mark.parametrize("is_lost", [False, True])
async def test_nothing_is_called_lost_while_a_member_that_is_away_may_have_it(tmp_path, is_lost):
    async with started(LocalCluster(3, tmp_path, ClusterEngine.MATCHENGINE, "fast")) as cluster:
        async with ExchangeClient(cluster.addresses, timeout_s=120) as client:
            await client.add_instrument("ACME", "0.01", "1")
            await trade(client, 1)
        for node in cluster.nodes:
            await cluster.caught_up(node)
            await cluster.admin.snapshot(node.address)
        away, *others = cluster.nodes
        for node in cluster.nodes:
            node.kill()
            if is_lost or node is not away:
                shutil.rmtree(tmp_path / node.id / "journal")
        for node in others:
            node.start()
        async with ExchangeClient(cluster.addresses, timeout_s=120) as client:
            await trade(client, 2)
        assert await first_trades(cluster.addresses, 1) == [NoLeaderError] * 2
        away.start()
        assert await first_trades(others[0].address, 120) == [GapError if is_lost else 1] * 2


@pytest.mark.parametrize(("release", "kept"), [("0.1.0", []), ("0.2.0", [2])])
@pytest.mark.nightly
async def test_a_directory_from_before_the_journal_says_from_when_it_is_complete(tmp_path, sources_of, release, kept):
    """The log has the second trade, but machine level 0 publishes none."""
    async with started(cluster_of(sources_of(release), 1, tmp_path)) as cluster:
        (node,) = cluster.nodes
        async with client_for(release, node.program, cluster.addresses) as client:
            await client.add_instrument("ACME", "0.01", "1")
            await trade(client, 1)
            await cluster.admin.snapshot(node.address)
            await trade(client, 2)
        await upgrade(cluster, node)
        ids, _ = await trades_at(cluster, node)
        shown = await asyncio.to_thread(run_process, "cluster", "status", "--json", "--addresses", node.address)
    assert ids == kept and json.loads(shown.out)["journal"]["complete_since"] > 0
