"""A FIX gateway counts its clients' messages, shows their backlog, and outlasts an expired certificate."""

# ruff: noqa: F811 - fixtures
import asyncio
import time
from contextlib import asynccontextmanager

import pytest
from tests.gateways.fix.fix_desk import exchange_node  # noqa: F401 - a fixture

import fix_client
from async_waiting import until
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.fix import gateway as gateway_module
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.replication.auth.directory import CredentialsError
from matchengine.replication.client.nodes.refusals import UnauthenticatedError


@pytest.fixture
def logged_on(trading, exchange_node, monkeypatch):
    monkeypatch.setattr(gateway_module, "_GOODBYE_S", 0)
    monkeypatch.setattr(gateway_module, "_PAUSE_S", 0)

    @asynccontextmanager
    async def start():
        async with trading():
            (address,) = free_addresses(1)
            sessions = {"ALICE": SessionSettings(1, recv_window_s=40), "BOB": SessionSettings(2)}
            gateway = FixGateway(GatewayConfig(address, "MATCHENGINE", sessions, exchange_node.served_at))
            running = asyncio.create_task(gateway.run())
            alice = fix_client.FixClient(address, "ALICE")
            try:
                await until(lambda: gateway.is_serving or running.done())
                await asyncio.to_thread(alice.log_on)
                yield gateway, alice
            finally:
                alice.disconnect()
                running.cancel()
                await asyncio.gather(running, return_exceptions=True)

    return start


def outcomes(gateway):
    return {outcome: count for outcome, count in gateway.read_figures().requests.outcomes.items() if count}


async def test_each_message_is_counted_once_by_its_outcome(logged_on, monkeypatch):
    async with logged_on() as (gateway, alice):
        for name, price in (("a", "1.00"), ("b", "1.00"), ("off-tick", "1.01")):
            alice.order(name, 1, "0.1", price)
        monkeypatch.setattr(fix_client, "format_time", lambda now: format_time(now - 60 * 10**9))
        alice.order("late", 1, "0.1", "1.00")
        await until(lambda: sum(gateway.read_figures().requests.durations.counts) == 4)
        assert outcomes(gateway) == {"ok": 2, "rejected": 1, "late": 1}
        figures = gateway.read_figures()
        assert (figures.sessions, figures.pending_requests, figures.oldest_pending_s) == (1, 0, 0)


async def test_a_message_without_an_answer_is_pending_and_fails_with_its_session(logged_on, exchange_node):
    async with logged_on() as (gateway, alice):
        exchange_node.engine.hold = True
        sent_s = time.monotonic()
        alice.order("a", 1, "0.1", "1.00")
        await until(lambda: gateway.read_figures().oldest_pending_s)
        figures = gateway.read_figures()
        gateway.clients["ALICE"].dismiss("the cluster is gone")
        exchange_node.engine.hold = False
        exchange_node.engine.release()
        assert figures.pending_requests == 1
        assert figures.oldest_pending_s <= time.monotonic() - sent_s
        assert (outcomes(gateway), gateway.read_figures().sessions) == ({"failed": 1}, 0)


async def test_the_gateway_serves_as_soon_as_its_certificate_is_renewed(logged_on, monkeypatch):
    errors = [UnauthenticatedError("the node refuses the certificate"), CredentialsError("it has ended")]
    real_client = gateway_module.GatewayClient

    def new_client(*arguments, **options):
        if errors:
            raise errors.pop(0)
        return real_client(*arguments, **options)

    monkeypatch.setattr(gateway_module, "GatewayClient", new_client)
    async with logged_on() as (gateway, _):
        assert (errors, await gateway.why_not_ready()) == ([], "")
