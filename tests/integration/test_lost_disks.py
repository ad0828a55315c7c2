"""Node processes of an exchange lose their disks: beside nodes of a release, and while the exchange trades."""

import asyncio
import shutil
from contextlib import suppress
from itertools import count

import grpc
import pytest
from running_nodes import SOURCES, TIMEOUT_S, RunningNode, cluster_of, started

from async_waiting import until
from matchengine import BUY, ExchangeClient, ExchangeReader
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.replication.host.peer_reports import DEBT_KEY

ROUNDS = 6
TRADERS = 16
MAX_ORDERS = 400_000


async def stats_of(cluster, node):
    with suppress(grpc.aio.AioRpcError):
        return dict(await cluster.admin.stats(node.address))
    return {}


async def lose_disk(cluster, victim):
    """Returns whether the second kill came before the node had caught up."""
    victim.kill()
    shutil.rmtree(victim.data_dir)
    victim.start()

    async def has_begun():
        return int((await stats_of(cluster, victim)).get("last_log_index", 0)) > 1

    await until(has_begun, pause_s=0.001)
    # A blackout.  The leader starts last, so that the node has to keep its promises beside the other follower.
    victim.kill()
    leader = await cluster.leader()
    (other,) = (node for node in cluster.nodes if node not in (victim, leader))
    leader.kill()
    other.kill()
    victim.start()
    has_debt = DEBT_KEY in await until(lambda: stats_of(cluster, victim))
    other.start()
    await until(lambda: stats_of(cluster, other))
    leader.start()
    for node in cluster.nodes:
        await cluster.caught_up(node)
    return has_debt


@pytest.mark.ci
@pytest.mark.parametrize("engine", [ClusterEngine.MATCHENGINE, ClusterEngine.HASHICORP])
async def test_a_wiped_node_does_not_elect_a_lagging_node_of_a_release(tmp_path, previous_sources, engine):
    cluster = cluster_of(previous_sources, 3, tmp_path, engine)
    leader, wiped, lagging = cluster.nodes
    wiped.program = SOURCES
    acknowledged = list(range(1, 21))
    async with started(cluster):
        async with ExchangeClient(cluster.addresses, timeout_s=TIMEOUT_S) as client:
            await client.add_instrument("ACME", "1", "1")
            await cluster.caught_up(lagging)
            lagging.kill()
            for number in acknowledged:
                await client.new_order("ACME", BUY, "1", "1", cl_ord_id=number)
        leader.kill()
        wiped.kill()
        shutil.rmtree(wiped.data_dir)
        wiped.start()
        lagging.start()

        # The warning comes after several election timeouts, in which the lagging node has asked for votes.
        waits = f"until more of these voters answer it: {leader.id}."
        await until(lambda: waits in wiped.last_words() or lagging.role() == "leader", "the wiped node has decided")
        assert lagging.role() != "leader"

        leader.start()
        for node in cluster.nodes:
            await cluster.caught_up(node)
        async with ExchangeReader(cluster.addresses, timeout_s=TIMEOUT_S) as reader:
            resting = [int(order.cl_ord_id) for order in await reader.open_orders()]
        assert sorted(resting) == acknowledged
        assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
        assert DEBT_KEY not in await cluster.admin.stats(wiped.address)


@pytest.mark.nightly
@pytest.mark.parametrize("engine", [ClusterEngine.MATCHENGINE, ClusterEngine.HASHICORP])
async def test_every_acknowledged_order_outlasts_wipes_and_restarts_during_the_catch_up(tmp_path, engine, go_programs):
    cluster = LocalCluster(3, tmp_path, engine)
    members = ",".join(f"{node.id}={node.address}" for node in cluster.nodes)
    cluster.nodes = [
        RunningNode(node.id, node.address, tmp_path, "--members", members, engine=node.engine) for node in cluster.nodes
    ]
    acknowledged, numbers, is_over = [], count(), asyncio.Event()

    async def trade(client):
        while not is_over.is_set() and (number := next(numbers)) < MAX_ORDERS:
            await client.new_order("ACME", BUY, "1", "1", cl_ord_id=number + 1)
            acknowledged.append(number + 1)

    try:
        await cluster.start()
        async with ExchangeClient(cluster.addresses, timeout_s=TIMEOUT_S) as client:
            await client.add_instrument("ACME", "1", "1")
            traders = asyncio.gather(*(trade(client) for _ in range(TRADERS)))
            restarts_in_debt = 0
            for number in range(ROUNDS):
                enough = len(acknowledged) + 5000
                await until(lambda enough=enough: len(acknowledged) >= enough or traders.done())
                restarts_in_debt += await lose_disk(cluster, cluster.nodes[number % 3])
            is_over.set()
            await traders
        async with ExchangeReader(cluster.addresses, timeout_s=TIMEOUT_S) as reader:
            resting = [int(order.cl_ord_id) for order in await reader.open_orders()]
        assert sorted(resting) == sorted(acknowledged)
        assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
        assert restarts_in_debt, "each node had caught up before it was killed"
    finally:
        is_over.set()
        await cluster.stop()
