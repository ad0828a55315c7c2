"""Simulated traders on a real node."""

import asyncio

import msgspec
import pytest

from matchengine.cluster.local import LocalCluster
from matchengine.tools.demo.agents import AGENTS, Agents, MarketSettings
from matchengine.tools.demo.market import CASH, SYMBOL, fund, list_with_assets, run_market
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

SETTINGS = MarketSettings(seed=7, volatility=0.01, rate=1000, account=1001)


@pytest.mark.integration
def test_a_second_run_makes_the_same_trades_and_leaves_no_orders(tmp_path):
    complaints = []

    async def run():
        cluster = LocalCluster(1, tmp_path)
        try:
            await cluster.start()
            results = [
                await run_market(cluster.addresses, "ACME", "100", SETTINGS, 1, complaints.append) for _ in range(2)
            ]
            async with ExchangeReader(cluster.addresses) as reader:
                depth = await reader.depth("ACME")
            with pytest.raises(ValueError, match="--price 9 is not from 10"):
                await run_market(cluster.addresses, "ACME", "9", SETTINGS, 1, complaints.append)
            return results, depth
        finally:
            await cluster.stop()

    results, depth = asyncio.run(run())
    first, again = (msgspec.structs.replace(result, seconds=0) for result in results)
    assert first == again
    assert first.trades > 100
    assert (len(depth.bids), len(depth.asks), complaints) == (0, 0, [])


@pytest.mark.integration
def test_a_trader_that_runs_dry_gets_its_stake_again(tmp_path):
    maker = SETTINGS.account

    async def play(client, reader):
        agents = Agents(SETTINGS, await list_with_assets(client), 10_000)
        instrument = (await reader.instrument_status(SYMBOL)).instrument

        async def turns():
            for _ in range(5):
                agents.take((await client.apply(agents.turn())).packed)

        async def free():
            return {(each.account, each.asset): each.free async for each in reader.all_balances()}

        await fund(client, reader, instrument, agents)
        stakes = await free()
        assert len(stakes) == 2 * AGENTS
        await client.withdraw(maker, CASH, stakes[maker, CASH])
        await turns()
        assert (agents.short, set(agents.rejected)) == ({maker}, {"INSUFFICIENT_FUNDS"})
        await fund(client, reader, instrument, agents)
        agents.rejected.clear()
        await turns()
        assert (agents.short, agents.rejected) == (set(), {})
        assert agents.trades

    async def run():
        cluster = LocalCluster(1, tmp_path)
        try:
            await cluster.start()
            async with ExchangeClient(cluster.addresses) as client, ExchangeReader(cluster.addresses) as reader:
                await play(client, reader)
        finally:
            await cluster.stop()

    asyncio.run(run())
