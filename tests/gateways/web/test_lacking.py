"""What Binance accepts and the venue does not gets an error that says so; what Binance refuses gets another."""

import json
from dataclasses import replace

import pytest
from running_gateway import WebCaller, acme_trader, trade
from test_order_parameters import BID, OCO, REPLACEMENT, SALE, ask
from websockets.sync.client import connect

from matchengine.gateways.web.spot.operations import OPERATIONS
from matchengine.testing import Venue
from signed_requests import Request

STOP = BID | {"type": "STOP_LOSS_LIMIT", "stopPrice": 110}
CANDLES = {"symbol": "ACME", "interval": "1d"}
#: The routes of the specification that the venue lacks, with their methods by WebSocket.
ROUTES = {
    "GET executionRules": "executionRules",
    "GET historicalBlockTrades": "blockTrades.historical",
    "GET referencePrice": "referencePrice",
    "GET referencePrice/calculation": "referencePrice.calculation",
    "GET myPreventedMatches": "myPreventedMatches",
    "GET myAllocations": "myAllocations",
    "POST sor/order": "sor.order.place",
    "POST sor/order/test": "sor.order.test",
    **{f"POST orderList/{kind}": f"orderList.place.{kind}" for kind in ("oto", "otoco", "opo", "opoco")},
}
OF_ORDERS = [
    BID | {"strategyId": 1},
    BID | {"strategyType": 1_000_000},
    BID | {"pegPriceType": "PRIMARY_PEG", "pegOffsetType": "PRICE_LEVEL", "pegOffsetValue": 1},
    BID | {"selfTradePreventionMode": "TRANSFER"},
    STOP | {"timeInForce": "IOC"},
    STOP | {"timeInForce": "FOK", "type": "TAKE_PROFIT_LIMIT"},
    STOP | {"pegPriceType": "MARKET_PEG"},
]
LACKING = [
    *((route, {}) for route in ROUTES),
    *((route, terms) for route in ("POST order", "POST order/test") for terms in OF_ORDERS),
    *(("POST order/cancelReplace", REPLACEMENT | terms) for terms in OF_ORDERS),
    ("POST order", SALE | {"type": "STOP_LOSS", "trailingDelta": 100}),
    ("POST orderList/oco", OCO | {"aboveStrategyId": 1}),
    ("POST orderList/oco", OCO | {"belowType": "STOP_LOSS_LIMIT", "belowPrice": 89, "belowTimeInForce": "IOC"}),
    ("POST orderList/oco", OCO | {"listClientOrderId": "same", "aboveClientOrderId": "same"}),
    ("POST order/oco", SALE | {"price": 110, "stopPrice": 90, "stopLimitPrice": 89, "stopLimitTimeInForce": "FOK"}),
    ("GET klines", CANDLES | {"timeZone": "8"}),
    ("GET uiKlines", CANDLES | {"timeZone": "-1:00"}),
]
WRONG = [
    ("GET nothing", {}, -1020),
    ("GET orderList/oto", {}, -1020),
    ("POST order", BID | {"strategy": 1}, -1104),
    ("POST order", BID | {"selfTradePreventionMode": "SWAP"}, -1130),
    ("POST order", STOP | {"timeInForce": "IOC", "icebergQty": 1}, -1014),
    ("GET klines", CANDLES | {"timeZone": "15"}, -1130),
]


def says_so(error):
    return error.get("code") == -1020 and error["detail"].startswith("Binance accepts")


@pytest.fixture(scope="module")
def caller():
    with Venue("instruments.ACME = {}") as venue:
        caller = WebCaller(venue.directory, venue.url.removeprefix("http://"))
        caller.own_key = caller.key(7)
        yield caller


def by_rest(caller, route, values):
    method, path = route.split()
    return caller.signed(method, f"/api/v3/{path}", caller.own_key, **values)


def by_socket(caller, path, method, params=None):
    with connect(f"ws://{caller.address}/{path}") as socket:
        socket.send(json.dumps({"id": 1, "method": method, "params": params}))
        return json.loads(socket.recv(60))["error"]


@pytest.mark.ci
def test_routes_parameters_and_values(caller):
    assert [request for request in LACKING if not says_so(by_rest(caller, *request))] == []
    assert says_so(caller.get("/sapi/v1/capital/deposit/hisrec"))


@pytest.mark.parametrize("row", [{"path": "myAllocations"}, {"path": "/fapi/v1/rpiDepth"}, {"name": "sor.order.test"}])
def test_a_route_cannot_be_both_served_and_lacking(row):
    with pytest.raises(ValueError, match="is served, so remove it"):
        replace(OPERATIONS[0], **row)


@pytest.mark.parametrize("header", [{"X-MBX-TIME-UNIT": "MICROSECOND"}, {"Accept": "application/sbe"}], ids=str)
def test_headers(caller, header):
    assert says_so(caller.request(Request("GET", "/api/v3/time", header)))


def test_methods_and_streams(caller):
    requests = [
        *(("ws-api/v3?responseFormat=json", method) for method in ROUTES.values()),
        *(("ws", "SUBSCRIBE", [f"acme@{name}"]) for name in ("referencePrice", "blockTrade", "kline_1d@+08:00")),
        ("ws", "SET_PROPERTY", ["combined", True]),
        ("stream", "GET_PROPERTY", ["combined"]),
    ]
    assert [request for request in requests if not says_so(by_socket(caller, *request))] == []


def test_what_binance_refuses_keeps_its_error(caller):
    errors = [by_rest(caller, route, values) for route, values, _ in WRONG]
    errors += [by_socket(caller, "ws", "SUBSCRIBE", ["acme@kline_1d@+09:00"]), by_socket(caller, "ws-api/v3", "none")]
    assert [error["code"] for error in errors] == [*(code for *_, code in WRONG), 2, -1000]
    assert not any(map(says_so, errors))


@pytest.mark.ci
async def test_a_trailing_stop_with_a_stop_price_and_a_take_profit_leg_are_not_lacking():
    trailing = STOP | {"trailingDelta": 100}
    with_take_profit = SALE | {"aboveType": "TAKE_PROFIT", "aboveStopPrice": 110}
    requests = [
        ("POST order/test", trailing),
        ("POST order", trailing | {"newClientOrderId": "open"}),
        ("POST order/cancelReplace", REPLACEMENT | trailing),
        ("POST orderList/oco", with_take_profit | {"belowType": "STOP_LOSS", "belowStopPrice": 90}),
        ("POST order/oco", SALE | {"price": 110, "stopPrice": 90, "trailingDelta": 100}),
    ]
    async with acme_trader() as trader:
        await trade(trader.node, 100)
        for route, values in requests:
            assert "code" not in await ask(trader, route, **values), route
