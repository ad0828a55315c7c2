"""History outlives a delisting, and the streams of the market end with it."""

import asyncio

import pytest
from bot_day import ACME, BID, OCO, code_of, sign
from kept_trades import START_MS, KeptTrades
from running_gateway import acme_trader, another_gateway, trade
from websockets.asyncio.client import connect

from matchengine.gateways.web.market import market_feeds
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.server import shared_feed
from matchengine.replication.client.nodes.refusals import UnknownNameError
from matchengine.venue.client.exchange import ExchangeClient


async def past_of(trader, order_id, list_id):
    """The answers of all routes that read the past."""
    signed = {
        "allOrders": ACME,
        "myTrades": ACME,
        "order": ACME | {"orderId": order_id},
        "order/amendments": ACME | {"orderId": order_id},
        "orderList": {"orderListId": list_id},
        "allOrderList": {},
    }
    found = {path: await sign(trader, f"GET {path}", **values)() for path, values in signed.items()}
    found |= {path: await trader.ask(path) for path in ("trades", "aggTrades")}
    found["historicalTrades"] = await trader.ask("historicalTrades", fromId=0)
    return found | {
        path: await trader.ask(path, interval="1m", startTime=0, limit=1) for path in ("klines", "uiKlines")
    }


@pytest.mark.ci
async def test_the_past_of_a_market_stays_and_its_streams_are_closed(monkeypatch):
    # The feed of the book outlives the market, and vouches for nothing.
    monkeypatch.setattr(shared_feed, "_LINGER_S", 600)
    monkeypatch.setattr(market_feeds, "CONFIRMED_S", 0)
    async with acme_trader() as trader:
        await trade(trader.node, 100)
        order_id = (await sign(trader, "POST order", **BID)())["orderId"]
        await sign(trader, "PUT order/amend/keepPriority", **ACME, orderId=order_id, newQty=2)()
        list_id = (await sign(trader, "POST orderList/oco", **OCO)())["orderListId"]
        await sign(trader, "DELETE openOrders", **ACME)()
        before = await past_of(trader, order_id, list_id)
        assert all(answer and not code_of(answer) for answer in before.values()), before
        streams = [await connect(f"ws://{trader.address}/ws/acme@{name}") for name in ("depth", "trade", "kline_1m")]
        async with ExchangeClient(trader.node) as client:
            assert not (await client.delist_instrument("ACME")).reason
        for stream in streams:
            await stream.wait_closed()
            assert (stream.close_code, "was delisted" in stream.close_reason) == (1013, True)
        assert code_of(await trader.ask("exchangeInfo")) == -1121
        assert await past_of(trader, order_id, list_id) == before
        async with another_gateway(trader.directory, trader.node) as other:
            assert await past_of(other, order_id, list_id) == before
            refused = await asyncio.gather(other.ask("depth"), other.ask("myTrades", symbol="NEVER"))
            assert [*map(code_of, refused)] == [-1121, -1121]


async def test_dropped_trades_of_a_delisted_market_are_reported_as_dropped():
    async def instrument_status(_symbol):
        raise UnknownNameError("it was delisted")

    nodes = KeptTrades()
    nodes.instrument_status = instrument_status
    nodes.complete_since = START_MS * 10**6
    assert (await MarketHistory(nodes).last_trade("ACME")).complete_since == nodes.complete_since
