"""Buys in even hours and sells in odd ones, and keeps a bid below the price."""

import time
from datetime import UTC, datetime

import ccxt

exchange = ccxt.binance({"apiKey": "made-up", "secret": "made-up"})
while True:
    now = datetime.now(UTC)
    close = exchange.fetch_ohlcv("BTC/USDT", "1m", limit=20)[-1][4]
    if now.hour % 2:
        exchange.create_market_sell_order("BTC/USDT", exchange.fetch_balance()["BTC"]["free"])
    else:
        exchange.create_market_buy_order("BTC/USDT", 0.01)
        exchange.create_limit_buy_order("BTC/USDT", 0.01, close * 0.999)
    time.sleep(3600 - time.time() % 3600)
