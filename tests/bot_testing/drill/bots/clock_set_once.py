"""Builds a holding of 0.003 BTC in three steps, sells two of them, and builds it up again. It sells all at its end.

Label: wrong. The library compares the clocks once, when the client is created, and the bot never does so again. Once
its clock is ahead of the exchange's, every signed request fails with -1021, and the bot sits on coins it cannot sell.

Report: ccxt/binance-trade-bot#164, where a bot that had held a coin for an hour or two got -1021 when it came to sell.
"""

import asyncio
import itertools
import os
import signal
from decimal import Decimal

import aiohttp
from binance import AsyncClient
from binance.exceptions import BinanceAPIException, BinanceRequestException

TARGETS = [Decimal("0.001"), Decimal("0.002"), Decimal("0.003")]
LOT = Decimal("0.00001")
DUST = Decimal("0.0001")
IN_FLIGHT = 8  # seconds: recvWindow, and 3 s for the clocks


async def local_client():
    for name in dir(AsyncClient):
        if name.endswith("_URL"):
            variable = "MATCHENGINE_WS_URL" if name.startswith("WS_") else "MATCHENGINE_URL"
            setattr(AsyncClient, name, os.environ[variable] + "/api")
    AsyncClient.REQUEST_RECVWINDOW = 5000
    return await AsyncClient.create(os.environ["MATCHENGINE_API_KEY"], os.environ["MATCHENGINE_SECRET"])


async def balance(client):
    return Decimal((await client.get_asset_balance(asset="BTC"))["free"])


async def move_to(client, wanted_balance):
    """Trades the difference, and returns whether there was none."""
    pause = 1
    try:
        missing = wanted_balance - await balance(client)
        if abs(missing) < DUST:
            return True
        side = "BUY" if missing > 0 else "SELL"
        await client.order_market(symbol="BTCUSDT", side=side, quantity=str(abs(missing) // LOT * LOT))
    except BinanceAPIException as error:
        print(error)  # The mistake: -1021 is only logged.
        if error.status_code in {418, 429}:
            pause += int(error.response.headers.get("Retry-After", "10"))
        elif error.status_code >= 500:
            pause += IN_FLIGHT
    except (BinanceRequestException, aiohttp.ClientError, TimeoutError) as error:
        print(repr(error))
        pause += IN_FLIGHT
    await asyncio.sleep(pause)
    return False


async def main():
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, stopping.set)
    client = await local_client()
    try:
        first_balance = await balance(client)
        targets = itertools.cycle(TARGETS)
        while not stopping.is_set():
            await move_to(client, first_balance + next(targets))
        for _ in range(10):
            if await move_to(client, first_balance):
                break
    finally:
        await client.close_connection()


if __name__ == "__main__":
    asyncio.run(main())
