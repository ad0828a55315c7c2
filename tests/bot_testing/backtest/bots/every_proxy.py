"""Asks for the time through each library's setting for a proxy, and prints the libraries that got it."""

import asyncio
import socket
import sys
import urllib.request

import aiohttp
import ccxt
import ccxt.pro
import httpx
import requests
import socks
import urllib3
import websocket
import websockets
import websockets.sync.client
from binance import Client

HOST, PORT = sys.argv[1].split(":")
PROXY = f"http://owner:secret@{HOST}:{PORT}"
SOCKS = f"socks5://{HOST}:{PORT}"
TIME = "https://api.binance.com/api/v3/time"
API = "wss://ws-api.binance.com/ws-api/v3"
QUESTION = '{"id": 1, "method": "time"}'


def check(name, response):
    assert "serverTime" in str(response), name
    print("reached by", name)


async def with_event_loop():
    async with httpx.AsyncClient(proxy=PROXY) as client:
        check("httpx-async", (await client.get(TIME)).text)
    async with aiohttp.ClientSession() as session, session.get(TIME, proxy=PROXY) as response:
        check("aiohttp", await response.text())
    async with websockets.connect(API, proxy=PROXY) as api:
        await api.send(QUESTION)
        check("websockets", await api.recv())
    async with ccxt.pro.binance({"socksProxy": SOCKS}) as exchange:
        check("ccxt.pro", await exchange.publicGetTime())


check("urllib", urllib.request.build_opener(urllib.request.ProxyHandler({"https": PROXY})).open(TIME).read())
check("urllib3", urllib3.ProxyManager(PROXY).request("GET", TIME).data)
check("requests", requests.get(TIME, proxies={"https": SOCKS}, timeout=5).text)
check("httpx", httpx.get(TIME, proxy=PROXY).text)
check("ccxt", ccxt.binance({"httpsProxy": PROXY}).publicGetTime())
check("ccxt's relay", ccxt.binance({"proxyUrl": f"{PROXY}/"}).publicGetTime())
check("python-binance", Client(requests_params={"proxies": {"https": PROXY}}).get_server_time())
asyncio.run(with_event_loop())
with websockets.sync.client.connect(API, proxy=PROXY) as api:
    api.send(QUESTION)
    check("websockets.sync", api.recv())
api = websocket.create_connection(API, http_proxy_host=HOST, http_proxy_port=int(PORT), proxy_type="socks5")
api.send(QUESTION)
check("websocket-client", api.recv())
api.close()
socks.set_default_proxy(socks.SOCKS5, HOST, int(PORT))
socket.socket = socks.socksocket
check("PySocks", requests.get(TIME, timeout=5).text)
