"""What depends on a gateway's settings and on its life: limits, repeated requests, and listen keys."""

import asyncio
import json

import pytest
from futures_callers import LIMIT, STOP, Bot, futures_venue, reset_market
from running_gateway import another_gateway
from websockets.asyncio.client import connect

from matchengine.gateways.web.futures import user_feed
from matchengine.gateways.web.futures.operations import FUTURES_OPERATIONS
from matchengine.gateways.web.server.binance_weights import weight_of
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.operations import weights_of
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.venue.client.gateway_reader import GatewayReader
from matchengine.venue.client.reader import ExchangeReader

BID = LIMIT | {"symbol": "BTCUSDT", "side": "BUY", "price": "49000", "quantity": "0.01"}


def test_every_route_has_a_weight():
    weights = weights_of(FUTURES_OPERATIONS)
    assert {name for each in FUTURES_OPERATIONS if "/fapi/" in each.path for name in each.names} == weights.keys()
    limits = ({}, {"limit": "99"}, {"limit": "100"}, {"limit": "1500"})
    assert [weight_of(weights["GET /fapi/v1/klines"], values) for values in limits] == [5, 1, 2, 10]


@pytest.fixture(scope="module")
def venue():
    """Its clock is that of the machine, as further gateways need it."""
    with futures_venue(clock_speed=1) as venue:
        reset_market(venue)
        yield venue


async def send(trader, request):
    return await asyncio.to_thread(request.send, trader.address)


@pytest.mark.parametrize("strict", [None, StrictRules()], ids=["plain", "strict"])
async def test_a_repeated_request_takes_effect_once(venue, bots, strict):
    bot = next(bots)
    requests = [
        bot.request("POST order", **BID, newClientOrderId="one"),
        bot.request("POST batchOrders", batchOrders=json.dumps([BID | {"newClientOrderId": it} for it in "ab"])),
        bot.request("POST algoOrder", **STOP, side="SELL", triggerPrice="40000", clientAlgoId="stop"),
        bot.request("POST /sapi/v1/asset/transfer", type="MAIN_UMFUTURE", asset="USDT", amount=1),
    ]
    async with another_gateway(venue.directory, venue.address, strict) as trader:
        for request in requests:
            first, second = [await send(trader, request) for _ in range(2)]
            assert (first.status, first.body) == (200, second.body)
        assert len((await send(trader, bot.request("GET openOrders"))).body) == 3
        assert (await send(trader, bot.request("GET v3/balance"))).body[0]["balance"] == "10001.00000000"


async def test_each_request_about_a_listen_key_may_reach_either_gateway(venue, monkeypatch):
    monkeypatch.setattr(user_feed, "_EXPIRY_CHECK_S", 0.05)
    bot = Bot(venue, "alice")

    async def ask(trader, method):
        return (await send(trader, bot.request(f"{method} listenKey"))).body.get("listenKey")

    def listen(name):
        return connect(f"ws://{second.address}/private/ws/{name}", proxy=None)

    async with (
        another_gateway(venue.directory, venue.address) as first,
        another_gateway(venue.directory, venue.address) as second,
    ):
        name = await ask(first, "POST")
        assert await ask(second, "PUT") == await ask(second, "POST") == name
        async with listen(name) as leaked:
            await leaked.send(json.dumps({"method": "LIST_SUBSCRIPTIONS", "id": 1}))
            assert json.loads(await leaked.recv())["result"] == [name]
            await ask(first, "DELETE")
            assert json.loads(await leaked.recv())["e"] == "listenKeyExpired"
        async with listen(await ask(first, "POST")) as of_bot, listen(name) as leaked:
            assert "not valid" in await leaked.recv()
            order = (await send(first, bot.request("POST order", **BID))).body
            assert json.loads(await of_bot.recv())["o"]["i"] == order["orderId"]


async def test_weights_and_orders_are_counted_apart_from_spot(venue, bots, monkeypatch):
    bot = next(bots)
    monkeypatch.setattr(GatewayClock, "limits_s", lambda _clock: 0)
    rules = StrictRules(orders_per_10s=1, weight_per_minute=100)
    async with another_gateway(venue.directory, venue.address, rules) as trader:
        orders = [await send(trader, bot.request("POST order", **BID)) for _ in range(4)]
        assert [each.body.get("code") for each in orders] == [None, None, None, -1015]
        assert [each.headers["X-MBX-ORDER-COUNT-1M"] for each in orders] == ["1", "2", "3", "3"]
        incomes = [await send(trader, bot.request("GET income")) for _ in range(2)]
        assert [(each.status, each.headers["X-MBX-USED-WEIGHT-1M"]) for each in incomes] == [(200, "31"), (429, "61")]
        spot = await send(trader, bot.request("POST /api/v3/order", **BID))
        assert [spot.headers[f"X-MBX-{name}"] for name in ("USED-WEIGHT-1M", "ORDER-COUNT-10S")] == ["0", "1"]


async def test_a_plain_gateway_says_why_a_stream_has_no_events(venue):
    async def error_of(path):
        async with connect(f"ws://{trader.address}{path}", proxy=None) as socket:
            error = json.loads(await socket.recv())["error"]
        return error.get("detail") or error["msg"]

    async with another_gateway(venue.directory, venue.address) as trader:
        assert "is under /market" in await error_of("/public/ws/btcusdt@aggTrade")
        assert "not valid" in await error_of(f"/private/ws?listenKey={'a' * 64}")
        assert "is not listed" in await error_of("/ws/btcusdt-perp@depth")
        assert (await error_of("/market/ws/btcusdt@forceOrder")).startswith("Binance accepts")


async def test_a_plain_gateway_has_all_streams_of_a_contract_without_a_base(venue):
    async with (
        another_gateway(venue.directory, venue.address) as trader,
        connect(f"ws://{trader.address}/ws", proxy=None) as socket,
    ):
        await socket.send(json.dumps({"method": "SUBSCRIBE", "params": ["ethusdt@depth", "ethusdt@aggTrade"], "id": 1}))
        assert json.loads(await socket.recv()) == {"result": None, "id": 1}


async def test_an_order_needs_no_read(venue, bots, monkeypatch):
    bot = next(bots)
    async with another_gateway(venue.directory, venue.address) as trader:
        for name in ("contracts", "instruments", "instrument_status", "wallet", "order", "depth"):
            monkeypatch.setattr(ExchangeReader, name, None)
        monkeypatch.setattr(GatewayReader, "markets", None)
        assert (await send(trader, bot.request("POST order", **BID))).body["status"] == "NEW"
