"""A cancellation does not overtake its order, whatever the order has to wait for."""

import asyncio
import json
import time

import pytest
from running_gateway import another_gateway
from test_filters import BID, Bot, followed_market, market, place
from websockets.asyncio.client import connect

from matchengine.venue.client.gateway_client import GatewayClient

WINDOW = {"recvWindow": 60_000}


async def quote_and_cancel(bot, monkeypatch):
    """Cancel an order while the gateway's first batch is on its way; returns the kinds of all commands sent."""
    send_together, execute = GatewayClient._send_together, GatewayClient.execute
    is_on_its_way, has_cancellation = asyncio.Event(), asyncio.Event()
    sent = []

    async def send_slowly(client, session, requests):
        sent.extend(command.WhichOneof("command") for request in requests for command in request.commands)
        is_on_its_way.set()
        await has_cancellation.wait()
        return await send_together(client, session, requests)

    def note_cancellation(client, commands, *rest):
        if any(command.HasField("cancel") for command in commands):
            has_cancellation.set()
        return execute(client, commands, *rest)

    monkeypatch.setattr(GatewayClient, "_send_together", send_slowly)
    monkeypatch.setattr(GatewayClient, "execute", note_cancellation)
    async with connect(f"ws://{bot.address}/ws-api/v3") as socket, asyncio.timeout(60):
        await socket.send(bot.message("order.place", **BID, **WINDOW, newClientOrderId="quote"))
        await is_on_its_way.wait()
        await socket.send(bot.message("order.cancel", **WINDOW, origClientOrderId="quote"))
        assert [json.loads(await socket.recv()).get("error") for _ in range(2)] == [None, None]
    assert await bot.ask("openOrders") == []
    return sent


@pytest.mark.ci
async def test_an_order_that_is_sent_again_after_a_step_of_the_leaders_clock_keeps_its_place(monkeypatch):
    async with followed_market() as (bot, _):
        await place(bot, BID)
        await bot.clear()
        # What the gateway knows is as wrong as after a step of two minutes forward.
        now_ns = time.monotonic_ns()
        bot.gateway.server.orders._client._wire.leader_clock.observe(now_ns, time.time_ns() - 120 * 10**9, now_ns)
        assert await quote_and_cancel(bot, monkeypatch) == ["new_order", "new_order", "cancel"]


@pytest.mark.ci
async def test_the_first_order_of_a_gateway_keeps_its_place(monkeypatch):
    async with market() as (first, _), another_gateway(first.directory, first.node, kind=Bot) as bot:
        # The first batch is packed without the instrument, and so it is sent twice.
        assert await quote_and_cancel(bot, monkeypatch) == ["new_order", "new_order", "cancel"]
