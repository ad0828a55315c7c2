"""What one client sends harms no other client, and a gateway is ready only if an order can pass."""

# ruff: noqa: F811 - fixtures

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from tests.gateways.fix.test_fix_sessions import exchange_node, stop  # noqa: F401 - a fixture
from tests.gateways.fix.test_fix_windows import hear

from async_waiting import until
from fix_client import FixClient
from gateway_orders import session_of
from matchengine import RefusedError, SessionExpiredError
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.fix import gateway as gateway_module
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.venue.server import order_entry


@pytest.fixture
def neighbours(trading, exchange_node, monkeypatch):
    """``async with neighbours() as here``: ``alice`` and ``bob`` have logged on at one ``gateway``."""
    monkeypatch.setattr(gateway_module, "_GOODBYE_S", 0)

    @asynccontextmanager
    async def start():
        async with trading() as (_, reader):
            (address,) = free_addresses(1)
            sessions = {"ALICE": SessionSettings(1, recv_window_s=60), "BOB": SessionSettings(2, recv_window_s=60)}
            gateway = FixGateway(GatewayConfig(address, "MATCHENGINE", sessions, exchange_node.served_at))
            assert await gateway.why_not_ready() == "the gateway takes no clients"
            running = asyncio.create_task(gateway.run())
            alice = FixClient(address, "ALICE")
            bob = FixClient(address, "BOB")
            try:
                await until(lambda: gateway.is_serving)
                for client in (alice, bob):
                    await asyncio.to_thread(client.log_on)
                yield SimpleNamespace(gateway=gateway, alice=alice, bob=bob, reader=reader)
                assert not running.done()
            finally:
                alice.disconnect()
                bob.disconnect()
                await stop(running)

    return start


def refuse_batches_with(monkeypatch, text):
    propose = order_entry._Batches.propose

    def check(batches, request):
        if text in request.SerializeToString():
            raise InvalidArgumentError("packed: not this batch")
        return propose(batches, request)

    monkeypatch.setattr(order_entry._Batches, "propose", check)


async def test_an_order_from_any_time_before_the_numbering_is_only_answered(neighbours):
    async with neighbours() as here:
        header = here.bob.header
        for day in ("20200101", "19700101", "19691231", "19000101", "00010101"):
            here.bob.header = [*header, (43, "Y"), (122, f"{day}-00:00:00")]
            here.bob.order(f"old-{day}", 1, "0.1", "1.00")
            here.alice.order(f"new-{day}", 1, "0.1", "1.00")
            assert await hear(here.bob, 1) == [("8", "I", f"old-{day}", "the exchange has accepted no such order")]
            assert await hear(here.alice, 1) == [("8", "0", f"new-{day}", "")]
        assert not await here.reader.for_account(2).open_orders()


async def test_a_refused_batch_ends_only_the_session_that_is_to_blame(neighbours, monkeypatch):
    refuse_batches_with(monkeypatch, b"poison")
    async with neighbours() as here:
        here.bob.order("poison", 1, "0.1", "1.00")
        here.alice.order("a", 1, "0.1", "1.00")
        assert await hear(here.alice, 1) == [("8", "0", "a", "")]
        assert (await asyncio.to_thread(here.bob.next)).type == "5"
        here.alice.order("b", 1, "0.1", "1.00")
        assert await hear(here.alice, 1) == [("8", "0", "b", "")]


async def test_the_end_of_the_session_for_orders_logs_out_only_those_with_an_order_in_flight(neighbours, exchange_node):
    async with neighbours() as here:
        here.bob.order("first", 1, "0.1", "1.00")
        await hear(here.bob, 1)
        session = session_of(here.gateway._exchange)
        exchange_node.engine.hold = True
        here.bob.order("unknown", 1, "0.1", "1.00")
        await until(lambda: session.in_flight)
        session.driver.end(SessionExpiredError("an operator closed this session"))
        exchange_node.engine.hold = False
        exchange_node.engine.release()
        while (message := await asyncio.to_thread(here.bob.next)).type != "5":
            pass
        assert "an operator closed this session" in message.get(58)
        here.alice.order("a", 1, "0.1", "1.00")
        assert await hear(here.alice, 1) == [("8", "0", "a", "")]


async def test_a_gateway_is_ready_only_while_a_request_passes(neighbours, monkeypatch):
    async with neighbours() as here:
        assert await here.gateway.why_not_ready() == ""
        with monkeypatch.context() as patch:
            refuse_batches_with(patch, b"")
            with pytest.raises(RefusedError, match="not this batch"):
                await here.gateway.why_not_ready()
        assert await here.gateway.why_not_ready() == ""
