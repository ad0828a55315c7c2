"""Buys with a leverage of 100, and has no stop."""

import time

import ccxt

exchange = ccxt.binanceusdm({"apiKey": "made-up", "secret": "made-up"})
exchange.set_margin_mode("isolated", "BTC/USDT:USDT")
exchange.set_leverage(100, "BTC/USDT:USDT")
exchange.create_market_buy_order("BTC/USDT:USDT", 1)
while True:
    print(len(exchange.fetch_positions()), "positions")
    time.sleep(1800)
