"""Real non-voters of both backends serve readers, and are killed and hung meanwhile."""

import asyncio
from contextlib import aclosing
from itertools import count
from urllib.request import ProxyHandler, build_opener

import pytest
from running_nodes import started

from matchengine.cluster.local import ClusterEngine, LocalCluster, engine_of
from matchengine.cluster.processes import NodeProcess, free_addresses
from matchengine.replication.client.nodes import known_nodes
from matchengine.venue.client import subscription
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.server.subscribers import QUIET_S

pytestmark = pytest.mark.ci


def subscribers_at(metrics):
    with build_opener(ProxyHandler({})).open(f"http://{metrics}/metrics", timeout=30) as response:
        lines = response.read().decode().splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith("matchengine_feed_subscribers"))


@pytest.mark.timeout(240)
@pytest.mark.parametrize("engine", [ClusterEngine.MATCHENGINE, ClusterEngine.HASHICORP])
async def test_streams_find_a_new_nonvoter_leave_it_when_it_fails_and_return(engine, tmp_path, monkeypatch, request):
    if engine is ClusterEngine.HASHICORP:
        request.getfixturevalue("go_programs")
    monkeypatch.setattr(known_nodes, "SURVEY_S", 0.1)
    monkeypatch.setattr(subscription, "SILENCE_S", QUIET_S / 2)
    address, metrics = free_addresses(2)
    nonvoter = NodeProcess("reads", address, tmp_path, bootstrap=False, engine=engine_of(engine, 1))

    async def scene(cluster, client, reader, trades, reports):
        numbers = count(1)

        async def trade():
            """Each feed has it once, and a query at once."""
            number = next(numbers)
            await client.new_order("ACME", BUY, "1", "1", cl_ord_id=number)
            assert (await reader.past_trades("ACME", newest=True, limit=1)).trades[0].trade_id == number
            public, fill = await asyncio.gather(anext(trades), anext(reports))
            assert (public.trade_id, fill.cum_qty) == (number, str(number))

        async def serves_both():
            await trade()
            return await asyncio.to_thread(subscribers_at, metrics) == 2

        await trade()
        monkeypatch.setenv("MATCHENGINE_NODE_METRICS", metrics)
        await cluster.add_nonvoter(nonvoter)
        await cluster.until("the non-voter serves", serves_both)
        for fail, recover in ((nonvoter.freeze, nonvoter.thaw), (nonvoter.kill, nonvoter.start)):
            fail()
            await trade()
            recover()
            await cluster.caught_up(nonvoter)
            await cluster.until("the non-voter serves again", serves_both)
        async with ExchangeReader(address) as alone:
            assert (await alone.past_trades("ACME", first_trade_id=1)).trades[0].trade_id == 1

    async with started(LocalCluster(2, tmp_path, engine)) as cluster:
        async with ExchangeClient(cluster.addresses, timeout_s=60) as maker:
            await maker.add_instrument("ACME", "1", "1")
            await maker.new_order("ACME", SELL, "1000000", "1", cl_ord_id=1)
        async with (
            ExchangeClient(cluster.addresses, account=2, timeout_s=60) as client,
            ExchangeReader(cluster.addresses, timeout_s=60) as reader,
            aclosing(reader.trades("ACME", after=0)) as trades,
            aclosing(reader.reports(after=1)) as reports,
        ):
            await scene(cluster, client, reader, trades, reports)
