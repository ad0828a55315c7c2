"""Buys after every twentieth candle, and prints the closed candles and its fills."""

import asyncio
import time

import ccxt.pro


async def trade(exchange):
    last_ms = 0
    while True:
        for opened_ms, *_, close, _volume in await exchange.watch_ohlcv("BTC/USDT", "1m"):
            if last_ms < opened_ms <= time.time() * 1000 - 60_000:
                last_ms = opened_ms
                print("closed", opened_ms, close, int(time.time()))
                if opened_ms // 60_000 % 20 == 0:
                    await exchange.create_market_buy_order("BTC/USDT", 0.001)


async def follow_fills(exchange):
    while True:
        for fill in await exchange.watch_my_trades("BTC/USDT"):
            print("filled", fill["price"])


async def main():
    async with ccxt.pro.binance({"apiKey": "made-up", "secret": "made-up"}) as exchange:
        await asyncio.gather(trade(exchange), follow_fills(exchange))


asyncio.run(main())
