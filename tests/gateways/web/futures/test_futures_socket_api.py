"""The WebSocket API of futures, and what faults and the log of requests make of it."""

import json
from contextlib import contextmanager

import pytest
from futures_callers import LIMIT, STOP, bots_of, futures_venue, listening, picked
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from signed_requests import now_ms, signed_params

MARKET = {"symbol": "BTCUSDT"}
BID = LIMIT | MARKET | {"side": "BUY", "price": "49000", "quantity": "0.1"}


@contextmanager
def asking(venue, path="/ws-fapi/v1"):
    """A function that returns the response to a request, which is signed if there is a ``key``."""
    with connect(venue.ws_url + path, proxy=None) as socket:

        def ask(method, key=None, **values):
            params = signed_params(key, recvWindow=60_000, **values) if key else values
            socket.send(json.dumps({"id": 1, "method": method, "params": params}))
            return json.loads(socket.recv(60))

        yield ask


@pytest.fixture
def ask(venue):
    with asking(venue) as ask:
        yield ask


def test_an_order_is_placed_amended_queried_and_cancelled(bot, ask):
    placed = ask("order.place", bot.key, **BID, reduceOnly="", unknown="1")["result"]
    named = MARKET | {"orderId": placed["orderId"]}
    amended = ask("order.modify", bot.key, **named, side="BUY", price="48000", quantity="0.2")["result"]
    assert picked(amended, "price origQty") == [48_000, 0.2]
    assert ask("order.status", bot.key, **named)["result"] == bot("GET order", **named)
    assert ask("order.cancel", bot.key, **named)["result"]["status"] == "CANCELED"


def test_a_stop_is_placed_and_cancelled(bot, ask):
    stop = ask("algoOrder.place", bot.key, **STOP, **MARKET, side="SELL", triggerPrice="40000")["result"]
    assert [each["algoId"] for each in bot("GET openAlgoOrders")] == [stop["algoId"]]
    ask("algoOrder.cancel", bot.key, algoId=stop["algoId"])
    assert bot("GET openAlgoOrders") == []


def test_the_account_is_the_same_as_by_rest(bot, ask):
    bot.market("BUY")
    for method, path in ("status", "account"), ("balance", "balance"), ("position", "positionRisk"):
        assert ask(f"account.{method}", bot.key, **MARKET)["result"] == bot(f"GET v2/{path}")
        assert ask(f"v2/account.{method}", bot.key, **MARKET)["result"] == bot(f"GET v3/{path}")


def test_the_listen_key_is_the_same_as_by_rest(bot, ask):
    assert ask("userDataStream.start")["error"]["code"] == -2014
    opened = ask("userDataStream.start", apiKey=bot.key.key)["result"]
    assert ask("userDataStream.ping", apiKey=bot.key.key)["result"] == opened == bot.listen_key("PUT")
    ask("userDataStream.stop", apiKey=bot.key.key)
    assert bot.listen_key("PUT")["code"] == -1125


@pytest.mark.ci
def test_a_session_stands_for_its_key_and_has_the_limits_of_futures():
    with futures_venue("venue.strict.as_binance = false") as venue, asking(venue) as ask:
        venue.set_mark("BTCUSDT", "50000")
        bot = next(bots_of(venue))
        ask("session.logon", bot.key)
        response = ask("order.place", **BID, timestamp=now_ms(), recvWindow=60_000)
        assert [each["limit"] for each in response["rateLimits"]] == [300, 1200, 2400]
        assert len(bot("GET openOrders")) == 1
        assert ask("userDataStream.start")["result"] == bot.listen_key("PUT")
        ask("session.logout")
        assert ask("order.place", **BID, timestamp=now_ms())["error"]["code"] == -2014


@pytest.mark.parametrize("version", ["", "v1/"])
def test_faults_meet_orders_and_cancels(venue, bot, ask, version):
    venue.inject("lost-answer", error=True)
    lost = ask(f"{version}order.place", bot.key, **BID, newClientOrderId="lost")
    venue.inject("fill-before-cancel")
    late = ask(f"{version}order.cancel", bot.key, **MARKET, origClientOrderId="lost")
    venue.recover()
    assert (lost["status"], lost["error"]["code"], late["error"]["code"]) == (408, -1007, -2011)
    logged = venue.requests()[-1]
    assert (logged.operation, logged.is_trading, logged.is_for_futures) == ("ws-fapi order.cancel", True, True)
    assert bot("GET order", origClientOrderId="lost")["status"] == "FILLED"


def test_every_refusal_on_a_websocket_is_counted_once(venue, bot, ask):
    earlier = venue.refusals()
    ask("order.place", bot.key, **BID | {"quantity": "0.00001"})
    ask("order.none")
    ask("session.logon", bot.key)
    with asking(venue, "/ws-api/v3") as ask_spot:
        ask_spot("userDataStream.subscribe")
    with asking(venue, "/market/ws") as ask_streams:
        ask_streams("NONE")
    counts = {each.code: each.count for each in venue.refusals() if each not in earlier}
    assert counts == dict.fromkeys((-1111, -1000, -2028, -1002, 2), 1)


def test_a_refused_handshake_is_counted_without_its_listen_key(venue, bot):
    listen_key = bot.listen_key()["listenKey"]
    with pytest.raises(InvalidStatus), listening(venue, f"/private/{listen_key}"):
        pass
    assert "/private/LISTEN_KEY" in str(venue.refusals())
    assert listen_key[:32] not in str(venue.refusals())


@pytest.mark.ci
async def test_ccxt_trades(venue, bot):
    symbol = "BTC/USDT:USDT"
    async with venue.ccxt(bot.name, pytest.importorskip("ccxt.pro").binanceusdm) as exchange:
        order = await exchange.create_order_ws(symbol, "limit", "buy", 0.1, 49_000)
        await exchange.edit_order_ws(order["id"], symbol, "limit", "buy", 0.1, 50_000)
        assert (await exchange.fetch_order_ws(order["id"], symbol))["status"] == "closed"
        assert [each["contracts"] for each in await exchange.fetch_positions_ws([symbol])] == [0.1]
        assert (await exchange.fetch_order_book_ws(symbol))["bids"][0] == [49_990, 10]


@pytest.mark.ci
@pytest.mark.filterwarnings("ignore:parameter .timeout. of type .float. is deprecated")
async def test_binances_sdk_trades(venue, bot):
    kind = pytest.importorskip("binance_sdk_derivatives_trading_usds_futures").DerivativesTradingUsdsFutures
    api = await venue.binance_sdk(bot.name, kind).websocket_api.create_connection()
    try:
        await api.new_order(**MARKET, side="BUY", type="MARKET", quantity=0.1)
        (position,) = (await api.position_information_v2()).data().result
    finally:
        await api.close_connection(close_session=True)
    assert float(position.position_amt) == 0.1
