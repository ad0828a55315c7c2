"""Each usual request of a bot, with each of its errors, for comparisons between versions."""

import asyncio

from running_gateway import LIMIT

from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from signed_requests import rest_request

ACME = {"symbol": "ACME"}
BID = ACME | LIMIT | {"side": "BUY", "quantity": 5, "price": 90}
STOP = ACME | {"side": "SELL", "quantity": 1, "type": "STOP_LOSS"}
OCO = ACME | {"side": "SELL", "quantity": 1, "aboveType": "LIMIT_MAKER", "abovePrice": 110, "belowType": "STOP_LOSS",
              "belowStopPrice": "80.00", "aboveClientOrderId": "profit", "belowClientOrderId": "loss"}  # fmt: skip
A, NAMED = ACME | {"origClientOrderId": "a"}, {"newClientOrderId": "a"}
REPLACEMENT = BID | NAMED | {"cancelReplaceMode": "STOP_ON_FAILURE", "cancelOrigClientOrderId": "a"}
AMEND, REPLACE = "PUT order/amend/keepPriority", "POST order/cancelReplace"
#: Route, parameters and error code.  Orders 1 and 2 are of another account: 5 are offered at 100, the last price.
DAY = (
    ("POST order", BID | NAMED, None),
    ("POST order", BID | {"price": 100, "quantity": 2, "newClientOrderId": "taker"}, None),
    ("GET order", A, None),
    ("GET order", ACME | {"orderId": 4}, None),
    ("DELETE order", ACME | {"orderId": 1}, -2011),
    ("DELETE order", ACME | {"orderId": 4}, -2011),
    ("DELETE order", A | {"symbol": "NONE"}, -2011),
    ("DELETE order", ACME | {"origClientOrderId": "no such id"}, -2011),
    ("DELETE order", ACME | {"orderId": 3, "origClientOrderId": "taker"}, -2039),
    ("DELETE order", A | {"cancelRestrictions": "ONLY_PARTIALLY_FILLED"}, -2011),
    (AMEND, A | {"newQty": 5}, -2038),
    (AMEND, A | {"newQty": 6}, -2038),
    (AMEND, ACME | {"orderId": 99, "newQty": 1}, -2011),
    (AMEND, ACME | {"orderId": 3, "newQty": 4}, None),
    ("PUT /order", A | {"price": 91}, None),
    (REPLACE, REPLACEMENT | {"price": "90.001"}, -1111),
    (REPLACE, REPLACEMENT | {"symbol": "NONE"}, -1121),
    (REPLACE, REPLACEMENT | {"cancelOrigClientOrderId": "b"}, -2022),
    (REPLACE, REPLACEMENT | {"cancelRestrictions": "ONLY_PARTIALLY_FILLED"}, -2022),
    (REPLACE, REPLACEMENT | {"cancelReplaceMode": "ALLOW_FAILURE", "cancelOrigClientOrderId": "b"}, -2022),
    (REPLACE, REPLACEMENT | {"orderRateLimitExceededMode": "DO_NOTHING"}, None),
    (REPLACE, REPLACEMENT | {"type": "LIMIT_MAKER", "price": 100}, -2021),
    (REPLACE, REPLACEMENT | {"cancelReplaceMode": "ALLOW_FAILURE", "price": 100}, -2021),
    (REPLACE, STOP | {"stopPrice": 100, "cancelReplaceMode": "STOP_ON_FAILURE", "cancelOrderId": 6}, -2021),
    ("POST order", STOP | NAMED | {"stopPrice": 100}, -2010),
    ("POST order", STOP | NAMED | {"stopPrice": "100.001"}, -1111),
    ("POST order", STOP | NAMED | {"stopPrice": "80.00"}, None),
    ("PUT /order", A | {"stopPrice": 101}, -2010),
    ("PUT /order", A | {"stopPrice": 85}, None),
    ("POST orderList/oco", OCO | {"abovePrice": 99}, -2010),
    ("POST orderList/oco", OCO | {"belowStopPrice": 100}, -2010),
    ("POST orderList/oco", OCO | {"belowClientOrderId": "a"}, -2010),
    ("POST orderList/oco", OCO | {"aboveClientOrderId": "a"}, -2010),
    ("POST orderList/oco", OCO | {"listClientOrderId": "list"}, None),
    ("GET openOrders", {}, None),
    ("DELETE order", ACME | {"origClientOrderId": "loss"}, None),
    ("DELETE order", A | {"cancelRestrictions": "ONLY_NEW"}, None),
    ("POST orderList/oco", OCO, None),
    ("DELETE openOrders", ACME, None),
    ("GET myTrades", ACME, None),
    ("GET allOrders", ACME, None),
    ("GET account", {}, None),
)


def sign(trader, route, **values):
    """A function that sends the request to a gateway, with the same bytes each time."""
    request = rest_request(*route.split(), trader.own_key, recvWindow=60_000, **values)
    return lambda gateway=trader: asyncio.to_thread(gateway.request, request)


def code_of(answer):
    return answer.get("code") if isinstance(answer, dict) else None


def essence(answer):
    """An answer without its times, its details and the client ids that the gateway has drawn."""
    if isinstance(answer, list):
        return [*map(essence, answer)]
    if not isinstance(answer, dict):
        return None if str(answer).startswith("web-") else answer
    return {name: essence(value) for name, value in answer.items() if name != "detail" and "time" not in name.lower()}


async def open_market(node, tls=""):
    async with ExchangeClient(node, account=8, tls=tls) as other:
        await other.new_order("ACME", SELL, "6", "100", cl_ord_id=1)
        await other.new_order("ACME", BUY, "1", "100", cl_ord_id=2)


async def bot_day(trader, tls=""):
    """The essence of all answers, at a new market with ACME.  ``tls`` is for the other account's orders."""
    await open_market(trader.node, tls)
    answers = []
    for route, values, code in DAY:
        answers.append(answer := await sign(trader, route, **values)())
        assert code_of(answer) == code, (route, values, answer)
    return essence(answers)
