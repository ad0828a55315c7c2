"""Looks for addresses that Binance's SDK has kept, and then uses each of its APIs at a test venue."""

import asyncio
import re

from binance_common import constants
from binance_sdk_spot.spot import ConfigurationRestAPI, ConfigurationWebSocketAPI, ConfigurationWebSocketStreams, Spot

from matchengine.testing import Venue, redirect_binance_sdk


def hosts(client):
    apis = (client.rest_api, client.websocket_api, client.websocket_streams)
    values = [value for api in apis for value in vars(api.configuration).values() if isinstance(value, str)]
    return [found[1] for value in values if (found := re.match(r"\w+://([^/]*)", value))]


def check_addresses(url):
    on_the_testnet = Spot(
        ConfigurationRestAPI(base_path=constants.SPOT_REST_API_TESTNET_URL),
        ConfigurationWebSocketAPI(stream_url=constants.SPOT_WS_API_TESTNET_URL),
        ConfigurationWebSocketStreams(stream_url=constants.SPOT_WS_STREAMS_TESTNET_URL),
    )
    assert all("binance" in host for host in hosts(on_the_testnet))
    for client in (Spot(), on_the_testnet):
        assert hosts(redirect_binance_sdk(client, url)) == [url.removeprefix("http://")] * 3


async def trade_with_streams(venue, client):
    trades = []
    streams = await client.websocket_streams.create_connection()
    (await streams.trade("btcusdt")).on("message", trades.append)
    await venue.wait_until(lambda: "btcusdt@trade" in venue.streams(), timeout_s=60)
    api = await client.websocket_api.create_connection()
    await api.order_place("BTCUSDT", "BUY", "MARKET", quantity=0.01)
    assert (await venue.wait_until(lambda: trades, timeout_s=60))[0].q == "0.01000000"
    await api.close_connection()
    await streams.close_connection()


with Venue('extends = "binance"') as venue:
    check_addresses(venue.url)
    venue.move_price("BTCUSDT", "60000")
    client = venue.binance_sdk("alice")
    client.rest_api.new_order("BTCUSDT", "BUY", "MARKET", quantity=0.01)
    asyncio.run(trade_with_streams(venue, client))
    print(len(venue.fills("alice")), "fills")
