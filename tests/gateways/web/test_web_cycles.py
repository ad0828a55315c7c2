"""The memory of a web gateway does not wait for the garbage collector."""

import asyncio
import json

import pytest
from futures_callers import bots_of, futures_venue, listening, reset_market
from running_gateway import LIMIT, acme_trader, another_gateway
from websockets.asyncio.client import connect

from async_waiting import until
from matchengine import SELL, ExchangeClient
from matchengine.gateways.web.server import shared_feed
from reference_cycles import leaving_no_cycles
from signed_requests import signed_params

ORDER = {"symbol": "ACME", "side": "BUY", "quantity": "1", "price": "5", **LIMIT}
STREAMS = ("trade", "aggTrade", "depth", "depth5", "bookTicker", "kline_1m", "ticker")


async def use_rest(trader):
    order = await trader.ask("order", "POST", **ORDER)
    assert await trader.ask("openOrders")
    assert (await trader.ask("order", "DELETE", orderId=order["orderId"]))["status"] == "CANCELED"
    assert (await trader.ask("order", "DELETE", orderId=order["orderId"]))["code"] == -2011
    assert (await trader.ask("depth", symbol="NONE"))["code"] == -1121
    for path in ("depth", "trades", "myTrades", "allOrders", "exchangeInfo", "ticker/24hr"):
        assert "code" not in await trader.ask(path)


async def use_sockets(trader, exchange):
    streams = "/".join(f"acme@{name}" for name in (*STREAMS, "unknown"))
    async with trader.events() as account, connect(f"ws://{trader.address}/stream?streams={streams}") as market:
        await trader.ask("order", "POST", **ORDER)
        await exchange.new_order("ACME", SELL, "1", "5", cl_ord_id=1)
        await market.recv()
        await account.recv()
        for order in (ORDER, ORDER | {"symbol": "NONE"}):
            params = signed_params(trader.own_key, **order)
            await account.send(json.dumps({"id": 1, "method": "order.place", "params": params}))
            while "status" not in json.loads(await account.recv()):
                pass


@pytest.fixture(autouse=True)
def unused_feeds_end_soon(monkeypatch):
    monkeypatch.setattr(shared_feed, "_LINGER_S", 0.05)
    monkeypatch.setattr(shared_feed, "MAX_LINGER_S", 0.05)


async def test_requests_sockets_and_ended_feeds_leave_no_cycles():
    async with (
        acme_trader() as first,
        another_gateway(first.directory, first.node) as trader,
        ExchangeClient(first.node, account=8) as exchange,
        leaving_no_cycles(),
    ):
        spot, market = trader.gateway.spot, trader.gateway.market_data
        for _ in range(2):
            await use_rest(trader)
            await use_sockets(trader, exchange)
            await until(lambda: not any([spot.accounts, market.books, market.trades, market.tickers]), "feeds end")


def trade_futures(bot):
    streams = "/".join(f"btcusdt@{name}" for name in (*STREAMS, "markPrice"))
    with bot.user_data() as account, listening(bot.venue, f"/fstream/stream?streams={streams}") as market:
        bot.market("BUY")
        bot("DELETE order", orderId=bot.limit("BUY", "49000")["orderId"])
        assert bot.position()
        assert account()
        assert market()
    bot.listen_key("DELETE")


async def test_futures_leave_no_cycles():
    async with futures_venue() as venue:
        await asyncio.to_thread(reset_market, venue)
        async with leaving_no_cycles():
            await asyncio.to_thread(trade_futures, next(bots_of(venue)))
