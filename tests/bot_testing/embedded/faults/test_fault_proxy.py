"""The proxy for faults before a real gateway: what the bot gets, and what is recorded, by REST and by WebSocket."""

import asyncio
import contextlib
import json
import time
import urllib.error
import urllib.request

import pytest
from running_gateway import LIMIT, Trader, acme_trader, another_gateway, trade
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosedError, InvalidStatus

from matchengine.bot_testing.embedded.faults.interference import Interference
from matchengine.bot_testing.embedded.faults.kinds import DrillFault, DrillFaultKind, proxy_fault
from matchengine.bot_testing.embedded.faults.proxy import proxying
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web.serving import listen
from signed_requests import now_ms, signed_params

BID = {"symbol": "ACME", "side": "BUY", "quantity": 1, "price": 5, "recvWindow": 60_000, **LIMIT}
LOSS = DrillFault(DrillFaultKind.LOST_ANSWER, 0)
LOSS_WITH_ERROR = DrillFault(DrillFaultKind.LOST_ANSWER, 0, has_error=True)


async def place(socket, bot, time_ms=0, method="order.place"):
    values = signed_params(bot.own_key, **BID, timestamp=time_ms or now_ms())
    await socket.send(json.dumps({"id": 5, "method": method, "params": values}))


async def lose_by_rest(bot, interference):
    with interference.doing(LOSS):
        assert await bot.ask("openOrders") == []
        assert (await bot.ask("order", "POST", **BID | {"quantity": 0}))["code"] == -1013
        assert not interference.struck_s
        assert await bot.ask("order", "POST", **BID, newClientOrderId="a") is None
        lost = interference.traffic.requests[-1]
        assert (interference.struck_s, lost.client_ids, lost.answered_s) == (lost.arrived_s, ("a",), 0)
        assert lost.order_ids == ((await bot.ask("order", origClientOrderId="a"))["orderId"],)
        assert (await bot.ask("order", "POST", **BID))["status"] == "NEW"
    await bot.ask("order", "POST", **BID, newClientOrderId="a")
    assert interference.traffic.requests[-1].error == "Duplicate order sent."
    with interference.doing(LOSS_WITH_ERROR):
        assert (await bot.ask("order", "POST", **BID))["code"] == -1007
    assert len(await bot.ask("openOrders")) == 3


async def lose_by_socket(bot, interference):
    async with bot.events() as socket:
        with interference.doing(LOSS_WITH_ERROR):
            await place(socket, bot)
            answer = json.loads(await socket.recv())
            assert (answer["id"], answer["status"], answer["error"]["code"]) == (5, 503, -1007)
            assert all(news.request for news in interference.traffic.news)
        event = json.loads(await socket.recv())["event"]
        told = next(news for news in interference.traffic.news if not news.request)
        assert (event["i"],) == interference.traffic.requests[-1].order_ids == (told.sightings[0].order_id,)
        with interference.doing(LOSS):
            await place(socket, bot)
            with pytest.raises(ConnectionClosedError):
                await socket.recv()
    assert len(await bot.ask("openOrders")) == 5


async def limit(bot, interference):
    async with connect(f"ws://{bot.address}/ws-api/v3") as socket:
        with interference.doing(DrillFault(DrillFaultKind.RATE_LIMIT, 0, 600)):
            with pytest.raises(urllib.error.HTTPError) as refused:
                await asyncio.to_thread(urllib.request.urlopen, f"{bot.base}/api/v3/ping")
            with refused.value as answer:
                assert (answer.code, answer.headers["Retry-After"], json.load(answer)["code"]) == (429, "600", -1003)
                assert int(answer.headers["X-MBX-USED-WEIGHT-1M"]) > 0
            await place(socket, bot)
            times = json.loads(await socket.recv())["error"]["data"]
            assert 500_000 < times["retryAfter"] - times["serverTime"] <= 600_000
        await place(socket, bot)
        assert json.loads(await socket.recv())["result"]["status"] == "NEW"
        await socket.send("no JSON")
        assert json.loads(await socket.recv())["status"] == 400
    assert len(await bot.ask("openOrders")) == 6


async def drop(bot, interference):
    with pytest.raises(InvalidStatus):
        await connect(f"ws://{bot.address}/nowhere")
    async with connect(f"ws://{bot.address}/ws/acme@trade") as stream, connect(f"ws://{bot.address}/ws-api/v3") as api:
        await trade(bot.node, 11)
        assert json.loads(await stream.recv())["p"] == "11.00000000"
        with interference.doing(DrillFault(DrillFaultKind.SLOW_ANSWERS, 0)):
            await place(api, bot)
            await interference.until(lambda: interference.struck_s)
            interference.cut_all()
        with pytest.raises(ConnectionClosedError):
            await stream.recv()
    # The order that was under way is executed, and known to have had no answer.
    under_way = interference.traffic.requests[-1]
    await interference.until(lambda: under_way.lost_s)
    assert under_way.has_placed and under_way.order_ids and not interference.connections


async def lose_a_cancel(bot, interference):
    with interference.doing(proxy_fault("lost-cancel", has_error=True)):
        assert (await bot.ask("order", "POST", **BID, newClientOrderId="c"))["status"] == "NEW"
        assert (await bot.ask("order", "DELETE", origClientOrderId="unknown"))["code"] == -2011
        assert (await bot.ask("order", "DELETE", origClientOrderId="c"))["code"] == -1007
        assert (await bot.ask("order", origClientOrderId="c"))["status"] == "CANCELED"
        assert (await bot.ask("order", "DELETE", origClientOrderId="a"))["status"] == "CANCELED"


