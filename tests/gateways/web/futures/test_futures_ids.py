"""In ETHUSDT, an order has one large id on every route, in events, in a test's views and for the drill."""

import asyncio
import json

import pytest
from futures_callers import Bot

from matchengine.bot_testing.drill.market import read_journal
from matchengine.bot_testing.embedded.faults.traffic import number_in
from matchengine.testing import Venue
from matchengine.venue.client.reader import ExchangeReader

ETH = {"symbol": "ETHUSDT"}
BID = ETH | {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "0.1", "price": "2950"}


@pytest.fixture(scope="module")
def venue():
    with Venue('extends = "binance_futures"') as venue:
        yield venue


@pytest.fixture
def bot(venue):
    venue.move_price("ETHUSDT", "3000")
    return Bot(venue, "alice")


def test_a_rounded_id_names_no_order(bot):
    order_id = bot("POST order", **BID)["orderId"]
    rounded = int(float(order_id))
    assert bot.code("DELETE order", **ETH, orderId=rounded) == -2011
    assert order_id in [row["orderId"] for row in bot("GET allOrders", **ETH, orderId=rounded)]
    assert bot("DELETE order", **ETH, orderId=order_id)["orderId"] == order_id


def test_routes_and_views_agree_on_an_id(venue, bot):
    (placed,) = bot("POST batchOrders", batchOrders=json.dumps([BID]))
    order_id = placed["orderId"]
    named = ETH | {"orderId": order_id}
    assert order_id > 8e18
    venue.fill(order_id, "0.05")
    assert venue.open_orders("alice")[-1].order_id == venue.fills("alice")[-1].order_id == order_id
    rows = [
        bot("GET order", **named),
        bot("GET openOrder", **named),
        bot("PUT order", **BID | named | {"price": "2900"}),
        *bot("PUT batchOrders", batchOrders=json.dumps([BID | named | {"price": "2901"}])),
        *bot("GET orderAmendment", **named),
        *bot("GET openOrders", **ETH),
        *bot("GET allOrders", **named),
        *bot("GET userTrades", **named),
        *bot("DELETE batchOrders", **ETH, orderIdList=json.dumps([order_id])),
    ]
    assert [row["orderId"] for row in rows] == [order_id] * 10


def test_events_and_the_drill_agree_on_the_order_that_a_stop_enters(venue, bot):
    async def read():
        async with ExchangeReader(venue.address, account=venue.keys["alice"].account) as reader:
            return await read_journal(reader, as_binance=True)

    with bot.user_data() as events:
        algo_id = bot.stop("SELL", "2990", **ETH)["algoId"]
        venue.move_price("ETHUSDT", "2980")
        *_, filled, finished = events()
    entered = bot("GET algoOrder", algoId=algo_id)["actualOrderId"]
    assert entered == finished["o"]["ai"] == str(filled["o"]["i"])
    orders = asyncio.run(read()).orders
    assert orders[algo_id].entered_id == orders[number_in(entered)].id > 8e18
