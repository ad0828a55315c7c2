"""A click takes effect once, also under Binance's rules, while the clock stands, and at a second gateway."""

import asyncio
from itertools import count

import pytest
from futures_callers import LIMIT, STOP, bots_of, futures_venue, reset_market
from running_gateway import another_gateway

from matchengine.gateways.web.server.api_errors import TIMEOUT, ApiError
from matchengine.gateways.web.server.order_session import OrderSession
from matchengine.gateways.web.server.strict import StrictRules
from signed_requests import Key, now_ms, rest_request

BTC = {"symbol": "BTCUSDT"}
BUY = BTC | {"side": "BUY", "type": "MARKET", "quantity": "0.01"}
BID = BUY | LIMIT | {"price": "49000"}
CLICKS = count()


@pytest.fixture(scope="module")
def venue():
    with futures_venue("[operators.teacher]", clock_speed=0) as venue:
        reset_market(venue)
        yield venue


@pytest.fixture(scope="module")
def bots(venue):
    return bots_of(venue)


def server_time(venue):
    return rest_request("GET", "time").send(venue.url).body["serverTime"]


def click(venue, key, route, **values):
    """A function that sends the same bytes each time.  Like the page, it asks for the time in between."""
    times = {"timestamp": server_time(venue), "recvWindow": f"59999.{next(CLICKS):03}"}
    request = rest_request(*route.split(), key, **times | values)
    request.headers["X-Matchengine-Page"] = "1"

    def send(address=venue.url):
        server_time(venue)
        return request.send(address).body

    return send


def operate(venue, path, **values):
    return click(venue, venue.keys["teacher"], f"POST /operator/{path}", **values)


@pytest.mark.parametrize(
    ("path", "values", "field"),
    [
        ("order", BID, "orderId"),
        ("/fapi/v1/order", BUY, "orderId"),
        ("/fapi/v1/algoOrder", BUY | STOP | {"triggerPrice": "60000"}, "algoId"),
        ("/sapi/v1/asset/transfer", {"type": "MAIN_UMFUTURE", "asset": "USDT", "amount": "1"}, "tranId"),
    ],
)
def test_a_resend_gets_the_first_response_and_another_click_is_executed(venue, bots, path, values, field):
    key = next(bots).key
    first, second = (click(venue, key, f"POST {path}", **values) for _ in range(2))
    assert first()[field] == first()[field] != second()[field]


def test_a_resend_does_not_undo_a_traders_later_clicks(venue, bots):
    bot = next(bots)
    earlier = [
        click(venue, bot.key, "POST /fapi/v1/leverage", **BTC, leverage=5),
        click(venue, bot.key, "POST /fapi/v1/marginType", **BTC, marginType="ISOLATED"),
        click(venue, bot.key, "DELETE /fapi/v1/allOpenOrders", **BTC),
    ]
    responses = [send() for send in earlier]
    click(venue, bot.key, "POST /fapi/v1/leverage", **BTC, leverage=7)()
    click(venue, bot.key, "POST /fapi/v1/order", **BID)()
    assert [send() for send in earlier] == responses
    assert bot("GET symbolConfig")[0]["leverage"] == 7
    assert len(bot("GET openOrders")) == 1


@pytest.mark.parametrize(
    ("path", "values", "undoing"),
    [
        ("phase", BTC | {"phase": "halted"}, {"phase": "continuous"}),
        ("block", {"account": 90, "blocked": "true"}, {"blocked": "false"}),
        ("name", {"account": 90, "name": "first"}, {"name": "second"}),
    ],
)
def test_a_resend_does_not_undo_an_operators_later_click(venue, path, values, undoing):
    earlier = operate(venue, path, **values)
    later = operate(venue, path, **values | undoing)
    assert f"done before: {earlier()['text']}" == earlier()["text"]
    later()
    assert earlier()["code"] == -1007
    assert later()["text"].startswith("done before")


def test_a_resent_bust_is_not_called_refused(venue, bots):
    venue.set_book("BTCUSDT", bids=[], asks=[("50000", "1")])
    (fill,) = click(venue, next(bots).key, "POST order", **BUY)()["fills"]
    bust = operate(venue, "bust", tradeId=fill["tradeId"])
    assert f"done before: {bust()['text']}" == bust()["text"]


def test_a_resend_does_not_restore_a_revoked_key(venue):
    make = operate(venue, "key", account=91, name="trader91", requestId="r" * 16)
    made = make()
    operate(venue, "revoke", apiKey=made["apiKey"])()
    assert "has been revoked since" in make()["msg"]
    assert click(venue, Key(made["apiKey"], made["secret"]), "GET /whoami")()["code"] == -2015


async def test_a_second_gateway_knows_a_resend(venue, bots):
    bot = next(bots)
    buy = click(venue, bot.key, "POST /fapi/v1/order", **BUY, timestamp=now_ms())
    block = operate(venue, "block", account=92, blocked="true", timestamp=now_ms())
    rules = StrictRules(is_idempotent=False, as_binance=True)
    async with another_gateway(venue.directory, venue.address, rules) as other:
        assert buy()["orderId"] == (await asyncio.to_thread(buy, other.address))["orderId"]
        assert f"done before: {block()['text']}" == (await asyncio.to_thread(block, other.address))["text"]
    assert float(bot.position()) == 0.01


def test_only_a_bot_gets_the_status_after_which_browsers_resend(venue, bots, monkeypatch):
    async def time_out(*_):
        raise ApiError(*TIMEOUT)

    monkeypatch.setattr(OrderSession, "send", time_out)
    request = next(bots).request("POST order", **BUY)
    assert request.send(venue.url).status == 408
    request.headers["X-Matchengine-Page"] = "1"
    assert request.send(venue.url).status == 503
