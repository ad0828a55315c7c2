"""FIX clients at a gateway, beside a node in the same process: what a Logon brings them, and what it does not."""

# ruff: noqa: F811 - arguments are fixtures

import asyncio
import time
from contextlib import suppress

import pytest
from tests.gateways.fix.fix_desk import RESET, exchange_node, gateway, log_on  # noqa: F401 - fixtures

from async_waiting import until
from fix_client import FixClient
from matchengine.gateways.fix import execution, fix_session, trader
from matchengine.gateways.fix.link import FixLink
from matchengine.gateways.fix.times import format_time
from matchengine.v1 import exchange_pb2 as pb


async def until_no_order_is_open(client, reader):
    async def have_ended():
        await client.cancel(99)  # the exchange has the time from its commands
        return not await reader.open_orders()

    await until(have_ended, "the client's orders are cancelled")


async def until_disconnected(client):
    async def has_ended():
        return await asyncio.to_thread(client.next) is None

    with suppress(ConnectionResetError):
        await until(has_ended, "the gateway closes the connection")


async def test_orders_from_before_a_new_session_are_not_executed(gateway):
    """The exchange may have forgotten the session, or the client had it with another gateway."""
    async with gateway() as (alice, reader):
        now = format_time(time.time_ns())
        old = ((11, "old"), (55, "ACME"), (54, 1), (38, "0.1"), (40, 2), (44, "1.00"), (59, 1), (60, now))
        alice.sent = {1: ("A", now, ()), 2: ("D", now, old)}
        alice.next_out = 3
        await log_on(alice)
        alice.order("new", 1, "0.1", "1.00")
        assert [each.get(11) for each in await asyncio.to_thread(alice.expect, 1)] == ["new"]
        assert [order.text_id for order in await reader.open_orders()] == ["new"]


async def test_a_client_can_get_another_account(gateway):
    """The number of reports that it has read is that of the first account."""

    async def trade_elsewhere(client):
        (session,) = await client.change_gateway_sessions(
            [
                pb.GatewaySessionChange(
                    action=pb.SESSION_ACTION_CLAIM, session=pb.GatewaySession(name="MATCHENGINE/ALICE")
                )
            ]
        )
        session.next_in = session.next_out = session.answered = 1
        session.reported = 9
        await client.change_gateway_sessions([pb.GatewaySessionChange(action=pb.SESSION_ACTION_STORE, session=session)])

    async with gateway(trade_elsewhere) as (alice, _):
        await log_on(alice)
        alice.order("a", 1, "0.1", "1.00")
        assert [each.get(11) for each in await asyncio.to_thread(alice.expect, 1)] == ["a"]


async def test_a_client_that_begins_with_new_numbers_hears_what_it_has_not_read(gateway):
    async with gateway() as (alice, _):
        await log_on(alice)
        alice.order("a", 1, "0.1", "1.00")
        (first,) = await asyncio.to_thread(alice.expect, 1)
        # The gateway does not know that this was read.
        await log_on(alice, RESET)
        (again,) = await asyncio.to_thread(alice.expect, 1)
        assert [again.get(tag) for tag in (17, 11, 97)] == [first.get(17), "a", "Y"]


async def test_a_client_hears_more_than_the_gateway_can_repeat(gateway, monkeypatch):
    monkeypatch.setattr(fix_session, "MAX_KEPT", 2)
    names = ["a", "b", "c", "d", "e"]
    async with gateway() as (alice, _):
        await log_on(alice)
        next_in = alice.next_in
        for name in names:
            alice.order(name, 1, "0.1", "1.00")
        await asyncio.to_thread(alice.expect, len(names))
        alice.messages.clear()
        alice.next_in = next_in
        await log_on(alice)

        async def has_heard_all():
            await asyncio.to_thread(alice.expect, 1)
            return len(alice.reported("0")) >= len(names)

        await until(has_heard_all, "each order is reported again")
        assert sorted(alice.reported("0")) == names


