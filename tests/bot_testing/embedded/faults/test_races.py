"""On every route that cancels or amends, a race fills the order first, and leaves the price where it was."""

import json
from decimal import Decimal

import pytest
from websockets.sync.client import connect

from matchengine.testing import Venue
from signed_requests import rest_request, signed_params

WHOLE, HALF = "fill-before-cancel", "partial-fill-before-cancel"
BID = {"side": "BUY", "quantity": "0.01", "type": "LIMIT", "timeInForce": "GTC", "price": "59000"}
NAMED = {"origClientOrderId": "a"}
AMENDED = {**NAMED, "side": "BUY", "quantity": "0.01", "price": "58000"}
REPLACED = {**BID, "cancelOrigClientOrderId": "a", "cancelReplaceMode": "STOP_ON_FAILURE"}
SPOT_ROUTES = [
    ("DELETE order", "order.cancel", NAMED),
    ("DELETE openOrders", "openOrders.cancelAll", {}),
    ("POST order/cancelReplace", "order.cancelReplace", REPLACED),
    ("PUT order/amend/keepPriority", "order.amend.keepPriority", {**NAMED, "newQty": "0.008"}),
]
FUTURES_ROUTES = [
    ("DELETE /fapi/v1/order", NAMED),
    ("DELETE /fapi/v1/allOpenOrders", {}),
    ("DELETE /fapi/v1/batchOrders", {"origClientOrderIdList": '["a"]'}),
    ("PUT /fapi/v1/order", AMENDED),
    ("PUT /fapi/v1/batchOrders", {"batchOrders": json.dumps([{"symbol": "BTCUSDT", **AMENDED}])}),
]
both_faults = pytest.mark.parametrize(("fault", "filled"), [(WHOLE, Decimal("0.01")), (HALF, Decimal("0.005"))])


@pytest.fixture(scope="module")
def venues():
    with Venue('extends = "binance"') as spot, Venue('extends = "binance_futures"') as futures:
        for venue in spot, futures:
            venue.move_price("BTCUSDT", "60000")
        yield spot, futures


@pytest.fixture
def spot(venues):
    venue, _ = venues
    yield venue
    venue.recover()
    send(venue, "DELETE openOrders")


@pytest.fixture
def futures(venues):
    _, venue = venues
    yield venue
    venue.recover()
    send(venue, "DELETE /fapi/v1/allOpenOrders")


def send(venue, operation, **values):
    """The body of the response, by REST or by the WebSocket API."""
    key = venue.keys["alice"]
    values |= {"symbol": "BTCUSDT", "recvWindow": 60_000}
    if " " in operation:
        return rest_request(*operation.split(), key, **values).send(venue.url).body
    with connect(f"{venue.ws_url}/ws-api/v3") as socket:
        socket.send(json.dumps({"id": 1, "method": operation, "params": signed_params(key, **values)}))
        response = json.loads(socket.recv())
    return response.get("result") or response["error"]


def executed(venue, order, path="order"):
    return Decimal(send(venue, f"GET {path}", orderId=order["orderId"])["executedQty"])


@both_faults
@pytest.mark.parametrize(("operation", "terms"), [(name, terms) for *names, terms in SPOT_ROUTES for name in names])
def test_a_spot_order_fills_first(spot, operation, terms, fault, filled):
    spot.inject(fault)
    order = send(spot, "POST order", **BID, newClientOrderId="a")
    assert ("code" in send(spot, operation, **terms)) == (fault == WHOLE)
    assert executed(spot, order) == filled
    assert Decimal(rest_request("GET", "ticker/price", symbol="BTCUSDT").send(spot.url).body["price"]) == 60000


@both_faults
@pytest.mark.parametrize(("operation", "terms"), FUTURES_ROUTES)
def test_a_futures_order_fills_first(futures, operation, terms, fault, filled):
    order = send(futures, "POST /fapi/v1/order", **BID, newClientOrderId="a")
    futures.inject(fault)
    send(futures, operation, **terms)
    assert executed(futures, order, "/fapi/v1/order") == filled


@both_faults
@pytest.mark.parametrize("name", ["orderListId", "listClientOrderId"])
def test_the_nearer_leg_of_a_list_fills_first(spot, name, fault, filled):
    legs = {"aboveType": "LIMIT_MAKER", "abovePrice": "61000", "belowType": "STOP_LOSS", "belowStopPrice": "57000"}
    send(spot, "POST order", side="BUY", type="MARKET", quantity="0.011")
    listed = send(spot, "POST orderList/oco", side="SELL", quantity="0.01", **legs)
    spot.inject(fault)
    send(spot, "DELETE orderList", **{name: listed[name]})
    assert [executed(spot, leg) for leg in listed["orders"]] == [0, filled]


def test_a_stop_triggers_first(futures):
    terms = {"algoType": "CONDITIONAL", "type": "STOP_MARKET", "triggerPrice": "58000"}
    stop = send(futures, "POST /fapi/v1/algoOrder", side="SELL", quantity="0.02", **terms)
    futures.inject(WHOLE)
    assert send(futures, "DELETE /fapi/v1/algoOrder", algoId=stop["algoId"])["code"] == -2011
    assert futures.fills("alice")[-1].quantity == Decimal("0.02")


def test_a_race_waits_for_an_order_that_can_fill_and_strikes_once(spot):
    orders = [send(spot, "POST order", **BID | {"price": price}) for price in (59000, 58000, 57000)]
    spot.inject(WHOLE)
    assert send(spot, "DELETE order", origClientOrderId="unknown")["code"] == -2011
    spot.halt("BTCUSDT")
    send(spot, "DELETE order", orderId=orders[0]["orderId"])
    spot.resume("BTCUSDT")
    for order in orders[1:]:
        send(spot, "DELETE order", orderId=order["orderId"])
    assert [executed(spot, order) for order in orders] == [0, Decimal("0.01"), 0]
