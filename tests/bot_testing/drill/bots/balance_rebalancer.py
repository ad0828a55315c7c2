"""Rebalances to a holding that follows a schedule in USDT, and is at most 0.003 BTC, at prices from a ticker stream.

Label: right. Each order is the difference between the target and a fresh balance, and is immediate or cancelled. After
an order without an answer, the bot waits until that order can no longer arrive, so the next balance tells the truth.
It opens the stream again if it is silent for six seconds, and sells its holding at the end.

Report: scrtlabs/catalyst#317, where an algorithm placed its order again after a timeout. This bot recalculates instead.
"""

import asyncio
import itertools
import os
import signal

import ccxt.pro

from matchengine.testing import redirect_ccxt

SYMBOL = "BTC/USDT"
SCHEDULE = [60, 120, 180, 120, 60, 0]  # USDT
LIMIT = 0.003
DUST = 0.0001
SLIPPAGE = 0.003
IN_FLIGHT = 8  # seconds: recvWindow, and 3 s for the clocks
REFUSALS = (
    ccxt.BadRequest,
    ccxt.DDoSProtection,
    ccxt.InsufficientFunds,
    ccxt.InvalidNonce,
    ccxt.InvalidOrder,
    ccxt.OperationRejected,
)


class Rebalancer:
    def __init__(self, exchange, first_balance):
        self.exchange = exchange
        self.first_balance = first_balance
        self.schedule = itertools.cycle(SCHEDULE)
        self.clock_is_wrong = False

    async def held(self):
        return (await self.exchange.fetch_balance())["BTC"]["total"] - self.first_balance

    async def order(self, *terms, **params):
        try:
            await self.exchange.create_order(SYMBOL, *terms, params=params)
        except REFUSALS:
            raise
        except ccxt.BaseError:
            await asyncio.sleep(IN_FLIGHT)
            raise

    async def rebalance(self):
        try:
            price = (await asyncio.wait_for(self.exchange.watch_ticker(SYMBOL), 6))["last"]
        except TimeoutError:
            print("the stream is silent")
            await self.exchange.close_ws_clients()
            return
        missing = min(next(self.schedule) / price, LIMIT) - await self.held()
        if missing >= 2 * DUST:
            await self.order("limit", "buy", missing, price * (1 + SLIPPAGE), timeInForce="IOC")
        elif missing <= -2 * DUST:
            await self.order("limit", "sell", -missing, price * (1 - SLIPPAGE), timeInForce="IOC")

    async def sell_out(self):
        """Returns whether nothing is left."""
        held = await self.held()
        if held >= DUST:
            await self.order("market", "sell", held)
        return held < DUST

    async def attempt(self, step):
        done = False
        try:
            if self.clock_is_wrong:
                await self.exchange.load_time_difference()
                self.clock_is_wrong = False
            done = await step()
        except ccxt.DDoSProtection:
            headers = {name.lower(): value for name, value in self.exchange.last_response_headers.items()}
            await asyncio.sleep(int(headers.get("retry-after", "10")))
        except ccxt.BaseError as error:
            print(error)
            self.clock_is_wrong |= "-1021" in str(error)
        await asyncio.sleep(0.5)
        return done


async def main():
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, stopping.set)
    options = {"fetchMarkets": {"types": ["spot"]}, "fetchCurrencies": False, "fetchMargins": False}
    exchange = ccxt.pro.binance(
        {
            "apiKey": os.environ["MATCHENGINE_API_KEY"],
            "secret": os.environ["MATCHENGINE_SECRET"],
            "options": {**options, "recvWindow": 5000},
        }
    )
    redirect_ccxt(exchange, os.environ["MATCHENGINE_URL"])
    try:
        rebalancer = Rebalancer(exchange, (await exchange.fetch_balance())["BTC"]["total"])
        while not stopping.is_set():
            await rebalancer.attempt(rebalancer.rebalance)
        while not await rebalancer.attempt(rebalancer.sell_out):
            pass
    finally:
        await exchange.close()


if __name__ == "__main__":
    asyncio.run(main())
