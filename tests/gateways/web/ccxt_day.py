"""A day of trading with ccxt as it is; only the addresses are changed.  Run by ``test_foreign_clients.py``.

python ccxt_day.py http://127.0.0.1:8080 KEY SECRET
"""

import asyncio
import sys

import ccxt.pro as ccxt

from matchengine.testing import redirect_ccxt


class Binance(ccxt.binance):
    """Counts the answers to SUBSCRIBE, which ``watch_…`` does not tell.  A trade before them is in no stream."""

    confirmed = asyncio.Semaphore(0)

    def handle_subscription_status(self, client, message):
        self.confirmed.release()
        return super().handle_subscription_status(client, message)


async def trade(exchange: ccxt.binance, accident, book_stream) -> None:
    """Markets, each kind of order, and an order while the leader is dead."""
    await exchange.load_markets()
    market = exchange.market("ACME/USD")
    assert (market["precision"]["price"], market["precision"]["amount"], market["spot"]) == (0.01, 1.0, True)

    bid = await exchange.create_order("ACME/USD", "limit", "buy", 10, 99.5)
    assert (bid["status"], bid["remaining"]) == ("open", 10)
    maker = await exchange.create_order("ACME/USD", "limit", "sell", 10, 101, {"postOnly": True})
    assert maker["status"] == "open"
    try:
        await exchange.create_order("ACME/USD", "limit", "buy", 1, 101, {"postOnly": True})
    except ccxt.OrderImmediatelyFillable:
        pass
    else:
        raise AssertionError("a post-only order has taken")

    book = await exchange.fetch_order_book("ACME/USD")
    assert (book["bids"], book["asks"]) == ([[99.5, 10.0]], [[101.0, 10.0]])

    bought = await exchange.create_order("ACME/USD", "market", "buy", 4)
    assert (bought["status"], bought["filled"], bought["average"]) == ("closed", 4, 101)
    stop = await exchange.create_order("ACME/USD", "market", "sell", 2, None, {"stopLossPrice": 99.5})
    assert stop["status"] == "open"

    changed = await exchange.edit_order(bid["id"], "ACME/USD", "limit", "buy", 8, 99.6)
    assert (changed["price"], changed["amount"]) == (99.6, 8)

    await accident()
    after = await exchange.create_order_ws("ACME/USD", "limit", "buy", 1, 50)
    assert after["status"] == "open"
    # ccxt keeps this book current.  Its next event may have come before the answer.
    followed = await book_stream
    while [*map(list, followed["bids"])] != [[99.6, 8], [50, 1]]:
        await exchange.watch_order_book("ACME/USD")
    assert {order["id"] for order in await exchange.fetch_open_orders("ACME/USD")} == {
        maker["id"], stop["id"], changed["id"], after["id"],
    }  # fmt: skip
    canceled = await exchange.cancel_order(after["id"], "ACME/USD")
    assert canceled["status"] == "canceled"
    assert (await exchange.fetch_order(after["id"], "ACME/USD"))["status"] == "canceled"

    mine = await exchange.fetch_my_trades("ACME/USD")
    assert sorted(trade["takerOrMaker"] for trade in mine) == ["maker", "taker"]
    assert [trade["price"] for trade in await exchange.fetch_trades("ACME/USD")] == [101]
    assert (await exchange.fetch_ohlcv("ACME/USD", "1m"))[-1][4] == 101
    assert (await exchange.fetch_ticker("ACME/USD"))["last"] == 101


async def spend(exchange: ccxt.binance, balance_stream) -> None:
    """Balances and fees in a market with assets."""
    assert (await exchange.fetch_balance())["EUR"] == {"free": 1000, "used": 0, "total": 1000}
    try:
        await exchange.create_order("ETH/EUR", "limit", "buy", 11, 100)
    except ccxt.InsufficientFunds:
        pass
    else:
        raise AssertionError("an order without funds was accepted")
    bought = await exchange.create_market_buy_order_with_cost("ETH/EUR", 150)
    assert (bought["filled"], bought["cost"], bought["fee"]) == (1.5, 150, {"currency": "ETH", "cost": 0.0015}), bought
    await exchange.create_order("ETH/EUR", "limit", "buy", 1, 50)
    wanted = {"ETH": {"free": 1.4985, "used": 0, "total": 1.4985}, "EUR": {"free": 800, "used": 50, "total": 850}}
    assert (await exchange.fetch_balance()).items() >= wanted.items()
    # The stream may be before or behind the fill.
    assert (await asyncio.wait_for(balance_stream, 60))["EUR"]["total"] in (1000, 850)


async def main(base: str, key: str, secret: str) -> None:
    exchange = redirect_ccxt(Binance({"apiKey": key, "secret": secret, "enableRateLimit": False}), base)

    async def accident() -> None:
        print("kill the leader", flush=True)
        await asyncio.to_thread(sys.stdin.readline)

    try:
        await exchange.load_markets()
        await exchange.authenticate()  # subscribes to the user data stream
        balances = asyncio.create_task(exchange.watch_balance())
        watching = {
            "book": asyncio.create_task(exchange.watch_order_book("ACME/USD")),
            "trades": asyncio.create_task(exchange.watch_trades("ACME/USD")),
            "orders": asyncio.create_task(exchange.watch_orders("ACME/USD")),
            "candles": asyncio.create_task(exchange.watch_ohlcv("ACME/USD", "1m")),
        }
        for _ in ("book", "trades", "candles"):
            await asyncio.wait_for(exchange.confirmed.acquire(), 60)
        await trade(exchange, accident, watching["book"])
        seen = {name: await asyncio.wait_for(task, 20) for name, task in watching.items()}
        assert seen["trades"][0]["price"] == 101, seen["trades"]
        assert seen["orders"][0]["symbol"] == "ACME/USD", seen["orders"]
        assert seen["candles"][-1][4] == 101, seen["candles"]
        await spend(exchange, balances)
        tickers = await asyncio.wait_for(exchange.watch_tickers(), 60)
        assert (tickers["ACME/USD"]["last"], tickers["ETH/EUR"]["last"]) == (101, 100), tickers
    finally:
        await exchange.close()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
