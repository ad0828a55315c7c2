"""Swings between holding nothing and holding 0.002 BTC, and counts its position from the user data stream.

Label: wrong. The bot notices a dead stream by its pings and subscribes again, but never reads what it has missed. It
takes an order without an event for one that did not trade. So it repeats buys or sells while the stream is silent, and
its count stays wrong for good.

Report: sammchardy/python-binance#119, where fills that the stream did not deliver led to wrong conclusions on trades.
"""

import asyncio
import hashlib
import hmac
import json
import os
import signal
import time
from contextlib import suppress
from decimal import Decimal
from urllib.parse import urlencode

import aiohttp
from websockets.asyncio.client import connect
from websockets.exceptions import WebSocketException

SIZE = Decimal("0.002")
LOT = Decimal("0.00001")
DUST = Decimal("0.0001")
IN_FLIGHT = 8  # seconds: the default recvWindow, and 3 s for the clocks


class Swing:
    def __init__(self, http):
        self.http = http
        self.offset = 0
        self.held = Decimal(0)
        self.subscribed = asyncio.Event()
        self.order_ended = asyncio.Event()

    def signed(self, **params):
        params = dict(sorted({**params, "timestamp": int(time.time() * 1000 + self.offset)}.items()))
        signature = hmac.new(os.environ["MATCHENGINE_SECRET"].encode(), urlencode(params).encode(), hashlib.sha256)
        return {**params, "signature": signature.hexdigest()}

    def book(self, event):
        if event["x"] == "TRADE":
            self.held += Decimal(event["l"]) if event["S"] == "BUY" else -Decimal(event["l"])
            if event["N"] == "BTC":
                self.held -= Decimal(event["n"])
        if event["X"] not in {"NEW", "PARTIALLY_FILLED"}:
            self.order_ended.set()

    async def read_stream(self, socket):
        await socket.send(json.dumps({"id": 1, "method": "time"}))
        async for text in socket:
            message = json.loads(text)
            if message.get("status", 200) != 200:
                await asyncio.sleep(10)
                return
            if message.get("id") == 1:
                self.offset = message["result"]["serverTime"] - time.time() * 1000
                params = self.signed(apiKey=os.environ["MATCHENGINE_API_KEY"])
                request = {"id": 2, "method": "userDataStream.subscribe.signature", "params": params}
                await socket.send(json.dumps(request))
            elif message.get("id") == 2:
                self.subscribed.set()  # The mistake: the fills since the last event are never read.
            elif message["event"]["e"] == "executionReport":
                self.book(message["event"])

    async def follow(self):
        url = os.environ["MATCHENGINE_WS_URL"] + "/ws-api/v3"
        while True:
            with suppress(OSError, WebSocketException):
                async with connect(url, ping_interval=10, ping_timeout=10, close_timeout=1, proxy=None) as socket:
                    await self.read_stream(socket)
            self.subscribed.clear()
            await asyncio.sleep(1)

    async def send(self, side, quantity):
        """Returns whether the order may have traded."""
        params = self.signed(symbol="BTCUSDT", side=side, type="MARKET", quantity=str(quantity))
        with suppress(aiohttp.ClientError, TimeoutError):
            async with self.http.post("/api/v3/order", params=params) as response:
                answer = await response.json()
            if response.status in {418, 429}:
                await asyncio.sleep(int(response.headers.get("Retry-After", "10")))
            elif answer.get("code") == -1021:
                async with self.http.get("/api/v3/time") as clock:
                    self.offset = (await clock.json())["serverTime"] - time.time() * 1000
            return not 400 <= response.status < 500
        return True

    async def swing(self):
        await self.subscribed.wait()
        self.order_ended.clear()
        side, quantity = ("BUY", SIZE) if self.held < DUST else ("SELL", self.held // LOT * LOT)
        if await self.send(side, quantity):
            with suppress(TimeoutError):
                await asyncio.wait_for(self.order_ended.wait(), IN_FLIGHT)
        await asyncio.sleep(1)


async def main():
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, stopping.set)
    headers = {"X-MBX-APIKEY": os.environ["MATCHENGINE_API_KEY"]}
    timeout = aiohttp.ClientTimeout(total=10)
    async with aiohttp.ClientSession(os.environ["MATCHENGINE_URL"], headers=headers, timeout=timeout) as http:
        bot = Swing(http)
        stream = asyncio.create_task(bot.follow())
        while not stopping.is_set() or bot.held >= DUST:
            await bot.swing()
        stream.cancel()


if __name__ == "__main__":
    asyncio.run(main())
