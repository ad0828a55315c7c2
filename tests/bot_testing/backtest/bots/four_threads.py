"""Three threads and a stream trade in one account, often in the same instant.  It needs only websocket-client."""

import json
import queue
import random
import threading
import time
import urllib.request
from urllib.parse import urlencode

import websocket

prices = queue.Queue()


def send(method, path, **terms):
    query = urlencode({"symbol": "BTCUSDT", **terms, "timestamp": int(time.time() * 1000), "signature": "none"})
    address = f"https://api.binance.com/api/v3/{path}?{query}"
    with urllib.request.urlopen(
        urllib.request.Request(address, None, {"X-MBX-APIKEY": "own"}, method=method)
    ) as answer:
        return json.load(answer)


def buy_often(period_s):
    while True:
        send("POST", "order", side="BUY", type="MARKET", quantity=f"0.000{random.randint(2, 9)}")
        time.sleep(period_s)


def follow_candles():
    stream = websocket.create_connection("wss://stream.binance.com:9443/ws/btcusdt@kline_1m")
    while True:
        candle = json.loads(stream.recv())["k"]
        if candle["x"]:
            prices.put(float(candle["c"]))


for period_s in (120, 180):
    threading.Thread(target=buy_often, args=[period_s], daemon=True).start()
threading.Thread(target=follow_candles, daemon=True).start()
while True:
    price = f"{prices.get() + random.randint(1, 4):.2f}"
    send("POST", "order", side="SELL", type="LIMIT", timeInForce="GTC", quantity="0.0001", price=price)
