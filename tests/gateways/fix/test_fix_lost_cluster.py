"""A gateway that cannot tell what happens at the exchange ends its sessions, and takes no new ones."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from types import SimpleNamespace

import pytest
from tests.gateways.fix.fix_desk import exchange_node, log_on  # noqa: F401 - a fixture

from fix_client import FixClient
from matchengine.cluster.processes import free_addresses
from matchengine.errors import NoLeaderError
from matchengine.gateways.fix import gateway as gateway_module
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.venue.client.exchange import SELL, ExchangeReader
from tiers import nightly

LOST = "the gateway has lost the exchange: "


class Network:
    """Between the gateway and its node.  While it is down, nothing arrives, and no connection is reset."""

    def __init__(self, node):
        self._node = node
        self.is_up = asyncio.Event()
        self.is_up.set()

    async def carry(self, reader, writer):
        with closing(writer), suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await asyncio.open_connection(*self._node.split(":"))
            await asyncio.gather(self._copy(reader, far_writer), self._copy(far_reader, writer))

    async def _copy(self, reader, writer):
        with closing(writer):
            while data := await reader.read(65536):
                await self.is_up.wait()
                writer.write(data)


@pytest.fixture
def venue(trading, exchange_node, monkeypatch):  # noqa: F811
    """``async with venue() as here``: Alice has logged on, and her bid is in the book."""
    monkeypatch.setattr(gateway_module, "_GOODBYE_S", 0)
    monkeypatch.setattr(gateway_module, "_PAUSE_S", 0.01)
    monkeypatch.setattr(gateway_module, "_TICK_S", 0.01)

    @asynccontextmanager
    async def start():
        async with trading() as (client, reader), AsyncExitStack() as stack:
            network = Network(exchange_node.served_at)
            server = await asyncio.start_server(network.carry, "127.0.0.1", 0)
            stack.callback(server.close)
            node = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
            (address,) = free_addresses(1)
            gateway = FixGateway(
                GatewayConfig(address, "MATCHENGINE", {"ALICE": SessionSettings(1, recv_window_s=0)}, node)
            )
            running = asyncio.create_task(gateway.run())
            stack.push_async_callback(asyncio.wait, [running])
            stack.callback(running.cancel)
            stack.callback(network.is_up.set)
            alice = FixClient(address, "ALICE")
            stack.callback(alice.disconnect)
            await log_on(alice)
            alice.order("bid", 1, "0.1", "1.00")
            await asyncio.to_thread(alice.expect, 1)
            client.account = 2
            yield SimpleNamespace(alice=alice, bob=client, reader=reader, gateway=gateway, network=network)

    return start


async def until_idle(client, reader):
    """Afterwards the gateway has no numbers to store, by which it would notice a fault."""
    while (await asyncio.to_thread(client.next)).type != "1":
        pass
    while not (await reader.gateway_sessions()).sessions[0].reported:
        pass


async def logout_text(client):
    while (message := await asyncio.to_thread(client.next)).type != "5":
        pass
    return message.get(58)


@pytest.mark.ci
@pytest.mark.parametrize(
    "fault", ["the node has no majority", "an order is in flight", *nightly(["packets are dropped"])]
)
async def test_a_client_is_logged_out_and_misses_nothing(venue, exchange_node, monkeypatch, fault):  # noqa: F811
    monkeypatch.setattr(gateway_module, "_TIMEOUT_S", 3.0)
    async with venue() as here:
        alice = here.alice
        await until_idle(alice, here.reader)
        if fault == "the node has no majority":
            exchange_node.lead(False, "", "")
            exchange_node.engine.last_contact_ms = None
        else:
            here.network.is_up.clear()
        if fault == "an order is in flight":
            alice.order("second", 1, "0.1", "0.50")
        assert (await logout_text(alice)).startswith(LOST)
        while here.gateway.is_serving:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.to_thread(alice.log_on)

        exchange_node.lead(True)
        exchange_node.engine.last_contact_ms = 0
        await here.bob.new_order("ACME", SELL, "0.1", "1.00", cl_ord_id="hit")
        here.network.is_up.set()
        await log_on(alice)
        while not alice.reported("F"):
            await asyncio.to_thread(alice.expect, 1)
        alice.order("last", 1, "0.1", "0.50")
        while "last" not in alice.reported("0"):
            await asyncio.to_thread(alice.expect, 1)
        accepted = ["bid", "second", "last"] if fault == "an order is in flight" else ["bid", "last"]
        assert alice.reported("0") == accepted
        assert alice.reported("F") == ["bid"]
        assert [order.text_id for order in await here.reader.open_orders()] == accepted[1:]


async def test_a_change_of_the_leader_ends_no_session(venue, exchange_node):  # noqa: F811
    async with venue() as here:
        engine = exchange_node.engine
        engine.fail_after = len(engine.proposed)
        here.alice.order("second", 1, "0.1", "0.50")
        while len(engine.proposed) == engine.fail_after:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        exchange_node.lead(False, "", "")
        engine.fail_after = None
        exchange_node.lead(True)
        await asyncio.to_thread(here.alice.expect, 1)
        assert here.alice.reported("0") == ["bid", "second"]


async def test_a_read_that_no_node_serves_ends_only_the_session_of_its_client(venue, monkeypatch):
    async def unanswered(_reader, **_filters):
        raise NoLeaderError("no node could answer")

    async with venue() as here:
        clients = dict(here.gateway.clients)
        monkeypatch.setattr(ExchangeReader, "instruments", unanswered)
        here.alice.send("x", (320, "all"), (559, 4))
        assert await logout_text(here.alice) == f"{LOST}no node could answer"
        await log_on(here.alice)
        assert here.gateway.clients == clients
