"""Sends one signed request with each client and mode."""

import asyncio

import ccxt
import ccxt.async_support
import ccxt.pro
from binance import AsyncClient, Client
from binance_common.configuration import ConfigurationRestAPI
from binance_sdk_derivatives_trading_usds_futures import DerivativesTradingUsdsFutures
from binance_sdk_spot.spot import Spot


def ccxt_clients(library):
    sandbox = library.binanceusdm({"apiKey": "own", "secret": "own"})
    sandbox.set_sandbox_mode(True)
    demo = library.binance({"apiKey": "own", "secret": "own"})
    demo.enable_demo_trading(True)
    late = library.binance({"urls": {"api": {"private": "http://relay.test/api/v3"}}})
    late.apiKey = late.secret = "own"
    return sandbox, demo, late


async def main():
    for client in (*ccxt_clients(ccxt.async_support), *ccxt_clients(ccxt.pro)):
        await client.fapiPrivateV2GetAccount()
        await client.close()
    client = AsyncClient(api_key="own", private_key="own.pem", demo=True)
    await client.futures_account()
    await client.close_connection()


for client in ccxt_clients(ccxt):
    client.privateGetAccount()

for key in ("own", "second"):
    client = Client(key, key, ping=False)
    client.API_URL = "https://testnet.binance.vision/api"
    client.get_account()

spot = Spot(ConfigurationRestAPI("own", "own", "https://relay.test"))
futures = DerivativesTradingUsdsFutures(ConfigurationRestAPI("own", "own", "https://demo-fapi.binance.com"))
spot.rest_api.get_account()
futures.rest_api.account_information_v3()
asyncio.run(main())
