"""Looks for addresses that python-binance has kept, and then uses each kind of its clients at a test venue."""

import asyncio
import re
import sys

from binance import AsyncClient, BinanceSocketManager, Client, ReconnectingWebsocket, ThreadedWebsocketManager
from binance.ws.websocket_api import WebsocketAPI

from matchengine.testing import Venue, redirect_python_binance

BUY = {"symbol": "BTCUSDT", "side": "BUY", "type": "MARKET", "quantity": "0.01"}
# A socket without events looks only this often whether it is to be closed, and a request waits as long.
ReconnectingWebsocket.TIMEOUT = 0.5
WebsocketAPI.TIMEOUT = 60


class OwnClient(Client):
    API_URL = Client.API_TESTNET_URL
    WEBHOOK_URL = "https://chat.example/hook"


def hosts(*owners):
    values = [value for owner in owners for value in vars(owner).values() if isinstance(value, str)]
    return {found[1] for value in values if (found := re.match(r"\w+://([^/]*)", value))}


def check_addresses(host):
    modules = [module for name, module in sys.modules.items() if name.partition(".")[0] == "binance"]
    classes = [each for module in modules for each in vars(module).values() if isinstance(each, type)]
    assert hosts(*modules, *classes) == {host}
    assert hosts(OwnClient) == {host, "chat.example"}
    for options in ({}, {"testnet": True}, {"demo": True}, {"tld": "us"}, {"base_endpoint": "1"}):
        client = Client(ping=False, **options)
        assert hosts(client, client.ws_api, client.ws_future, BinanceSocketManager(client)) == {host}, options


async def trade_with_streams(venue):
    client = await venue.python_binance("alice", AsyncClient.create, testnet=True)
    sockets = BinanceSocketManager(client)
    async with sockets.trade_socket("BTCUSDT") as trades, sockets.user_socket() as user_data:
        order = await client.ws_create_order(**BUY)
        assert (await trades.recv())["q"] == "0.01000000"
        assert (await user_data.recv())["i"] == order["orderId"]
    await client.session.close()


def follow_in_a_thread(venue):
    events = []
    asyncio.set_event_loop(asyncio.new_event_loop())
    manager = venue.python_binance("alice", ThreadedWebsocketManager)
    manager.daemon = True
    manager.start()
    manager.start_aggtrade_socket(events.append, "BTCUSDT")
    venue.wait_until(lambda: "btcusdt@aggTrade" in venue.streams(), timeout_s=60)
    venue.move_price("BTCUSDT", "61000")
    assert venue.wait_until(lambda: events, timeout_s=60)[0]["e"] == "aggTrade"


with Venue('extends = "binance"') as venue:
    redirect_python_binance("https://localhost:1")
    redirect_python_binance(venue.url)
    check_addresses(venue.url.removeprefix("http://"))

    venue.move_price("BTCUSDT", "60000")
    client = venue.python_binance("alice")
    assert [request.operation for request in venue.requests()] == ["GET /api/v3/ping"]
    assert client.get_trade_fee(symbol="BTCUSDT")[0]["symbol"] == "BTCUSDT"
    client.create_order(**BUY)
    client.ws_create_order(**BUY)
    asyncio.run(trade_with_streams(venue))
    follow_in_a_thread(venue)
    print(len(venue.fills("alice")), "fills")
