"""OCO lists and their stop orders, in answers, queries and events."""

import json

import pytest
from running_gateway import trade
from test_order_parameters import ACME, OCO, SALE, ask, code_of
from test_web_money import funded

from matchengine.venue.client.exchange import BUY, SELL

NAMES = {"listClientOrderId": "list", "aboveClientOrderId": "profit", "belowClientOrderId": "loss"}


async def hear(socket, count):
    return [json.loads(await socket.recv())["event"] for _ in range(count)]


def told(events):
    return [" ".join(str(event[name]) for name in ("lC" if event["e"] == "listStatus" else "xXcC")) for event in events]


@pytest.mark.ci
async def test_a_list_is_known_from_its_placement_to_its_end():
    async with funded() as (trader, other, address):
        await trade(address, 100)
        await refuse(trader)
        async with trader.events() as socket:
            lists = [await end(trader, other, socket) for end in (cancel, take_profit, stop_loss)]
        await query(trader, lists)
        await cancel_all(trader)


async def refuse(trader):
    """A list that is rejected leaves nothing open."""
    older = await ask(trader, "POST order", **ACME, side="BUY", type="LIMIT_MAKER", quantity=1, price=105,
                      newClientOrderId="older")  # fmt: skip
    for changes, code in (
        ({"side": "BUY"}, -1165),
        ({"belowType": "LIMIT_MAKER"}, -1168),
        ({"aboveType": "LIMIT"}, -1158),
        ({"aboveType": "STOP_LOSS"}, -1197),
        ({"belowType": "TAKE_PROFIT"}, -1199),
        ({"abovePrice": "110.001"}, -1111),
        ({"abovePrice": 99}, -2010),
        ({"belowStopPrice": 100}, -2010),
        ({"abovePrice": 105}, -2010),
        *(({name: "older"}, -2010) for name in NAMES),
        ({"listClientOrderId": "list", "belowClientOrderId": "older"}, -2010),
    ):
        assert code_of(await ask(trader, "POST orderList/oco", **OCO | changes)) == code, changes
        assert [order["orderId"] for order in await ask(trader, "GET openOrders")] == [older["orderId"]], changes
    await ask(trader, "DELETE openOrders", **ACME)


async def place(trader, socket, **terms):
    placed = await ask(trader, "POST orderList/oco", **OCO | NAMES | terms)
    events = await hear(socket, 3)
    assert told(events) == ["EXEC_STARTED list", "NEW NEW loss ", "NEW NEW profit "]
    assert {event["g"] for event in events} == {placed["orderListId"]}
    assert [(event["w"], "W" in event, event["P"]) for event in events[1:]] == [
        (False, False, "90.00000000"),
        (True, True, "0.00000000"),
    ]
    assert [order["clientOrderId"] for order in placed["orderReports"]] == ["loss", "profit"]
    del placed["orderReports"]
    assert await ask(trader, "GET openOrderList") == [placed]
    assert await ask(trader, "GET orderList", origClientOrderId="list") == placed
    assert [order["orderListId"] for order in await ask(trader, "GET openOrders")] == [placed["orderListId"]] * 2
    return placed["orderListId"]


async def cancel(trader, _other, socket):
    list_id = await place(trader, socket, quantity=3)
    assert code_of(await ask(trader, "POST orderList/oco", **OCO, listClientOrderId="list")) == -2010
    change = {"orderId": list_id, "newQty": 2, "newClientOrderId": "less"}
    amended = await ask(trader, "PUT order/amend/keepPriority", **ACME, **change)
    assert amended["listStatus"]["listClientOrderId"] == "list"
    assert told(await hear(socket, 3)) == ["UPDATED list", "REPLACED NEW less loss", "REPLACED NEW profit profit"]
    canceled = await ask(trader, "DELETE orderList", **ACME, listClientOrderId="list")
    assert [order["status"] for order in canceled["orderReports"]] == ["CANCELED"] * 2
    assert told(await hear(socket, 3)) == [
        "CANCELED CANCELED less less",
        "ALL_DONE list",
        "CANCELED CANCELED profit profit",
    ]
    assert code_of(await ask(trader, "DELETE orderList", **ACME, orderListId=list_id)) == -2011
    return list_id