async def lose_a_request(bot, interference):
    before = await bot.ask("openOrders")
    with interference.doing(proxy_fault("lost-request")):
        assert await bot.ask("order", "POST", **BID, newClientOrderId="d") is None
        assert (await bot.ask("order", origClientOrderId="d"))["code"] == -2013
    async with connect(f"ws://{bot.address}/ws-api/v3") as socket:
        with interference.doing(proxy_fault("lost-request", has_error=True)):
            await place(socket, bot)
            answer = json.loads(await socket.recv())
            assert (answer["status"], answer["error"]["code"]) == (503, -1007)
    assert await bot.ask("openOrders") == before


async def aim_at_a_cancel(bot, interference):
    with interference.doing(proxy_fault("lost-request", has_error=True), ["cancel"]):
        assert (await bot.ask("order", "POST", **BID, newClientOrderId="g"))["status"] == "NEW"
        assert (await bot.ask("order", "DELETE", origClientOrderId="g"))["code"] == -1007
    assert (await bot.ask("order", origClientOrderId="g"))["status"] == "NEW"


async def deny_an_order(bot, interference):
    with interference.doing(proxy_fault("unknown-order", seconds=600)):
        assert (await bot.ask("order", "POST", **BID, newClientOrderId="e"))["status"] == "NEW"
        assert (await bot.ask("order", origClientOrderId="e"))["code"] == -2013
        async with connect(f"ws://{bot.address}/ws-api/v3") as socket:
            await place(socket, bot, method="order.status")
            assert json.loads(await socket.recv())["error"]["code"] == -2013
    with interference.doing(proxy_fault("unknown-order", seconds=1e-6, has_error=True)):
        assert (await bot.ask("order", origClientOrderId="e"))["status"] == "NEW"
        assert (await bot.ask("order", "POST", **BID, newClientOrderId="f"))["code"] == -1007
        assert (await bot.ask("order", origClientOrderId="f"))["code"] == -2013
        assert (await bot.ask("order", origClientOrderId="f"))["status"] == "NEW"


async def silence(bot, interference):
    address, before = f"ws://{bot.address}/stream?streams=acme@trade/acme@depth", len(interference.traffic.streams)
    async with connect(address) as old, bot.events() as api:
        await old.send(json.dumps({"id": 1, "method": "UNSUBSCRIBE", "params": ["acme@depth"]}))
        await old.recv()
        await (await old.ping())
        interference.begin(proxy_fault("silent-streams"))
        pong, requests = await old.ping(), len(interference.traffic.requests)
        await place(api, bot)
        async with connect(f"ws://{bot.address}/ws/acme@trade") as new:
            await trade(bot.node, 12)
            assert json.loads(await new.recv())["p"].startswith("12.00")
        await interference.until(lambda: interference.traffic.requests[requests:])
        (swallowed,) = interference.traffic.requests[requests:]
        assert not pong.done() and swallowed.is_dropped and not swallowed.status
        await old.close()
        assert [message async for message in old] == []
    streams = [(each.name, bool(each.broken_s)) for each in interference.traffic.streams[before:]]
    assert streams == [("acme@trade", True), ("acme@depth", False), ("user data", True), ("acme@trade", False)]


async def lag(bot, interference):
    async with connect(f"ws://{bot.address}/ws-api/v3") as socket:
        with interference.doing(proxy_fault("clock-offset", seconds=4)):
            await socket.send(json.dumps({"id": 1, "method": "time"}))
            told = json.loads(await socket.recv())["result"], await asyncio.to_thread(bot.get, "/api/v3/time")
            assert all(each["serverTime"] <= (time.time() - 4) * 1000 for each in told)
            assert not interference.struck_s
            await place(socket, bot)
            assert json.loads(await socket.recv())["error"]["code"] == -1021
            await place(socket, bot, told[0]["serverTime"])
            assert json.loads(await socket.recv())["result"]["status"] == "NEW"


async def test_a_stream_that_the_gateway_closes_is_broken():
    async with acme_trader() as direct, contextlib.AsyncExitStack() as stack:
        address, interference = free_addresses(1)[0], Interference()
        async with another_gateway(direct.directory, direct.node) as closing:
            await stack.enter_async_context(proxying(listen(address), closing.address, interference))
            stream = await stack.enter_async_context(connect(f"ws://{address}/ws/acme@trade"))
        await stream.wait_closed()
        assert interference.traffic.streams[0].broken_s


@pytest.mark.ci
async def test_faults_meet_both_ways_to_the_gateway(caplog):
    async with acme_trader() as direct:
        bot, interference = Trader(direct.directory, *free_addresses(1), direct.node), Interference()
        async with proxying(listen(bot.address), direct.address, interference):
            for meet in lose_by_rest, lose_by_socket, limit, drop, lose_a_cancel, silence, lag:
                await meet(bot, interference)
            await lose_a_request(bot, interference)
            await aim_at_a_cancel(bot, interference)
            await deny_an_order(bot, interference)
    assert [record.message for record in caplog.records if record.levelname == "ERROR"] == []
