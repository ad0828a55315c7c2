"""What a gateway refuses, what it tells, and what clients find at another one."""

import asyncio
import json

import pytest
from msgspec import structs
from running_gateway import acme_trader, another_gateway
from websockets.asyncio.client import connect

from matchengine.replication.client.admin import at_leader
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from signed_requests import Request

LIMIT = {"symbol": "ACME", "type": "LIMIT", "timeInForce": "GTC", "quantity": "5"}


@pytest.mark.ci
async def test_a_gateway_keeps_its_rules_and_nothing_else():
    async with acme_trader(rules="") as gateway:
        await asyncio.to_thread(refuse, gateway)
        await asyncio.to_thread(change, gateway)
        await count_down(gateway)
        await follow(gateway)
        await trade(gateway.node)
        await lose_the_session(gateway)
        async with another_gateway(gateway.directory, gateway.node) as other:
            (order,) = await other.ask("openOrders")
            assert (order["price"], order["origQty"]) == ("92.00000000", "5.00000000")
            assert (await other.ask("ticker/24hr"))["volume"] == "40.00000000"


def refuse(gateway):
    key = gateway.key(7)
    assert gateway.get("/api/v3/depth?symbol=NONE")["code"] == -1121
    assert gateway.get("/api/v3/klines?symbol=ACME&interval=7m")["code"] == -1120
    assert gateway.get("/api/v3/account")["code"] == -2014
    assert gateway.signed("GET", "/api/v3/account", structs.replace(key, secret="no"))["code"] == -1022
    large = Request("POST", "/api/v3/order", body=b"x" * 70_000)
    assert gateway.request(large)["code"] == -1101
    assert gateway.signed("POST", "/api/v3/order", key, **LIMIT, side="BUY", price="0.001")["code"] == -1111
    assert gateway.signed("POST", "/api/v3/order/test", key, **LIMIT, side="BUY", price="1") == {}
    assert gateway.signed("GET", "/api/v3/openOrders", key) == []


def change(gateway):
    """Amendments and replacements, with their errors."""
    key = gateway.key(7)
    placed = gateway.signed("POST", "/api/v3/order", key, **LIMIT, side="BUY", price="90.00")
    target = {"symbol": "ACME", "orderId": placed["orderId"]}
    amended = gateway.signed("PUT", "/api/v3/order/amend/keepPriority", key, **target, newQty="3")
    assert amended["amendedOrder"]["qty"] == "3.00000000"
    assert gateway.signed("PUT", "/api/v3/order/amend/keepPriority", key, **target, newQty="4")["code"] == -2038

    replacement = {**LIMIT, "side": "BUY", "price": "91.00", "cancelReplaceMode": "STOP_ON_FAILURE"}
    failed = gateway.signed("POST", "/api/v3/order/cancelReplace", key, **replacement, cancelOrderId=99)
    assert (failed["code"], failed["data"]["newOrderResult"]) == (-2022, "NOT_ATTEMPTED")
    replacement["cancelReplaceMode"] = "ALLOW_FAILURE"
    partly = gateway.signed("POST", "/api/v3/order/cancelReplace", key, **replacement, cancelOrderId=99)
    assert (partly["code"], partly["data"]["newOrderResult"]) == (-2021, "SUCCESS")

    other = gateway.key(8)
    assert gateway.signed("DELETE", "/api/v3/order", other, **target)["code"] == -2011, "it belongs to account 7"
    canceled = gateway.signed("DELETE", "/api/v3/openOrders", key, symbol="ACME")
    assert [(order["price"], order["status"]) for order in canceled] == [
        ("91.00000000", "CANCELED"),
        ("90.00000000", "CANCELED"),
    ]
    known = gateway.signed("GET", "/api/v3/allOrders", key, symbol="ACME")
    assert [order["origQty"] for order in known] == ["3.00000000", "5.00000000"]


