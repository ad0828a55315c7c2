"""python-binance reads the prices of a contract through spot's calls and streams, and prints them."""

import asyncio

from binance import AsyncClient, BinanceSocketManager
from binance.ws.reconnecting_websocket import ReconnectingWebsocket

from matchengine.testing import Venue

SYMBOL = "BTCUSDT"
TIMEOUT_S = 120
# A socket without events looks only this often whether it is to be closed.
ReconnectingWebsocket.TIMEOUT = 0.2


async def read(venue, client):
    assert (await client.get_symbol_info(SYMBOL))["baseAsset"] == "BTC"
    print(float((await client.get_symbol_ticker(symbol=SYMBOL))["price"]))
    print(float((await client.get_historical_klines(SYMBOL, "1m", "2020-01-01"))[-1][4]))
    async with BinanceSocketManager(client).kline_socket(SYMBOL) as candles:
        await venue.wait_until(venue.streams, timeout_s=TIMEOUT_S)
        venue.advance(seconds=1)
        print(float((await candles.recv())["k"]["c"]))


async def main(venue):
    client = venue.python_binance("alice", AsyncClient)
    try:
        await asyncio.wait_for(read(venue, client), TIMEOUT_S)
    finally:
        await client.close_connection()


with Venue('extends = "binance_futures"') as opened:
    opened.move_price(SYMBOL, "60000")
    asyncio.run(main(opened))
