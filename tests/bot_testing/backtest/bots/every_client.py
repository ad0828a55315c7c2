"""Buys once with each library for HTTP, and reads a candle with each one for WebSockets, all at Binance's addresses."""

import asyncio
import hmac
import json
import time
import urllib.request
from urllib.parse import urlencode

import aiohttp
import httpx
import requests
import websocket
import websockets
import websockets.sync.client

KEY = "Zx81kQ" * 10
ORDER = "https://api.binance.com/api/v3/order"
CANDLES = "wss://stream.binance.com:9443/ws/btcusdt@kline_1m"
HEADERS = {"X-MBX-APIKEY": KEY}


def order(name):
    terms = {"symbol": "BTCUSDT", "side": "BUY", "type": "MARKET", "quantity": "0.001", "newClientOrderId": name}
    terms["timestamp"] = int(time.time() * 1000)
    return {**terms, "signature": hmac.new(b"own secret", urlencode(terms).encode(), "sha256").hexdigest()}


def check(name, message):
    assert json.loads(message)["k"]["s"] == "BTCUSDT"
    print("candle by", name)


async def with_event_loop():
    async with httpx.AsyncClient() as client:
        (await client.post(ORDER, params=order("httpx-async"), headers=HEADERS)).raise_for_status()
    async with aiohttp.ClientSession(raise_for_status=True) as session:
        await session.post(ORDER, data=order("aiohttp"), headers=HEADERS)
        async with session.ws_connect(CANDLES) as stream:
            check("aiohttp", await stream.receive_str())
    async with websockets.connect(CANDLES) as stream:
        check("websockets", await stream.recv())
    async with websockets.connect("wss://ws-api.binance.com:443/ws-api/v3") as api:
        logon = {"apiKey": KEY, "timestamp": int(time.time() * 1000), "signature": "by/an+Ed25519key=="}
        terms = {name: value for name, value in order("session").items() if name != "signature"}
        signed = {**order("websocket-api"), "apiKey": KEY}
        for method, params in (("order.place", signed), ("session.logon", logon), ("order.place", terms)):
            await api.send(json.dumps({"id": 1, "method": method, "params": params}))
            assert json.loads(await api.recv())["status"] == 200


def on_message(application, message):
    check("WebSocketApp", message)
    application.close()


requests.post(ORDER, data=order("requests"), headers=HEADERS, timeout=5).raise_for_status()
httpx.post(ORDER.replace("api.binance.com", "testnet.binance.vision"), params=order("httpx"), headers=HEADERS)
urllib.request.urlopen(urllib.request.Request(ORDER, urlencode(order("urllib")).encode(), HEADERS)).close()
asyncio.run(with_event_loop())
with websockets.sync.client.connect(CANDLES) as stream:
    check("websockets.sync", stream.recv())
stream = websocket.create_connection(CANDLES)
check("websocket-client", stream.recv())
stream.close()
websocket.WebSocketApp(CANDLES, on_message=on_message).run_forever()
