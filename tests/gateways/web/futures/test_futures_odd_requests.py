"""No request about futures gets status 500, whatever its parameters are."""

import json
import re
from pathlib import Path

import pytest
from futures_callers import LIMIT, STOP, Bot

from matchengine.gateways.web import futures
from matchengine.gateways.web.futures.operations import FUTURES_OPERATIONS
from matchengine.testing import Venue

BID = LIMIT | {"symbol": "BTCUSDT", "side": "BUY", "price": "49000", "quantity": "0.01"}
TRIGGER = STOP | {"side": "SELL", "triggerPrice": "40000"}
CANDLES = {"pair": "BTCUSDT", "contractType": "PERPETUAL", "interval": "1m"}
TRANSFER = {"asset": "USDT", "amount": "1", "type": "MAIN_UMFUTURE"}
PERIOD = "startTime endTime limit"
#: Requests that get as far as they can, each with the parameters that it lacks.  All other routes get a symbol.
REQUESTS = [
    ("POST order", BID, "newClientOrderId newOrderRespType positionSide reduceOnly closePosition stopPrice priceMatch"),
    ("POST order", BID | {"timeInForce": "GTD", "goodTillDate": 4 * 10**12}, "selfTradePreventionMode"),
    ("POST order", {"side": "BUY", "type": "MARKET", "quantity": "0.01"}, ""),
    ("POST order/test", BID, ""),
    ("PUT order", BID | {"origClientOrderId": "open"}, "orderId modifyId reduceOnly"),
    ("DELETE order", {"orderId": 1}, "origClientOrderId"),
    ("POST batchOrders", {"batchOrders": json.dumps([BID])}, ""),
    ("PUT batchOrders", {"batchOrders": json.dumps([BID])}, ""),
    ("DELETE batchOrders", {"origClientOrderIdList": '["a"]'}, "orderIdList"),
    ("POST algoOrder", TRIGGER, "clientAlgoId workingType timeInForce"),
    ("POST algoOrder", TRIGGER | {"type": "STOP", "price": "40000"}, ""),
    ("POST algoOrder", TRIGGER | {"type": "TRAILING_STOP_MARKET", "callbackRate": "1"}, "activatePrice"),
    ("DELETE algoOrder", {"algoId": 1}, "clientAlgoId"),
    ("POST countdownCancelAll", {"countdownTime": 0}, ""),
    ("GET order", {"origClientOrderId": "open"}, "orderId"),
    ("GET algoOrder", {"clientAlgoId": "open"}, "algoId"),
    ("GET orderAmendment", {"origClientOrderId": "open"}, PERIOD),
    ("GET allOrders", {}, f"orderId {PERIOD}"),
    ("GET allAlgoOrders", {}, "algoId"),
    ("GET forceOrders", {}, "autoCloseType"),
    ("GET userTrades", {}, "orderId fromId"),
    ("GET income", {}, "incomeType page limit"),
    ("GET fundingRate", {}, PERIOD),
    ("GET depth", {}, "limit"),
    ("GET continuousKlines", CANDLES, PERIOD),
    ("POST leverage", {"leverage": 20}, ""),
    ("POST marginType", {"marginType": "CROSSED"}, ""),
    ("POST positionSide/dual", {"dualSidePosition": "false"}, ""),
    ("POST positionMargin", {"amount": "1", "type": 1}, "positionSide"),
    ("POST /sapi/v1/asset/transfer", TRANSFER, ""),
    ("GET /sapi/v1/asset/transfer", {"type": "MAIN_UMFUTURE"}, "size current"),
    ("PUT listenKey", {}, "listenKey"),
]
ODD = ("", "0", "-1", "0.000000000001", "9" * 18, 2**63 - 1, "9" * 40, "é\0%s", "[[]]", '[{"type":{}}]', "x" * 3000)


def names_of(values, lacking):
    return [*values, *lacking.split()]


def test_every_parameter_has_cases():
    source = "".join(path.read_text(encoding="utf-8") for path in Path(futures.__file__).parent.glob("*.py"))
    read = set(re.findall(r'parameters\.\w+\("(\w+)"', source))
    assert "triggerPrice" in read
    assert read <= {name for _, *fields in REQUESTS for name in names_of(*fields)}


@pytest.mark.ci
def test_every_parameter_at_every_limit(venue, bot):
    bot.limit("BUY", "49000", newClientOrderId="open")
    by_symbol = [(f"{each.method} {each.path}", {}, "symbol") for each in FUTURES_OPERATIONS]
    failed = []
    for route, values, lacking in (*REQUESTS, *by_symbol):
        for name in names_of(values, lacking):
            for value in ODD:
                response = bot.request(route, **values | {name: value}).send(venue.url)
                if response.status >= 500:
                    failed.append((route, name, value))
    assert failed == []


def test_a_venue_without_contracts_says_so_instead_of_asking_for_an_upgrade():
    with Venue('extends = "binance"') as venue:
        bot = Bot(venue, "alice")
        about_a_symbol = [
            bot("POST leverage", leverage=5),
            bot("POST marginType", marginType="ISOLATED"),
            bot("POST positionMargin", amount=1, type=1),
            bot("POST countdownCancelAll", countdownTime=1000),
            bot("DELETE allOpenOrders"),
            bot.market("BUY"),
            bot.stop("SELL", "48000"),
        ]
        assert {each["code"] for each in about_a_symbol} == {-1121}
        assert bot.code("POST positionSide/dual", symbol=None, dualSidePosition="true") == -1020
        assert "it lists no contract" in str(venue.requests()[-1])
