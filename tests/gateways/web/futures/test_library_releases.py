"""What old releases of ccxt ask for at their start, and what Binance's SDK 18.1 sends and reads."""

import json

import pytest
from futures_callers import picked

#: With a key, ``load_markets`` fails without any of these, whatever the bot trades.  Each has a release that reads it.
LOADING_MARKETS = {
    "/api/v3/exchangeInfo": "2.6.21",
    "/fapi/v1/exchangeInfo": "2.6.21",
    "/dapi/v1/exchangeInfo": "2.6.21",
    "/sapi/v1/capital/config/getall": "2.6.21",
    "/sapi/v1/margin/allAssets": "4.4.14",
    "/sapi/v1/margin/allPairs": "4.4.63",
    "/sapi/v1/margin/isolated/allPairs": "4.4.63",
}
ETH = {"symbol": "ETHUSDT"}
#: The minimum notional is 20.
SMALL_SALE = ETH | {"side": "SELL", "price": "3050", "quantity": "0.002"}
BID = {"symbol": "BTCUSDT", "side": "BUY", "price": "48000", "quantity": "0.1"}


@pytest.mark.parametrize("path", LOADING_MARKETS)
def test_ccxt_finds_the_routes_with_which_it_loads_markets(refused_bot, path):
    is_signed = path.startswith("/sapi/")
    response = refused_bot(f"GET {path}", symbol=None) if is_signed else refused_bot.public(path)
    assert isinstance(response, list) if is_signed else "symbols" in response


def small_take_profit(bot, *, is_hedged=False):
    """The parameters that move a new reduce-only order below the minimum notional."""
    bot.venue.move_price("ETHUSDT", "3000")
    bot("POST positionSide/dual", dualSidePosition=is_hedged)
    position = {"positionSide": "LONG"} if is_hedged else {}
    bot.market("BUY", **ETH, **position)
    order = bot.limit("SELL", "3100", "0.002", **ETH, **(position or {"reduceOnly": "true"}))
    return SMALL_SALE | {"orderId": order["orderId"]}


@pytest.mark.parametrize("is_hedged", [False, True])
def test_an_amendment_below_the_minimum_has_to_repeat_reduce_only(bot, is_hedged):
    moved = small_take_profit(bot, is_hedged=is_hedged)
    error = bot("PUT order", **moved)
    assert (error["code"], "no smaller than 20 " in error["msg"]) == (-4164, True)
    assert bot.code("PUT order", **moved, reduceOnly="false") == -4164
    assert bot("PUT batchOrders", batchOrders=json.dumps([moved]))[0]["code"] == -4164
    assert bot.code("PUT order", **moved | {"quantity": "0"}) == -4003
    assert picked(bot("GET order", **ETH, orderId=moved["orderId"]), "price") == [3100]
    assert picked(bot("PUT order", **moved, reduceOnly="true"), "price reduceOnly") == [3050, True]
    at_minimum = moved | {"price": "4000", "quantity": "0.005"}
    assert picked(bot("PUT order", **at_minimum), "price reduceOnly") == [4000, True]


def test_the_page_moves_a_small_take_profit_without_reduce_only(venue, bot):
    request = bot.request("PUT order", **small_take_profit(bot))
    request.headers["X-Matchengine-Page"] = "1"
    assert picked(request.send(venue.url).body, "price") == [3050]


def test_an_amendment_cannot_make_an_order_reduce_only(bot):
    order_id = bot.limit("BUY", "49000")["orderId"]
    assert bot.code("PUT order", **BID, orderId=order_id, reduceOnly="true") == -5047
    assert picked(bot("GET order", orderId=order_id), "price reduceOnly") == [49_000, False]


def test_an_amendment_returns_its_id_if_it_has_one(bot):
    moved = BID | {"orderId": bot.limit("BUY", "49000", timeInForce="GTX")["orderId"]}
    assert bot.code("PUT order", **moved, modifyId="first") == -1100
    assert picked(bot("PUT order", **moved, modifyId=0), "modifyId pair") == [0, "BTCUSDT"]
    assert "modifyId" not in bot("PUT order", **moved | {"price": "48001"})
    (crossed,) = bot("PUT batchOrders", batchOrders=json.dumps([moved | {"price": "50000", "modifyId": 7}]))
    assert picked(crossed, "modifyId status") == [7, "CANCELED"]


def test_past_orders_of_all_contracts_need_no_symbol(venue, bot):
    venue.move_price("ETHUSDT", "3000")
    bot("POST /api/v3/order", side="BUY", type="LIMIT", timeInForce="GTC", price="100", quantity="0.1")
    ids = [bot.market("BUY", symbol=symbol)["orderId"] for symbol in ("BTCUSDT", "ETHUSDT", "BTCUSDT")]
    assert [row["orderId"] for row in bot("GET allOrders", symbol=None)] == ids
    assert [row["orderId"] for row in bot("GET allOrders", symbol=None, orderId=ids[1])] == ids[1:]


def test_responses_have_the_fields_of_the_sdk(bot):
    bot.market("BUY")
    bot.stop("SELL", "40000")
    assert picked(bot("GET allOrders")[0], "pair cumBase") == ["BTCUSDT", 0]
    assert picked(bot("GET userTrades")[0], "pair baseQty") == ["BTCUSDT", 0]
    attached = "tpTriggerPrice tpPrice slTriggerPrice slPrice tpOrderType"
    assert picked(bot("GET openAlgoOrders")[0], attached) == [0, 0, 0, 0, ""]
    assert bot("GET v3/account")["assets"][0]["marginAvailable"] is True
    assert picked(bot("GET commissionRate"), "rpiCommissionRate") == [0]
    assert bot("GET ticker/bookTicker")["lastUpdateId"] == bot("GET depth")["lastUpdateId"]
    assert bot("POST stock/contract")["detail"].startswith("Binance accepts")
