"""A day of trading with python-binance as it is; only the addresses are changed.  See ``ccxt_day.py``."""

import asyncio
import sys

from binance import AsyncClient, BinanceSocketManager, DepthCacheManager
from binance.exceptions import BinanceAPIException
from binance.ws.reconnecting_websocket import ReconnectingWebsocket
from binance.ws.websocket_api import WebsocketAPI

from matchengine.testing import redirect_python_binance


def use(base: str) -> None:
    redirect_python_binance(base)
    # A socket without events looks only this often whether it is to be closed.
    ReconnectingWebsocket.TIMEOUT = 1
    # The same constant says how long a request waits for its answer, which takes longer on a busy machine.
    WebsocketAPI.TIMEOUT = 10


async def refusal(call) -> int:
    """The code with which a call fails."""
    try:
        await call
    except BinanceAPIException as error:
        return error.code
    raise AssertionError("the call has not failed")


async def trade(client: AsyncClient, accident) -> None:
    """Markets, each kind of order, and an order while the leader is dead."""
    (listed,) = (await client.get_exchange_info())["symbols"][1:2]
    assert (listed["symbol"], listed["baseAsset"], listed["quoteAsset"]) == ("BTCUSD", "BTC", "USD")

    terms = {"symbol": "BTCUSD", "quantity": "0.5"}
    ask = await client.order_limit_sell(**terms, price="60000.0", newClientOrderId="my-ask")
    assert (ask["status"], ask["clientOrderId"]) == ("NEW", "my-ask")
    bid = await client.create_order(**terms, side="BUY", type="LIMIT_MAKER", price="59000.0", newOrderRespType="RESULT")
    assert bid["type"] == "LIMIT_MAKER"
    assert await refusal(client.create_order(**terms, side="BUY", type="LIMIT_MAKER", price="60000.0")) == -2010
    assert await refusal(client.order_limit_buy(**terms, price="59000.1")) == -1013

    taken = await client.order_market_buy(symbol="BTCUSD", quantity="0.2")
    assert (taken["status"], taken["cummulativeQuoteQty"]) == ("FILLED", "12000.00000000")
    stop = await client.create_order(
        **terms, side="BUY", type="STOP_LOSS_LIMIT", timeInForce="GTC", stopPrice="61000.0", price="61500.0"
    )

    above = {"aboveType": "STOP_LOSS", "aboveStopPrice": "62000.0"}
    pair = await client.create_oco_order(**terms, **above, side="BUY", belowType="LIMIT_MAKER", belowPrice="58000.0")
    assert [order["type"] for order in pair["orderReports"]] == ["STOP_LOSS", "LIMIT_MAKER"]

    await accident()
    await client.cancel_order(symbol="BTCUSD", orderId=pair["orders"][0]["orderId"])
    late = await client.order_limit_buy(symbol="BTCUSD", quantity="0.1", price="100.0")
    assert await refusal(client.order_limit_buy(**terms, price="1.0", newClientOrderId="my-ask")) == -2010

    orders = {order["orderId"]: order for order in await client.get_open_orders(symbol="BTCUSD")}
    assert orders.keys() == {order["orderId"] for order in (ask, bid, stop, late)}
    assert orders[ask["orderId"]]["status"] == "PARTIALLY_FILLED"
    assert orders[stop["orderId"]]["stopPrice"] == "61000.00000000"
    assert (await client.cancel_order(symbol="BTCUSD", origClientOrderId="my-ask"))["executedQty"] == "0.20000000"
    assert await refusal(client.cancel_order(symbol="BTCUSD", orderId=ask["orderId"])) == -2011

    book = await client.get_order_book(symbol="BTCUSD")
    assert (book["bids"], book["asks"]) == ([["59000.00000000", "0.50000000"], ["100.00000000", "0.10000000"]], [])
    assert len(await client.get_my_trades(symbol="BTCUSD")) == 2


async def next_of(socket, kind: str, wanted) -> dict:
    """The first event of a kind for which ``wanted`` holds."""
    while True:
        event = await socket.recv()
        if event.get("e") == kind and wanted(event):
            return event


async def main(base: str, key: str, secret: str) -> None:
    use(base)
    client = await AsyncClient.create(key, secret)

    async def accident() -> None:
        print("kill the leader", flush=True)
        await asyncio.to_thread(sys.stdin.readline)

    try:
        manager = BinanceSocketManager(client)
        async with (
            manager.trade_socket("BTCUSD") as trades,
            DepthCacheManager(client, "BTCUSD", bm=manager) as book,
            manager.symbol_book_ticker_socket("BTCUSD") as best,
            manager.user_socket() as user,
        ):
            await trade(client, accident)
            async with asyncio.timeout(30):
                assert (await next_of(trades, "trade", lambda _: True))["p"] == "60000.00000000"
                await next_of(user, "executionReport", lambda event: event["x"] == "TRADE")
                # The rest happened after the death of the leader.
                cache = await book.recv()
                while (cache.get_bids(), cache.get_asks()) != ([[59000, 0.5], [100, 0.1]], []):
                    cache = await book.recv()
                while float((top := await best.recv())["a"]) or top["b"] != "59000.00000000":
                    pass
                await next_of(user, "executionReport", lambda event: event["x"] == "CANCELED")
        async with manager.miniticker_socket() as tickers, asyncio.timeout(60):
            assert {each["s"]: float(each["c"]) for each in await tickers.recv()}["BTCUSD"] == 60000
    finally:
        await client.close_connection()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
