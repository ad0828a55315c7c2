"""Bots for Binance with their libraries' defaults.

``backtest_bot.py KIND WAKES`` writes what the wakes have cost to spent.json.  ``backtest_bot.py start`` only reads the
past of each contract.
"""

import asyncio
import json
import os
import sys
import time
from pathlib import Path

import ccxt
import ccxt.pro
import psutil
import requests

# Most bots block, and only those that follow a stream need the event loop.
# ruff: noqa: ASYNC210, ASYNC251

_KEYS = {"apiKey": "made-up", "secret": "made-up"}
_WARM_UP_WAKES = 20


async def minute(exchange: ccxt.binance) -> None:
    exchange.fetch_ohlcv("BTC/USDT", "1m", limit=100)
    exchange.fetch_balance()
    time.sleep(60)


async def seconds(exchange: ccxt.binance) -> None:
    exchange.fetch_ticker("BTC/USDT")
    time.sleep(5)


async def futures(exchange: ccxt.binanceusdm) -> None:
    exchange.fetch_ticker("BTC/USDT:USDT")
    exchange.fetch_positions()
    time.sleep(10)


async def stream(exchange: ccxt.pro.binance) -> None:
    await exchange.watch_ticker("BTC/USDT")


async def candles(exchange: ccxt.pro.binance) -> None:
    await exchange.watch_ohlcv("BTC/USDT", "1m")


async def book(exchange: ccxt.pro.binance) -> None:
    await exchange.watch_bids_asks(["BTC/USDT"])


async def plain_requests(_keys: dict[str, str]) -> None:
    requests.get("https://api.binance.com/api/v3/ticker/24hr?symbol=BTCUSDT", timeout=10).raise_for_status()
    time.sleep(5)


def read_past() -> None:
    exchange = ccxt.binanceusdm(_KEYS)
    for symbol in exchange.load_markets():
        exchange.fetch_ohlcv(symbol, "1h", limit=1000)


_KINDS = {
    "minute": (minute, ccxt.binance),
    "seconds": (seconds, ccxt.binance),
    "futures": (futures, ccxt.binanceusdm),
    "stream": (stream, ccxt.pro.binance),
    "candles": (candles, ccxt.pro.binance),
    "book": (book, ccxt.pro.binance),
    "requests": (plain_requests, dict),
}


def _spent() -> dict[str, float]:
    venue = psutil.Process(os.getppid()).cpu_times()
    return {"venue_s": venue.user + venue.system, "bot_s": time.process_time(), "market_s": time.time()}


async def main(kind: str, wakes: int) -> None:
    wake, new_exchange = _KINDS[kind]
    exchange = new_exchange(_KEYS)
    for _ in range(_WARM_UP_WAKES):
        await wake(exchange)
    before = _spent()
    for _ in range(wakes):
        await wake(exchange)
    spent = {name: now - before[name] for name, now in _spent().items()}
    Path("spent.json").write_text(json.dumps(spent))  # noqa: ASYNC240 - nothing else runs
    os._exit(0)  # without closing the stream


if __name__ == "__main__":
    if sys.argv[1] == "start":
        read_past()
    else:
        asyncio.run(main(sys.argv[1], int(sys.argv[2])))
