"""A market to play with: three nodes, simulated traders, and the web gateway with its page."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from typing import Final

from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import LocalCluster
from matchengine.gateways.web.gateway import Settings
from matchengine.gateways.web.keys import KeyFile, issue_key
from matchengine.gateways.web.server import listen, serve
from matchengine.tools.demo.agents import Agents, MarketSettings
from matchengine.tools.demo.market import CASH, SYMBOL, fund, list_with_assets, trade
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

_VISITOR: Final = 1
_VISITORS_FUNDS: Final = {CASH: "1000000", SYMBOL: "10000"}
_TRADERS: Final = 2
_VOLATILITY: Final = 0.01
_RATE: Final = 60
_PRICE_TICKS: Final = 10_000
#: More than anybody will wait for.
_TURNS: Final = 2**31
#: A node that was killed is started again after about this time.
_DOWN_S: Final = 5.0


async def run_open_market(address: str, seed: int, work_dir: Path | None) -> None:
    """Trade, and serve the page at ``address``, until SIGTERM or Ctrl-C."""
    with listen(address) as listening, work_directory(work_dir) as directory:
        cluster = LocalCluster(3, directory)
        try:
            await cluster.start()
            async with (
                ExchangeClient(cluster.addresses, account=_TRADERS, name="traders") as client,
                ExchangeReader(cluster.addresses) as reader,
            ):
                settings = MarketSettings(seed, _VOLATILITY, _RATE, _TRADERS)
                agents = Agents(settings, await list_with_assets(client), _PRICE_TICKS)
                for asset, amount in _VISITORS_FUNDS.items():
                    await client.deposit(_VISITOR, asset, amount)
                funding = partial(fund, client, reader, (await reader.instrument_status(SYMBOL)).instrument)
                trading = trade(client, agents, _TURNS, _say, funding)
                jobs = [asyncio.create_task(trading), asyncio.create_task(_revive(cluster))]
                _welcome(cluster, directory, address)
                try:
                    await serve(Settings(cluster.addresses, KeyFile(directory / "keys.json")), listening)
                finally:
                    for job in jobs:
                        job.cancel()
                    await asyncio.gather(*jobs, return_exceptions=True)
        finally:
            await cluster.stop()


def _say(text: str) -> None:
    print(text, flush=True)


def _welcome(cluster: LocalCluster, directory: Path, address: str) -> None:
    key = issue_key(directory / "keys.json", _VISITOR)
    _say(f"http://{address}/")
    _say(f"  to trade there: API key {key.key}\n                  secret  {key.secret}")
    _say("  to see it survive, kill a node; it is started again:")
    for node in cluster.nodes:
        _say(f"    kill -9 {node.pid}  # {node.id}")


async def _revive(cluster: LocalCluster) -> None:
    while True:
        await asyncio.sleep(_DOWN_S)
        for node in cluster.nodes:
            if not node.running:
                node.start()
                _say(f"{node.id} was killed, and runs again: kill -9 {node.pid}")