async def take_profit(trader, other, socket):
    """The list lasts while a part of its limit order does."""
    list_id = await place(trader, socket, quantity=3)
    await other.new_order("ACME", BUY, "1", "110", cl_ord_id=2)
    events = await hear(socket, 2)
    assert (told(events), events[1]["eR"]) == (
        ["TRADE PARTIALLY_FILLED profit ", "EXPIRED EXPIRED loss "],
        "OCO_TRIGGER",
    )
    assert [each["orderListId"] for each in await ask(trader, "GET openOrderList")] == [list_id]
    canceled = await ask(trader, "DELETE orderList", **ACME, orderListId=list_id)
    assert [order["status"] for order in canceled["orderReports"]] == ["EXPIRED", "CANCELED"]
    assert told(await hear(socket, 2)) == ["ALL_DONE list", "CANCELED CANCELED profit profit"]
    return list_id


async def stop_loss(trader, other, socket):
    terms = {"belowType": "STOP_LOSS_LIMIT", "belowPrice": 89, "belowTimeInForce": "GTC", "abovePrice": 120}
    list_id = await place(trader, socket, **terms)
    await other.new_order("ACME", BUY, "2", "90", cl_ord_id=3)
    await other.new_order("ACME", SELL, "1", "90", cl_ord_id=4)
    events = await hear(socket, 4)
    assert told(events) == ["NEW NEW loss ", "EXPIRED EXPIRED profit ", "ALL_DONE list", "TRADE FILLED loss "]
    assert [(event["o"], event["P"]) for event in events[::3]] == [("STOP_LOSS_LIMIT", "90.00000000")] * 2
    assert events[0]["I"] < events[1]["I"] < events[3]["I"]
    order = await ask(trader, "GET order", **ACME, orderId=list_id)
    assert [order[name] for name in ("type", "stopPrice", "orderListId")] == ["STOP_LOSS_LIMIT", "90.00000000", list_id]
    return list_id


async def query(trader, lists):
    async def ids(route, **values):
        return [row["orderListId"] for row in await ask(trader, route, **values)]

    assert await ids("GET allOrderList", limit=2) == lists[1:]
    assert await ids("GET allOrderList", fromId=lists[0], limit=2) == lists[:2]
    assert await ids("GET allOrderList", fromId=lists[0] + 1) == lists[1:]
    assert await ids("GET myTrades", **ACME) == [-1, *lists[1:]]
    assert await ids("GET allOrders", **ACME, orderId=lists[0] + 1, limit=2) == lists[:2]
    found = await ask(trader, "GET orderList", orderListId=lists[0])
    assert (found["listOrderStatus"], found["listClientOrderId"]) == ("ALL_DONE", "list")
    assert code_of(await ask(trader, "GET orderList", orderListId=lists[0] + 1)) == -2013


async def cancel_all(trader):
    single = await ask(trader, "POST order", **SALE, type="STOP_LOSS", stopPrice=70)
    terms = {"price": 110, "stopPrice": 80, "stopLimitPrice": 79, "stopLimitTimeInForce": "GTC"}
    placed = await ask(trader, "POST order/oco", **SALE, **terms)
    assert [(order["type"], order["price"]) for order in placed["orderReports"]] == [
        ("STOP_LOSS_LIMIT", "79.00000000"),
        ("LIMIT_MAKER", "110.00000000"),
    ]
    listed, alone = await ask(trader, "DELETE openOrders", **ACME)
    assert (listed["orders"], listed["listOrderStatus"]) == (placed["orders"], "ALL_DONE")
    assert (alone["orderId"], alone["orderListId"]) == (single["orderId"], -1)
