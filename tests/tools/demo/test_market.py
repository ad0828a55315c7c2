"""Simulated traders on a real node."""

import asyncio

import msgspec
import pytest

from matchengine.cluster.local import LocalCluster
from matchengine.tools.demo.agents import MarketSettings
from matchengine.tools.demo.market import run_market
from matchengine.venue.client.exchange import ExchangeReader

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
