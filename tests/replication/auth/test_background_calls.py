"""Busy clients do not give way to calls in the background."""

from __future__ import annotations

import asyncio
import math
from contextlib import asynccontextmanager

import pytest

from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.sessions import SessionMachine
from matchengine.service import exchange_services, serve
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import RecordedExchange


@asynccontextmanager
async def busy_node(directory, tls="", client_tls="", **settings):
    """A node whose loop is taken by one client, and the queue of clients whose calls have gone first."""
    (address,) = free_addresses(1)
    config = NodeConfig("a", address, directory / "a", bootstrap=True, tls=tls, **settings)
    node = RaftNode(config, SessionMachine(RecordedExchange(1)), (serve(exchange_services),))
    await node.start()
    try:
        async with ExchangeClient(address, tls=client_tls) as client:
            await client.add_instrument("ACME", "0.01", "1")
        gone_first = asyncio.Queue()
        use = node.turns._use
        use.peak, use.most, use.begin = 1.0, lambda _now: 1.0, lambda _client, _now: 0.0
        node.turns._go_first = lambda client, _now: gone_first.put_nowait(client)
        yield node, gone_first
    finally:
        await node.stop()


def test_a_read_in_the_background_does_not_go_first(certificates, engine, tmp_path):
    ours = certificates / "ours"

    async def scenario():
        async with busy_node(tmp_path, ours / "a", ours / "ada", **engine) as (node, gone_first):
            address = node.config.address
            async with ExchangeReader(address, tls=ours / "vera", background=True) as reader:
                assert (await reader.depth("ACME")).index
                with pytest.raises(RefusedError, match="is not listed"):
                    await reader.depth("NONE")
            assert gone_first.empty()
            async with ExchangeReader(address, tls=ours / "vera") as reader:
                await reader.depth("ACME")
            assert gone_first.get_nowait() == "viewer vera"

    asyncio.run(asyncio.wait_for(scenario(), 60))


def test_a_busy_client_cannot_leave_its_line_by_calls_in_the_background(tmp_path):
    async def scenario():
        async with busy_node(tmp_path) as (node, _):
            turns, lined_up = node.turns, []
            wait_in_line = turns.wait_in_line
            turns._use.begin, turns._line_until = lambda _client, _now: 1.0, math.inf
            turns.wait_in_line = lambda client: lined_up.append(client) or wait_in_line(client)
            async with ExchangeReader(node.config.address, background=True) as reader:
                await reader.depth("ACME")
            assert len(lined_up) == 2, "the read, and the question for the identity of the cluster"

    asyncio.run(asyncio.wait_for(scenario(), 60))


def test_nothing_that_a_web_gateway_asks_each_second_goes_first(tmp_path, monkeypatch):
    pytest.importorskip("starlette", reason="the web gateway's packages are not installed")
    from matchengine.gateways.web import cluster_watch, market_feeds
    from matchengine.gateways.web.gateway import Settings, WebGateway

    monkeypatch.setattr(market_feeds, "_TICK_S", 0.01)
    monkeypatch.setattr(cluster_watch, "_PAUSE_S", 0.01)

    async def scenario():
        async with busy_node(tmp_path) as (node, gone_first):
            address = node.config.address
            gateway = WebGateway(Settings([address], None))
            await gateway.markets()
            feed = gateway.trades.get("ACME")
            for _ in ("the list of markets", "its cluster", "the stream of trades", "its cluster"):
                await gone_first.get()
            told = {name: asyncio.Queue() for name in ("ticker", "kline_1m", "nodes")}
            for stream in ("ticker", "kline_1m"):
                feed.subscribe(stream, told[stream].put_nowait)
            gateway.cluster.subscribe(told["nodes"].put_nowait)
            for name in ("ticker", "nodes") * 3:
                await told[name].get()
            await gateway.close()
            assert gone_first.empty()

    asyncio.run(asyncio.wait_for(scenario(), 60))