async def test_orders_end_soon_after_the_connection_if_the_client_wants_that(gateway, monkeypatch):
    monkeypatch.setattr(trader, "OUTLIVED_S", 0.05)
    exchange = []

    async def remember(client):
        exchange.append(client)

    async with gateway(remember) as (alice, reader):
        await log_on(alice, (8013, "Y"))
        alice.order("a", 1, "0.1", "1.00")
        await asyncio.to_thread(alice.expect, 1)
        alice.disconnect()
        await until_no_order_is_open(exchange[0], reader)


async def test_orders_end_also_if_the_client_hangs_and_its_connection_stays(gateway, monkeypatch):
    """The last messages wait in the connection, because the client does not read them."""
    monkeypatch.setattr(trader, "OUTLIVED_S", 0.05)
    monkeypatch.setattr(FixLink, "close", lambda _: None)
    exchange = []

    async def remember(client):
        exchange.append(client)

    async with gateway(remember) as (alice, reader):
        await log_on(alice, (8013, "Y"))
        alice.order("a", 1, "0.1", "1.00")
        await asyncio.to_thread(alice.expect, 1)
        alice.send("5")
        await until_no_order_is_open(exchange[0], reader)


async def test_a_connection_from_before_another_gateway_had_the_session_keeps_nobody_out(gateway):
    """The network may have lost it without a word, so that the gateway still waits for its client."""
    exchange = []

    async def remember(client):
        exchange.append(client)

    async with gateway(remember) as (alice, _):
        await log_on(alice)
        session = pb.GatewaySession(name="MATCHENGINE/ALICE")
        await exchange[0].change_gateway_sessions(
            [pb.GatewaySessionChange(action=pb.SESSION_ACTION_CLAIM, session=session)]
        )
        later = FixClient(alice.address, "ALICE")
        try:
            await asyncio.to_thread(later.log_on, RESET)
        finally:
            later.disconnect()


async def test_the_status_of_an_order_that_does_not_exist(gateway):
    async with gateway() as (alice, _):
        await log_on(alice)
        alice.send("H", (11, "unknown"), (55, "ACME"), (54, 1))
        (status,) = await asyncio.to_thread(alice.expect, 1)
        assert [status.get(tag) for tag in (11, 150, 39, 37)] == ["unknown", "I", "8", "NONE"]


@pytest.mark.parametrize("is_in_logon", [False, True])
async def test_an_unexpected_error_ends_only_the_session_of_its_client(gateway, monkeypatch, caplog, is_in_logon):
    def fail(*_arguments, **_options):
        raise RuntimeError("a mistake in the gateway")

    async with gateway() as (alice, _):
        await log_on(alice)
        with monkeypatch.context() as broken:
            if is_in_logon:
                broken.setattr(fix_session.FixSession, "log_on", fail)
                with pytest.raises((AssertionError, ConnectionResetError)):
                    await asyncio.to_thread(alice.log_on)
            else:
                broken.setattr(execution, "command_of", fail)
                alice.order("a", 1, "0.1", "1.00")
                logout = await asyncio.to_thread(alice.next)
                assert (logout.type, logout.get(58)[:17]) == ("5", "an internal error")
        assert "ALICE: an unexpected error ends the session" in caplog.text
        assert "a mistake in the gateway" in caplog.text
        await log_on(alice, RESET)
        alice.order("b", 1, "0.1", "1.00")
        assert [each.get(11) for each in await asyncio.to_thread(alice.expect, 1)] == ["b"]


async def test_no_order_is_lost_by_an_unexpected_error(gateway, monkeypatch):
    """The session has counted the order when the error comes."""
    receive = fix_session.FixSession.receive

    def fail(*arguments):
        receive(*arguments)
        raise RuntimeError("a mistake in the gateway")

    async with gateway() as (alice, _):
        await log_on(alice)
        with monkeypatch.context() as broken:
            broken.setattr(fix_session.FixSession, "receive", fail)
            alice.order("a", 1, "0.1", "1.00")
            await until_disconnected(alice)
        await log_on(alice)
        assert [each.get(11) for each in await asyncio.to_thread(alice.expect, 1)] == ["a"]
