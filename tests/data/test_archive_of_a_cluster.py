"""``matchengine archive`` follows a market, and is killed."""

import asyncio
import os
import sys

import pyarrow.parquet as pq
import pytest

from matchengine import data
from matchengine.cluster.local import LocalCluster
from matchengine.sync import ExchangeReader
from matchengine.tools.demo.agents import MarketSettings
from matchengine.tools.demo.market import run_market
from matchengine.venue.client.exchange import BUY, ExchangeClient

pytestmark = pytest.mark.integration

MAKER = 1001


async def archiver(cluster, directory, *options):
    """The command, with its output."""
    command = ["-m", "matchengine.cli.main", "archive", "ACME", "--dir", directory, "--account", str(MAKER), "--books"]
    return await asyncio.create_subprocess_exec(
        *(sys.executable, *command, "--addresses", ",".join(cluster.addresses), *options),
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        stdout=asyncio.subprocess.PIPE,
    )


async def follow(cluster, directory):
    """Archive while agents trade; kill the archiver when it has written some files."""
    settings = MarketSettings(seed=1, volatility=0.01, rate=1000, account=MAKER)
    market = asyncio.create_task(run_market(cluster.addresses, "ACME", "100", settings, 600, print))
    await cluster.until("the market is open", lambda: is_listed(cluster))
    archiving = await archiver(cluster, directory, "--every", "0")
    for _ in range(20):
        assert await archiving.stdout.readline()
    archiving.kill()
    await archiving.communicate()
    market.cancel()
    await asyncio.gather(market, return_exceptions=True)
    async with ExchangeClient(cluster.addresses) as client:  # the agents have taken their orders with them
        await client.new_order("ACME", BUY, "5", "1.00", cl_ord_id=1)
    last = await archiver(cluster, directory, "--once")
    await last.communicate()
    assert last.returncode == 0


async def is_listed(cluster):
    def look():
        with ExchangeReader(cluster.addresses) as reader:
            return bool(reader.instruments().instruments)

    return await asyncio.to_thread(look)


def compare(addresses, directory):
    """The files have what the node knows."""
    with ExchangeReader(addresses, account=MAKER) as reader:
        trades = data.trades(reader, "ACME")
        reports = data.executions(reader, all_reports=True)
        depth = reader.depth("ACME")
    assert trades.num_rows > 20 and depth.bids
    assert pq.read_table(directory / "trades" / "ACME").equals(trades)
    assert pq.read_table(directory / "reports" / str(MAKER)).equals(reports)
    assert book(pq.read_table(directory / "books" / "ACME")) == {
        (side, level.price): (level.quantity, level.orders)
        for side, levels in (("buy", depth.bids), ("sell", depth.asks))
        for level in levels
    }


def book(changes):
    """The levels to which the archived changes lead."""
    orders, levels = {}, {}
    for row in changes.drop_columns("time").to_pylist():
        key = row["order_id"]
        if row["action"] == "cleared":
            orders.clear()
        elif row["action"] == "added":
            orders[key] = (row["side"], row["price"], row["quantity"])
        else:
            side, price, quantity = orders.pop(key)
            if quantity > row["quantity"]:
                orders[key] = (side, price, quantity - row["quantity"])
    for side, price, quantity in orders.values():
        total, count = levels.get((side, str(price)), (0, 0))
        levels[side, str(price)] = (total + quantity, count + 1)
    return {level: (str(total), count) for level, (total, count) in levels.items()}


def test_an_archiver_that_is_killed_writes_each_row_once(tmp_path):
    async def run():
        cluster = LocalCluster(1, tmp_path)
        try:
            await cluster.start()
            await follow(cluster, tmp_path / "archive")
            await asyncio.to_thread(compare, cluster.addresses, tmp_path / "archive")
        finally:
            await cluster.stop()

    asyncio.run(run())
