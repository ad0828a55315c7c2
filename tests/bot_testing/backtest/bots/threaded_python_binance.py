"""Gets candles in one thread, and buys after every tenth in another.  It has no keys."""

import time

from binance import Client, ThreadedWebsocketManager

candles = []
client = Client()
manager = ThreadedWebsocketManager()
manager.start()
manager.start_kline_socket(lambda message: message["k"]["x"] and candles.append(message), "BTCUSDT")
while True:
    time.sleep(7)
    if len(candles) >= 10:
        candles.clear()
        client.order_market_buy(symbol="BTCUSDT", quantity="0.001")