async def count_down(gateway):
    """Orders that Binance does not have, and their end by the timer of the account."""
    key = gateway.key(10)

    def post(path, **values):
        return gateway.signed("POST", f"/api/v3/{path}", key, **values)

    assert post("order", **LIMIT | {"timeInForce": "DAY"}, side="BUY", price="90")["status"] == "NEW"
    assert post("order", **LIMIT, side="BUY", price="90", minQty="2")["status"] == "EXPIRED"
    assert (
        post("order", **LIMIT, side="BUY", pegPriceType="PRIMARY_PEG", pegOffsetAmount="-0.5")["price"] == "89.50000000"
    )
    assert post("order", **LIMIT, side="BUY", pegPriceType="MIDPOINT_PEG", pegFloating="true")["status"] == "NEW"
    assert post("countdownCancelAll", countdownTime=1, symbol="ACME")["code"] == -1104
    assert post("countdownCancelAll", countdownTime=60_000) == {"countdownTime": "60000"}
    until = {"timeInForce": "GTD", "goodTillDate": 7_000_000_000_000, "icebergQty": "1.00000000"}
    assert post("order", **LIMIT | until, side="BUY", price="80")["icebergQty"] == "1.00000000"
    day, _, _, iceberg = gateway.signed("GET", "/api/v3/openOrders", key)
    assert (day["timeInForce"], day["icebergQty"]) == ("DAY", "0.00000000")
    assert {name: iceberg[name] for name in until} == until
    post("countdownCancelAll", countdownTime=1)
    while gateway.signed("GET", "/api/v3/openOrders", key):  # noqa: ASYNC110
        await asyncio.sleep(0.02)


async def follow(gateway):
    """Combined streams, and requests by WebSocket."""
    base = gateway.base.replace("http", "ws")
    async with (
        connect(f"{base}/stream?streams=acme@depth/acme@bookTicker") as streams,
        connect(f"{base}/ws-api/v3") as api,
    ):
        await streams.send(json.dumps({"id": 1, "method": "LIST_SUBSCRIPTIONS"}))
        assert json.loads(await streams.recv())["result"] == ["acme@depth", "acme@bookTicker"]
        await streams.send(json.dumps({"id": 2, "method": "SUBSCRIBE", "params": ["none@depth"]}))
        assert json.loads(await streams.recv())["error"]["code"] == -1121
        await api.send(json.dumps({"id": "a", "method": "order.place", "params": {"apiKey": "x", "signature": "y"}}))
        refused = json.loads(await api.recv())
        assert (refused["id"], refused["status"], refused["error"]["code"]) == ("a", 400, -1102)
        key = gateway.key(7)
        await asyncio.to_thread(gateway.signed, "POST", "/api/v3/order", key, **LIMIT, side="BUY", price="92.00")
        events = {(event := json.loads(await streams.recv()))["stream"]: event["data"] for _ in range(2)}
        assert events["acme@depth"]["b"] == [["92.00000000", "5.00000000"]]
        assert events["acme@bookTicker"]["b"] == "92.00000000"
        await api.send(json.dumps({"id": "b", "method": "depth", "params": {"symbol": "ACME", "limit": 5}}))
        book = json.loads(await api.recv())["result"]
        assert (book["lastUpdateId"], book["bids"]) == (events["acme@depth"]["u"], [["92.00000000", "5.00000000"]])


async def trade(node):
    async with ExchangeClient(node, account=1) as client:
        await client.new_order("ACME", SELL, "50", "95.00", cl_ord_id=1)
        for number in range(2, 22):
            await client.market_order("ACME", BUY, "2", cl_ord_id=number)


async def lose_the_session(gateway):
    """An operator closes the gateway's session, and the next order goes through another one."""
    key, order = gateway.key(7), {**LIMIT, "side": "BUY", "price": "1.00"}
    assert await at_leader(gateway.node, "", lambda admin, leader: admin.close_sessions_of(leader, "web")) == 1
    answer = await asyncio.to_thread(gateway.signed, "POST", "/api/v3/order", key, **order)
    assert answer.get("status") == "NEW"
    target = {"symbol": "ACME", "orderId": answer["orderId"]}
    assert (await asyncio.to_thread(gateway.signed, "DELETE", "/api/v3/order", key, **target))["status"] == "CANCELED"
