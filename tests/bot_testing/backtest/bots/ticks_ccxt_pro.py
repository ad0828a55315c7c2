"""Prints tickers, trades and books, and answers each ticker with a request."""

import asyncio
import time

import ccxt.pro


def compute_for(real_s):
    began_s = time.process_time()
    while time.process_time() - began_s < real_s:
        pass


async def follow_tickers(exchange):
    while True:
        ticker = await exchange.watch_ticker("BTC/USDT")
        print("ticker", time.time(), ticker["last"])
        await exchange.fetch_balance()
        if time.time() % 60 == 10:
            compute_for(1.5)


async def follow_trades(exchange):
    while True:
        for trade in await exchange.watch_trades("BTC/USDT"):
            print("trade", time.time(), trade["price"])


async def follow_book(exchange):
    while True:
        book = await exchange.watch_order_book("BTC/USDT")
        print("book", time.time(), f"{book['bids'][0][0]}/{book['asks'][0][0]}")


async def main():
    async with ccxt.pro.binance({"apiKey": "made-up", "secret": "made-up", "enableRateLimit": False}) as exchange:
        await asyncio.gather(follow_tickers(exchange), follow_trades(exchange), follow_book(exchange))


asyncio.run(main())
