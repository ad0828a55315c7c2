"""Simulated traders on a real node."""

import msgspec
import pytest

from matchengine.testing import Venue
from matchengine.up.traders.agents import AGENTS, Agents, MarketSettings
from matchengine.up.traders.market import CASH, SYMBOL, fund, list_with_assets, run_market

SETTINGS = MarketSettings(seed=7, volatility=0.01, rate=1000, account=1001)


@pytest.mark.ci
async def test_a_second_run_makes_the_same_trades_and_leaves_no_orders():
    complaints = []
    async with Venue("[venue]") as venue, venue.async_reader(1) as reader:
        results = [await run_market(venue.address, "ACME", "100", SETTINGS, 1, complaints.append) for _ in range(2)]
        depth = await reader.depth("ACME")
        with pytest.raises(ValueError, match="--price 9 is not from 10"):
            await run_market(venue.address, "ACME", "9", SETTINGS, 1, complaints.append)
    first, again = (msgspec.structs.replace(result, seconds=0) for result in results)
    assert first == again
    assert first.trades > 100
    assert (len(depth.bids), len(depth.asks), complaints) == (0, 0, [])


async def test_a_trader_that_runs_dry_gets_its_stake_again():
    maker = SETTINGS.account
    async with Venue("[venue]") as venue, venue.async_client(1) as client, venue.async_reader(1) as reader:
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
