"""How often the gateway goes to the cluster for a request."""

# ruff: noqa: F811 - arguments are fixtures

import asyncio
from contextlib import asynccontextmanager

import pytest
from tests.gateways.fix.fix_desk import desk, exchange_node, gateway, log_on  # noqa: F401 - fixtures

from fix_client import FixClient
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.fix import gateway as gateway_module
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.gateways.fix.session_log import SessionLog
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.replication.client.batching import Batcher
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.reads.node_loop import ReadsInTurn
from matchengine.venue.client.exchange import BUY


@pytest.fixture
def counting(desk, monkeypatch):
    """A desk whose ``trips`` lists batches of orders, reads, and changes of the session's numbers."""
    # Ticks store the numbers of a client that has stopped trading, whenever they come.
    monkeypatch.setattr(gateway_module, "_TICK_S", 3600)

    @asynccontextmanager
    async def start():
        async with desk() as at:
            at.send("D", "first", {44: 1})
            await at.hear(1)
            at.trips = []

            def count(owner, method, name):
                real = getattr(owner, method)
                monkeypatch.setattr(owner, method, lambda *given: at.trips.append(name) or real(*given))

            count(Batcher, "_execute", "batch")
            count(ReadsInTurn, "ask_along", "read")
            count(SessionLog, "_change", "numbers")
            yield at

    return start


async def ask(at, kind, name, fields=None, answers=1):
    """The ExecType or the CxlRejReason of the last answer to a request, and the round trips that it has taken."""
    at.trips.clear()
    at.send(kind, name, fields)
    *_, last = await at.hear(answers, (150, 102))
    return last, at.trips


async def test_an_order_a_replacement_and_a_cancellation_are_one_batch_each(counting):
    async with counting() as at:
        for names_order_id in (False, True):
            assert await ask(at, "D", "x") == ("0", ["batch"])
            order_id = {37: at.alice.messages[-1].get(37)} if names_order_id else {}
            assert await ask(at, "G", "y", {41: "x", 44: 51} | order_id) == ("5", ["batch"])
            assert await ask(at, "F", "c", {41: "y"} | order_id) == ("4", ["batch"])
        await at.sell(4)
        assert await ask(at, "D", "trades", answers=2) == ("F", ["batch"])


async def test_rejections_and_mass_cancellations_need_no_read(counting):
    async with counting() as at:
        assert await ask(at, "D", "x", {44: "0.5"}) == ("8", ["batch"])
        assert await ask(at, "D", "first") == ("8", ["batch"])
        assert await ask(at, "G", "y", {41: "first", 44: "0.5"}) == ("9: 99", ["batch"])
        assert await ask(at, "q", "all", {530: 7, 55: None, 54: None}, answers=2) == ("r:", ["batch"])


async def test_a_request_that_comes_too_late_is_one_round_trip(counting):
    async with counting() as at:
        await at.sell(20)
        assert await ask(at, "D", "x", answers=2) == ("F", ["batch"])
        assert await ask(at, "F", "c", {41: "x"}) == ("9: 0", ["read"])
        assert await ask(at, "G", "y", {41: "x"}) == ("9: 0", ["read"])
        # The gateway has not heard of the fill when the cancellation comes.
        at.trips.clear()
        at.send("D", "z")
        at.send("F", "c", {41: "z"})
        assert (await at.hear(3, (150, 39, 102)))[1:] == ["F 2", "9: 2 0"]
        assert len(at.trips) <= 2


async def test_a_name_that_another_session_has_just_used_again_is_not_too_late(counting, monkeypatch):
    async with counting() as at:
        at.send("D", "x", {59: 3})
        await at.hear(2)
        has_asked, publish, catch_up = asyncio.Event(), ReportFeed._publish, ReportFeed.catch_up

        async def publish_late(feed, reports):
            await has_asked.wait()
            await publish(feed, reports)

        monkeypatch.setattr(ReportFeed, "_publish", publish_late)
        monkeypatch.setattr(ReportFeed, "catch_up", lambda feed: has_asked.set() or catch_up(feed))
        at.exchange.account = 1
        await at.exchange.new_order("XYZ", BUY, "10", "50", cl_ord_id="x")
        assert (await ask(at, "F", "c", {41: "x"}, answers=2))[0] == "4"


async def test_further_sessions_open_no_further_connections_to_the_nodes(trading, exchange_node, monkeypatch):
    pools = set()
    get = Channels.get
    monkeypatch.setattr(Channels, "get", lambda pool, address: pools.add(pool) or get(pool, address))
    sessions = {f"S{account}": SessionSettings(account) for account in range(1, 9)}
    (address,) = free_addresses(1)
    clients = [FixClient(address, name) for name in sessions]
    async with trading():
        config = gateway_module.GatewayConfig(address, "MATCHENGINE", sessions, exchange_node.served_at)
        running = asyncio.create_task(gateway_module.FixGateway(config).run())
        try:
            for client in clients:
                await log_on(client)
            assert len(pools) < len(sessions)
        finally:
            for client in clients:
                client.disconnect()
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
