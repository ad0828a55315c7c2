"""The faults of a test venue meet the routes and streams of futures, with the errors that Binance gives there."""

import json

import pytest
from websockets.exceptions import ConnectionClosedError
from websockets.sync.client import connect

from matchengine.testing import Venue
from signed_requests import rest_request

BID = {"symbol": "BTCUSDT", "side": "BUY", "quantity": "0.01", "type": "LIMIT", "timeInForce": "GTC", "price": "59000"}
STOP = {"algoType": "CONDITIONAL", "symbol": "BTCUSDT", "side": "SELL", "quantity": "0.01", "type": "STOP_MARKET"}
#: The route for one order, its terms, the parameters for its client id in a new order and later, and the open ones.
ORDERS = [
    ("order", BID, "newClientOrderId", "origClientOrderId", "openOrders"),
    ("algoOrder", {**STOP, "triggerPrice": "58000"}, "clientAlgoId", "clientAlgoId", "openAlgoOrders"),
]


@pytest.fixture(scope="module")
def opened():
    with Venue('extends = "binance_futures"') as venue:
        venue.move_price("BTCUSDT", "60000")
        yield venue


@pytest.fixture
def venue(opened):
    yield opened
    opened.recover()
    for path in "allOpenOrders", "algoOpenOrders":
        send(opened, "DELETE", path, symbol="BTCUSDT")


def send(venue, method, path, **values):
    return rest_request(method, f"/fapi/v1/{path}", venue.keys["alice"], recvWindow=60_000, **values).send(venue.url)


def outcome(response):
    return response.status, response.body["code"]


@pytest.mark.parametrize(("path", "terms", "new_id", "old_id", "open_path"), ORDERS)
def test_orders_cancels_and_queries_are_lost(venue, path, terms, new_id, old_id, open_path):
    named = {"symbol": "BTCUSDT", old_id: "a"}
    venue.inject("lost-request", error=True)
    assert outcome(send(venue, "POST", path, **terms)) == (408, -1007)
    assert send(venue, "GET", open_path).body == []
    venue.inject("lost-answer")
    with pytest.raises(ConnectionError):
        send(venue, "POST", path, **terms, **{new_id: "a"})
    assert send(venue, "GET", path, **named).status == 200
    venue.inject("unknown-order", seconds=600)
    assert outcome(send(venue, "GET", path, **named)) == (400, -2013)
    venue.inject("lost-cancel", error=True)
    assert outcome(send(venue, "DELETE", path, **named)) == (408, -1007)
    assert send(venue, "GET", open_path).body == []


def test_the_response_to_a_batch_is_lost(venue):
    venue.inject("lost-answer", error=True)
    assert outcome(send(venue, "POST", "batchOrders", batchOrders=json.dumps([BID, BID]))) == (408, -1007)
    assert len(send(venue, "GET", "openOrders").body) == 2


def test_a_limit_has_the_text_and_the_weight_of_futures(venue):
    used = send(venue, "GET", "openOrders").headers["X-MBX-USED-WEIGHT-1M"]
    rest_request("GET", "ping").send(venue.url)
    venue.inject("rate-limit", seconds=600)
    refused = send(venue, "GET", "openOrders")
    assert outcome(refused) == (429, -1003) and "2400 requests per minute" in refused.body["msg"]
    assert (refused.headers["Retry-After"], refused.headers["X-MBX-USED-WEIGHT-1M"]) == ("600", used)


def test_the_clock_lags(venue):
    true_ms = send(venue, "GET", "time").body["serverTime"]
    venue.inject("clock-offset", seconds=4)
    assert outcome(send(venue, "GET", "openOrders")) == (400, -1021)
    told_ms = rest_request("GET", "/fapi/v1/time").send(venue.url).body["serverTime"]
    assert told_ms != true_ms
    assert send(venue, "GET", "openOrders", timestamp=told_ms).status == 200


def test_events_wait_for_a_lost_response_and_all_streams_break(venue):
    key = send(venue, "POST", "listenKey").body["listenKey"]
    address = venue.url.replace("http", "ws")
    with (
        connect(f"{address}/private/ws?listenKey={key}") as own,
        connect(f"{address}/public/ws/btcusdt@depth") as book,
        connect(f"{address}/market/ws/btcusdt@aggTrade") as trades,
        connect(f"{address}/fstream/ws/btcusdt@bookTicker") as quotes,
    ):
        venue.inject("lost-answer", error=True)
        send(venue, "POST", "order", **BID)
        send(venue, "GET", "openOrders")
        with pytest.raises(TimeoutError):
            own.recv(0)
        venue.recover()
        assert json.loads(own.recv())["e"] == "ORDER_TRADE_UPDATE"
        venue.inject("dropped-streams")
        for socket in own, book, trades, quotes:
            with pytest.raises(ConnectionClosedError):
                list(socket)


def test_a_success_with_a_code_is_not_reported_as_a_refusal(venue):
    assert send(venue, "DELETE", "allOpenOrders", symbol="BTCUSDT").body["code"] == 200
    assert str(venue.requests()[-1]).endswith("-> 200")
